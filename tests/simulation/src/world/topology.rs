//! Measures what the nodes of a deployment send to other shards in order to know its topology.

use super::*;
use crate::network::Sent;

/// How long the traffic is counted.
const MEASURED_SECONDS: u64 = 2;
/// How long one more shard may take to get its slots, and the last change to reach all nodes.
const SETTLING_MS: u64 = 1000;
/// No fault needs a finer clock, and each tick visits every connection.
const TICK_MS: u64 = 5;

/// What nodes of an idle deployment send to other shards in one second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopologyTraffic {
    /// The mean of all nodes.
    pub mean: Sent,
    /// The node that sends the most bytes.
    pub busiest: Sent,
}

/// Builds a balanced deployment of this many shards of three nodes, and counts its traffic.
///
/// # Errors
/// The violations of the run.
pub fn measure_topology(shards_count: usize) -> Result<TopologyTraffic, Vec<String>> {
    let run = Run {
        seed: 1,
        mutant: None,
        regression: None,
        only: None,
        staged: None,
        is_loud: false,
    };
    let mut traffic = TopologyTraffic::default();
    let (report, _) = in_world(run, shards_count.max(2), 0, |world| {
        traffic = world.measure_traffic();
    });
    match report.violations.is_empty() {
        true => Ok(traffic),
        false => Err(report.violations),
    }
}

impl World {
    fn measure_traffic(&mut self) -> TopologyTraffic {
        self.quieten();
        (self.tick_ms, self.has_skew) = (TICK_MS, false);
        self.start();
        self.deploy(self.groups().end - 1, "");
        let limit_ms = CALM_MS + SETTLING_MS * self.groups().len() as u64;
        self.wait_for("end of the rebalance", limit_ms, Self::settle_shards);
        self.pass(SETTLING_MS);
        self.network.take_sent();
        self.pass(MEASURED_SECONDS * 1000);
        let mut sent = self.network.take_sent();
        for sent in sent.values_mut() {
            sent.bytes /= MEASURED_SECONDS;
            sent.messages_count /= MEASURED_SECONDS;
        }
        let nodes_count = self.machines.len() as u64;
        let mean = |of: fn(&Sent) -> u64| sent.values().map(of).sum::<u64>() / nodes_count;
        let busiest = sent.values().max_by_key(|sent| sent.bytes);
        TopologyTraffic {
            mean: Sent {
                bytes: mean(|sent| sent.bytes),
                messages_count: mean(|sent| sent.messages_count),
            },
            busiest: busiest.copied().unwrap_or_default(),
        }
    }
}
