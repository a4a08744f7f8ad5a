//! What each eviction policy removes, and what it spares.

use crate::commands::testing::Harness;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, EvictionPolicy, ONCE_RECORD_TAG};

const EVICTING: [EvictionPolicy; 9] = [
    EvictionPolicy::AllKeysLru,
    EvictionPolicy::AllKeysLfu,
    EvictionPolicy::AllKeysLrm,
    EvictionPolicy::AllKeysRandom,
    EvictionPolicy::VolatileLru,
    EvictionPolicy::VolatileLfu,
    EvictionPolicy::VolatileLrm,
    EvictionPolicy::VolatileRandom,
    EvictionPolicy::VolatileTtl,
];

/// Creates 50 keys that have been idle for 100 seconds, and 50 new ones. Odd keys have a TTL.
fn filled() -> Harness {
    let mut harness = Harness::new();
    harness.listen();
    for number in 0..100 {
        if number == 50 {
            harness.wait_ms(100_000);
        }
        let lifetime = if number % 2 == 0 { "" } else { " EX 100000" };
        harness.run(&format!("SET key:{number} v{lifetime}"));
    }
    harness
}

fn evict(harness: &mut Harness, policy: EvictionPolicy, count: usize) -> Vec<usize> {
    let mut effects = Effects::default();
    harness.keyspace.stats.evicted = 0;
    let evicted = (0..count).map_while(|_| {
        let (database, key) = harness.keyspace.evict_one(&mut effects, policy, 5)?;
        assert_eq!(database, DatabaseIndex(0));
        let key = String::from_utf8(key.into()).expect("the keys are text");
        key.strip_prefix("key:")
            .expect("that is how they begin")
            .parse()
            .ok()
    });
    let evicted: Vec<usize> = evicted.collect();
    assert_eq!(
        effects.count(),
        evicted.len(),
        "every eviction is an effect"
    );
    assert_eq!(harness.keyspace.stats.evicted, evicted.len() as u64);
    evicted
}

#[test]
fn the_least_recently_used_go_first() {
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::VolatileLru] {
        let mut harness = filled();
        let evicted = evict(&mut harness, policy, 15);
        let old = evicted.iter().filter(|&&number| number < 50).count();
        assert!(old >= 14, "{policy:?} evicted {evicted:?}");
        if policy.is_volatile() {
            assert!(evicted.iter().all(|number| number % 2 == 1), "{evicted:?}");
        }
    }
}

#[test]
fn blessed_keys_are_never_evicted() {
    for policy in EVICTING {
        let mut harness = filled();
        for number in 10..100 {
            harness.run(&format!("BLESS SET key:{number} NO-EVICT"));
        }
        let mut evicted = evict(&mut harness, policy, 100);
        evicted.sort_unstable();
        let others = (0..10).filter(|it| it % 2 == 1 || !policy.is_volatile());
        assert_eq!(evicted, Vec::from_iter(others), "{policy:?}");
        assert!(!harness.keyspace.has_evictable_keys(policy), "{policy:?}");
    }
}

#[test]
fn under_lrm_only_a_change_resets_the_idle_time() {
    for policy in [EvictionPolicy::AllKeysLrm, EvictionPolicy::VolatileLrm] {
        let mut harness = filled();
        harness.keyspace.access.policy = policy;
        harness.wait_ms(5_000);
        for (line, idle) in [
            ("GET key:1", ":105"),
            ("TOUCH key:1", ":105"),
            ("SET key:1 w IFEQ x", ":105"),
            ("APPEND key:1 w", ":0"),
        ] {
            harness.run(line);
            assert_eq!(harness.run("OBJECT IDLETIME key:1"), idle, "{line}");
        }
        for number in 0..50 {
            harness.run(&format!("GET key:{number}"));
        }
        let evicted = evict(&mut harness, policy, 10);
        let old = evicted.iter().filter(|&&number| number < 50).count();
        assert!(old >= 9, "{policy:?} evicted {evicted:?}");
        if policy.is_volatile() {
            assert!(evicted.iter().all(|number| number % 2 == 1), "{evicted:?}");
        }
    }
}

#[test]
fn the_least_frequently_used_go_first() {
    let mut harness = Harness::new();
    harness.keyspace.access.policy = EvictionPolicy::AllKeysLfu;
    harness.keyspace.access.lfu_log_factor = 0;
    for number in 0..100 {
        harness.run(&format!("SET key:{number} v"));
    }
    for number in 50..100 {
        for _ in 0..5 {
            harness.run(&format!("GET key:{number}"));
        }
    }
    let evicted = evict(&mut harness, EvictionPolicy::AllKeysLfu, 30);
    let rare = evicted.iter().filter(|&&number| number < 50).count();
    assert!(rare >= 28, "evicted {evicted:?}");
}

#[test]
fn volatile_ttl_takes_the_earliest_deadline() {
    let mut harness = Harness::new();
    for number in [3, 1, 2] {
        harness.run(&format!("SET key:{number} v EX {number}"));
    }
    harness.run("SET key:9 v");
    assert_eq!(
        evict(&mut harness, EvictionPolicy::VolatileTtl, 9),
        [1, 2, 3]
    );
}

