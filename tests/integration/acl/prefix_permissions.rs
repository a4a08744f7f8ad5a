//! Change rules and search indexes need permission for the keys that they cover.

use crate::harness::{Client, Node, deployment, expect};

const CREATE: &str = "CHANGES CREATE feed PREFIX a: MAXLEN 9 prefix b:";

fn log_in(admin: &mut Client, client: &mut Client, rules: &str) {
    let line = format!("ACL SETUSER app reset on nopass +@all {rules}");
    expect(admin, &[(&line, "OK"), ("ACL LOG RESET", "OK")]);
    expect(client, &[("AUTH app x", "OK")]);
}

#[test]
fn a_denial_is_the_same_in_the_reply_the_acl_log_and_a_dry_run() {
    let node = Node::start();
    let (mut admin, mut client) = (node.client(), node.client());
    expect(
        &mut admin,
        &[("FT.CREATE i PREFIX 2 a: b: SCHEMA t TAG", "OK")],
    );
    for (rules, line, object) in [
        ("%R~*", CREATE, "feed"),
        ("~feed ~a:*", CREATE, "b:"),
        ("~feed %W~a:* ~b:*", CREATE, "a:"),
        ("~feed ~a: ~a:1* ~b:*", CREATE, "a:"),
        ("~feed (+@all ~a:* ~b:*)", CREATE, "a:"),
        ("%R~*", "CHANGES DROP feed", "feed"),
        ("~a:*", "FT.SEARCH i *", "i"),
        ("~a:*", "ONCE a:1 1000 FT.SEARCH i *", "i"),
        ("%R~*", "FT.DROPINDEX i DD", "i"),
        ("~a:*", "FT.CREATE j SCHEMA t TAG", "j"),
    ] {
        log_in(&mut admin, &mut client, rules);
        assert!(client.ask(line).starts_with("NOPERM"), "{rules}: {line}");
        let log = admin.ask("ACL LOG");
        let entry = format!("reason key context toplevel object {object} ");
        assert!(log.contains(&entry), "{rules}: {line}: {log}");
        let verdict = admin.ask(&format!("ACL DRYRUN app {line}"));
        assert!(verdict.ends_with(&format!("'{object}' key")), "{verdict}");
    }
    log_in(&mut admin, &mut client, "~* db=1");
    expect(
        &mut client,
        &[(CREATE, "NOPERM No permissions to access database")],
    );
    log_in(&mut admin, &mut client, "%W~feed %R~a:* %R~b*");
    expect(
        &mut client,
        &[
            (CREATE, "OK"),
            ("CHANGES DROP feed", "1"),
            ("FT.SEARCH i *", "[0]"),
        ],
    );
}

#[test]
fn a_rule_on_shards_needs_permission_for_its_tagged_streams() {
    let shards = deployment::<2>(&[]);
    let (mut admin, mut client) = (shards[1].client(), shards[1].client());
    let line = format!("SHARD EACH {CREATE}");
    log_in(&mut admin, &mut client, "~feed %R~*");
    assert!(client.ask(&line).starts_with("NOPERM"));
    log_in(&mut admin, &mut client, "~feed* %R~*");
    assert_eq!(client.ask(&line).matches("OK").count(), 2);
}
