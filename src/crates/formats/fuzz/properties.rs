//! Properties that hold for any input, checked by the cargo-fuzz targets and `examples/mutate.rs`.
//!
//! Each function panics on a violation. It returns a hash of how far parsing got and how it ended.
//! A new hash suggests a new code path, so that input is worth mutating further.

use std::hash::{DefaultHasher, Hash, Hasher};

use holdfast_formats::aof::{AofReader, AofStart, AofStep, Manifest, open};
use holdfast_formats::rdb::{
    JSON_TYPE, Part, RdbReader, Record, Refused, SeriesReader, json_text, module_version, restore,
};
use holdfast_formats::{FormatError, Intset, Listpack, crc64, lzf_decompress};

fn signature(what: &str, count: usize) -> u64 {
    let mut hasher = DefaultHasher::new();
    // Ignore offsets and quoted input, which would make every signature unique.
    for words in what.split('"').step_by(2) {
        let words = words.chars().filter(|c| !c.is_ascii_digit());
        words.collect::<String>().hash(&mut hasher);
    }
    count.min(64).hash(&mut hasher);
    hasher.finish()
}

/// The signature of a header error. All inputs with a bad magic number share one.
fn end_of_head(error: &FormatError) -> u64 {
    match error {
        FormatError::Magic { .. } => 0,
        other => signature(&other.to_string(), 0),
    }
}

/// Decodes a JSON document or a time series, and asserts that sample timestamps increase.
fn module(id: u64, payload: &[u8]) -> Result<(), Refused> {
    if let Some(version) = module_version(id, JSON_TYPE) {
        return json_text(version, payload).map(drop);
    }
    let Some(version) = module_version(id, *b"TSDB-TYPE") else {
        return Ok(());
    };
    let (_, samples) = SeriesReader::open(version, payload)?;
    let mut last_ms = None;
    samples.for_each(|sample| {
        assert!(last_ms < Some(sample.ms), "{last_ms:?} before {sample:?}");
        last_ms = Some(sample.ms);
        Ok(())
    })
}

/// Reads arbitrary bytes as an RDB file, and checks that count hints are bounded by its size.
pub(crate) fn file(bytes: &[u8]) -> u64 {
    let size = u64::try_from(bytes.len()).ok();
    let mut reader = match RdbReader::new(bytes, size) {
        Ok(reader) => reader,
        Err(error) => return end_of_head(&error),
    };
    let (mut announced, mut count) = (0usize, 0usize);
    let mut sink = |part: Part<'_>| {
        if let Part::SetStart { count_hint }
        | Part::HashStart { count_hint }
        | Part::ZsetStart { count_hint } = part
        {
            announced = announced.max(count_hint);
        }
        match part {
            Part::Module { id, payload } => module(id, payload),
            _ => Ok(()),
        }
    };
    let end = loop {
        count += 1;
        match reader.next_record() {
            Ok(Some(Record::Key(_))) => {
                if let Err(error) = reader.read_value(&mut sink) {
                    break error.to_string();
                }
            }
            Ok(Some(_)) => {}
            Ok(None) => break "whole".to_owned(),
            Err(error) => break error.to_string(),
        }
    };
    assert!(announced <= bytes.len(), "{announced} elements announced");
    signature(&end, count)
}

/// Fuzzes `restore` with an arbitrary body and a valid trailer.
pub(crate) fn payload(body: &[u8]) -> u64 {
    let mut seen = 0;
    for version in [10u16, 13, 80] {
        let mut payload = body.to_vec();
        payload.extend(version.to_le_bytes());
        payload.extend(crc64(0, &payload).to_le_bytes());
        let mut count = 0;
        let mut sink = |part: Part<'_>| {
            count += 1;
            if let Part::ListPacked(list) | Part::HashPacked(list) | Part::ZsetPacked(list) = &part
            {
                assert!(!list.is_empty());
                assert_eq!(list.iter().count(), list.iter().rev().count());
            }
            match part {
                Part::Module { id, payload } => module(id, payload),
                _ => Ok(()),
            }
        };
        let end = restore(&payload, &mut sink)
            .map_or_else(|error| error.to_string(), |()| "taken".to_owned());
        seen ^= signature(&end, count).rotate_left(version.into());
    }
    seen
}

/// Reads arbitrary bytes as an append-only file and as a manifest.
pub(crate) fn aof(bytes: &[u8]) -> u64 {
    if let Ok(manifest) = Manifest::parse(bytes) {
        let text = manifest.to_bytes();
        assert!(text.is_empty() || Manifest::parse(&text) == Ok(manifest));
    }
    let mut reader = match open(bytes, None) {
        Ok(AofStart::Commands(reader)) => reader,
        Ok(AofStart::Preamble(mut preamble)) => {
            while let Ok(Some(_)) = preamble.next_record() {}
            if preamble.checksum().is_none() {
                return 1;
            }
            AofReader::after_preamble(preamble)
        }
        Err(error) => return end_of_head(&error),
    };
    let size = u64::try_from(bytes.len()).expect("fits");
    let mut count = 0;
    let end = loop {
        count += 1;
        let step = match reader.next_step() {
            Ok(step) => step,
            Err(error) => break error.to_string(),
        };
        assert!(reader.valid_through() <= size);
        match step {
            AofStep::Command => assert!(reader.arguments().count() > 0),
            AofStep::Timestamp(_) | AofStep::Annotation => {}
            AofStep::End(tail) => break format!("{tail:?}"),
        }
    };
    signature(&end, count)
}

/// Fuzzes the listpack, intset and LZF decoders, and modifies the collections that they accept.
pub(crate) fn blocks(bytes: &[u8]) -> u64 {
    let mut seen = u64::from(lzf_decompress(bytes, bytes.len().saturating_mul(7)).is_ok());
    if let Ok(mut set) = Intset::from_bytes_checked(bytes) {
        let last = set.last();
        set.add(i64::MAX);
        assert!(set.contains(i64::MAX));
        assert!(last.is_none_or(|last| set.contains(last)));
        seen |= 2;
    }
    let mut list = match Listpack::from_bytes_checked(bytes) {
        Ok(list) => list,
        Err(error) => return signature(&error.to_string(), 0) ^ seen,
    };
    assert_eq!(list.bytes(), bytes);
    let count = list.len();
    assert_eq!(list.iter().rev().count(), count);
    if let Some(first) = list.first() {
        let text = list.element(first).expect("it is there").to_vec();
        assert_eq!(list.find(&text, 0), Some(first));
        list.replace(first, b"something else");
    }
    list.push_front(b"-17");
    list.push_back(&[b'x'; 5000]);
    assert_eq!(list.remove_range(1, 1), 1);
    assert_eq!(Listpack::check(list.bytes()), Ok(list.len()));
    signature("listpack", count) ^ seen
}
