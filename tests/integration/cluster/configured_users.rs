//! Edits of `user` lines and of `aclfile`, and passwords that are not in force.

use crate::harness::{Host, cluster, eventually, expect, hand_over, steady_cluster};

const OPTIONS: [&str; 4] = ["--cluster-secret", "the-secret", "--logfile", "server.log"];
const OPEN: &str = "user default on nopass ~* &* +@all\n";

fn accepts(host: &Host, credentials: &str) -> bool {
    let reply = host.client().ask(&format!("AUTH {credentials}"));
    assert!(reply == "OK" || reply.starts_with("WRONGPASS"), "{reply}");
    reply == "OK"
}

/// Restarts a node with these lines in its configuration.
fn restart(host: &mut Host, lines: &str) {
    host.put("node.conf", lines);
    host.start(&["node.conf"]);
}

/// Waits until the node has saved its reading of the users, which then has or lacks this one.
fn await_reading(host: &Host, condition: impl Fn(&str) -> bool) {
    let path = host.path("data/configured-users");
    eventually("the reading is saved", || {
        std::fs::read_to_string(&path).is_ok_and(|text| condition(&text))
    });
}

#[test]
fn an_edit_on_a_follower_reaches_all_nodes_at_once_and_only_once() {
    let mut hosts = cluster(&OPTIONS);
    restart(&mut hosts[1], "user app on >v1\nuser intern on >word\n");
    await_reading(&hosts[1], |text| text.contains("intern"));
    restart(&mut hosts[1], "user app on >v2\n");
    await_reading(&hosts[1], |text| !text.contains("intern"));
    for host in &hosts {
        let accepted = ["app v1", "app v2", "intern word"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, true, false]);
    }
    expect(&mut hosts[0].client(), &[("ACL DELUSER app", "1")]);
    restart(&mut hosts[2], "user app on >v2\n");
    hosts[2].await_log("ignored what this node's configuration says about a user");
    for leader in &hosts[1..] {
        hand_over(leader);
        assert_eq!(leader.client().ask("ACL USERS"), "[default]");
    }
}

#[test]
fn removing_the_last_line_revokes_its_user_on_all_nodes() {
    let mut hosts = cluster(&OPTIONS);
    restart(&mut hosts[1], "user app on >word\n");
    await_reading(&hosts[1], |text| text.contains("app"));
    restart(&mut hosts[1], "");
    await_reading(&hosts[1], |text| !text.contains("app"));
    for host in &hosts {
        assert!(!accepts(host, "app word"));
    }
}

#[test]
fn an_edit_of_an_outdated_acl_file_changes_only_the_edited_user() {
    let mut hosts = cluster(&OPTIONS);
    let users = format!("{OPEN}user app on >old\nuser intern on >word\n");
    hosts[1].put("users.acl", &users);
    restart(&mut hosts[1], "aclfile users.acl\n");
    await_reading(&hosts[1], |text| text.contains("intern"));
    let changes = [
        ("ACL DELUSER intern", "1"),
        ("ACL SETUSER app resetpass >new", "OK"),
        ("ACL SETUSER worker on >word", "OK"),
    ];
    expect(&mut hosts[1].client(), &changes);
    hosts[1].put("users.acl", &format!("{users}user report on >word\n"));
    restart(&mut hosts[1], "aclfile users.acl\n");
    await_reading(&hosts[1], |text| text.contains("report"));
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
fn a_replaced_node_applies_a_new_password_and_names_the_users_that_its_file_lacks() {
    let mut hosts = cluster(&[&OPTIONS[..], &["--holdfast-self-repair", "yes"]].concat());
    let users = format!("{OPEN}user app on >v1\nuser intern on >word\n");
    hosts[2].put("users.acl", &users);
    restart(&mut hosts[2], "aclfile users.acl\n");
    await_reading(&hosts[2], |text| text.contains("intern"));
    hosts[2].kill();
    std::fs::remove_dir_all(hosts[2].path("data")).expect("removed");
    hosts[2].put("users.acl", &format!("{OPEN}user app on >v2\n"));
    hosts[2].spawn(&["node.conf"]);
    await_reading(&hosts[2], |text| text.contains("app"));
    for host in &hosts {
        let accepted = ["app v1", "app v2", "intern word"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, true, true]);
    }
    hosts[2].await_log("these stay; ACL DELUSER removes them users=\"intern\"");
}

#[test]
fn an_edit_applies_although_its_node_has_missed_a_change_of_the_user() {
    let mut hosts = cluster(&OPTIONS);
    restart(&mut hosts[2], "user app on >v1\n");
    await_reading(&hosts[2], |text| text.contains("app"));
    hosts[2].kill();
    eventually("the change", || {
        hosts[0].client().ask("ACL SETUSER app resetpass >v2") == "OK"
    });
    restart(&mut hosts[2], "user app on >v3 ~edited\n");
    await_reading(&hosts[2], |text| text.contains("edited"));
    for host in &hosts {
        let accepted = ["app v1", "app v2", "app v3"].map(|it| accepts(host, it));
        assert_eq!(accepted, [false, false, true]);
    }
}

#[test]
fn acl_load_through_a_follower_says_whose_file_it_has_loaded() {
    let files = Host::new("true");
    files.put("users.acl", OPEN);
    let path = files.path("users.acl").display().to_string();
    let hosts = steady_cluster(&[&OPTIONS[..], &["--aclfile", &path]].concat());
    expect(&mut hosts[1].client(), &[("ACL LOAD", "OK")]);
    hosts[0].await_log("has loaded this leader's file");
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
    await_reading(&host, |text| text.contains("loaded"));
    host.put("users.acl", OPEN);
    assert_eq!(start(&mut host).ask("ACL USERS"), "[default]");
}

#[test]
fn neither_the_original_file_nor_a_start_without_users_undoes_a_save() {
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
    host.await_log("ACL DELUSER removes them");
    await_reading(&host, |text| text.contains("worker"));
    for text in [
        &format!("{OPEN}user app on >v1\nuser worker on >word\n"),
        &original,
    ] {
        host.put("users.acl", text);
        start(&mut host);
        let accepted = ["app v1", "app v2", "worker word"].map(|it| accepts(&host, it));
        assert_eq!(accepted, [false, true, true]);
    }
}
