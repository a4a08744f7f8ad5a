//! Tests the size of entries, and that changing a value preserves the key and its metadata.

use std::assert_matches;

use super::*;
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use crate::values::hash::HashValue;
use crate::values::set::SetValue;
use crate::values::sorted_set::SortedSet;

fn whole(bytes: &[u8]) -> Contents<'_> {
    Contents::String(StringRef::Whole(bytes))
}

#[test]
fn a_short_string_costs_its_bytes_and_twelve_more() {
    let entry = Entry::new(&[b'k'; 14], whole(&[b'v'; 32]), None, 1);
    assert_eq!(entry.allocated_bytes(), 12 + 14 + 32);
    assert_eq!(size_of::<Option<Entry>>(), size_of::<usize>());
}

#[test]
fn every_change_of_value_keeps_key_deadline_and_access() {
    let long = vec![b'x'; COMPACT_STRING_BYTES_MAX + 1];
    let contents: [fn(&[u8]) -> Contents<'_>; 10] = [
        |_| Contents::String(StringRef::Integer(-7)),
        |long| whole(&long[..9]),
        |_| Contents::Value(Value::Hash(hash_of(3))),
        |_| Contents::Value(Value::SortedSet(sorted_set_of(3))),
        |_| Contents::Value(set_of(["1", "2"]).into_value()),
        |_| Contents::Value(set_of(["a", "b"]).into_value()),
        |_| Contents::Value(Value::Hash(timed_hash_of(3))),
        whole,
        |_| Contents::Value(set_of([&"long".repeat(99), "b"]).into_value()),
        |_| Contents::Value(Value::Hash(hash_of(100))),
    ];
    for deadline in [None, Some(i64::MAX)] {
        for (from, to) in (0..10).flat_map(|from| (0..10).map(move |to| (from, to))) {
            let mut entry = Entry::new(b"key", contents[from](&long), deadline, 5);
            let old = entry.replace(contents[to](&long));
            assert_eq!(old.is_some(), from >= 7, "{from} to {to}");
            let want = contents[to](&long).into_value();
            assert_eq!(
                format!("{:?}", entry.value().to_value()),
                format!("{want:?}")
            );
            let rest = (entry.key(), entry.expires_at_ms(), entry.access());
            assert_eq!(rest, (&b"key"[..], deadline, 5), "{from} to {to}");
        }
    }
}

fn hash_of(fields: u32) -> HashValue {
    let mut hash = HashValue::new();
    for field in 0..fields {
        let text = format!("field {field}");
        hash.set(text.as_bytes(), b"value", &Encodings::default());
    }
    hash
}

fn timed_hash_of(fields: u32) -> HashValue {
    let mut hash = hash_of(fields);
    hash.set_deadline(b"field 1", Some(9), Encodings::default().seed);
    hash
}

fn set_of(members: [&str; 2]) -> SetValue {
    let mut set = SetValue::new();
    for member in members {
        set.add(member.as_bytes(), &Encodings::default());
    }
    set
}

#[test]
fn small_sets_and_hashes_with_ttls_share_the_allocation_of_their_key() {
    let plain_bytes = hash_of(10).as_ref().allocated_bytes();
    for (value, bytes) in [
        (set_of(["1", "2"]).into_value(), 8 + 2 * 2),
        (set_of(["ab", "cd"]).into_value(), 11 + 2 * (2 + 2)),
        (timed_hash_of(10).into_value(), plain_bytes + 8 + 10 * 8),
    ] {
        let entry = Entry::new(b"key", value.into(), None, 1);
        assert_eq!(entry.allocated_bytes(), 12 + 3 + bytes, "{entry:?}");
    }
}

fn sorted_set_of(members: u32) -> SortedSet {
    let mut set = SortedSet::new();
    for member in 0..members {
        let text = format!("member {member}");
        set.insert(text.as_bytes(), f64::from(member), &Encodings::default());
    }
    set
}

