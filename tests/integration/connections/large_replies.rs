//! Pipelines whose replies are larger than a socket's buffer.

use crate::harness::{Node, eventually};

const VALUE_BYTES: usize = 2_000_000;
const READS_COUNT: usize = 30;

#[test]
fn a_pipeline_runs_whole_whether_its_client_reads_at_once_or_only_at_the_end() {
    let node = Node::start();
    let mut admin = node.client();
    admin.ask(&format!("SETRANGE large {} x", VALUE_BYTES - 1));
    let reply_bytes = format!("${VALUE_BYTES}\r\n\r\n").len() + VALUE_BYTES;
    for (round, reads_at_once) in [(1, true), (2, false)] {
        let mut client = node.client();
        client.tell(&("GET large\r\n".repeat(READS_COUNT) + "INCR done"));
        client.hang_up();
        if !reads_at_once {
            eventually("all has run", || admin.ask("GET done") == "2");
        }
        let replies = client.rest();
        let last = format!(":{round}\r\n");
        assert_eq!(replies[READS_COUNT * reply_bytes..], *last.as_bytes());
    }
}
