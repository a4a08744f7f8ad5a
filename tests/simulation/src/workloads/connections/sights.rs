//! What watchers and caches look at: the keys that any workload has just changed, and so keys of every type.

use super::{Scene, log_end};
use crate::chance::Chance;
use crate::clients::Reply;
use crate::hosts::Group;
use crate::oracle::{Oracle, Place, Position, Touch};

/// The strings that the writers set. Each value is unique, so a read tells which version it has seen.
pub(super) const SHARED_KEYS: [&str; 3] = ["{d}shared0", "{d}shared1", "{d}shared2"];
/// Nobody looks at keys with these words. They change only once, or all the time.
const DULL_WORDS: [&str; 3] = ["record", "scratch", "canaries"];
const SHARED_PERCENT: u64 = 30;

/// A key that a client has read.
#[derive(Clone, Debug)]
pub(super) struct Sight {
    pub(super) place: Place,
    group: Group,
    /// No later change has run before the read.
    version: Position,
}

impl Sight {
    /// What the reply to [`read_of`] has shown. `None` if the log has the key otherwise: it may have changed meanwhile,
    /// or its expiry may be hidden.
    ///
    /// # Errors
    /// The value is not committed.
    pub(super) fn of(
        place: Place,
        group: Group,
        reply: &Reply,
        scene: Scene<'_>,
    ) -> Result<Option<Self>, String> {
        let (exists, written) = match reply {
            Reply::Number(count) => (*count > 0, None),
            Reply::Value(None) => (false, Some((0, 0))),
            Reply::Value(Some(value)) if let [at, ..] = scene.oracle.made(value) => {
                (true, Some(*at))
            }
            _ => return Err(format!("reads {reply}, which is not committed")),
        };
        // A slot move or a swap may have brought the value here since it was written.
        let exact = written.filter(|_| !scene.is_sharded && place.database == 0);
        let is_stored = scene
            .oracle
            .versions()
            .newest(&place)
            .is_some_and(|it| it.exists);
        let version = exact.or_else(|| (exists == is_stored).then(|| log_end(scene)));
        Ok(version.map(|version| Self {
            place,
            group,
            version,
        }))
    }

    /// The first effect of its shard since then and before `end` that is at least such a touch.
    pub(super) fn first(&self, least: Touch, end: Position, oracle: &Oracle) -> Option<Position> {
        let mut later = oracle
            .versions()
            .between(&self.place, self.version, end)
            .iter();
        Some(
            later
                .find(|it| it.group == self.group && it.touch >= least)?
                .at,
        )
    }
}

/// A key of this database that the group serves, if it has any.
pub(super) fn choose(database: u32, group: Group, scene: Scene<'_>, chance: &mut Chance) -> Place {
    let fits = |it: &&Place| {
        it.database == database
            && scene.oracle.ownership.owner_of(it.slot()) == Some(group)
            && !DULL_WORDS.iter().any(|word| it.key.contains(word))
    };
    let recent = chance.one_of(&Vec::from_iter(
        scene.oracle.versions().recent().filter(fits),
    ));
    match recent.filter(|_| !chance.percent(SHARED_PERCENT)) {
        Some(place) => place.clone(),
        None => Place {
            database,
            key: chance.any(&SHARED_KEYS).to_owned(),
        },
    }
}

/// A read that works whatever the key holds.
pub(super) fn read_of(place: &Place) -> String {
    let name = if has_unique_values(place) {
        "GET"
    } else {
        "EXISTS"
    };
    format!("{name} {}", place.key)
}

/// Whether only the clients of this workload write a key.
pub(super) fn has_unique_values(place: &Place) -> bool {
    SHARED_KEYS.contains(&place.key.as_str()) || place.key[3..].starts_with("own")
}
