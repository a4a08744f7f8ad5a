//! BGSAVE CANCEL ends the snapshot of BGSAVE, and no other.

use crate::harness::{Client, Node, eventually, expect};

const NONE: &str = "ERR Background saving is currently not in progress or scheduled";

/// A node on which a snapshot does not end by itself.
fn throttled() -> (Node, Client) {
    let node = Node::start_with(&[
        "--holdfast-snapshot-rate-limit",
        "1",
        "--rdbcompression",
        "no",
    ]);
    let mut client = node.client();
    expect(&mut client, &[("SETRANGE k 1000000 v", "1000001")]);
    (node, client)
}

#[test]
fn a_cancelled_snapshot_is_neither_a_success_nor_a_failure() {
    let (node, mut client) = throttled();
    expect(
        &mut client,
        &[
            ("BGSAVE CANCEL", NONE),
            ("BGSAVE CANCEL now", "ERR syntax error"),
            ("MULTI", "OK"),
            ("BGSAVE", "QUEUED"),
            ("BGSAVE CANCEL", "QUEUED"),
            (
                "EXEC",
                "[Background saving scheduled Scheduled background saving cancelled]",
            ),
            ("BGSAVE", "Background saving started"),
        ],
    );
    eventually("it has started", || {
        client.info("current_save_keys_total") == 1
    });
    expect(
        &mut client,
        &[("BGSAVE CANCEL", "Background saving cancelled")],
    );
    eventually("it ends", || client.info("rdb_bgsave_in_progress") == 0);
    assert_eq!(
        ["rdb_saves", "snapshot_failures"].map(|name| client.info(name)),
        [0, 0]
    );
    assert!(
        client
            .ask("INFO persistence")
            .contains("rdb_last_bgsave_status:ok")
    );
    assert!(!node.directory().join("dump.rdb").exists());
    expect(
        &mut client,
        &[
            ("CONFIG SET holdfast-snapshot-rate-limit 0", "OK"),
            ("SAVE", "OK"),
        ],
    );
}

#[test]
fn a_snapshot_of_another_command_is_not_cancelled() {
    let (node, mut client) = throttled();
    expect(
        &mut client,
        &[
            (
                "BGREWRITEAOF",
                "Background append only file rewriting started",
            ),
            ("BGSAVE SCHEDULE", "Background saving scheduled"),
            ("BGSAVE CANCEL", "Scheduled background saving cancelled"),
            ("BGSAVE CANCEL", NONE),
        ],
    );
    drop(node);
    let (node, mut client) = throttled();
    let mut saving = node.client();
    saving.tell("SAVE");
    eventually("it has started", || {
        client.info("rdb_bgsave_in_progress") == 1
    });
    let refusal = "ERR only a snapshot that nothing but BGSAVE has asked for can be cancelled";
    expect(&mut client, &[("BGSAVE CANCEL", refusal)]);
}
