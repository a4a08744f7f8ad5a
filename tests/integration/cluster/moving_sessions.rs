//! Watches, subscriptions and tracking continue at the next leader, and through AUTH.

use crate::harness::{Client, Host, cluster, eventually, expect, hand_over, steady_cluster};

/// Every node leads in turn, and one that loses its lease in a stall fails the reads that it holds.
const LONG_LEASE: [&str; 2] = ["--holdfast-election-timeout-ms", "3000"];

fn exec(client: &mut Client) -> String {
    expect(client, &[("MULTI", "OK"), ("ECHO ran", "QUEUED")]);
    client.ask("EXEC")
}

fn watching(hosts: &[Host; 3], key: &str) -> [Client; 3] {
    hosts.each_ref().map(|host| {
        let mut client = host.client();
        assert_eq!(client.ask(&format!("WATCH {key}")), "OK");
        client
    })
}

#[test]
fn a_watch_on_an_untouched_key_outlasts_transfers_and_a_crash() {
    let mut hosts = cluster(&[]);
    let mut admin = hosts[1].client();
    expect(&mut admin, &[("SET present 1 EX 1000", "OK")]);
    let mut rounds = [(); 3].map(|()| watching(&hosts, "present absent"));
    for (clients, next) in rounds.iter_mut().zip([1, 2]) {
        expect(&mut admin, &[("SET other 1", "OK")]);
        hand_over(&hosts[next]);
        assert_eq!(clients.each_mut().map(exec), ["[ran]"; 3]);
    }
    hosts[2].kill();
    for client in &mut rounds[2][..2] {
        assert_eq!(exec(client), "[ran]");
    }
}

#[test]
fn a_refused_watch_fails_the_next_exec_and_no_later_one() {
    let hosts = cluster(&[]);
    let user = "ACL SETUSER ann on nopass +@all ~mine";
    expect(&mut hosts[0].client(), &[(user, "OK")]);
    for host in &hosts {
        let mut client = host.client();
        expect(&mut client, &[("AUTH ann any", "OK")]);
        for refused in ["WATCH", "WATCH mine other"] {
            expect(&mut client, &[("WATCH mine", "OK")]);
            assert_ne!(client.ask(refused), "OK");
            assert_eq!([exec(&mut client), exec(&mut client)], ["nil", "[ran]"]);
            assert_ne!(client.ask(refused), "OK");
            expect(&mut client, &[("UNWATCH", "OK")]);
            assert_eq!(exec(&mut client), "[ran]");
        }
        expect(&mut client, &[("MULTI", "OK")]);
        assert_ne!(client.ask("WATCH mine"), "OK");
        expect(&mut client, &[("SET mine 1", "QUEUED"), ("EXEC", "nil")]);
    }
}

#[test]
fn a_watch_fails_for_a_change_under_either_leader() {
    let hosts = cluster(&LONG_LEASE);
    let mut admin = hosts[0].client();
    let changes: [&[&str]; 8] = [
        &["SET k 1"],
        &["DEL k", "SET k 1"],
        &["EXPIRE k 1000"],
        &["PEXPIRE k 1"],
        &["RENAME k other"],
        &["MOVE k 2"],
        &["FLUSHALL"],
        &["SWAPDB 0 1"],
    ];
    let mut leader = 0;
    for change in changes {
        for transfers_before in [0, 1] {
            expect(&mut admin, &[("FLUSHALL", "OK"), ("SET k 1", "OK")]);
            let mut clients = watching(&hosts, "unrelated k");
            for step in [0, 1] {
                if step == transfers_before {
                    change.iter().for_each(|line| drop(admin.ask(line)));
                }
                leader = (leader + 1) % 3;
                hand_over(&hosts[leader]);
            }
            assert_eq!(clients.each_mut().map(exec), ["nil"; 3], "{change:?}");
        }
    }
}

#[test]
fn watched_increments_lose_no_update_in_transfers() {
    let hosts = cluster(&LONG_LEASE);
    expect(&mut hosts[0].client(), &[("SET n 0", "OK")]);
    let mut clients = hosts.each_ref().map(Host::client);
    for round in 0..9 {
        for client in &mut clients {
            assert_eq!(client.ask("WATCH n"), "OK");
            assert_eq!(client.ask("GET n"), round.to_string());
            let set = format!("SET n {}", round + 1);
            expect(client, &[("MULTI", "OK"), (set.as_str(), "QUEUED")]);
        }
        let mut admin = hosts[round % 3].client();
        let next = &hosts[(round + 1) % 3];
        admin.tell(&format!("RAFT TRANSFER {}", next.node_id()));
        clients.iter_mut().for_each(|client| client.tell("EXEC"));
        let mut replies = clients.each_mut().map(Client::next);
        replies.sort();
        assert_eq!(replies, ["[OK]", "nil", "nil"]);
        admin.next();
        hand_over(next);
    }
}

