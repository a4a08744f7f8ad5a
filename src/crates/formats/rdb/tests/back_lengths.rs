//! The listpack lengths that servers encode in two ways.

use crate::rdb::{Compression, DumpWriter, Part, restore};
use crate::{BackLength, Element, Listpack};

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
fn both_forms_are_read_and_differ_only_at_the_disputed_lengths() {
    for (disputed, back) in [
        (16_378, &b"x\x7f\xff\x01"[..]),
        (2_097_146, b"x\x7f\xff\xff\x01"),
    ] {
        for length in disputed - 1..=disputed + 1 {
            let mut list = around(&vec![b'x'; length]);
            list.merge(&list.clone());
            let minimal = list.view().bytes_in(BackLength::Minimal);
            assert_eq!(minimal[length + 10..].starts_with(back), length == disputed);
            assert_eq!(
                list.bytes_len() - minimal.len(),
                2 * usize::from(length == disputed)
            );
            assert!(Listpack::from_bytes_checked(&minimal).expect("valid") == list);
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
