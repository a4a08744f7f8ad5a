//! Edits of `user` lines, of `aclfile` and of replicated options.

use crate::harness::{Host, cluster, eventually, expect, hand_over, steady_cluster};

const OPTIONS: [&str; 4] = ["--cluster-secret", "the-secret", "--logfile", "server.log"];
const RECORDED: &str = "the log has this node's configuration";
const OPEN: &str = "user default on nopass ~* &* +@all\n";

fn accepts(host: &Host, credentials: &str) -> bool {
    let reply = host.client().ask(&format!("AUTH {credentials}"));
    assert!(reply == "OK" || reply.starts_with("WRONGPASS"), "{reply}");
    reply == "OK"
}

/// Restarts a node with these lines in its configuration, and waits until the log has their outcome.
fn restart(host: &mut Host, lines: &str) {
    host.kill();
    host.put("node.conf", lines);
    std::fs::remove_file(host.path("server.log")).expect("removed");
    host.spawn(&["node.conf"]);
    host.await_log(RECORDED);
}

/// A cluster whose members have their records.
fn recorded_cluster(options: &[&str]) -> [Host; 3] {
    let hosts = cluster(options);
    hosts.iter().for_each(|host| host.await_log(RECORDED));
    hosts
}

#[test]
fn an_edit_on_a_follower_reaches_all_nodes_at_once_and_only_once() {
    let mut hosts = recorded_cluster(&OPTIONS);
    restart(&mut hosts[1], "user app on >v1\nuser intern on >word\n");
    restart(&mut hosts[1], "user app on >v2\n");
    for host in &hosts {
        let accepted = ["app v1", "app v2", "intern word"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, true, false]);
    }
    expect(&mut hosts[0].client(), &[("ACL DELUSER app", "1")]);
    restart(&mut hosts[2], "user app on >v2\n");
    hosts[2].await_log("ALARM: this node's configuration of the user `app` is not applied");
    for leader in &hosts[1..] {
        hand_over(leader);
        assert_eq!(leader.client().ask("ACL USERS"), "[default]");
    }
}

#[test]
fn removing_the_last_line_revokes_its_user_on_all_nodes() {
    let mut hosts = recorded_cluster(&OPTIONS);
    restart(&mut hosts[1], "user app on >word\n");
    restart(&mut hosts[1], "");
    for host in &hosts {
        assert!(!accepts(host, "app word"));
    }
}

#[test]
fn an_edit_of_an_outdated_acl_file_changes_only_the_edited_user() {
    let mut hosts = recorded_cluster(&OPTIONS);
    let users = format!("{OPEN}user app on >old\nuser intern on >word\n");
    hosts[1].put("users.acl", &users);
    restart(&mut hosts[1], "aclfile users.acl\n");
    let changes = [
        ("ACL DELUSER intern", "1"),
        ("ACL SETUSER app resetpass >new", "OK"),
        ("ACL SETUSER worker on >word", "OK"),
    ];
    expect(&mut hosts[1].client(), &changes);
    hosts[1].put("users.acl", &format!("{users}user report on >word\n"));
    restart(&mut hosts[1], "aclfile users.acl\n");
    hand_over(&hosts[1]);
    for host in &hosts {
        let logins = [
            "app old",
            "intern word",
            "app new",
            "worker word",
            "report word",
        ];
        let accepted = logins.map(|it| accepts(host, it));
        assert_eq!(accepted, [false, false, true, true, true]);
    }
}

#[test]
fn a_replaced_node_applies_a_new_password_and_a_removal() {
    let mut hosts = recorded_cluster(&[&OPTIONS[..], &["--holdfast-self-repair", "yes"]].concat());
    let users = format!("{OPEN}user app on >v1\nuser intern on >word\n");
    hosts[2].put("users.acl", &users);
    restart(&mut hosts[2], "aclfile users.acl\n");
    hosts[2].kill();
    std::fs::remove_dir_all(hosts[2].path("data")).expect("removed");
    hosts[2].put("users.acl", &format!("{OPEN}user app on >v2\n"));
    restart(&mut hosts[2], "aclfile users.acl\n");
    for host in &hosts {
        let accepted = ["app v1", "app v2", "intern word"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, true, false]);
    }
}