#[test]
fn a_transfer_loses_no_message() {
    let hosts = steady_cluster(&["--notify-keyspace-events", "K$"]);
    let mut subscribers = hosts.each_ref().map(|host| {
        let mut client = host.client();
        let subscriptions = [
            ("SUBSCRIBE news", "[subscribe news 1]"),
            ("PSUBSCRIBE __key*", "[psubscribe __key* 2]"),
            ("SSUBSCRIBE shard", "[ssubscribe shard 1]"),
        ];
        expect(&mut client, &subscriptions);
        client
    });
    let mut publisher = hosts[1].client();
    for round in 0..6 {
        let mut admin = hosts[round % 3].client();
        let next = &hosts[(round + 1) % 3];
        admin.tell(&format!("RAFT TRANSFER {}", next.node_id()));
        let mut publish = |numbers: std::ops::Range<usize>| {
            for number in numbers.clone() {
                publisher.ask(&format!("PUBLISH news {number}"));
                publisher.ask(&format!("SPUBLISH shard {number}"));
                publisher.ask("SET k v");
            }
            for subscriber in &mut subscribers {
                for number in numbers.clone() {
                    assert_eq!(subscriber.next(), format!("[message news {number}]"));
                    assert_eq!(subscriber.next(), format!("[smessage shard {number}]"));
                    assert_eq!(subscriber.next(), "[pmessage __key* __keyspace@0__:k set]");
                }
            }
        };
        publish(0..30);
        admin.next();
        publish(30..31);
        hand_over(next);
        publish(31..32);
    }
}

#[test]
fn a_new_leader_keeps_few_messages_even_if_subscribers_have_no_limit() {
    let hosts = cluster(&[
        "--client-output-buffer-limit",
        "pubsub 0 0 0",
        "--holdfast-uncommitted-bytes-max",
        "2mb",
    ]);
    hand_over(&hosts[1]);
    let mut client = hosts[1].client();
    let publish = "EVAL \"for i = 1, 40 do redis.call('publish', 'news', ('x'):rep(1e6)) end\" 0";
    assert_eq!(client.ask(publish), "nil");
    assert!(client.info("mem_not_counted_for_evict") < 30_000_000);
}

#[test]
fn a_subscriber_stays_when_its_leader_shuts_down() {
    let mut hosts = steady_cluster(&[]);
    let mut subscribers = [1, 2].map(|at| hosts[at].client());
    for subscriber in &mut subscribers {
        expect(subscriber, &[("SUBSCRIBE news", "[subscribe news 1]")]);
    }
    expect(
        &mut hosts[0].client(),
        &[("SET k v", "OK"), ("WAIT 2 0", "2")],
    );
    hosts[0].terminate();
    hosts[0].await_exit();
    hosts[1].client().ask("PUBLISH news after");
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.next(), "[message news after]");
    }
}

#[test]
fn a_transfer_invalidates_a_cache_and_keeps_its_tracking() {
    let hosts = steady_cluster(&[]);
    let mut writer = hosts[0].client();
    let mut clients = Vec::new();
    for mode in ["", "OPTIN", "BCAST PREFIX k NOLOOP"] {
        for host in &hosts {
            let mut client = host.client();
            assert!(client.ask("HELLO 3").contains("proto 3"));
            assert_eq!(client.ask(&format!("CLIENT TRACKING ON {mode}")), "OK");
            if mode == "OPTIN" {
                assert_eq!(client.ask("CLIENT CACHING YES"), "OK");
            }
            clients.push(client);
        }
    }
    hand_over(&hosts[1]);
    for client in &mut clients {
        assert_eq!(client.next(), "[invalidate nil]");
        assert_eq!(client.ask("GET k"), "nil");
    }
    assert_eq!(writer.ask("SET k v"), "OK");
    for client in &mut clients {
        assert_eq!(client.next(), "[invalidate [k]]");
    }
}

#[test]
fn auth_at_a_follower_keeps_subscriptions_tracking_and_watches() {
    let hosts = steady_cluster(&[]);
    let mut admin = hosts[0].client();
    let user = "ACL SETUSER green on >word ~green* &* +@all";
    expect(&mut admin, &[(user, "OK")]);
    let mut client = hosts[1].client();
    assert!(client.ask("HELLO 3").contains("proto 3"));
    let before = [
        ("SUBSCRIBE news", "[subscribe news 1]"),
        ("CLIENT TRACKING ON", "OK"),
        ("WATCH untouched", "OK"),
        ("GET cached", "nil"),
        ("AUTH green word", "OK"),
    ];
    expect(&mut client, &before);
    let changes = [("PUBLISH news a", "1"), ("SET cached 1", "OK")];
    expect(&mut admin, &changes);
    assert_eq!(client.next(), "[message news a]");
    assert_eq!(client.next(), "[invalidate [cached]]");
    assert_eq!(exec(&mut client), "[ran]");
    // A transaction with data runs in the session at the leader.
    let queued = [
        ("MULTI", "OK"),
        ("GET green", "QUEUED"),
        ("CLIENT INFO", "QUEUED"),
    ];
    expect(&mut client, &queued);
    let info = client.ask("EXEC");
    assert!(info.contains("user=green "), "{info}");
    assert_eq!(admin.ask("ACL DELUSER green"), "1");
    eventually("it is closed", || !client.is_open());
}

#[test]
fn no_client_can_change_its_session_as_a_follower_does() {
    let hosts = cluster(&[]);
    for host in &hosts[..2] {
        let reply = host.client().ask(r#"RAFT SESSION '{"Login":[[97],null]}'"#);
        assert_eq!(reply, "ERR only followers send RAFT SESSION");
    }
}
