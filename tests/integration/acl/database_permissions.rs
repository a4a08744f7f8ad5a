//! ACL database rules hold on every path to a database, on the leader and through a follower.

use crate::harness::{Client, Host, Node, eventually, expect, leader_and_follower};

const DENIED: &str = "NOPERM No permissions to access database";

fn log_in(mut client: Client, rules: &str) -> Client {
    let create = format!("ACL SETUSER u reset on nopass ~* &* {rules}");
    expect(&mut client, &[(&create, "OK"), ("AUTH u x", "OK")]);
    client
}

fn expect_denied(client: &mut Client, lines: &[&str]) {
    for line in lines {
        assert_eq!(client.ask(line), DENIED, "{line}");
    }
}

fn check_paths(client: Client) {
    let mut client = log_in(client, "+@all db=1,3");
    expect_denied(
        &mut client,
        &[
            "GET k",
            "SET k v",
            "DBSIZE",
            "KEYS *",
            "SCAN 0",
            "FLUSHDB",
            "WATCH k",
            "MOVE k 1",
            "COPY k k DB 1",
            "EVAL return 0",
            "ONCE r 1000 PUBLISH c m",
            "MEMORY USAGE k",
            "BLPOP k 1",
            "TS.QUERYINDEX a=b",
            "MIGRATE 127.0.0.1 0 k 1 10",
        ],
    );
    expect(
        &mut client,
        &[
            ("UNWATCH", "OK"),
            ("PING", "PONG"),
            ("PUBLISH c m", "0"),
            ("ACL DRYRUN u SENTINEL MASTERS", "OK"),
            ("SWAPDB 1 3", "OK"),
            ("SELECT 16", "ERR DB index is out of range"),
            ("MULTI", "OK"),
            ("SELECT 1", "QUEUED"),
            ("SET k v", "QUEUED"),
            ("EXEC", "[OK OK]"),
            ("COPY k db DB 3", "1"),
            ("MOVE k 3", "1"),
            (
                "EVAL \"redis.call('SELECT', 3) return redis.call('GET', 'k')\" 0",
                "v",
            ),
            (
                "EVAL \"return redis.acl_check_cmd('SELECT', '2')\" 0",
                "nil",
            ),
            ("MULTI", "OK"),
            ("SELECT 2", DENIED),
            (
                "EXEC",
                "EXECABORT Transaction discarded because of previous errors.",
            ),
        ],
    );
    check_other_databases(&mut client);
}

/// From database 1, nothing reaches a database other than 3.
fn check_other_databases(client: &mut Client) {
    expect_denied(
        client,
        &[
            "SELECT 0",
            "MOVE k 2",
            "COPY k l DB 2",
            "COPY k l DB 3 REPLACE DB 2",
            "SWAPDB 1 2",
            "SWAPDB 2 1",
            "ONCE r 1000 MOVE k 2",
            "ONCE r 1000 FLUSHALL",
            "FLUSHALL",
            "SYNC",
            "PSYNC ? -1",
            "MONITOR",
            "REPLICAOF NO ONE",
            "HOLDFAST EXPORT f",
            "HOLDFAST IMPORT f",
            "CLUSTER GETKEYSINSLOT 0 1",
        ],
    );
    for call in ["'SELECT', 2", "'COPY', 'k', 'l', 'DB', 2", "'FLUSHALL'"] {
        let reply = client.ask(&format!("EVAL \"return redis.pcall({call})\" 0"));
        assert_eq!(
            reply,
            "ERR ACL failure in script: No permissions to access database"
        );
    }
}

#[test]
fn every_path_to_another_database_is_denied() {
    check_paths(Node::start().client());
}

#[test]
fn every_path_to_another_database_is_denied_through_a_follower() {
    let hosts = leader_and_follower(&[]);
    eventually("it serves at the newest level", || {
        hosts[1].client().ask("ACL SETUSER probe db=1") == "OK"
    });
    check_paths(hosts[1].client());
    let own_writes = [
        ("ACL SETUSER new db=1", "OK"),
        ("ACL USERS", "[default new probe u]"),
        ("ACL DELUSER new", "1"),
        ("ACL GETUSER new", "nil"),
    ];
    expect(&mut hosts[1].client(), &own_writes);
}

