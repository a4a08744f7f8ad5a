//! Copies all masters of a Redis Cluster into one group, with one feed each.
//!
//! The slots of a feed are fixed, and it changes no other key. A failover at the source gives it
//! another address, and a slot move ends the copy. Noticing either late does no harm, because
//! `survey` asks every master before a promotion.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use holdfast_engine::source::Contents;
use holdfast_net::{Address, Port};
use tracing::{info, warn};

use super::apply::Replicator;
use super::remote::{Dialer, located};
use super::survey::{SLOTS_MOVE, View};
use crate::migration::import::ImportError;
use crate::migration::import::execute::write;
use crate::migration::state::primary_link::Feed;
use crate::migration::state::source;
use crate::node::core::Shared;
use crate::platform::thread;

/// The pause between two questions to the nodes, which are asked in turn.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// A silent node delays the next question by this part of `repl-timeout`.
const TIMEOUT_DIVISOR: u32 = 20;

/// Replicates the cluster of the node at `first`, until a failure that reconnecting cannot fix.
pub(super) async fn replicate(shared: &Shared, first: Address) -> Result<(), ImportError> {
    let mut watcher = Watcher {
        shared,
        unasked: vec![first],
    };
    let view = watcher.next_view().await?;
    let (mut replicators, loading) = (Vec::new(), Rc::default());
    for master in view.masters() {
        let feed = Feed {
            address: master.address.clone().unwrap_or_default(),
            slots: Some(master.slots.clone()),
            ..Feed::default()
        };
        replicators.push(Replicator::new(shared, feed, Rc::clone(&loading))?.run(None));
    }
    let ended = try_join(watcher.follow_failovers(view), try_join_all(replicators)).await;
    // Keys may have left with their slot.
    write(shared, |core| {
        source::log_contents(core, Contents::Partial);
        ended.map(drop)
    })
    .await
}

/// Asks the nodes who the masters are.
struct Watcher<'a> {
    shared: &'a Shared,
    /// The rest of this round.
    unasked: Vec<Address>,
}

impl Watcher<'_> {
    async fn follow_failovers(&mut self, mut view: View) -> Result<(), ImportError> {
        let feeds = self
            .shared
            .borrow()
            .features
            .migration
            .primary()
            .feeds
            .clone();
        let mut epochs = vec![0; feeds.len()];
        loop {
            for (feed, epoch) in feeds.iter().zip(&mut epochs) {
                let master = view.master_of(feed);
                let master =
                    master.ok_or_else(|| ImportError::PrimaryData(SLOTS_MOVE.to_owned()))?;
                *epoch = master.epoch.max(*epoch);
                // The node that was asked may not have heard of the last failover.
                if let Some(address) = master.address.clone().filter(|_| master.epoch == *epoch)
                    && address != feed.borrow().address
                {
                    info!(
                        host = address.host,
                        port = address.port,
                        "following a new master"
                    );
                    feed.send_modify(|feed| feed.address = address);
                }
            }
            tokio::time::sleep(ASK_INTERVAL).await;
            view = self.next_view().await?;
        }
    }

    /// Asks until a node knows a master for every slot, and logs the addresses that it knows.
    async fn next_view(&mut self) -> Result<View, ImportError> {
        loop {
            match self.ask_next().await {
                Ok(view) => {
                    write(self.shared, |core| {
                        source::log_cluster_nodes(core, &view.addresses());
                        Ok(())
                    })
                    .await?;
                    return Ok(view);
                }
                Err(error) => self.report(error),
            }
            tokio::time::sleep(ASK_INTERVAL).await;
        }
    }

    async fn ask_next(&mut self) -> Result<View, String> {
        if self.unasked.is_empty() {
            let core = self.shared.borrow();
            let known = source::cluster_nodes(&core.group)
                .unwrap_or_default()
                .split(',');
            self.unasked = known.map(|it| Address::parse(it, Port::Plain)).collect();
        }
        let address = self.unasked.pop().unwrap_or_default();
        let (mut dialer, asked) = (Dialer::new(&self.shared.borrow().config), address.clone());
        dialer.timeout /= TIMEOUT_DIVISOR;
        let ask = move || View::ask(&mut dialer.connect(&asked)?, &asked);
        let view = thread::run("primary-nodes", ask).await.flatten();
        view.map_err(|error| located(&address, error))
    }

    /// Once there are feeds, they report the nodes that matter.
    fn report(&self, error: String) {
        let mut core = self.shared.borrow_mut();
        let primary = core.features.migration.primary_mut();
        if primary.feeds.is_empty() && primary.error.replace(error).is_none() {
            warn!(
                error = primary.error,
                "cannot find the masters of the Redis Cluster; retrying"
            );
        }
    }
}
