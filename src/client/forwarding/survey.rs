//! A *survey* takes CLIENT LIST or CLIENT KILL to the other nodes. It travels on trunks: from a
//! follower to the leader, and from the leader to all other followers.
//!
//! The leader keeps a kill until each follower has answered it, and repeats it on that node's next trunk.

use std::collections::BTreeMap;
use std::time::Instant;

use holdfast_engine::CommandError;
use holdfast_net::mux::Multiplexer;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::trunk::Message;
use crate::client::filter::ClientFilter;
use crate::client::types::SessionId;
use crate::platform::clock;
use crate::platform::mailbox::Mailbox;

/// A leader keeps this many unanswered kills. Beyond that, it forgets the oldest.
const KILLS_COUNT_MAX: usize = 1 << 10;

/// What each node is to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survey {
    pub(crate) action: Action,
    pub(crate) filter: ClientFilter,
    /// The id of the client that asks. Its own node deals with it.
    pub(crate) caller: u64,
}

impl Survey {
    /// Whether it may close connections of this node.
    pub(crate) fn kills_on(&self, node: u64) -> bool {
        self.action.closes() && self.filter.node.is_none_or(|only| only == node)
    }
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
    /// By the number of their survey.
    kills: BTreeMap<u64, UnansweredKill>,
    pub(crate) completions: Mailbox<Completion>,
}

#[derive(Debug)]
struct UnansweredKill {
    follower: u64,
    survey: Survey,
    at: Instant,
}

impl OpenSurveys {
    /// Sends a survey on a trunk. Without one, the wait for its answer ends at once.
    pub(crate) fn send(
        &mut self,
        survey: &Survey,
        trunk: Option<&Multiplexer>,
    ) -> oneshot::Receiver<Vec<Found>> {
        self.waiting.retain(|_, asker| !asker.is_closed());
        self.newest += 1;
        let (sender, answer) = oneshot::channel();
        if let Some(trunk) = trunk {
            self.waiting.insert(self.newest, sender);
            Message::Survey(self.newest, survey.clone()).send(trunk);
        }
        answer
    }

    /// The same from the leader, which keeps a kill until it is answered.
    pub(crate) fn send_to_follower(
        &mut self,
        survey: &Survey,
        follower: u64,
        trunk: Option<&Multiplexer>,
    ) -> oneshot::Receiver<Vec<Found>> {
        let answer = self.send(survey, trunk);
        if survey.kills_on(follower) {
            let kill = UnansweredKill {
                follower,
                survey: survey.clone(),
                at: clock::now(),
            };
            self.kills.insert(self.newest, kill);
        }
        if self.kills.len() > KILLS_COUNT_MAX {
            self.kills.pop_first();
        }
        answer
    }

    /// The kills that a follower has not answered. To the second, they spare the clients that have
    /// connected since.
    pub(crate) fn missed_by(&self, follower: u64, now: Instant) -> Vec<Message> {
        let missed = self.kills.iter().filter(|(_, it)| it.follower == follower);
        let repeat = |(number, kill): (&u64, &UnansweredKill)| {
            let (mut survey, late) = (kill.survey.clone(), now.duration_since(kill.at));
            let age = survey.filter.age_seconds_min.get_or_insert(0);
            *age = age.saturating_add(late.as_secs());
            Message::Survey(*number, survey)
        };
        missed.map(repeat).collect()
    }

    pub(crate) fn on_answer(&mut self, number: u64, found: Vec<Found>) {
        self.kills.remove(&number);
        if let Some(asker) = self.waiting.remove(&number) {
            // It may have timed out.
            drop(asker.send(found));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn survey(action: Action, node: Option<u64>, age_seconds_min: Option<u64>) -> Survey {
        let filter = ClientFilter {
            node,
            age_seconds_min,
            ..ClientFilter::default()
        };
        Survey {
            action,
            filter,
            caller: 7,
        }
    }

    #[test]
    fn a_kill_is_repeated_for_the_older_clients_until_it_is_answered() {
        let mut surveys = OpenSurveys::default();
        for (asked, follower) in [
            (survey(Action::Kill, None, Some(10)), 2),
            (survey(Action::Kill, None, None), 3),
            (survey(Action::Kill, Some(3), None), 2),
            (survey(Action::List, None, None), 2),
        ] {
            drop(surveys.send_to_follower(&asked, follower, None));
        }
        let later = surveys.kills[&1].at + Duration::from_secs(5);
        let repeated = Message::Survey(1, survey(Action::Kill, None, Some(15)));
        assert_eq!(surveys.missed_by(2, later), [repeated]);
        surveys.on_answer(1, Vec::new());
        assert_eq!(surveys.missed_by(2, later), []);
        assert_eq!(surveys.missed_by(3, later).len(), 1);
    }

    #[test]
    fn the_kills_for_a_node_that_stays_away_are_bounded() {
        let (mut surveys, kill) = (OpenSurveys::default(), survey(Action::Kill, None, None));
        for _ in 0..=KILLS_COUNT_MAX {
            drop(surveys.send_to_follower(&kill, 2, None));
        }
        assert_eq!(surveys.missed_by(2, clock::now()).len(), KILLS_COUNT_MAX);
    }
}
