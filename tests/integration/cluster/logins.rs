//! Logins at followers and without a quorum, and `requirepass` in a cluster.

mod provisional;
mod requirepass;

use rustix::process::Signal;

use crate::harness::{
    Client, Host, cluster, eventually, expect, names_in, position_in, signal, steady_cluster,
};

const OPTIONS: [&str; 4] = ["--cluster-secret", "the-secret", "--logfile", "server.log"];
const NOAUTH: &str = "NOAUTH Authentication required.";

fn accepts(host: &Host, credentials: &str) -> bool {
    let reply = host.client().ask(&format!("AUTH {credentials}"));
    assert!(reply == "OK" || reply.starts_with("WRONGPASS"), "{reply}");
    reply == "OK"
}

fn logged_in(host: &Host, credentials: &str) -> Client {
    let mut client = host.client();
    expect(&mut client, &[(&format!("AUTH {credentials}"), "OK")]);
    client
}

fn await_differences(client: &mut Client, options: &str) {
    let line = format!("config_differs_between_nodes:{options}");
    eventually(&line, || {
        client.ask("INFO raft").lines().any(|it| it == line)
    });
}

/// Restarts a node so that it gives up waiting for a leader at once.
fn restart_impatient(host: &mut Host) {
    let at = host.options.iter().position(|it| it == "50000");
    host.options[at.expect("the wait for a leader")] = "0".to_owned();
    host.spawn(&[]);
}

/// Undoes [`restart_impatient`]. Resumed nodes may still hold an election, in which an impatient node
/// answers a write with `UNKNOWN` and closes its connection.
fn restore_patience(client: &mut Client) {
    let patient = ("CONFIG SET holdfast-leader-wait-ms 50000", "OK");
    expect(client, &[patient]);
}

#[test]
fn followers_see_each_acknowledged_password_and_permission() {
    let [leader, followers @ ..] = cluster(&OPTIONS);
    let mut admin = leader.client();
    for round in 1..=20 {
        let change = format!("ACL SETUSER app reset on >word{round} ~* +get");
        expect(&mut admin, &[(&change, "OK")]);
        assert!(!accepts(&followers[0], &format!("app word{}", round - 1)));
        let mut client = followers[1].client();
        client.tell(&format!(
            "HELLO 2 SETNAME auth AUTH app word{round}\r\nGET k"
        ));
        assert!(client.next().starts_with("[server redis"));
        assert_eq!(client.next(), "nil");
        expect(&mut admin, &[("ACL SETUSER app +del", "OK")]);
        expect(&mut client, &[("DEL k", "0")]);
    }
}

#[test]
fn a_login_at_a_follower_needs_no_leader_that_executes_commands() {
    let options = [&OPTIONS[..], &["--busy-reply-threshold", "1"]].concat();
    let [leader, follower, _other] = steady_cluster(&options);
    let mut admin = leader.client();
    expect(&mut admin, &[("ACL SETUSER operator on >word +@all", "OK")]);
    let mut watcher = leader.client();
    admin.tell("EVAL \"while true do end\" 0");
    eventually("it is busy", || watcher.ask("GET k").starts_with("BUSY"));
    let mut operator = logged_in(&follower, "operator word");
    expect(&mut operator, &[("SCRIPT KILL", "OK")]);
}

#[test]
fn a_user_that_is_deleted_and_created_again_loses_its_connections_on_followers() {
    let [leader, follower, _other] = cluster(&OPTIONS);
    let mut admin = leader.client();
    let create = "ACL SETUSER app on >word ~* +@all";
    expect(&mut admin, &[(create, "OK")]);
    let idle = logged_in(&follower, "app word");
    let again = [
        ("MULTI", "OK"),
        ("ACL DELUSER app", "QUEUED"),
        (create, "QUEUED"),
    ];
    expect(&mut admin, &again);
    expect(&mut admin, &[("EXEC", "[1 OK]")]);
    assert_eq!(idle.rest(), b"");
}

#[test]
fn a_login_without_a_quorum_stays_on_its_node_until_it_is_confirmed() {
    let [leader, mut absent, other] = cluster(&OPTIONS);
    let mut admin = leader.client();
    for user in ["leaver", "operator"] {
        let create = format!("ACL SETUSER {user} on >word ~* +@all");
        expect(&mut admin, &[(&create, "OK")]);
    }
    let mut saver = logged_in(&absent, "operator word");
    expect(&mut saver, &[("SAVE", "OK")]);
    absent.kill();
    expect(&mut admin, &[("ACL SETUSER leaver off", "OK")]);
    for host in [&leader, &other] {
        signal(host, Signal::STOP);
    }
    restart_impatient(&mut absent);
    eventually("an operator can log in", || {
        absent.client().ask("AUTH operator word") == "OK"
    });
    let [mut leaver, mut operator] =
        ["leaver word", "operator word"].map(|it| logged_in(&absent, it));
    assert!(operator.ask("INFO raft").contains("raft_quorum:0"));
    restore_patience(&mut operator);
    for host in [&leader, &other] {
        signal(host, Signal::CONT);
    }
    expect(&mut operator, &[("SET k 1", "OK")]);
    expect(&mut leaver, &[("SET k 2", NOAUTH)]);
    assert_eq!(leaver.rest(), b"");
    expect(&mut operator, &[("GET k", "1")]);
}

