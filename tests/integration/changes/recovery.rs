//! Rules, entries and groups survive restarts and failovers.

use super::{CREATE, entries, expect_entries};
use crate::harness::{Host, await_blocked, cluster, eventually, expect, hand_over};

#[test]
fn a_restart_finds_the_rules_in_the_log_or_in_a_snapshot() {
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[CREATE, ("INCR a", "1")]);
    expect(&mut host.start(&[]), &[("INCR a", "2"), ("SAVE", "OK")]);
    let mut client = host.start(&["--enable-debug-command", "yes"]);
    expect(
        &mut client,
        &[
            ("DEBUG RELOAD", "OK"),
            ("INCR a", "3"),
            ("CHANGES DROP log", "1"),
        ],
    );
    let mut client = host.start(&[]);
    expect(&mut client, &[("INCR a", "4")]);
    expect_entries(&mut client, &["put a 1 0", "put a 1 2 0", "put a 2 3 0"]);
}

#[test]
fn each_write_through_a_follower_has_one_entry_across_failovers() {
    const COUNT: usize = 300;
    let mut hosts = cluster(&[]);
    let (mut client, mut consumer) = (hosts[2].client(), hosts[2].client());
    expect(
        &mut client,
        &[
            CREATE,
            ("XGROUP CREATE log g 0", "OK"),
            ("ACL SETUSER app on nopass ~* +@all", "OK"),
            ("AUTH app x", "OK"),
        ],
    );
    consumer.tell("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS log >");
    await_blocked(&hosts[0], 1);
    hand_over(&hosts[1]);
    expect(&mut client, &[("INCR a", "1")]);
    assert!(consumer.next().ends_with("left 0 new 1]]]]]"));
    for number in 2..=COUNT {
        client.tell("INCR a");
        if number == COUNT / 2 {
            hosts[1].kill();
        }
        assert_eq!(client.next(), number.to_string());
    }
    let wanted: Vec<_> = (1..=COUNT).map(|it| format!("app {it}")).collect();
    assert_eq!(entries(&mut client, "log", "user new"), wanted);
    hosts[1].spawn(&[]);
    for host in &hosts {
        let mut client = host.client();
        eventually("the node has the entries", || {
            // A node that is still loading its users refuses INFO.
            let info = client.ask("INFO changes");
            info.contains(&format!("changes_entries:{COUNT}\r"))
        });
    }
}
