//! What was published and what each subscriber has heard, and the audit of the two.
//!
//! A message is *known* once its PUBLISH is acknowledged or anyone has heard it. A subscriber is owed
//! each known message that was sent after its subscription was confirmed: once, and before any message
//! that follows it in its pipeline or was sent after it was known. One that is closed may miss the last.
//! The messages of each shard are judged apart, and those of another shard only if no fault was near.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::{Rc, Weak};

use super::Outcome;
use crate::hosts::{Group, group_of};
use crate::oracle::{Excuse, Excuses};
use crate::rules::{Rule, Violation};

/// Without faults, a known message has reached the other shards after this time.
const RELAY_MS_MAX: u64 = 2000;

/// One PUBLISH. Its payload is its number.
#[derive(Debug)]
struct Message {
    /// The client, and the shard that it used.
    publisher: (usize, Group),
    channel: &'static str,
    sent_ms: u64,
    known_ms: Option<u64>,
    is_refused: bool,
}

/// The subscription of one connection.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) node: u64,
    /// A channel, or the start of a channel and `*`.
    pub(super) name: &'static str,
    asked_ms: u64,
    pub(super) confirmed_ms: Option<u64>,
    /// The leader has answered a command of the connection that was sent at this time.
    pub(super) probed_ms: u64,
    /// From the sending to the reply of that command, or else of the subscription.
    pub(super) served_ms: RangeInclusive<u64>,
    heard: Vec<usize>,
    /// Its number, which its connection owns while that is open.
    number: Weak<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Messages {
    /// In the order in which they were sent.
    sent: Vec<Message>,
    pub(super) subscriptions: Vec<Subscription>,
}

impl Messages {
    /// Returns the number of the message.
    pub(super) fn publish(
        &mut self,
        publisher: (usize, Group),
        channel: &'static str,
        ms: u64,
    ) -> usize {
        self.sent.push(Message {
            publisher,
            channel,
            sent_ms: ms,
            known_ms: None,
            is_refused: false,
        });
        self.sent.len() - 1
    }

    /// Returns the number of the subscription.
    pub(super) fn subscribe(&mut self, node: u64, name: &'static str, asked_ms: u64) -> Rc<usize> {
        let number = Rc::new(self.subscriptions.len());
        self.subscriptions.push(Subscription {
            node,
            name,
            asked_ms,
            confirmed_ms: None,
            probed_ms: 0,
            served_ms: 0..=0,
            heard: Vec::new(),
            number: Rc::downgrade(&number),
        });
        number
    }

    pub(super) fn note_outcome(&mut self, number: usize, outcome: Outcome, now_ms: u64) {
        let message = &mut self.sent[number];
        message.is_refused = outcome == Outcome::NotRun;
        if outcome == Outcome::Done {
            message.known_ms.get_or_insert(now_ms);
        }
    }

    /// # Errors
    /// Nobody has published that for this subscription.
    pub(super) fn hear(&mut self, by: usize, payload: &str, now_ms: u64) -> Result<(), String> {
        let subscription = &mut self.subscriptions[by];
        let is_wanted = |it: &usize| self.sent.get(*it).is_some_and(|it| subscription.wants(it));
        let number = payload.parse().ok().filter(is_wanted);
        let number = number.ok_or_else(|| format!("hears the foreign message {payload}"))?;
        self.sent[number].known_ms.get_or_insert(now_ms);
        subscription.heard.push(number);
        Ok(())
    }

