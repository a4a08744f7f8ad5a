//! Later versions, and the hash templates of RDB 15. No server has written these bytes.

use std::assert_matches;

use crate::rdb::{Part, RdbReader, Record, Refused, restore, with_known_trailer};
use crate::{FormatError, Listpack, crc64};

const TEMPLATE: &[u8] = b"\xf2\x07\x02\x02to\x04from";

fn file(parts: &[&[u8]]) -> Vec<u8> {
    let mut file = [&parts.concat()[..], b"\xff"].concat();
    file.extend(crc64(0, &file).to_le_bytes());
    file
}

fn packed(elements: &str) -> Vec<u8> {
    let mut list = Listpack::new();
    for element in elements.split(' ') {
        list.push_back(element.as_bytes());
    }
    [
        &[u8::try_from(list.bytes_len()).expect("short")],
        list.bytes(),
    ]
    .concat()
}

fn printer(text: &mut String) -> impl FnMut(Part<'_>) -> Result<(), Refused> {
    |part| {
        if let Part::HashField { field, value, .. } = part {
            *text += &format!("{}={} ", field.escape_ascii(), value.escape_ascii());
        }
        Ok(())
    }
}

fn fields(file: &[u8]) -> Result<String, FormatError> {
    let (mut reader, mut text) = (RdbReader::new(file, None)?, String::new());
    while let Some(record) = reader.next_record()? {
        if matches!(record, Record::Key(_)) {
            reader.read_value(&mut printer(&mut text))?;
        }
    }
    Ok(text)
}

#[test]
fn a_newer_version_needs_known_records_and_a_checksum() {
    for header in [b"REDIS0018", b"VALKEY082"] {
        let mut bytes = file(&[header, b"\x04\x01k\x01\x01f\x01v"]);
        assert_eq!(fields(&bytes).expect("known"), "f=v ");
        *bytes.last_chunk_mut().expect("a trailer") = [0; 8];
        assert!(fields(&bytes).expect_err("no checksum").is_unsupported());
    }
    for (start, name) in [
        (b"REDIS0018\x24", "type 36"),
        (b"REDIS0018\xf0", "opcode 240"),
        (b"REDIS0015\x22", "type 34"),
        (b"REDIS0015\xf1", "opcode 241"),
        (b"VALKEY080\x17", "type 23"),
        (b"VALKEY081\x18", "type 24"),
        (b"VALKEY081\xf2", "opcode 242"),
    ] {
        let error = fields(&file(&[start, b"\x01k\x00"])).expect_err("unknown");
        assert_eq!(error.to_string(), format!("unsupported {name} at byte 9"));
    }
}

#[test]
fn hashes_take_their_fields_from_the_template_of_their_id() {
    let read = |values| {
        let plain = b"\x20\x01a\x07\x03ann\xc0\x05";
        fields(&file(&[
            b"REDIS0015",
            TEMPLATE,
            plain,
            b"\x1e\x01b",
            &packed(values),
        ]))
    };
    assert_eq!(
        read("7 bo 6").expect("valid"),
        "to=ann from=5 to=bo from=6 "
    );
    for wrong in ["8 bo 6", "x bo 6", "7 bo", "7 bo 6 6"] {
        assert_matches!(read(wrong), Err(FormatError::Corrupt { .. }), "{wrong}");
    }
    for wrong in [
        &b"\xf2\x07\x01\x01a"[..],
        b"\xf2\x01\x00",
        b"\xf2\x01\x02\x01a\x01a",
    ] {
        let read = fields(&file(&[b"REDIS0015", TEMPLATE, wrong]));
        assert_matches!(read, Err(FormatError::Corrupt { .. }), "{wrong:?}");
    }
}

#[test]
fn a_logged_payload_carries_its_template() {
    for names in [
        [&[0][..], &packed("to from")].concat(),
        [&[1], &TEMPLATE[2..]].concat(),
    ] {
        for (code, values) in [(29, packed("0 bo 6")), (31, b"\x02bo\xc0\x06".to_vec())] {
            let payload = |sum| [&[code][..], &names, &values, &[15, 0], &[sum; 8]].concat();
            assert_eq!(with_known_trailer(&payload(1)), None);
            let mut text = String::new();
            let known = with_known_trailer(&payload(0)).expect("newer");
            restore(&known, &mut printer(&mut text)).expect("valid");
            assert_eq!(text, "to=bo from=6 ");
        }
    }
}
