//! The counts of subscribers that PUBLISH and PUBSUB NUMSUB have given.
//!
//! In planned events, a count includes each subscriber that stays connected. Under any faults, it includes each that the
//! same leader has answered before and after it, if that leader has kept its lease meanwhile.

use super::messages::Subscription;
use super::{Period, Scene};
use crate::clients::Reply;
use crate::hosts::group_of;
use crate::rules::{Rule, Violation};

/// One reply.
#[derive(Debug)]
pub(super) struct Count {
    count: i64,
    names: Vec<&'static str>,
    answered_ms: u64,
    /// The subscriptions that its leader has answered before.
    witnesses: Vec<usize>,
}

impl Count {
    /// Takes the reply of a node to a command about these names that was sent at this time.
    ///
    /// # Errors
    /// It is no number, or too low for a planned event.
    pub(super) fn new(
        reply: Option<&Reply>,
        names: Vec<&'static str>,
        (node, sent_ms): (u64, u64),
        subscriptions: &[Subscription],
        scene: Scene<'_>,
    ) -> Result<Self, Violation> {
        let Some(&Reply::Number(count)) = reply else {
            return Err(format!("gets {reply:?} for a count").into());
        };
        let open = subscriptions.iter().enumerate().filter(|(_, it)| {
            it.is_open()
                && it.confirmed_ms.is_some_and(|ms| ms <= sent_ms)
                && names.contains(&it.name)
                && group_of(it.node) == group_of(node)
        });
        let (open, reign_ms) = (
            Vec::from_iter(open),
            scene.succession.reign_ms(group_of(node)),
        );
        let is_witness = |it: &Subscription| {
            reign_ms.is_some_and(|ms| ms < *it.served_ms.start()) && *it.served_ms.end() <= sent_ms
        };
        let count = Self {
            count,
            names,
            answered_ms: scene.now_ms,
            witnesses: open
                .iter()
                .filter(|it| is_witness(it.1))
                .map(|it| it.0)
                .collect(),
        };
        if let Period::Planned { stopping } = scene.period {
            count.require(open.iter().filter(|it| Some(it.1.node) != stopping).count())?;
        }
        Ok(count)
    }

    /// How many subscribers it has certainly had to include.
    pub(super) fn proven(&self, subscriptions: &[Subscription]) -> usize {
        let has_stayed = |it: &&usize| subscriptions[**it].probed_ms > self.answered_ms;
        self.witnesses.iter().filter(has_stayed).count()
    }

    pub(super) fn require(&self, least: usize) -> Result<(), Violation> {
        let Self {
            count,
            names,
            answered_ms,
            ..
        } = self;
        Rule::SubscriberCount.forbid((*count < least as i64).then(|| {
            format!("a reply at {answered_ms} counts {count} of {least} subscribers of {names:?}")
        }))
    }
}