    pub(super) fn channel_of(&self, number: usize) -> &'static str {
        self.sent[number].channel
    }

    pub(super) fn audit(&self, excuses: &Excuses) -> Result<(), Violation> {
        Rule::RepeatedMessages.forbid(
            self.subscriptions
                .iter()
                .filter_map(|it| self.repetition(it)),
        )?;
        let origins = BTreeSet::from_iter(self.sent.iter().map(|it| it.publisher.1));
        let pairs = self
            .subscriptions
            .iter()
            .flat_map(|it| origins.iter().map(move |origin| (it, *origin)));
        let found = pairs.filter_map(|(subscription, origin)| {
            let (what, number) = self.fault(subscription, origin, excuses)?;
            let (node, since_ms, message) = (
                subscription.node,
                subscription.confirmed_ms,
                &self.sent[number],
            );
            // No fault excuses a message from another shard that should not have come at all.
            let is_surplus = message.is_refused
                || subscription
                    .heard
                    .iter()
                    .filter(|it| **it == number)
                    .count()
                    > 1;
            let rule = if origin == group_of(node) || is_surplus {
                Rule::Messages
            } else {
                Rule::ShardMessages
            };
            Some(rule.broken(format!(
                "a subscriber of n{node} since {since_ms:?} {what} {number}: {message:?}"
            )))
        });
        found.min_by_key(|it| it.rule).map_or(Ok(()), Err)
    }

    /// A message that was known before its subscriber came, so that its PUBLISH has run again.
    fn repetition(&self, subscription: &Subscription) -> Option<String> {
        let Subscription { node, asked_ms, .. } = *subscription;
        let mut heard = subscription.heard.iter().map(|it| &self.sent[*it]);
        let message = heard.find(|it| {
            it.publisher.1 == group_of(node) && it.known_ms.is_some_and(|ms| ms < asked_ms)
        })?;
        Some(format!(
            "a subscriber of n{node} since {asked_ms} hears the earlier {message:?}"
        ))
    }

    /// How a subscription differs from one at a single server, and the message of `origin` that shows it.
    fn fault(
        &self,
        subscription: &Subscription,
        origin: Group,
        excuses: &Excuses,
    ) -> Option<(&'static str, usize)> {
        let is_judged = |number: &usize| self.sent[*number].publisher.1 == origin;
        let mut places = BTreeMap::new();
        // For each place: the newest message that was heard before it.
        let mut newest = vec![None];
        for (place, number) in subscription
            .heard
            .iter()
            .copied()
            .filter(is_judged)
            .enumerate()
        {
            if places.insert(number, place).is_some() {
                return Some(("hears twice the message", number));
            }
            if self.sent[number].is_refused {
                return Some(("hears the refused message", number));
            }
            newest.push(newest[place].max(Some(number)));
        }
        (0..self.sent.len()).filter(is_judged).find_map(|number| {
            let message = &self.sent[number];
            let (known_ms, place) = (message.known_ms?, places.get(&number).copied());
            let relayed = message.sent_ms..=known_ms + RELAY_MS_MAX;
            if origin != group_of(subscription.node) && excuses.has(Excuse::BrokenRelay, relayed) {
                return None;
            }
            let end = place.unwrap_or(places.len());
            let is_heard_earlier = |it: usize| places.get(&it).is_some_and(|at| *at < end);
            let is_overtaken = newest[end].is_some_and(|it| known_ms <= self.sent[it].sent_ms)
                || self.rest_of_pipeline(number).any(is_heard_earlier);
            if place.is_some() {
                return is_overtaken.then_some(("hears out of order the message", number));
            }
            let is_probed =
                origin == group_of(subscription.node) && known_ms <= subscription.probed_ms;
            let is_owed = subscription.wants(message)
                && subscription.confirmed_ms? <= message.sent_ms
                && (is_overtaken || is_probed);
            is_owed.then_some(("misses message", number))
        })
    }

    fn rest_of_pipeline(&self, number: usize) -> impl Iterator<Item = usize> {
        let origin = |it: usize| (self.sent[it].publisher, self.sent[it].sent_ms);
        (number + 1..self.sent.len()).take_while(move |it| origin(*it) == origin(number))
    }
}

impl Subscription {
    pub(super) fn is_open(&self) -> bool {
        self.number.strong_count() > 0
    }

    fn wants(&self, message: &Message) -> bool {
        message.channel.starts_with(self.name.trim_end_matches('*'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages 0 and 1 are a pipeline, 2 is concurrent with them, and 3 follows all.
    fn fault_of(heard: &[usize], probed_ms: u64) -> Option<(&'static str, usize)> {
        let mut messages = Messages::default();
        for (publisher, sent_ms) in [(0, 10), (0, 10), (1, 10), (1, 20)] {
            let number = messages.publish((publisher, 0), "news", sent_ms);
            messages.note_outcome(number, Outcome::Done, sent_ms + 5);
        }
        messages.fault(
            &Subscription {
                node: 1,
                name: "n*",
                asked_ms: 0,
                confirmed_ms: Some(10),
                probed_ms,
                served_ms: 0..=0,
                heard: heard.to_vec(),
                number: Weak::new(),
            },
            0,
            &Excuses::default(),
        )
    }

    #[test]
    fn only_what_one_server_could_deliver_passes() {
        for (heard, probed_ms, wanted) in [
            (&[0, 1, 2, 3][..], 30, None),
            (&[2, 0, 1, 3], 30, None),
            (&[2], 0, None),
            (&[0, 1, 2], 30, Some(("misses message", 3))),
            (&[0, 1, 3], 0, Some(("misses message", 2))),
            (&[1], 0, Some(("misses message", 0))),
            (&[1, 0], 0, Some(("hears out of order the message", 0))),
            (
                &[0, 1, 3, 2],
                0,
                Some(("hears out of order the message", 2)),
            ),
            (&[0, 0], 0, Some(("hears twice the message", 0))),
        ] {
            assert_eq!(fault_of(heard, probed_ms), wanted, "{heard:?}");
        }
    }
}