#[test]
fn an_edit_applies_although_its_node_has_missed_a_change_of_the_user() {
    let mut hosts = recorded_cluster(&OPTIONS);
    restart(&mut hosts[2], "user app on >v1\n");
    hosts[2].kill();
    eventually("the change", || {
        hosts[0].client().ask("ACL SETUSER app resetpass >v2") == "OK"
    });
    restart(&mut hosts[2], "user app on >v3 ~edited\n");
    for host in &hosts {
        let accepted = ["app v1", "app v2", "app v3"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, false, true]);
    }
}

#[test]
fn acl_load_fails_at_a_follower_and_names_the_leader() {
    let files = Host::new("true");
    files.put("users.acl", OPEN);
    let path = files.path("users.acl").display().to_string();
    let hosts = steady_cluster(&[&OPTIONS[..], &["--aclfile", &path]].concat());
    let refusal = hosts[1].client().ask("ACL LOAD");
    let advice = format!("edit the file of node {}", hosts[0].node_id());
    assert!(refusal.contains(&advice), "{refusal}");
    expect(&mut hosts[0].client(), &[("ACL LOAD", "OK")]);
}

#[test]
fn a_rewritten_file_is_no_edit() {
    let mut hosts = recorded_cluster(&OPTIONS);
    restart(&mut hosts[0], "lfu-log-factor 1\n");
    hand_over(&hosts[0]);
    let lines = [
        "CONFIG SET lfu-log-factor 2",
        "CONFIG SET-LOCAL lfu-decay-time 7",
        "CONFIG REWRITE",
        "CONFIG SET lfu-log-factor 3",
    ];
    expect(&mut hosts[0].client(), &lines.map(|line| (line, "OK")));
    let rewritten = std::fs::read_to_string(hosts[0].path("node.conf")).expect("the file");
    assert!(rewritten.contains("lfu-log-factor 2"), "{rewritten}");
    restart(&mut hosts[0], &rewritten);
    let value = hosts[0].client().ask("CONFIG GET lfu-log-factor");
    assert_eq!(value, "[lfu-log-factor 3]");
    let value = hosts[1].client().ask("CONFIG GET lfu-decay-time");
    assert_eq!(value, "[lfu-decay-time 1]");
}

#[test]
fn the_alarm_about_an_edit_that_would_evict_names_config_set() {
    let mut hosts = recorded_cluster(&OPTIONS);
    expect(&mut hosts[0].client(), &[("SET k v", "OK")]);
    restart(&mut hosts[1], "maxmemory 1\nmaxmemory-policy allkeys-lru\n");
    hosts[1].await_log("because it would evict keys; correct it, or use CONFIG SET");
    hand_over(&hosts[1]);
    expect(
        &mut hosts[1].client(),
        &[("SET other v", "OK"), ("DBSIZE", "2")],
    );
}

#[test]
fn a_file_that_was_saved_or_loaded_is_what_the_next_start_compares_with() {
    let mut host = Host::new("true");
    let start = |host: &mut Host| host.start(&["--aclfile", "users.acl"]);
    host.put("users.acl", &format!("{OPEN}user app off >word\n"));
    let lines = [
        "ACL SETUSER app on",
        "ACL SETUSER worker on",
        "ACL SAVE",
        "ACL SETUSER app off",
    ];
    expect(&mut start(&mut host), &lines.map(|line| (line, "OK")));
    let mut client = start(&mut host);
    assert!(!accepts(&host, "app word"));
    host.put("users.acl", &format!("{OPEN}user loaded on\n"));
    expect(&mut client, &[("ACL LOAD", "OK")]);
    host.put("users.acl", OPEN);
    assert_eq!(start(&mut host).ask("ACL USERS"), "[default]");
}

#[test]
fn neither_an_outdated_line_nor_a_start_without_users_undoes_a_save() {
    let mut host = Host::new("true");
    let start = |host: &mut Host| host.start(&["--aclfile", "users.acl"]);
    let original = format!("{OPEN}user app on >v1\n");
    host.put("users.acl", &original);
    let lines = [
        "ACL SETUSER app resetpass >v2",
        "ACL SETUSER worker on >word",
        "ACL SAVE",
    ];
    expect(&mut start(&mut host), &lines.map(|line| (line, "OK")));
    host.start(&["--logfile", "server.log"]);
    host.await_log(RECORDED);
    host.put("users.acl", &format!("{original}user worker on >word\n"));
    start(&mut host);
    let accepted = ["app v1", "app v2", "worker word"].map(|it| accepts(&host, it));
    assert_eq!(accepted, [false, true, true]);
}
