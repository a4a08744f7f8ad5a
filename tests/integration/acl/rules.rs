//! How ACL rules and the ACL LOG are stored and shown.

use crate::harness::{Client, Host, Node};

fn listed(client: &mut Client) -> String {
    let list = client.ask("ACL LIST");
    let (_, rules) = list
        .split_once("user u off sanitize-payload ")
        .expect("the user");
    rules.trim_end_matches(']').to_owned()
}

fn set(client: &mut Client, rules: &str) -> String {
    assert_eq!(client.ask(&format!("ACL SETUSER u reset {rules}")), "OK");
    listed(client)
}

#[test]
fn rules_are_shown_as_given_also_after_a_restart() {
    let eight = ["--holdfast-compatibility", "8"];
    let mut host = Host::new("true");
    let rules = "resetchannels +@all +get -@bloom +bf.add (resetchannels -@all -set +@timeseries)";
    assert_eq!(set(&mut host.start(&eight), rules), rules);
    host.kill();
    let mut client = host.start(&eight);
    assert_eq!(listed(&mut client), rules);
    assert_eq!(client.ask("CONFIG SET holdfast-compatibility 7"), "OK");
    assert_eq!(
        listed(&mut client),
        "resetchannels +@all -@bloom +bf.add (resetchannels -@all +@timeseries)"
    );
}

#[test]
fn unusual_key_patterns_can_be_stored() {
    let node = Node::start();
    for (given, shown) in [("%RW", "~"), ("%R", "%R~"), ("%RW~* ~a", "~*")] {
        assert_eq!(
            set(&mut node.client(), given),
            format!("{shown} resetchannels -@all")
        );
    }
}

#[test]
fn a_lower_log_limit_applies_with_the_next_new_entry() {
    let node = Node::start();
    let mut client = node.client();
    for (line, count) in [
        ("AUTH a x", 1),
        ("AUTH b x", 2),
        ("CONFIG SET acllog-max-len 1", 2),
        ("AUTH b x", 2),
        ("AUTH c x", 1),
    ] {
        client.ask(line);
        assert_eq!(
            client.ask("ACL LOG").matches("entry-id").count(),
            count,
            "{line}"
        );
    }
}

#[test]
fn the_manuals_user_may_subscribe_to_sentinel_events_but_not_to_other_channels() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/security.md");
    let page = std::fs::read_to_string(path).expect("the page");
    let (_, rest) = page.split_once("acl setuser app ").expect("the example");
    let (rules, _) = rest.split_once("\nOK").expect("its reply");
    let rules = rules.replace(['\'', '\\'], "");
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    let rules = Vec::from_iter(rules.split_whitespace()).join(" ");
    assert_eq!(client.ask(&format!("ACL SETUSER app {rules}")), "OK");
    let node_redis = "switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done";
    for (command, is_allowed) in [
        ("SUBSCRIBE +switch-master -sdown", true),
        (&format!("PSUBSCRIBE {node_redis}"), true),
        ("PSUBSCRIBE *", false),
        ("PUBLISH +slave text", false),
    ] {
        let reply = client.ask(&format!("ACL DRYRUN app {command}"));
        assert_eq!(reply == "OK", is_allowed, "{command}: {reply}");
    }
}
