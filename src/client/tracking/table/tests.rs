//! Tests which sessions the tracking table notifies of which changes.

use std::cell::{Cell, RefCell};

use super::*;
use crate::client::tracking::options::{Choice, Mode};

const READER: SessionId = SessionId(1);
const OTHER: SessionId = SessionId(2);

fn options(mode: Mode, no_loop: bool) -> Rc<TrackingOptions> {
    Rc::new(TrackingOptions {
        mode,
        no_loop,
        redirect: None,
        has_chosen: Cell::new(false),
        declared: RefCell::default(),
        is_broken: Cell::new(false),
        awaits_target: Cell::new(false),
    })
}

fn invalidated(due: Vec<Invalidation>) -> Vec<(u64, String)> {
    let keys = |keys: Option<Vec<Bytes>>| match keys {
        Some(keys) => String::from_utf8_lossy(&keys.join(&b' ')).into_owned(),
        None => "all".to_owned(),
    };
    due.into_iter().map(|(id, due)| (id.0, keys(due))).collect()
}

#[test]
fn a_reader_is_notified_once_and_noloop_skips_its_own_writes() {
    let mut table = Tracking::default();
    table.add(READER, options(Mode::Keys(Choice::All), true));
    table.add(OTHER, options(Mode::Keys(Choice::All), false));
    for id in [READER, OTHER, OTHER] {
        table.remember(b"a", id, |_| true);
    }
    assert_eq!((table.keys_count(), table.items_count()), (1, 2));
    table.invalidate(b"a", Some(READER));
    table.invalidate(b"a", Some(OTHER));
    assert_eq!(invalidated(table.take_due()), [(2, "a".to_owned())]);
    table.remember(b"a", OTHER, |_| true);
    table.invalidate_all();
    table.invalidate(b"a", None);
    let all = "all".to_owned();
    assert_eq!(invalidated(table.take_due()), [(1, all.clone()), (2, all)]);
}

#[test]
fn a_broadcast_has_all_changed_keys_of_a_prefix() {
    let mut table = Tracking::default();
    let prefixes = |prefixes: &[&[u8]]| {
        let prefixes = prefixes.iter().map(|&prefix| prefix.into());
        Mode::Broadcast(prefixes.collect())
    };
    table.add(READER, options(prefixes(&[b"a", b"b"]), false));
    table.add(OTHER, options(prefixes(&[b""]), true));
    for (key, writer) in [
        (b"b1", READER),
        (b"a2", OTHER),
        (b"c3", OTHER),
        (b"b1", OTHER),
    ] {
        table.invalidate(key, Some(writer));
    }
    table.invalidate(b"a1", None);
    assert!(table.has_broadcast() && !table.has_due());
    let want = [(2, "a1"), (1, "a1 a2"), (1, "b1")];
    let want = want.map(|(id, keys)| (id, keys.to_owned()));
    assert_eq!(invalidated(table.take_broadcast()), want);
    assert!(!table.has_broadcast());
    table.remove(OTHER);
    assert_eq!(table.prefixes_count(), 2);
}

#[test]
fn keys_beyond_the_limit_are_evicted_and_invalidated() {
    let mut table = Tracking::default();
    table.add(READER, options(Mode::Keys(Choice::All), true));
    for number in 0..10_u8 {
        table.remember(&[number], READER, |_| true);
    }
    table.evict_beyond(0);
    assert_eq!(table.keys_count(), 10);
    table.evict_beyond(3);
    assert_eq!((table.keys_count(), table.take_due().len()), (3, 7));
}

#[test]
fn a_full_table_evicts_its_oldest_keys() {
    let mut table = Tracking::default();
    table.add(READER, options(Mode::Keys(Choice::All), false));
    for key in b'a'..=b'j' {
        table.remember(&[key], READER, |_| true);
        table.evict_beyond(3);
    }
    let evicted = invalidated(table.take_due()).into_iter();
    assert_eq!(evicted.map(|(_, key)| key).collect::<String>(), "abcdefg");
    assert_eq!((table.keys_count(), table.items_count()), (3, 3));
}

#[test]
fn closed_sessions_do_not_accumulate() {
    let mut table = Tracking::default();
    table.add(READER, options(Mode::Keys(Choice::All), false));
    for number in 10..10_000 {
        table.remember(b"a", SessionId(number), |id| id.0 == number);
    }
    assert!(table.items_count() < 10, "{}", table.items_count());
}