#[test]
fn random_policies_can_evict_every_eligible_key() {
    let mut evicted = evict(&mut filled(), EvictionPolicy::AllKeysRandom, 200);
    evicted.sort_unstable();
    assert_eq!(evicted, (0..100).collect::<Vec<_>>());
    let mut evicted = evict(&mut filled(), EvictionPolicy::VolatileRandom, 200);
    evicted.sort_unstable();
    assert_eq!(evicted, (1..100).step_by(2).collect::<Vec<_>>());
    assert_eq!(evict(&mut filled(), EvictionPolicy::NoEviction, 1), []);
    assert_eq!(
        evict(&mut Harness::new(), EvictionPolicy::AllKeysLru, 1),
        []
    );
}

#[test]
fn an_evicted_key_is_announced() {
    let mut harness = Harness::new();
    harness.run("SET key:1 v");
    harness.listen();
    evict(&mut harness, EvictionPolicy::AllKeysLru, 1);
    assert_eq!(harness.heard(), "evicted key:1");
}

fn set_record(harness: &mut Harness, key: &str, options: &[&[u8]]) {
    let words = [&[b"SET", key.as_bytes(), ONCE_RECORD_TAG], options].concat();
    assert_eq!(harness.run_words(&words), "+OK");
}

#[test]
fn every_policy_spares_once_records_and_finds_the_few_keys_among_them() {
    for policy in EVICTING {
        // One slot, whose table has several segments.
        let mut harness = Harness::new();
        harness.keyspace.access.policy = policy;
        let records: Vec<String> = (0..5000).map(|number| format!("{{t}}{number}")).collect();
        let mut words: Vec<&[u8]> = vec![b"MSETEX", b"5000"];
        words.extend(
            records
                .iter()
                .flat_map(|it| [it.as_bytes(), ONCE_RECORD_TAG]),
        );
        words.extend([&b"EX"[..], b"10"]);
        assert_eq!(harness.run_words(&words), ":1");
        harness.run("MSET {t}a v {t}b v {t}c v {t}d v {t}e v {t}f v other v");
        harness.run("MSETEX 3 {t}x v {t}y v z v EX 1000");

        let mut effects = Effects::default();
        let evicted = std::iter::from_fn(|| harness.keyspace.evict_one(&mut effects, policy, 5));
        let mut evicted: Vec<_> = evicted.map(|(_, key)| key).collect();
        evicted.sort_unstable();
        let expected = match policy.is_volatile() {
            true => "z {t}x {t}y",
            false => "other z {t}a {t}b {t}c {t}d {t}e {t}f {t}x {t}y",
        };
        assert_eq!(evicted.join(&b' '), expected.as_bytes(), "{policy:?}");
    }
}

#[test]
fn with_only_once_records_left_no_key_is_drawn() {
    let mut harness = Harness::new();
    set_record(&mut harness, "record", &[b"EX", b"10"]);
    let random = harness.keyspace.random.get();
    for policy in EVICTING {
        assert_eq!(evict(&mut harness, policy, 1), []);
    }
    assert_eq!(harness.keyspace.random.get(), random);
}

#[test]
fn a_once_record_is_spared_however_it_got_to_its_key() {
    for policy in EVICTING {
        let mut harness = Harness::new();
        for number in 0..8 {
            harness.run(&format!("SET key:{number} v EX 10"));
        }
        // This leaves the other keys in the pool of candidates.
        let number = evict(&mut harness, policy, 1)[0];
        harness.run(&format!("SET key:{number} v EX 10"));
        set_record(&mut harness, "key:0", &[b"EX", b"20"]);
        set_record(&mut harness, "key:1", &[b"KEEPTTL"]);
        set_record(&mut harness, "key:2", &[]);
        harness.run("EXPIRE key:2 10");
        harness.run("COPY key:0 key:3 REPLACE");
        harness.run("RENAME key:0 key:4");
        let payload = harness.dumped("key:4");
        harness.run_words(&[b"RESTORE", b"key:5", b"10000", &payload, b"REPLACE"]);
        set_record(&mut harness, "key:6", &[b"EX", b"20"]);
        harness.run("SET key:6 ordinary EX 30");

        let mut evicted = evict(&mut harness, policy, 9);
        evicted.sort_unstable();
        assert_eq!(evicted, [6, 7], "{policy:?}");
    }
}

#[test]
fn once_records_expire_in_order_with_other_keys() {
    let mut harness = Harness::new();
    set_record(&mut harness, "first", &[b"PX", b"10"]);
    harness.run("SET second v PX 20");
    set_record(&mut harness, "third", &[b"PX", b"30"]);
    for left_count in [2, 1, 0] {
        harness.wait_ms(10);
        assert_eq!(harness.expire_due(9), 1);
        assert_eq!(harness.keyspace.len(DatabaseIndex(0)), left_count);
    }
    assert_eq!(harness.keyspace.volatile_len(DatabaseIndex(0)), 0);
}

#[test]
fn eviction_knows_without_a_search_that_only_ledgers_are_left() {
    let mut harness = Harness::new();
    for number in 0..200 {
        harness.run(&format!("LEDGER.OPEN tenant{number} cash EUR"));
    }
    harness.run("LEDGER.DROP tenant0");
    let policy = EvictionPolicy::AllKeysLru;
    assert!(!harness.keyspace.has_evictable_keys(policy));
    harness.run("SET key:1 v");
    harness.run("SET key:2 v EX 100");
    let mut evicted = evict(&mut harness, policy, 3);
    evicted.sort_unstable();
    assert_eq!(evicted, [1, 2]);
    assert!(!harness.keyspace.has_evictable_keys(policy));
}
