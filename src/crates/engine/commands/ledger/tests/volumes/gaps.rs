//! Volumes of which no copy is left, and those that a restore must not lose.

use super::super::values::old_level_wallet;
use super::super::whole::stage;
use super::{Node, file_of, old_wallet, uuid, volumes};

impl Node {
    fn send_volume(&mut self, file: &[u8], more: &[&[u8]]) {
        let words = [&[&b"LEDGER.VOLUME"[..], b"w", file], more].concat();
        assert_eq!(self.harness.run_words(&words), "+OK");
        self.pass_ms(1);
    }

    fn required_count(&self) -> usize {
        volumes::named_by(&self.harness.keyspace).len()
    }
}

#[test]
fn a_gap_fails_only_the_calls_that_may_need_it_until_its_volume_turns_up() {
    let mut node = Node::with_old_payments(50);
    let resend = format!("LEDGER.TRANSFER w {} ann bob 0.01 REF r1", uuid(0, 1));
    let (entry, count) = (node.call(&resend), node.required_count());
    let name = node.summary().volumes[0].name();
    let file = node.files.0.remove(&name).unwrap();
    assert!(node.call(&resend).contains("cannot be read"));
    node.harness.expect_starts(&[
        (
            &format!("LEDGER.WRITEOFF w {name} 12"),
            "-ERR the ledger has no volume '12'",
            false,
        ),
        (
            &format!("LEDGER.WRITEOFF w {}", "0".repeat(32)),
            "-ERR the ledger has no",
            false,
        ),
        (&format!("LEDGER.WRITEOFF other {name}"), "-NOLEDGER", false),
        (&format!("LEDGER.WRITEOFF w {name} {name}.vol"), ":1", true),
        (&format!("LEDGER.WRITEOFF w {name}"), ":0", false),
    ]);
    assert_eq!(
        (node.required_count(), node.summary().missing_count),
        (count - 1, 0)
    );
    for line in [&*resend, "LEDGER.STATEMENT w bob"] {
        let reply = node.call(line);
        assert!(
            reply.starts_with("-IOERR") && reply.contains("repeating cannot help"),
            "{reply}"
        );
    }
    node.harness.book("LEDGER.TRANSFER w new ann bob 1");
    assert_eq!(node.call("LEDGER.BALANCE w bob"), "1.50");

    node.send_volume(&file, &[]);
    assert_eq!(node.required_count(), node.summary().volumes.len());
    assert_eq!(node.call(&resend), entry);
}

#[test]
fn a_write_off_waits_for_level_ten() {
    let mut node = Node::of(old_level_wallet());
    node.pay(50);
    node.pass_ms(1);
    let line = format!("LEDGER.WRITEOFF w {}", node.summary().volumes[0].name());
    assert!(node.call(&line).contains("RAFT UPGRADE"));
    node.harness.upgrade();
    assert_eq!(node.call(&line), ":1");
}

#[test]
fn a_restore_keeps_the_gaps() {
    let mut node = Node::with_old_payments(50);
    stage(&mut node.harness);
    let line = format!("LEDGER.WRITEOFF w {}", node.summary().volumes[1].name());
    assert_eq!(node.call(&line), ":1");
    assert_eq!(node.call("LEDGER.RESTORE w then:"), ":0");
    assert_eq!(node.call(&line), ":0");
}

#[test]
fn a_restore_keeps_the_history_that_was_imported_later() {
    let mut node = Node::of(old_wallet());
    node.harness.replay_old("capture");
    let archive = node.entries();
    node.harness.replay_old("capture is archived and forgotten");
    stage(&mut node.harness);
    node.send_volume(&file_of(&archive[3..]).1, &[b"BEFORE", b"+"]);
    let next = archive[3].id.to_string();
    node.send_volume(&file_of(&archive[..3]).1, &[b"BEFORE", next.as_bytes()]);
    node.harness.book("LEDGER.TRANSFER w undone ann bob 1");
    assert_eq!(node.call("LEDGER.RESTORE w then:"), ":1 undone");
    assert_eq!((node.summary().missing_count, node.entries()), (0, archive));
}

#[test]
fn a_restore_that_would_cut_an_imported_volume_is_refused() {
    let mut node = Node::of(old_wallet());
    node.harness.replay_old("capture");
    let archive = node.entries();
    stage(&mut node.harness);
    let trim = format!("XTRIM then:{} MINID {}", super::JOURNAL, archive[2].id);
    assert_eq!(node.harness.run(&trim), ":2");
    node.harness.replay_old("capture is archived and forgotten");
    node.send_volume(&file_of(&archive).1, &[b"BEFORE", b"+"]);
    node.harness
        .expect_starts(&[("LEDGER.RESTORE w then:", "-CONFLICT the restore", false)]);
}
