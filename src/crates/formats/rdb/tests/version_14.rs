//! What RDB 14 adds, and KeyDB's auxiliary fields. The values are DUMP payloads of Redis 8.8.

use std::assert_matches;

use super::model::{Builder, Value, read_file};
use crate::rdb::{
    ARRAY_ID, Compression, DumpWriter, RELEASED_ENTRIES, RdbReader, array_len, restore,
};
use crate::{FormatError, crc64};

/// Two short strings, a long one, integers and a double, with a gap before the last index.
const ARRAY: &[u8] = b"\x1c\x08\x00\x00\x03\x05hello\x01\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x02\x00\x00\x00\x00\x00\x00\x0c@\x03\x00,a much longer string value that is not small\x04\x01\xf9\xff\xff\xff\xff\xff\xff\xff\x05\x03\x00\x06\x03\x051e300\x80\x00\x01\x86\xa0\x03\x04tail\x0e\x00\x9a\xbf\x19\xe6\xae\xe7*p";
/// `ARRING ring 3 a b c d`, which sets an insert position.
const RING: &[u8] =
    b"\x1c\x03\x01\x00\x00\x03\x01d\x01\x03\x01b\x02\x03\x01c\x0e\x00\x0c\x9d\x90\xff q\xd4V";
/// Consumer `c` has read 1-1 and 2-1, and 2-1 was released with XNACK.
const RELEASED: &[u8] = b"\x1b\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\xc3!&\x10&\x00\x00\x00\x0f\x00\x02\x01\x00\x01\x01\x01\x81a\x02\x00\x01@\n@\x0c\x00\x04 \t\x00\x01\x80\t\x01\x01\xff\x02\x02\x01\x01\x01\x00\x00\x02\x01\x01g\x02\x01\x02\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01o\x0e\xc7\xb4\xa2\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x81\x7f\xff\xff\xff\xff\xff\xff\xff\x01\x01co\x0e\xc7\xb4\xa2\x01\x00\x00o\x0e\xc7\xb4\xa2\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x01@d@d\x00\x00\x00\x0e\x00\x95\xfcgX(\xdd\xaf\x1a";

fn file(records: &[u8]) -> Vec<u8> {
    let mut file = [b"REDIS0014", records, b"\xff"].concat();
    file.extend(crc64(0, &file).to_le_bytes());
    file
}

/// The record of key `k` with the value of a payload.
fn record(payload: &[u8]) -> Vec<u8> {
    [&payload[..1], b"\x01k", &payload[1..payload.len() - 10]].concat()
}

#[test]
fn an_array_is_counted_and_written_back_unchanged() {
    for (given, count) in [(ARRAY, 8), (RING, 3)] {
        let mut builder = Builder::default();
        restore(given, &mut builder).expect("a payload");
        let Some(Value::Module(ARRAY_ID, payload)) = builder.value else {
            panic!("not an array");
        };
        assert_eq!(array_len(&payload), Some(count));
        let mut writer = DumpWriter::new(Compression::Lzf);
        writer.value().module(ARRAY_ID, &payload).expect("memory");
        assert_eq!(writer.finish(), given);
    }
}

#[test]
fn a_released_entry_stays_pending_under_the_empty_name() {
    let mut builder = Builder::default();
    restore(RELEASED, &mut builder).expect("a payload");
    assert_eq!(builder.not_kept, [RELEASED_ENTRIES]);
    let Some(Value::Stream(stream)) = builder.value else {
        panic!("not a stream");
    };
    let group = &stream.groups[0];
    let owners = group.pending.iter();
    let owners = owners.map(|(id, _, _, consumer)| (id.ms, &group.consumers[*consumer].0[..]));
    assert_eq!(owners.collect::<Vec<_>>(), [(1, &b"c"[..]), (2, b"")]);
}

#[test]
fn new_types_can_be_skipped_and_truncation_is_detected() {
    for payload in [ARRAY, RING, RELEASED] {
        let file = file(&record(payload));
        let mut reader = RdbReader::new(&file[..], None).expect("a header");
        reader.next_record().expect("a key");
        reader.pass_over_value().expect("a value");
        assert_eq!(reader.next_record().expect("the end"), None);
        for cut in 0..file.len() {
            let error = read_file(&file[..cut], true).expect_err("cut");
            assert!(!error.is_unsupported(), "{cut}: {error}");
        }
    }
}

#[test]
fn newer_versions_and_types_are_unsupported_not_damaged() {
    for newer in [b"REDIS0099".to_vec(), file(b"\x1d\x01k\x00")] {
        assert!(read_file(&newer, true).expect_err("newer").is_unsupported());
    }
}

#[test]
fn only_a_field_of_keydb_may_stand_between_a_ttl_and_its_key() {
    let with = |aux: &[u8]| {
        let ttl = [&[0xfc][..], &7i64.to_le_bytes()].concat();
        read_file(&file(&[&ttl, aux, b"\x00\x01k\x01v"].concat()), true)
    };
    let keyspace = with(b"\xfa\x0bmvcc-tstamp\x011").expect("a file of KeyDB");
    let entry = &keyspace.databases[&0][&b"k"[..]];
    assert_eq!(entry.attributes.expires_at_ms, Some(7));
    let other = with(b"\xfa\x05ctime\x011");
    assert_matches!(other, Err(FormatError::Corrupt { .. }));
}