#[test]
fn one_selector_must_allow_the_command_and_its_database() {
    let node = Node::start();
    let mut client = log_in(node.client(), "db=0 +@all (db=1 ~* +get +select)");
    let reply = |client: &mut Client, line| client.ask(line).starts_with("NOPERM");
    expect(
        &mut client,
        &[("SET k v", "OK"), ("MULTI", "OK"), ("SELECT 1", "QUEUED")],
    );
    assert!(reply(&mut client, "SET k v"));
    expect(
        &mut client,
        &[
            ("DISCARD", "OK"),
            ("MULTI", "OK"),
            ("SET k w", "QUEUED"),
            ("EXEC", "[OK]"),
        ],
    );
    assert!(reply(&mut client, "MOVE k 1"));
    expect(&mut client, &[("SELECT 1", "OK"), ("GET k", "nil")]);
    assert!(reply(&mut client, "SET k v"));
}

#[test]
fn a_revoked_database_is_closed_to_queued_and_blocked_commands() {
    let node = Node::start();
    let mut admin = node.client();
    let [mut queued, mut blocked] = [(); 2].map(|()| log_in(node.client(), "+@all db=0"));
    expect(&mut queued, &[("MULTI", "OK"), ("DEL list", "QUEUED")]);
    blocked.tell("BLPOP list 0");
    eventually("it blocks", || admin.info("blocked_clients") == 1);
    expect(
        &mut admin,
        &[("ACL SETUSER u db=1", "OK"), ("RPUSH list a", "1")],
    );
    assert_eq!(blocked.next(), DENIED);
    let reply = queued.ask("EXEC");
    assert!(
        reply.ends_with("no permission to access the database]"),
        "{reply}"
    );
    expect(&mut admin, &[("LLEN list", "1")]);
    assert_eq!(admin.info("acl_access_denied_db"), 2);
    let log = admin.ask("ACL LOG 1");
    assert!(
        log.starts_with("[[count 1 reason database context multi object del username u "),
        "{log}"
    );
}

#[test]
fn rules_are_shown_saved_and_kept() {
    let mut host = Host::new("true");
    host.put(
        "users.acl",
        "user default on nopass ~* &* alldbs +@all\nuser a db=2 -@search\n",
    );
    let options = ["--aclfile", "users.acl"];
    let mut client = host.start(&options);
    let list = "[user a off resetchannels db=2 -@all \
                user default on nopass ~* &* +@all \
                user u off resetchannels db=1,3 +@all -@array (resetchannels resetdbs -@all)]";
    let refused = |rule, why| format!("ERR Error in ACL SETUSER modifier '{rule}': {why}");
    let out_of_range = "The provided database ID is out of range";
    expect(
        &mut client,
        &[
            ("ACL SETUSER u +@all -@array db=3,1,1 (resetdbs)", "OK"),
            ("ACL SETUSER u db=", &refused("db=", "Syntax error")),
            ("ACL SETUSER u db=1,", &refused("db=1,", "Syntax error")),
            ("ACL SETUSER u db=-1", &refused("db=-1", out_of_range)),
            (
                "ACL SETUSER u db=9999999999",
                &refused("db=9999999999", out_of_range),
            ),
            (
                "ACL GETUSER u",
                "[flags [off] passwords [] commands +@all -@array keys  channels  \
                 selectors [[commands -@all keys  channels  databases ]] databases db=1,3]",
            ),
            ("ACL DRYRUN u SELECT 1", "OK"),
            (
                "ACL DRYRUN u SWAPDB 1 5",
                "User u has no permissions to access database 5",
            ),
            (
                "ACL DRYRUN u DBSIZE",
                "User u has no permissions to access database DBSIZE",
            ),
            ("ACL CAT array", "[]"),
            ("ACL LIST", list),
            ("ACL SAVE", "OK"),
            ("ACL SETUSER u alldbs", "OK"),
            ("ACL LOAD", "OK"),
            ("ACL LIST", list),
        ],
    );
    expect(&mut host.start(&options), &[("ACL LIST", list)]);
}