#[test]
fn changes_of_users_that_arrive_together_with_the_replay_are_ordinary_ones() {
    let options = [&OPTIONS[..], &["--enable-debug-command", "yes"]].concat();
    let [leader, mut alone, other] = cluster(&options);
    let mut admin = leader.client();
    let create = |user| format!("ACL SETUSER {user} on >word ~* +@all");
    for user in ["leaver", "recreated", "operator"] {
        expect(&mut admin, &[(&create(user), "OK")]);
    }
    expect(&mut logged_in(&alone, "operator word"), &[("SAVE", "OK")]);
    // This entry is left to replay.
    expect(&mut admin, &[("SET k 0", "OK"), ("WAIT 2 0", "2")]);
    alone.kill();
    let changes = [
        ("ACL SETUSER leaver off", "OK"),
        ("ACL DELUSER recreated", "1"),
        (&create("recreated"), "OK"),
    ];
    expect(&mut admin, &changes);
    let mut operator = isolate(&mut alone, [&leader, &other], "operator word");
    let [mut leaver, recreated] = ["leaver word", "recreated word"].map(|it| logged_in(&alone, it));
    restore_patience(&mut operator);
    // Raft receives the changes meanwhile, so they wait in one queue with the replay.
    operator.tell("DEBUG SLEEP 2");
    for host in [&leader, &other] {
        signal(host, Signal::CONT);
    }
    assert_eq!(operator.next(), "OK");
    expect(&mut operator, &[("SET k 1", "OK")]);
    expect(&mut leaver, &[("SET k 2", NOAUTH)]);
    assert_eq!(recreated.rest(), b"");
}

#[test]
fn a_first_password_closes_every_node_and_only_its_hash_is_stored() {
    let hosts = cluster(&OPTIONS);
    let mut earlier = hosts[2].client();
    expect(&mut earlier, &[("GET k", "nil")]);
    let set = [
        ("CONFIG SET requirepass first-word", "OK"),
        ("GET k", "nil"),
    ];
    expect(&mut hosts[1].client(), &set);
    for host in &hosts {
        for command in ["FLUSHALL", "PING", "CONFIG SET requirepass other"] {
            expect(&mut host.client(), &[(command, NOAUTH)]);
        }
        assert!(accepts(host, "first-word"));
    }
    let reset = [("GET k", "nil"), ("RESET", "RESET"), ("GET k", NOAUTH)];
    expect(&mut earlier, &reset);
    let log = hosts[0].path("data/wal");
    let has = |text: &str| {
        let names = names_in(&log).into_iter();
        let mut segments = names.filter_map(|it| std::fs::read(log.join(it)).ok());
        segments.any(|bytes| position_in(&bytes, text).is_some())
    };
    // The other two nodes may have committed it without this one.
    eventually("the change is in this log", || has("SETUSER"));
    assert!(!has("first-word"));
}

#[test]
fn a_new_node_shows_no_secret_to_a_login_that_it_cannot_check() {
    let own = ["--requirepass", "word"];
    let mut hosts = Host::members("true", &[&OPTIONS[..], &own].concat());
    hosts[0].spawn(&[]);
    let mut client = logged_in(&hosts[0], "word");
    let refusal = client.ask("CONFIG GET Cluster-Secret");
    assert!(refusal.contains("shows no secret"), "{refusal}");
    let all = client.ask("CONFIG GET *");
    assert!(
        all.contains("server.log") && !all.contains("the-secret"),
        "{all}"
    );
    hosts[1..].iter_mut().for_each(|host| host.spawn(&[]));
    eventually("a leader has confirmed the login", || {
        client.ask("CONFIG GET cluster-secret") == "[cluster-secret the-secret]"
    });
}

#[test]
fn a_script_for_redis_sets_changes_and_removes_a_password_on_each_node() {
    let hosts = cluster(&OPTIONS);
    for (old, new) in [(None, "one"), (Some("one"), "two")] {
        let set = format!("CONFIG SET requirepass {new}");
        let mut first = old.map_or_else(|| hosts[2].client(), |it| logged_in(&hosts[2], it));
        expect(&mut first, &[(&set, "OK")]);
        for host in &hosts {
            assert!(old.is_none_or(|it| !accepts(host, it)));
            let shown = format!("[requirepass {new}]");
            let lines = [(&*set, "OK"), ("CONFIG GET requirepass", &*shown)];
            expect(&mut host.client(), &lines);
        }
    }
    await_differences(&mut logged_in(&hosts[0], "two"), "");
    for host in hosts.iter().rev() {
        let remove = [("CONFIG SET requirepass \"\"", "OK")];
        expect(&mut logged_in(host, "two"), &remove);
    }
    for host in &hosts {
        expect(&mut host.client(), &[("GET k", "nil")]);
    }
}

