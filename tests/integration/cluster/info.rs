//! INFO on the nodes of a cluster.

use crate::harness::{Host, eventually};

#[test]
fn a_client_sees_its_watched_keys_on_every_node() {
    for host in &Host::cluster("true", &[]) {
        let mut client = host.client();
        // An election ends a watch, so it is renewed.
        eventually("the watch is counted", || {
            client.ask("UNWATCH");
            client.ask("WATCH a b") == "OK"
                && client.info("total_watched_keys") == 2
                && client.info("watching_clients") == 1
        });
    }
}
