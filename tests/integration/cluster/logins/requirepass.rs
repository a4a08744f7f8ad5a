//! A password that was replaced works nowhere, and no node is open by accident.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::{NOAUTH, OPTIONS, accepts, logged_in};
use crate::harness::{Client, Host, cluster, eventually, expect};

/// Restarts a node with these options, and returns a client once this login works there.
fn restart(host: &mut Host, options: &str, credentials: &str) -> Client {
    host.spawn(&Vec::from_iter(options.split_whitespace()));
    eventually("it is closed", || host.client().ask("GET k") == NOAUTH);
    let login = format!("AUTH {credentials}");
    eventually(&login, || {
        let mut client = host.client();
        client.ask(&login) == "OK" && client.ask("SET started 1") == "OK"
    });
    logged_in(host, credentials)
}

fn expect_only(hosts: &[Host], password: &str) {
    for host in hosts {
        for word in ["one", "two", "three"] {
            assert_eq!(accepts(host, word), word == password, "{word}");
        }
    }
}

#[test]
fn config_set_revokes_a_configured_password_on_all_nodes_and_after_their_restarts() {
    let mut hosts = cluster(&OPTIONS);
    for host in &mut hosts {
        restart(host, "--requirepass one", "one");
    }
    let set = [("CONFIG SET requirepass two", "OK")];
    expect(&mut logged_in(&hosts[1], "one"), &set);
    expect_only(&hosts, "two");
    restart(&mut hosts[1], "--requirepass one", "two");
    restart(&mut hosts[2], "", "two");
    expect_only(&hosts, "two");
}

#[test]
fn an_edit_revokes_the_password_of_acl_rules_and_keeps_their_permissions() {
    let mut host = Host::new("true");
    let mut client = restart(&mut host, "--requirepass one", "one");
    expect(&mut client, &[("ACL SETUSER default -flushall", "OK")]);
    for word in ["two", "one"] {
        let mut client = restart(&mut host, &format!("--requirepass {word}"), word);
        assert!(client.ask("FLUSHALL").starts_with("NOPERM"));
        expect_only(std::slice::from_ref(&host), word);
    }
}

#[test]
fn a_restore_keeps_the_password_unless_the_node_has_its_own() {
    let mut source = Host::new("true");
    let mut client = restart(&mut source, "--requirepass one", "one");
    expect(
        &mut client,
        &[("CONFIG SET requirepass two", "OK"), ("SAVE", "OK")],
    );
    for (own, word) in [("", "two"), ("--requirepass three", "three")] {
        let mut host = Host::new("true");
        let path = host.path("in.rdb");
        fs::copy(source.path("data/dump.rdb"), &path).expect("the snapshot");
        // The server may run as another user.
        fs::set_permissions(path, fs::Permissions::from_mode(0o644)).expect("its mode");
        for import in ["--import in.rdb", ""] {
            restart(
                &mut host,
                &format!("{import} {own}"),
                &format!("default {word}"),
            );
            expect_only(std::slice::from_ref(&host), word);
        }
    }
    // As in Redis, the node itself is open without the option.
    expect(&mut source.start(&[]), &[("GET started", "1")]);
}

#[test]
fn an_acl_file_without_the_default_user_leaves_it_to_requirepass() {
    let mut host = Host::new("true");
    let options = "--aclfile users.acl --requirepass one";
    let (app, default) = ("user app on >word\n", "user default on >two ~* +@all\n");
    host.put("users.acl", app);
    restart(&mut host, options, "one");
    host.put("users.acl", default);
    restart(&mut host, options, "two");
    host.put("users.acl", "user worker on >word\n");
    let mut client = restart(&mut host, options, "one");
    for (users, word) in [(app, "one"), (default, "two")] {
        host.put("users.acl", users);
        expect(&mut client, &[("ACL LOAD", "OK")]);
        expect_only(std::slice::from_ref(&host), word);
    }
    host.put("users.acl", app);
    let refusal = client.ask("ACL LOAD");
    assert!(refusal.contains("which was revoked"), "{refusal}");
    let lines = ["CONFIG SET requirepass three", "ACL LOAD"];
    expect(&mut client, &lines.map(|line| (line, "OK")));
    expect_only(std::slice::from_ref(&host), "three");
}

/// A stopped node whose default user has got these rules, under a release that ignored `requirepass` beside them.
fn old_host(rules: &str) -> Host {
    let mut host = Host::at_level(9);
    let line = format!("ACL SETUSER default {rules}");
    expect(&mut host.start(&[]), &[(&line, "OK")]);
    host.kill();
    host.put_identity(8);
    host
}

#[test]
fn an_upgrade_closes_a_node_that_was_open_despite_its_password() {
    let mut host = old_host("-sync");
    restart(&mut host, "--requirepass one", "one");
    expect_only(std::slice::from_ref(&host), "one");
}

#[test]
fn an_upgrade_revives_no_revoked_password_and_edits_run_from_level_10() {
    let mut host = old_host("resetpass >two");
    restart(&mut host, "--requirepass one --logfile server.log", "two");
    host.await_log("ALARM: this node's configuration of the user `default` is not applied");
    let mut client = restart(&mut host, "--requirepass one", "two");
    expect(&mut client, &[("RAFT UPGRADE", "OK")]);
    for (word, in_force) in [("one", "two"), ("three", "three")] {
        restart(&mut host, &format!("--requirepass {word}"), in_force);
        expect_only(std::slice::from_ref(&host), in_force);
    }
}