#[test]
fn a_node_that_restarts_without_a_quorum_knows_the_password_in_its_log() {
    let [mut leader, mut follower, mut other] = cluster(&OPTIONS);
    other.kill();
    expect(
        &mut leader.client(),
        &[("CONFIG SET requirepass word", "OK")],
    );
    assert!(accepts(&follower, "word"));
    leader.kill();
    follower.kill();
    for host in [&mut leader, &mut follower] {
        restart_impatient(host);
        eventually("it has its users", || {
            let reply = host.client().ask("ECHO open");
            assert_ne!(reply, "open");
            reply == NOAUTH
        });
        expect(&mut logged_in(host, "word"), &[("ECHO in", "in")]);
        host.kill();
    }
}

/// Leaves `alone` without a quorum, and returns once this user can log in there.
fn isolate(alone: &mut Host, others: [&Host; 2], credentials: &str) -> Client {
    for host in others {
        signal(host, Signal::STOP);
    }
    restart_impatient(alone);
    let login = format!("AUTH {credentials}");
    eventually("a login", || alone.client().ask(&login) == "OK");
    logged_in(alone, credentials)
}

#[test]
fn a_first_password_without_a_quorum_is_shared_when_it_is_repeated() {
    let [leader, mut alone, other] = cluster(&OPTIONS);
    expect(&mut alone.client(), &[("SET k 1", "OK")]);
    let mut client = isolate(&mut alone, [&leader, &other], "default any");
    let set = [("CONFIG SET requirepass word", "OK")];
    expect(&mut client, &set);
    for host in [&leader, &other] {
        signal(host, Signal::CONT);
    }
    eventually("the quorum", || client.ask("GET k") == "1");
    restore_patience(&mut client);
    expect(&mut client, &set);
    for host in [&leader, &other] {
        expect(&mut host.client(), &[("FLUSHALL", NOAUTH)]);
    }
}

#[test]
fn without_a_quorum_nobody_replaces_or_removes_the_password() {
    let [leader, mut alone, other] = cluster(&OPTIONS);
    let set_up = [
        ("ACL SETUSER operator on >word ~* +@all", "OK"),
        ("CONFIG SET requirepass shared", "OK"),
        ("SAVE", "OK"),
    ];
    expect(&mut alone.client(), &set_up[..2]);
    expect(&mut logged_in(&alone, "shared"), &set_up[2..]);
    let mut operator = isolate(&mut alone, [&leader, &other], "operator word");
    let refusal = operator.ask("CONFIG SET requirepass mine");
    assert!(refusal.contains("only the default user"), "{refusal}");
    assert!(!accepts(&alone, "mine"));
    let mut default = logged_in(&alone, "shared");
    for line in [
        "SET requirepass mine",
        "SET requirepass \"\"",
        "SET-LOCAL requirepass mine",
    ] {
        let refusal = default.ask(&format!("CONFIG {line}"));
        assert!(refusal.contains("would still work"), "{refusal}");
    }
    expect(&mut alone.client(), &[("ECHO open", NOAUTH)]);
}

#[test]
fn an_unconfirmed_login_ends_once_its_node_knows_better_even_without_a_quorum() {
    let [leader, mut alone, other] = cluster(&OPTIONS);
    let mut admin = leader.client();
    expect(
        &mut admin,
        &[("ACL SETUSER operator on >old ~* +@all", "OK")],
    );
    expect(&mut logged_in(&alone, "operator old"), &[("SAVE", "OK")]);
    alone.kill();
    expect(&mut admin, &[("ACL SETUSER operator resetpass >new", "OK")]);
    let mut revoked = isolate(&mut alone, [&leader, &other], "operator old");
    for host in [&leader, &other] {
        signal(host, Signal::CONT);
    }
    eventually("the change arrives", || {
        alone.client().ask("AUTH operator new") == "OK"
    });
    for host in [&leader, &other] {
        signal(host, Signal::STOP);
    }
    expect(&mut revoked, &[("CONFIG SET maxmemory 123456789", NOAUTH)]);
}

#[test]
fn a_single_node_takes_no_config_set_for_a_login() {
    let mut host = Host::new("true");
    let set = "CONFIG SET requirepass word";
    expect(&mut host.start(&[]), &[(set, "OK")]);
    expect(&mut host.client(), &[(set, NOAUTH)]);
    expect(&mut host.start(&[]), &[("GET k", "nil")]);
}