#[test]
fn a_sorted_set_stays_inline_until_it_is_large() {
    let encodings = Encodings::default();
    let mut entry = Entry::new(b"key", Value::SortedSet(SortedSet::new()).into(), None, 5);
    assert!(entry.collection_mut::<HashValue>().is_none());
    for number in 0..200_u32 {
        let name = format!("member {number}");
        let mut set = entry.collection_mut::<SortedSet>().expect("a sorted set");
        set.insert(name.as_bytes(), -f64::from(number), &encodings);
        drop(set);
        let ValueRef::SortedSet(set) = entry.value() else {
            panic!("{entry:?} is no sorted set")
        };
        assert_eq!(set.len(), number as usize + 1);
        assert_eq!(set.rank(name.as_bytes(), Direction::Forward), Some(0));
        let block_bytes = set.as_listpack().map(ListpackRef::bytes_len);
        let is_large = block_bytes.is_none_or(|bytes| bytes > COMPACT_BLOCK_BYTES_MAX);
        assert_eq!(entry.own_value_mut().is_some(), is_large, "{number}");
    }
}

fn fields(entry: &Entry) -> usize {
    let ValueRef::Hash(hash) = entry.value() else {
        panic!("{entry:?} is no hash")
    };
    assert!(hash.iter().all(|(_, value)| value.to_vec() == b"value"));
    hash.iter().count()
}

fn listpack_bytes(entry: &Entry) -> usize {
    let ValueRef::Hash(hash) = entry.value() else {
        panic!("{entry:?} is no hash")
    };
    hash.as_listpack().expect("no table yet").bytes_len()
}

#[test]
fn a_small_hash_costs_its_listpack_and_twelve_bytes_more() {
    let hash = hash_of(3);
    let listpack = hash.as_ref().as_listpack().expect("small").bytes_len();
    let entry = Entry::new(b"key", Value::Hash(hash).into(), None, 1);
    assert_eq!(entry.allocated_bytes(), 12 + 3 + listpack);
}

#[test]
fn a_hash_stays_inline_until_it_is_large() {
    let encodings = Encodings::default();
    for deadline in [None, Some(7)] {
        let mut entry = Entry::new(b"key", Value::Hash(HashValue::new()).into(), deadline, 5);
        for number in 0..128 {
            assert_eq!(fields(&entry), number);
            let name = format!("field {number}");
            let mut hash = entry.collection_mut::<HashValue>().expect("a hash");
            hash.set(name.as_bytes(), b"value", &encodings);
            drop(hash);
            let is_large = listpack_bytes(&entry) > COMPACT_BLOCK_BYTES_MAX;
            assert_eq!(entry.own_value_mut().is_some(), is_large);
        }
        assert!(entry.own_value_mut().is_some());
        assert!(entry.edit_string(|_| ()).is_none());
        let rest = (entry.key(), entry.expires_at_ms(), entry.access());
        assert_eq!(rest, (&b"key"[..], deadline, 5));

        let mut entry = Entry::new(b"key", Value::Hash(hash_of(3)).into(), deadline, 5);
        assert!(entry.edit_string(|_| ()).is_none());
        assert!(entry.collection_mut::<SetValue>().is_none());
        let mut hash = entry.collection_mut::<HashValue>().expect("a hash");
        hash.remove(b"field 0");
        hash.set_deadline(b"field 1", Some(9), encodings.seed);
        drop(hash);
        let ValueRef::Hash(hash) = entry.value() else {
            panic!("{entry:?} is no hash")
        };
        assert_eq!((hash.ttls().first(), hash.len()), (Some(9), 2));
        let rest = (entry.key(), entry.expires_at_ms(), entry.access());
        assert_eq!(rest, (&b"key"[..], deadline, 5));
        assert_matches!(entry.into_value(), Value::Hash(_));
    }
}

#[test]
fn setting_and_clearing_a_ttl_preserves_a_compact_string() {
    let mut entry = Entry::new(b"key", whole(b"value"), None, 5);
    for deadline in [Some(1), Some(-2), None, None, Some(3)] {
        entry.set_expires_at_ms(deadline);
        assert_eq!(entry.expires_at_ms(), deadline);
        assert_eq!(entry.string(), Some(StringRef::Whole(b"value")));
    }
    assert!(entry.is_expired(3) && !entry.is_expired(2));
    entry.replace(Contents::String(StringRef::Integer(i64::MIN)));
    assert_eq!(entry.edit_string(|bytes| bytes.len()), Some(20));
    assert_eq!((entry.expires_at_ms(), entry.key()), (Some(3), &b"key"[..]));
    let text = i64::MIN.to_string();
    assert_eq!(entry.string(), Some(StringRef::Edited(text.as_bytes())));
    assert_matches!(entry.into_value(), Value::String(StringValue::Edited(_)));
}
