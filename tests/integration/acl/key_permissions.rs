//! ACL key rules hold for every key that a command uses, however the command line names it.

use crate::harness::{Client, Node, expect};

const DENIED: &str =
    "NOPERM this user has no permissions to access one of the keys used as arguments";
const LINK_DENIED: &str = "NOPERM TSDB: current user doesn't have permission to a key that a \
                           compaction rule links to this one";

/// A connection of a user with all commands and these key rules.
fn user(node: &Node, name: &str, rules: &str) -> Client {
    let mut client = node.client();
    let create = format!("ACL SETUSER {name} on nopass +@all {rules}");
    expect(
        &mut client,
        &[(&create, "OK"), (&format!("AUTH {name} x"), "OK")],
    );
    client
}

#[test]
fn repeated_options_and_keyword_names_hide_no_key() {
    let node = Node::start();
    let mut admin = node.client();
    admin.ask("GEOADD src 13.36 38.11 STORE");
    admin.ask("XADD secret 1 f v");
    admin.ask("XGROUP CREATE secret STREAMS 0");
    let mut client = user(&node, "u", "~src ~ok ~STREAMS");
    for line in [
        "GEORADIUS src 13.36 38.11 1 km STORE ok STORE secret",
        "GEORADIUS src 13.36 38.11 1 km STOREDIST ok STOREDIST secret",
        "GEORADIUS src 13.36 38.11 1 km STORE ok STOREDIST ok STORE secret",
        "GEORADIUSBYMEMBER src STORE 1 km STORE ok ASC STORE secret",
        "SORT src ALPHA STORE ok STORE secret",
        "XREADGROUP COUNT 1 GROUP STREAMS ok STREAMS secret >",
    ] {
        assert_eq!(client.ask(line), DENIED, "{line}");
        let keys = admin.ask(&format!("COMMAND GETKEYS {line}"));
        assert!(keys.contains("secret"), "{line}: {keys}");
    }
    expect(
        &mut client,
        &[("GEORADIUSBYMEMBER src STORE 1 km STORE ok", "1")],
    );
    expect(
        &mut admin,
        &[("XPENDING secret STREAMS", "[0 nil nil nil]")],
    );
}

#[test]
fn compaction_rules_bypass_no_key_rule() {
    let node = Node::start();
    let mut admin = node.client();
    for line in ["TS.CREATE raw", "TS.CREATE sum", "TS.CREATE mine"] {
        expect(&mut admin, &[(line, "OK")]);
    }
    expect(
        &mut admin,
        &[
            ("TS.CREATERULE raw sum AGGREGATION sum 10", "OK"),
            ("TS.ADD raw 1 1", "1"),
        ],
    );
    expect(
        &mut user(&node, "source", "~raw ~mine ~new %R~sum"),
        &[
            ("TS.ADD raw 20 1", LINK_DENIED),
            ("TS.MADD mine 1 1 raw 20 1", LINK_DENIED),
            ("TS.INCRBY raw 1", LINK_DENIED),
            ("TS.DEL raw 0 5", LINK_DENIED),
            ("RENAME raw new", LINK_DENIED),
            ("TS.ADD mine 1 1", "1"),
        ],
    );
    expect(
        &mut user(&node, "destination", "~sum ~mine %W~raw"),
        &[
            ("TS.GET sum LATEST", LINK_DENIED),
            ("TS.RANGE sum - + LATEST", LINK_DENIED),
            ("TS.RANGE sum - +", "[]"),
            ("TS.CREATERULE raw mine AGGREGATION last 1", DENIED),
        ],
    );
    expect(
        &mut user(&node, "both", "~raw ~sum"),
        &[
            ("TS.ADD raw 20 2", "20"),
            ("TS.RANGE sum - + LATEST", "[[0 1] [20 2]]"),
        ],
    );
}
