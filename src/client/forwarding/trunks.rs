//! [`Trunks`]: the trunks that this node has opened as a follower, and accepted as a leader.

use std::rc::Rc;
use std::time::Duration;

use holdfast_net::mux::Multiplexer;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::survey::OpenSurveys;
use super::trunk::{Message, Trunk, TrunkId};

/// The leader's side of a trunk.
#[derive(Debug)]
pub(crate) struct AcceptedTrunk {
    pub(crate) id: TrunkId,
    /// The node at the other end.
    pub(crate) follower: u64,
    pub(crate) multiplexer: Multiplexer,
    /// Whether the follower has yet to deny that it has Sentinel listeners.
    pub(crate) may_have_listeners: bool,
    pub(crate) waiver: Waiver,
}

/// Whether a follower does without receipts for messages. See `node::push::receipts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiver {
    None,
    Requested,
    Granted,
}

/// This node hears from a leader, but has no trunk to it.
#[derive(Debug)]
pub(crate) struct Outage {
    pub(crate) since: Instant,
    /// Why the last attempt to connect has failed.
    pub(crate) error: Option<String>,
    /// Whether the server log has it.
    pub(crate) is_reported: bool,
}

/// All trunks of this node.
#[derive(Debug, Default)]
pub(crate) struct Trunks {
    /// Oldest first. A broken trunk stays until its last channel is gone.
    opened: Vec<Rc<Trunk>>,
    pub(crate) outage: Option<Outage>,
    accepted: Vec<AcceptedTrunk>,
    /// The trunks whose end marks this leader has yet to log.
    pub(crate) marks_due: Vec<TrunkId>,
    pub(crate) surveys: OpenSurveys,
    /// Notifies the follower's tasks of another leader, or of the end of a trunk.
    changed: Rc<Notify>,
}

impl Trunks {
    /// The trunk to `leader`, if it takes new channels.
    pub(crate) fn usable_to(&self, leader: u64) -> Option<Rc<Trunk>> {
        let newest = self.opened.last()?;
        (newest.leader == leader && newest.is_usable()).then(|| Rc::clone(newest))
    }

    /// The outage, if it has lasted this long.
    pub(crate) fn outage_of(&self, time: Duration) -> Option<&Outage> {
        self.outage.as_ref().filter(|it| it.since.elapsed() >= time)
    }

    /// Adds a trunk that the leader has accepted, and retires the earlier ones.
    pub(crate) fn add_opened(&mut self, trunk: Rc<Trunk>) {
        self.outage = None;
        self.opened.iter().for_each(|earlier| earlier.retire());
        self.opened.push(trunk);
    }

    /// Another term has begun.
    pub(crate) fn on_leader_change(&self) {
        self.changed.notify_waiters();
    }

    pub(crate) fn changed(&self) -> Rc<Notify> {
        Rc::clone(&self.changed)
    }

    pub(crate) fn opened(&self) -> &[Rc<Trunk>] {
        &self.opened
    }

    /// Forgets the broken trunks that no client uses any more.
    pub(crate) fn prune(&mut self) {
        self.opened
            .retain(|trunk| !trunk.multiplexer.is_broken() || trunk.multiplexer.has_channels());
        self.accepted.retain(|trunk| !trunk.multiplexer.is_broken());
    }

    pub(crate) fn accepted(&self) -> &[AcceptedTrunk] {
        &self.accepted
    }

    pub(crate) fn accepted_mut(&mut self, id: TrunkId) -> Option<&mut AcceptedTrunk> {
        self.accepted.iter_mut().find(|trunk| trunk.id == id)
    }

    /// Adds a follower's trunk, and ends its earlier one. That one may still look open here, but
    /// the follower has given it up.
    pub(crate) fn accept(&mut self, trunk: AcceptedTrunk) {
        let is_replaced = |earlier: &&AcceptedTrunk| earlier.follower == trunk.follower;
        for earlier in self.accepted.iter().filter(is_replaced) {
            earlier.multiplexer.abort();
        }
        self.accepted.push(trunk);
    }

    /// Asks the followers whether any of their clients listen to Sentinel's events.
    pub(crate) fn ask_for_listeners(&mut self) {
        for trunk in &mut self.accepted {
            trunk.may_have_listeners = true;
            Message::Transferring.send(&trunk.multiplexer);
        }
    }

    pub(crate) fn note_no_listeners(&mut self, follower: u64) {
        for trunk in &mut self.accepted {
            trunk.may_have_listeners &= trunk.follower != follower;
        }
    }

    pub(crate) fn may_have_listeners(&self) -> bool {
        let mut accepted = self.accepted.iter();
        accepted.any(|trunk| trunk.may_have_listeners && !trunk.multiplexer.is_broken())
    }

    /// Whether frames wait to be written to another node.
    pub(crate) fn has_output(&self) -> bool {
        let opened = self.opened.iter().map(|trunk| &trunk.multiplexer);
        let accepted = self.accepted.iter().map(|trunk| &trunk.multiplexer);
        opened
            .chain(accepted)
            .any(|multiplexer| !multiplexer.is_broken() && multiplexer.has_output())
    }
}
