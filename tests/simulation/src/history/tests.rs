//! Tests that the checker accepts valid histories and rejects invalid ones.

use bytes::{BufMut as _, Bytes, BytesMut};
use holdfast_engine::Keyspace;
use holdfast_engine::replay::replay;
use holdfast_raft::{Entry, EntryKind};

use super::*;
use crate::machine::Seen;
use crate::rules::Rule;

/// The log of one leader: each batch with its effects.
fn oracle(batches: &[&[&[&str]]]) -> Oracle {
    let mut oracle = Oracle::default();
    let database = oracle.add_database(0);
    for (number, effects) in (0_u64..).zip(batches) {
        let mut payload = BytesMut::new();
        payload.put_slice(&[1, 0, 0, 0]);
        payload.put_u32_le(0);
        payload.put_u32_le(1);
        payload.put_i64_le(0);
        for number in [number + 1, number] {
            payload.put_u64_le(u64::from(number > 0));
            payload.put_u32_le(0);
            payload.put_u64_le(number);
        }
        for words in *effects {
            payload.put_slice(format!("*{}\r\n", words.len()).as_bytes());
            for word in *words {
                payload.put_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
            }
        }
        let entry = Entry {
            term: 1,
            index: number,
            kind: EntryKind::Normal(Bytes::from(payload)),
        };
        oracle.sees(database, (1, 1), &Seen::Committed(entry));
    }
    assert_eq!(oracle.violation, None);
    oracle
}

fn operation(act: Act, times: (u64, u64), answer: Answer) -> Operation {
    Operation {
        client: 0,
        node: 1,
        act,
        transaction: None,
        is_repeated: false,
        began_ms: times.0,
        ended_ms: times.1,
        answer,
    }
}

fn write(value: &str, times: (u64, u64), answer: Answer) -> Operation {
    let (keys, value) = (vec![b"a".to_vec()], value.as_bytes().to_vec());
    operation(Act::Write { keys, value }, times, answer)
}

fn read(value: Option<&str>, times: (u64, u64)) -> Operation {
    let values = vec![value.map(|value| value.as_bytes().to_vec())];
    let keys = vec![b"a".to_vec()];
    operation(Act::Read { keys }, times, Answer::Values(values))
}

fn count(times: (u64, u64), answer: Answer) -> Operation {
    operation(Act::Count { key: b"n".to_vec() }, times, answer)
}

const TWO_WRITES: &[&[&[&str]]] = &[&[&["SET", "a", "1"]], &[&["SET", "a", "2"]]];

#[test]
fn concurrent_operations_may_linearize_in_either_order() {
    let oracle = oracle(TWO_WRITES);
    let history = [
        write("1", (0, 9), Answer::Ok),
        write("2", (5, 20), Answer::Unknown),
        read(Some("1"), (10, 11)),
        read(Some("2"), (10, 12)),
        read(Some("2"), (13, 14)),
    ];
    assert_eq!(check(&history, &oracle), Vec::<String>::new());
}

#[test]
fn a_stale_read_is_detected() {
    let oracle = oracle(TWO_WRITES);
    let history = [
        write("1", (0, 1), Answer::Ok),
        write("2", (2, 3), Answer::Ok),
        read(Some("1"), (4, 5)),
    ];
    let wrong = check(&history, &oracle);
    assert!(wrong.len() == 1 && wrong[0].contains("stale"), "{wrong:?}");
}

#[test]
fn a_non_monotonic_read_is_detected() {
    let oracle = oracle(TWO_WRITES);
    let history = [
        write("1", (0, 1), Answer::Ok),
        write("2", (2, 30), Answer::Unknown),
        read(Some("2"), (4, 5)),
        read(Some("1"), (6, 7)),
    ];
    let wrong = check(&history, &oracle);
    assert!(wrong.len() == 1 && wrong[0].contains("stale"), "{wrong:?}");
    let nothing = [read(Some("2"), (4, 5)), read(None, (6, 7))];
    assert_eq!(check(&nothing, &oracle).len(), 1);
}

#[test]
fn an_acknowledged_write_that_is_not_in_the_log_is_found() {
    let oracle = oracle(TWO_WRITES);
    let wrong = check(&[write("3", (0, 1), Answer::Ok)], &oracle);
    assert!(
        wrong.len() == 1 && wrong[0].contains("nothing in the log"),
        "{wrong:?}"
    );
}

#[test]
fn a_refused_write_that_happened_and_one_that_happened_twice_are_found() {
    let log = oracle(TWO_WRITES);
    let refused = Answer::Refused("CLUSTERDOWN".to_owned());
    assert_eq!(check(&[write("1", (0, 1), refused)], &log).len(), 1);
    let log = oracle(&[&[&["SET", "a", "1"]], &[&["SET", "a", "1"]]]);
    let wrong = check(&[write("1", (0, 1), Answer::Unknown)], &log);
    assert!(
        wrong.len() == 1 && wrong[0].contains("more than once"),
        "{wrong:?}"
    );
}

