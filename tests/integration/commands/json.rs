//! JSON documents in a cluster: through a follower, in the log and in snapshots.

use crate::harness::{Host, cluster, eventually, expect, hand_over};
use crate::migration::initial_import::first_answer;

#[test]
fn documents_survive_a_restart_with_lower_limits() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    expect(
        &mut client,
        &[
            (r#"JSON.SET j $ '{"z":[0.1,2.0,[3]],"a":{"n":1}}'"#, "OK"),
            ("SAVE", "OK"),
            (
                "JSON.NUMINCRBY j $..[?(@>0)] 0.2",
                "[0.30000000000000004,2.2,3.2,1.2]",
            ),
            ("JSON.ARRAPPEND j $.z [[4]]", "[4]"),
            (
                "EVAL \"return redis.call('JSON.DEL', KEYS[1], '$.z[1,2]')\" 1 j",
                "2",
            ),
        ],
    );
    let memory = client.ask("JSON.DEBUG MEMORY j");
    host.kill();
    let mut client = host.start(&["--holdfast-json-depth-max", "1"]);
    let document = r#"{"z":[0.30000000000000004,[[4]]],"a":{"n":1.2}}"#;
    assert_eq!(first_answer(&mut client, "JSON.GET j"), document);
    assert_eq!(client.ask("JSON.DEBUG MEMORY j"), memory);
}

#[test]
fn every_node_has_the_same_document() {
    let hosts = cluster(&[]);
    for (number, host) in hosts.iter().enumerate() {
        let mut client = host.client();
        // Both are idempotent, so an election only causes a retry.
        for line in [
            "JSON.MERGE j $ {}".to_owned(),
            format!("JSON.SET j $.n{number} [1.0]"),
        ] {
            eventually("it is stored", || client.ask(&line) == "OK");
        }
    }
    for host in &hosts {
        hand_over(host);
        let mut client = host.client();
        eventually("it has the document", || {
            client.ask("JSON.GET j") == r#"{"n0":[1.0],"n1":[1.0],"n2":[1.0]}"#
        });
    }
}

#[test]
fn the_category_and_the_module_list_name_json() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    let module = |name: &str| format!("[name {name} ver 80800 path  args []]");
    let names = ["ReJSON", "bf", "search", "timeseries"];
    let modules = format!("[{}]", names.map(module).join(" "));
    expect(
        &mut client,
        &[
            ("ACL SETUSER app on nopass ~a* +@json", "OK"),
            ("ACL DRYRUN app JSON.MGET a1 a2 $", "OK"),
            ("ACL DRYRUN app JSON.DEBUG MEMORY a", "OK"),
            ("COMMAND GETKEYS JSON.MSET a $ 1 b $ 2", "[a b]"),
            ("COMMAND GETKEYS JSON.MGET a b $", "[a b]"),
            ("MODULE LIST", "[]"),
            ("CONFIG SET holdfast-compatibility 8", "OK"),
            ("MODULE LIST", &modules),
        ],
    );
    for line in ["ACL DRYRUN app GET a", "ACL DRYRUN app JSON.MGET a b $"] {
        assert!(client.ask(line).contains("no permissions"), "{line}");
    }
}
