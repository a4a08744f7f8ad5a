//! Measures what the nodes of a deployment send to other shards in order to know its topology.

use super::World;
use crate::network::Sent;
use crate::plan::Plan;
use crate::trace::Trace;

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
/// The violation of the run.
pub fn measure_topology(shards_count: u64) -> Result<TopologyTraffic, String> {
    let plan: Plan =
        format!("shards {}\ntick {TICK_MS}\n+0 set-up", shards_count.max(2)).parse()?;
    let mut world = World::new(&plan, Trace::default());
    let traffic = world.measure_traffic();
    world
        .oracle
        .violation
        .map_or(Ok(traffic), |it| Err(it.to_string()))
}

impl World<'_> {
    fn measure_traffic(&mut self) -> TopologyTraffic {
        self.boot();
        self.set_up();
        self.insist(0, "SHARD REBALANCE");
        self.wait(SETTLING_MS * self.plan.shards_count, |it| {
            it.unsettled_slots().is_none()
        });
        self.recover(Self::unsettled_slots);
        self.pass(SETTLING_MS);
        self.network.take_sent();
        self.pass(MEASURED_SECONDS * 1000);
        let mut sent = self.network.take_sent();
        for sent in sent.values_mut() {
            sent.bytes /= MEASURED_SECONDS;
            sent.messages_count /= MEASURED_SECONDS;
        }
        let nodes_count = self.plan.nodes_count * self.plan.shards_count;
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