#[test]
fn a_counter_is_bounded_by_acknowledged_and_unknown_increments() {
    let log = oracle(&[&[&["INCR", "n"]], &[&["INCR", "n"]]]);
    let acknowledged = count((0, 1), Answer::Number(1));
    let unknown = count((2, 3), Answer::Unknown);
    assert_eq!(
        check(&[acknowledged.clone(), unknown], &log),
        Vec::<String>::new()
    );
    assert_eq!(
        check(std::slice::from_ref(&acknowledged), &log).len(),
        1,
        "one too many"
    );
    let refused = count((2, 3), Answer::Refused(String::new()));
    assert_eq!(check(&[acknowledged, refused], &log).len(), 1);
}

#[test]
fn a_read_that_sees_a_later_write_of_its_own_pipeline_is_found() {
    let log = oracle(TWO_WRITES);
    let pipeline = |seen| [read(Some(seen), (0, 9)), write("2", (0, 9), Answer::Ok)];
    assert_eq!(check(&pipeline("1"), &log), Vec::<String>::new());
    assert_eq!(check(&pipeline("2"), &log).len(), 1);
}

#[test]
fn two_increments_with_one_result_are_found() {
    let log = oracle(&[&[&["INCR", "n"]], &[&["INCR", "n"]]]);
    let first = count((0, 9), Answer::Number(1));
    let second = Operation {
        client: 1,
        ..first.clone()
    };
    assert_eq!(check(&[first, second], &log).len(), 1);
}

#[test]
fn a_transaction_that_is_split_or_incomplete_is_found() {
    let transaction = ["1", "2"].map(|value| Operation {
        transaction: Some(0),
        ..write(value, (0, 1), Answer::Unknown)
    });
    let whole: &[&[&[&str]]] = &[&[&["SET", "a", "1"], &["SET", "a", "2"]]];
    for (batches, wrong_count) in [(whole, 0), (&[], 0), (TWO_WRITES, 1), (&TWO_WRITES[1..], 1)] {
        let wrong = check(&transaction, &oracle(batches));
        assert_eq!(wrong.len(), wrong_count, "{batches:?}: {wrong:?}");
    }
}

#[test]
fn a_job_is_delivered_once_and_is_lost_only_with_an_unknown_outcome() {
    let log = oracle(&[&[&["RPUSH", "q", "job"]], &[&["LPOP", "q"]]]);
    let pop = |client, began_ms, answer| {
        let (key, timeout_ms) = (b"q".to_vec(), 1);
        let pop = operation(Act::Pop { key, timeout_ms }, (began_ms, 9), answer);
        Operation { client, ..pop }
    };
    let job = || Answer::Values(vec![Some(b"job".to_vec())]);
    for (history, wrong_count) in [
        (vec![pop(0, 0, job())], 0),
        (vec![pop(0, 0, Answer::Unknown)], 0),
        (vec![pop(0, 0, job()), pop(1, 0, job())], 1),
        (vec![pop(0, 0, Answer::Values(vec![None]))], 1),
        (vec![pop(0, 0, Answer::Refused(String::new()))], 1),
        // This one began after the job had left.
        (vec![pop(0, 5, Answer::Unknown)], 1),
    ] {
        let wrong = check(&history, &log);
        assert_eq!(wrong.len(), wrong_count, "{history:?}: {wrong:?}");
    }
}

#[test]
fn diverging_logs_or_digests_and_a_missing_blank_entry_are_detected() {
    let mut log = oracle(TWO_WRITES);
    assert_eq!(log.made(b"2"), [(1, 1)]);
    let other = Entry {
        term: 2,
        index: 1,
        kind: EntryKind::Blank { leader: 2 },
    };
    let broken = |log: &mut Oracle| log.violation.take().map(|it| it.rule);
    log.sees(0, (2, 2), &Seen::Committed(other));
    assert_eq!(broken(&mut log), Some(Rule::Log));
    let mut keyspace = Keyspace::new(1, Default::default(), 1);
    log.inspect(0, 1, 1, &keyspace);
    assert_eq!(broken(&mut log), None);
    let effect = Bytes::from("*2\r\n$4\r\nINCR\r\n$1\r\na\r\n");
    replay(&mut keyspace, &Default::default(), &effect, 0).unwrap();
    log.inspect(0, 2, 1, &keyspace);
    assert_eq!(broken(&mut log), Some(Rule::Digest));
    log.sees(0, (3, 3), &Seen::Leads { term: 9 });
    assert_eq!(
        broken(&mut log),
        Some(Rule::Log),
        "no blank entry came before"
    );
}
