//! Idempotent ids, released entries and active times through restarts and failovers, and reads that wait
//! for an entry to become idle.

use crate::harness::{
    Client, Host, await_blocked, cluster, eventually, expect, hand_over, steady_cluster,
};

/// Gives a stream every kind of state that Redis 8 has. Returns the id of its last entry.
pub(crate) fn fill(client: &mut Client, key: &str) -> String {
    for line in [
        "XADD K 1 f v",
        "XADD K 2 f v",
        "XADD K 3 f v",
        "XGROUP CREATE K g 0",
        "XGROUP CREATECONSUMER K g idle",
        "XREADGROUP GROUP g c STREAMS K >",
        "XNACK K g FAIL IDS 2 3 1",
        "XCFGSET K IDMP-DURATION 86400",
    ] {
        let reply = client.ask(&line.replace(" K ", &format!(" {key} ")));
        assert!(!reply.starts_with("ERR"), "{line}: {reply}");
    }
    client.ask(&format!("XADD {key} IDMP p i * f v"))
}

/// All that XINFO says, except when consumers were seen, which is not replicated.
pub(crate) fn described(client: &mut Client, key: &str) -> String {
    let info = client.ask(&format!("XINFO STREAM {key} FULL"));
    let parts = info.split("seen-time ");
    parts
        .map(|part| part.trim_start_matches(char::is_numeric))
        .collect()
}

/// Checks a stream that `fill` has made.
pub(crate) fn expect_filled(client: &mut Client, key: &str, before: &str, id: &str) {
    assert!(
        before.contains("nacked-count 2 ") && before.contains("active-time -1 "),
        "{before}"
    );
    assert_eq!(described(client, key), before);
    assert_eq!(client.ask(&format!("XADD {key} IDMP p i * f w")), id);
    let claimed = client.ask(&format!(
        "XREADGROUP GROUP g d CLAIM 0 COUNT 1 STREAMS {key} >"
    ));
    assert!(
        claimed.starts_with(&format!("[[{key} [[3-0 [f v] ")),
        "{claimed}"
    );
}

#[test]
fn stream_state_survives_a_restart_from_the_log_and_from_a_snapshot() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    let saved = fill(&mut client, "saved");
    expect(&mut client, &[("SAVE", "OK")]);
    let logged = fill(&mut client, "logged");
    let streams = [("saved", saved), ("logged", logged)];
    let streams = streams.map(|(key, id)| (key, described(&mut client, key), id));
    let mut client = host.start(&[]);
    eventually("it serves", || client.ask("DBSIZE") == "2");
    for (key, before, id) in streams {
        expect_filled(&mut client, key, &before, &id);
    }
}

#[test]
fn stream_state_survives_a_failover() {
    let hosts = cluster(&[]);
    let mut client = hosts[2].client();
    let id = fill(&mut client, "s");
    let before = described(&mut client, "s");
    hand_over(&hosts[1]);
    expect_filled(&mut client, "s", &before, &id);
}

#[test]
fn a_blocked_claim_gets_an_entry_that_is_released_or_becomes_idle() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    expect(
        &mut client,
        &[
            ("XADD s 1 f v", "1-0"),
            ("XGROUP CREATE s g 0", "OK"),
            ("XREADGROUP GROUP g c STREAMS s >", "[[s [[1-0 [f v]]]]]"),
        ],
    );
    let mut waiter = host.client();
    for line in ["XNACK s g FAIL IDS 1 1", "XCLAIM s g c 0 1 IDLE 86400000"] {
        waiter.tell("XREADGROUP GROUP g d CLAIM 86400000 BLOCK 0 STREAMS s >");
        await_blocked(&host, 1);
        client.ask(line);
        assert!(waiter.next().starts_with("[[s [[1-0 [f v] "), "{line}");
    }
    let claimed = waiter.ask("XREADGROUP GROUP g e CLAIM 300 BLOCK 0 STREAMS s >");
    assert!(claimed.starts_with("[[s [[1-0 [f v] "), "{claimed}");
    expect(&mut client, &[("XPENDING s g", "[1 1-0 1-0 [[e 1]]]")]);
}

#[test]
fn xreadgroup_with_a_new_consumer_stays_blocked_through_a_failover() {
    let hosts = steady_cluster(&[]);
    let mut client = hosts[2].client();
    expect(&mut client, &[("XGROUP CREATE s g 0 MKSTREAM", "OK")]);
    let waiters = [("c", ""), ("d", "ONCE record 1000000 ")].map(|(name, prefix)| {
        let mut waiter = hosts[2].client();
        waiter.tell(&format!(
            "{prefix}XREADGROUP GROUP g {name} COUNT 1 BLOCK 0 STREAMS s >"
        ));
        waiter
    });
    eventually("both exist", || {
        client.ask("XINFO GROUPS s").contains("consumers 2 ")
    });
    hand_over(&hosts[1]);
    expect(
        &mut client,
        &[("XADD s 1 f v", "1-0"), ("XADD s 2 f v", "2-0")],
    );
    let mut replies = waiters.map(|mut waiter| waiter.next());
    replies.sort();
    assert_eq!(replies, ["[[s [[1-0 [f v]]]]]", "[[s [[2-0 [f v]]]]]"]);
}
