//! The keyspace notifications that one connection has got. Each batch that changes a key must cause one, and nothing
//! else may.

use std::collections::BTreeMap;

use super::{Scene, log_end};
use crate::hosts::Group;
use crate::oracle::{Place, Position, Touch, Version};
use crate::rules::{Rule, Violation};

/// What precedes the key in the channel's name.
pub(super) const KEYSPACE: &str = "__keyspace@0__:";
/// As in Redis, LTRIM has its event even if it changes nothing.
const IDLE_EVENT: &str = "ltrim";

#[derive(Debug)]
pub(super) struct Notices {
    group: Group,
    /// All notifications of the effects before this position have arrived.
    floor: Position,
    /// The end of the log at the first notification. All later effects have run after the subscription.
    start: Option<Position>,
    /// For each key, the end of the last batch that has had its notification.
    told: BTreeMap<Place, Position>,
}

impl Notices {
    pub(super) fn new(group: Group, scene: Scene<'_>) -> Self {
        Self {
            group,
            floor: log_end(scene),
            start: None,
            told: BTreeMap::new(),
        }
    }

    /// # Errors
    /// No committed effect explains the event.
    pub(super) fn hear(
        &mut self,
        channel: &str,
        event: &str,
        scene: Scene<'_>,
    ) -> Result<(), Violation> {
        let end = log_end(scene);
        self.start.get_or_insert(end);
        let Some(place) = Place::of(0, channel.trim_prefix(KEYSPACE).as_bytes()) else {
            return Ok(());
        };
        if scene
            .oracle
            .versions()
            .between(&place, self.floor, end)
            .is_empty()
            && event != IDLE_EVENT
        {
            let what = format!(
                "hears {event} of {}, which no committed effect explains",
                place.key
            );
            return Err(Rule::Notifications.broken(what));
        }
        if let Some((entry, _)) = self.first_unnotified(&place, end, scene) {
            self.told.insert(place, (entry, u32::MAX));
        }
        Ok(())
    }

    /// The leader has answered a command that was sent at this end of the log.
    ///
    /// # Errors
    /// A change before that has had no notification.
    pub(super) fn check(&mut self, end: Position, scene: Scene<'_>) -> Result<(), Violation> {
        self.floor = end;
        let places = scene
            .oracle
            .versions()
            .places()
            .filter(|it| it.database == 0);
        Rule::Notifications.forbid(places.filter_map(|place| {
            let at = self.first_unnotified(place, end, scene)?;
            Some(format!("hears nothing of {}, changed at {at:?}", place.key))
        }))
    }

    /// The first change of a key that still lacks its notification.
    fn first_unnotified(&self, place: &Place, end: Position, scene: Scene<'_>) -> Option<Position> {
        let told = self.told.get(place).copied().or(self.start)?;
        let is_owed = |it: &&Version| it.group == self.group && it.touch == Touch::Announced;
        let mut later = scene.oracle.versions().between(place, told, end).iter();
        Some(later.find(is_owed)?.at)
    }
}
