//! The figures and replies that a node keeps, instead of working them out for each request.

use crate::harness::{Client, Node, eventually, expect};

#[test]
fn info_follows_clients_that_have_been_quiet() {
    let node = Node::start();
    let [mut admin, mut subscriber, mut watcher, mut blocked] = [(); 4].map(|()| node.client());
    let counts = |admin: &mut Client| {
        let names = [
            "connected_clients",
            "pubsub_clients",
            "watching_clients",
            "clients_in_timeout_table",
        ];
        names.map(|name| admin.info(name))
    };
    let id = subscriber.ask("CLIENT ID");
    subscriber.ask("SUBSCRIBE news");
    watcher.ask("WATCH key");
    blocked.tell("BLPOP list 1000");
    eventually("all three have been idle for a whole check", || {
        admin.ask("CLIENT LIST IDLE 2").lines().count() == 3
    });
    assert_eq!(counts(&mut admin), [4, 1, 1, 1]);
    assert_eq!(admin.info("active_clients"), 1);

    expect(&mut watcher, &[("UNWATCH", "OK")]);
    assert_eq!(counts(&mut admin), [4, 1, 0, 1]);
    expect(&mut admin, &[("RPUSH list a", "1")]);
    assert_eq!(blocked.next(), "[list a]");
    assert_eq!(counts(&mut admin), [4, 1, 0, 0]);
    expect(&mut admin, &[(&format!("CLIENT KILL ID {id}"), "1")]);
    assert_eq!(counts(&mut admin), [3, 0, 0, 0]);
}

#[test]
fn a_key_counts_once_while_any_consumer_is_blocked_on_it() {
    let node = Node::start();
    let [mut admin, mut one, mut other, mut reader] = [(); 4].map(|()| node.client());
    admin.ask("XGROUP CREATE stream group $ MKSTREAM");
    let ids = [&mut one, &mut other].map(|consumer| {
        let id = consumer.ask("CLIENT ID");
        consumer.tell("XREADGROUP GROUP group c BLOCK 0 STREAMS stream >");
        id
    });
    reader.tell("XREAD BLOCK 0 STREAMS stream $");
    eventually("all wait", || admin.info("blocked_clients") == 3);
    for id in ids {
        assert_eq!(admin.info("total_blocking_keys_on_nokey"), 1);
        expect(&mut admin, &[(&format!("CLIENT UNBLOCK {id}"), "1")]);
    }
    assert_eq!(admin.info("total_blocking_keys_on_nokey"), 0);
    assert_eq!(admin.info("total_blocking_keys"), 1);
}

#[test]
fn a_failed_watch_lasts_until_exec_and_spares_later_watchers() {
    let node = Node::start();
    let [mut writer, mut early, mut late] = [(); 3].map(|()| node.client());
    let exec = |client: &mut Client| {
        client.ask("MULTI");
        client.ask("EXEC")
    };
    early.ask("WATCH key");
    expect(&mut writer, &[("INCR key", "1"), ("INCR key", "2")]);
    early.ask("WATCH key");
    assert!(early.ask("CLIENT INFO").contains(" watch=1 "));
    late.ask("WATCH key");
    assert_eq!(exec(&mut late), "[]");
    assert_eq!(writer.info("total_watched_keys"), 1);

    late.ask("WATCH key");
    expect(&mut writer, &[("INCR key", "3")]);
    assert_eq!([exec(&mut early), exec(&mut late)], ["nil", "nil"]);
    assert_eq!(writer.info("total_watched_keys"), 0);
}

#[test]
fn acl_list_and_command_follow_what_they_depend_on() {
    let node = Node::start();
    let mut client = node.client();
    for (protocol, mode, rule) in [(2, 7, "~a"), (2, 8, "~b"), (3, 8, "~c"), (3, 7, "~c")] {
        client.ask(&format!("HELLO {protocol}"));
        let set_mode = format!("CONFIG SET holdfast-compatibility {mode}");
        let set_user = format!("ACL SETUSER app {rule}");
        expect(&mut client, &[(&set_mode, "OK"), (&set_user, "OK")]);
        let users = client.ask("ACL LIST");
        assert!(users.contains(rule), "{users}");
        assert_eq!(users.contains("sanitize-payload"), mode == 8, "{users}");
        let one = client.ask("COMMAND INFO subscribe");
        assert!(client.ask("COMMAND").contains(&one[1..one.len() - 1]));
    }
}
