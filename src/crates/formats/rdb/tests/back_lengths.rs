//! The listpack lengths that servers encode in two ways.

use crate::rdb::{Compression, DumpWriter, Part, restore};
use crate::{Element, Listpack};

fn around(text: &[u8]) -> Listpack {
    let long = Element::Text(text);
    Listpack::from_elements(&[
        long,
        Element::Integer(1),
        Element::Text(b"z"),
        Element::Integer(2),
    ])
}

#[test]
fn the_short_form_is_read_and_padded() {
    for (length, padded, short) in [
        (16_378, &b"\0\xff\xff"[..], &b"\x7f\xff"[..]),
        (2_097_146, b"\0\xff\xff\xff", b"\x7f\xff\xff"),
    ] {
        let text = vec![b'x'; length];
        let head = [&[0xf0][..], &u32::try_from(length).unwrap().to_le_bytes()].concat();
        let stored = |one: &[u8], other: &[u8]| {
            let body = [&head[..], &text, one, b"\x01\x01", &head, &text, other].concat();
            let size = u32::try_from(body.len() + 7).unwrap().to_le_bytes();
            [&size[..], b"\x03\0", &body, b"\xff"].concat()
        };
        for (one, other) in [(short, short), (short, padded), (padded, padded)] {
            let list = Listpack::from_bytes_checked(&stored(one, other)).expect("valid");
            assert!(list.view().bytes() == stored(padded, padded), "{length}");
        }
    }
}

#[test]
fn lists_hashes_and_sorted_sets_write_a_disputed_element_outside_a_listpack() {
    let text = vec![b'x'; 16_378];
    let block = around(&text);
    let mut writers = [(); 3].map(|()| DumpWriter::new(Compression::None));
    writers[0]
        .value()
        .hash_packed(block.view())
        .expect("memory");
    writers[1]
        .value()
        .zset_packed(block.view())
        .expect("memory");
    let (mut list, nodes) = (
        writers[2].value(),
        block.isolate_disputed().expect("disputed"),
    );
    list.list_nodes(2).expect("memory");
    nodes
        .iter()
        .for_each(|node| list.packed_node(node).expect("memory"));
    list.finish();
    for writer in writers {
        let mut is_plain = false;
        let mut sink = |part: Part<'_>| {
            is_plain |= matches!(part, Part::ListElement(it) | Part::HashField { field: it, .. }
                | Part::ZsetMember { member: it, .. } if it == text);
            Ok(())
        };
        restore(&writer.finish(), &mut sink).expect("valid");
        assert!(is_plain);
    }
}
