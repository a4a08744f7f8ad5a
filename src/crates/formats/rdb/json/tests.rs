//! Each encoding version of JSON documents, against pinned bytes.

use proptest::prelude::*;

use super::*;

fn text_of(version: u16, payload: &[u8]) -> Result<String, Refused> {
    json_text(version, payload).map(|text| String::from_utf8(text).unwrap())
}

fn text_of_cbor(item: &[u8]) -> Result<String, Refused> {
    text_of(4, &json_payload(item))
}

#[test]
fn version_3_is_written_and_read() {
    assert_eq!(JSON_ID, 0x45e2_5238_df91_2c03);
    let payload = json_payload(br#"{"a":1}"#);
    assert_eq!(payload, b"\x05\x07{\"a\":1}\x00");
    assert_eq!(text_of(3, &payload).unwrap(), r#"{"a":1}"#);
    // Redis stores a string that looks like an integer as one.
    assert_eq!(text_of(3, b"\x05\xc0\x2a\x00").unwrap(), "42");
}

#[test]
fn version_2_drops_the_search_index() {
    for payload in [
        &b"\x05\x02[]\x02\x00\x00"[..],
        b"\x05\x02[]\x02\x01\x05\x01i\x05\x01f\x00",
    ] {
        assert_eq!(text_of(2, payload).unwrap(), "[]");
    }
}

#[test]
fn version_0_keeps_member_order_and_number_types() {
    let mut writer = ModuleWriter::default();
    let codes = |writer: &mut ModuleWriter, codes: &[u64]| {
        for &code in codes {
            writer.unsigned(code);
        }
    };
    codes(&mut writer, &[0x20, 2, 0x80]);
    writer.string(b"z\"");
    codes(&mut writer, &[0x40, 6, 0x08, u64::MAX, 0x01, 0x20, 0, 0x04]);
    writer.double(2.0);
    codes(&mut writer, &[0x10]);
    writer.string(b"1");
    codes(&mut writer, &[0x10]);
    writer.string(b"0");
    codes(&mut writer, &[0x80]);
    writer.string(b"a");
    codes(&mut writer, &[0x02]);
    writer.string("é\n".as_bytes());
    let payload = writer.finish();
    let expected = r#"{"z\"":[-1,null,{},2.0,true,false],"a":"é\u000a"}"#;
    assert_eq!(text_of(0, &payload).unwrap(), expected);
    for cut in 0..payload.len() {
        assert_eq!(text_of(0, &payload[..cut]), Err(MALFORMED), "{cut}");
    }
}

#[test]
fn version_4_is_cbor_with_typed_arrays() {
    let cases: [(&[u8], &str); 20] = [
        (
            b"\xa2\x61z\x01\x61a\x82\xf6\x80",
            r#"{"z":1,"a":[null,[]]}"#,
        ),
        (b"\x82\xf4\xf5", "[false,true]"),
        (
            b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff",
            "18446744073709551615",
        ),
        (
            b"\x3b\x7f\xff\xff\xff\xff\xff\xff\xff",
            "-9223372036854775808",
        ),
        (b"\x39\x03\xe7", "-1000"),
        (b"\xf9\x00\x01", "5.960464477539063e-8"),
        (b"\xf9\x7b\xff", "65504.0"),
        (b"\xfa\x47\xc3\x50\x00", "100000.0"),
        (b"\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a", "1.1"),
        (b"\xd8\x40\x42\x01\xff", "[1,255]"),
        (b"\xd8\x48\x42\x01\xff", "[1,-1]"),
        (b"\xd8\x45\x42\x00\x80", "[32768]"),
        (b"\xd8\x4d\x42\x00\x80", "[-32768]"),
        (b"\xd8\x46\x44\x00\x00\x00\x80", "[2147483648]"),
        (b"\xd8\x4e\x44\x00\x00\x00\x80", "[-2147483648]"),
        (b"\xd8\x4f\x48\xfe\xff\xff\xff\xff\xff\xff\xff", "[-2]"),
        (b"\xd8\x54\x44\x00\x3e\x00\xc4", "[1.5,-4.0]"),
        (b"\xd8\x55\x44\xcd\xcc\xcc\x3d", "[0.10000000149011612]"),
        (b"\xd8\x56\x48\0\0\0\0\0\0\xf0\x3f", "[1.0]"),
        (b"\xda\x00\x01\x00\x00\x42\x20\x40", "[2.5]"),
    ];
    for (item, expected) in cases {
        assert_eq!(text_of_cbor(item).unwrap(), expected);
        for cut in 0..item.len() {
            assert_eq!(text_of_cbor(&item[..cut]), Err(MALFORMED), "{expected}");
        }
    }
}

#[test]
fn what_json_cannot_express_is_refused() {
    let items: [&[u8]; 8] = [
        b"\xf9\x7c\x00",
        b"\x41a",
        b"\x61\xff",
        b"\xa1\x01\x01",
        b"\xd8\x45\x41\x00",
        b"\xc1\x40",
        b"\x01\x01",
        b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff",
    ];
    for item in items {
        assert_eq!(text_of_cbor(item), Err(MALFORMED), "{item:?}");
    }
    for version in (0..10).filter(|version| !JSON_VERSIONS.contains(version)) {
        assert_eq!(text_of(version, &json_payload(b"1")), Err(UNKNOWN_VERSION));
    }
}

#[test]
fn deep_nesting_needs_no_stack() {
    let mut item = vec![0x81; 200_000];
    item.push(0);
    assert_eq!(text_of_cbor(&item).unwrap().len(), 400_001);
}

proptest! {
    #[test]
    fn any_item_that_is_accepted_is_valid_json(item in prop::collection::vec(any::<u8>(), 0..6)) {
        if let Ok(text) = text_of_cbor(&item) {
            prop_assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{text}");
        }
    }
}
