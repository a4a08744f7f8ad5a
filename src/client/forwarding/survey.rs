//! A *survey* takes CLIENT LIST or CLIENT KILL to the other nodes. It travels on trunks: from a
//! follower to the leader, and from the leader to all other followers.

use std::collections::BTreeMap;

use holdfast_engine::CommandError;
use holdfast_net::mux::Multiplexer;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::trunk::Message;
use crate::client::filter::ClientFilter;
use crate::client::types::SessionId;
use crate::platform::mailbox::Mailbox;

/// What each node is to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survey {
    pub(crate) action: Action,
    pub(crate) filter: ClientFilter,
    /// The id of the client that asks. Its own node deals with it.
    pub(crate) caller: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    List,
    Kill,
}

impl Action {
    pub(crate) const fn closes(self) -> bool {
        matches!(self, Self::Kill)
    }
}

/// The end of a command that has waited for other nodes.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) caller: SessionId,
    /// The encoded reply.
    pub(crate) reply: Result<Vec<u8>, CommandError>,
    /// Whether the client has killed itself.
    pub(crate) closes: bool,
}

/// A session that has matched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) id: u64,
    /// Whether this is the leader's session for a client that its own node may report as well.
    pub(crate) is_forwarded: bool,
    /// Its line of CLIENT LIST, if that was asked for.
    pub(crate) line: String,
}

/// One entry for each client, by id. The node that a client is connected to knows it best.
pub(crate) fn one_per_client(mut found: Vec<Found>) -> Vec<Found> {
    found.sort_by_key(|one| (one.id, one.is_forwarded));
    found.dedup_by_key(|one| one.id);
    found
}

/// The surveys that this node has sent, and whose answers it awaits.
#[derive(Debug, Default)]
pub(crate) struct OpenSurveys {
    newest: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Vec<Found>>>,
    pub(crate) completions: Mailbox<Completion>,
}

impl OpenSurveys {
    /// Sends a survey on a trunk.
    pub(crate) fn send(
        &mut self,
        survey: &Survey,
        trunk: &Multiplexer,
    ) -> oneshot::Receiver<Vec<Found>> {
        self.waiting.retain(|_, asker| !asker.is_closed());
        self.newest += 1;
        let (sender, answer) = oneshot::channel();
        self.waiting.insert(self.newest, sender);
        Message::Survey(self.newest, survey.clone()).send(trunk);
        answer
    }

    pub(crate) fn on_answer(&mut self, number: u64, found: Vec<Found>) {
        if let Some(asker) = self.waiting.remove(&number) {
            // It may have timed out.
            drop(asker.send(found));
        }
    }
}
