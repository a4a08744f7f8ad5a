//! LATENCY reports background work under its own name.

use crate::harness::{Node, eventually, expect};

#[test]
fn a_long_step_of_an_index_build_has_its_own_event() {
    let node = Node::start_with(&["--latency-monitor-threshold", "1"]);
    let mut client = node.client();
    // A document is indexed in one step, and no machine does this one within a millisecond.
    let store = "local words = {} for i = 1, 1e5 do words[i] = 'w' .. i end \
                 return redis.call('hset', KEYS[1], 'text', table.concat(words, ' '))";
    for key in ["one", "two"] {
        assert_eq!(client.ask(&format!("EVAL \"{store}\" 1 {key}")), "1");
    }
    expect(&mut client, &[("FT.CREATE texts SCHEMA text TEXT", "OK")]);
    eventually("the pause is reported", || {
        client.ask("LATENCY LATEST").contains("index-build")
    });
    expect(
        &mut client,
        &[("CONFIG SET latency-monitor-threshold 0", "OK")],
    );
    for line in ["LATENCY DOCTOR", "LATENCY GRAPH index-build"] {
        let reply = client.ask(line);
        assert!(
            reply.contains("index-build") && reply.contains(" ms"),
            "{reply}"
        );
    }
    assert_ne!(client.ask("LATENCY HISTORY index-build"), "[]");
    expect(
        &mut client,
        &[
            ("LATENCY RESET INDEX-BUILD", "1"),
            ("LATENCY HISTORY index-build", "[]"),
        ],
    );
}
