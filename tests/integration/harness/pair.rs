//! A leader and a follower that keep their roles.

use super::{Host, eventually, free_ports};

/// Two nodes that serve, the leader first. No stall lasts as long as their election timeout.
pub(crate) fn leader_and_follower(options: &[&str]) -> [Host; 2] {
    let [one, two] = free_ports();
    let members = format!("1=127.0.0.1:1:{one} 2=127.0.0.1:2:{two}");
    let common = "--bind 127.0.0.1 --holdfast-election-timeout-ms 10000 \
                  --holdfast-leader-wait-ms 50000 --holdfast-self-repair no";
    let hosts = ["1", "2"].map(|id| {
        let mut host = Host::new("true");
        let own = ["--node-id", id, "--cluster", &members];
        let words = own.into_iter().chain(common.split(' '));
        host.options
            .extend(words.chain(options.iter().copied()).map(String::from));
        host.spawn(&[]);
        host
    });
    eventually("it forms a cluster", || {
        hosts[0].client().ask("RAFT INIT") == "OK"
    });
    for host in &hosts {
        eventually("it serves", || host.client().ask("DEL ready") == "0");
    }
    assert!(hosts[0].client().ask("ROLE").starts_with("[master"));
    hosts
}
