//! `Owner`: the deployment that may write to an archive.
//!
//! A restore keeps the id of a deployment, even in a copy for tests. Only the ids of its Raft groups
//! change, so the archive records those.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    deployment: String,
    /// The id of each shard's group. A removed shard stays.
    pub(crate) shards: BTreeMap<u32, String>,
    /// The groups that others have replaced. They cannot take the archive back by themselves.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    former: BTreeSet<String>,
    /// Where the last run reached it. Release 0.5.0 does not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) server: Option<ServerAddress>,
}

/// The host and the port of a run's URL, and the IP address that answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) ip: IpAddr,
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host.escape_debug(), self.port)?;
        match self.host == self.ip.to_string() {
            true => Ok(()),
            false => write!(out, " ({})", self.ip),
        }
    }
}

/// What a running Raft group says about itself. Without cluster mode it is shard 1 of a deployment
/// with its own id, as SHARD INIT would make it.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) deployment: String,
    pub(crate) shard: u32,
    pub(crate) id: String,
    /// The databases that it continues.
    pub(crate) earlier_ids: Vec<String>,
}

impl Owner {
    pub(crate) fn has_group(&self, id: &str) -> bool {
        self.shards.values().any(|known| known == id)
    }

    /// Whether these groups, which are of one deployment, are the owner or continue it.
    pub(crate) fn admits(&self, groups: &[Group]) -> bool {
        let is_known = |id: &String| self.has_group(id);
        let continues = |it: &Group| {
            is_known(&it.id) || !self.former.contains(&it.id) && it.earlier_ids.iter().any(is_known)
        };
        // All slots may have moved to new shards since the last run. Their numbers only rise.
        let is_added = |it: &Group| {
            it.deployment == self.deployment
                && !self.former.contains(&it.id)
                && self.shards.keys().all(|known| *known < it.shard)
        };
        groups.iter().any(continues) || !groups.is_empty() && groups.iter().all(is_added)
    }

    /// Makes these groups the owner. Shards that did not answer stay, if they are of the same database.
    pub(crate) fn record(&mut self, groups: &[Group]) {
        let Some(first) = groups.first() else {
            return;
        };
        if first.deployment != self.deployment || !self.admits(groups) {
            self.former
                .extend(std::mem::take(&mut self.shards).into_values());
            self.deployment.clone_from(&first.deployment);
        }
        for group in groups {
            self.former
                .extend(self.shards.insert(group.shard, group.id.clone()));
            self.former.remove(&group.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each group is `deployment/shard/id[/earlier id ...]`.
    fn groups(text: &str) -> Vec<Group> {
        let group = |text: &str| {
            let mut words = text.split('/').map(str::to_owned);
            Group {
                deployment: words.next().unwrap(),
                shard: words.next().unwrap().parse().unwrap(),
                id: words.next().unwrap(),
                earlier_ids: words.collect(),
            }
        };
        text.split_whitespace().map(group).collect()
    }

    #[test]
    fn only_the_owner_and_its_recoveries_are_admitted() {
        for (what, owners, candidate, is_admitted) in [
            ("itself", &["a/1/a"][..], "a/1/a", true),
            ("no group", &["a/1/a"], "", false),
            ("a copy", &["a/1/a"], "b/1/b", false),
            ("a recovery", &["a/1/a"], "b/1/b/a", true),
            ("two recoveries", &["a/1/a"], "c/1/c/b/a", true),
            ("a recovered copy", &["a/1/a"], "c/1/c/b", false),
            ("the predecessor", &["a/1/a", "b/1/b/a"], "a/1/a", false),
            ("a second recovery", &["a/1/a", "b/1/b/a"], "c/1/c/a", false),
            ("a loser", &["a/1/a", "b/1/b/a", "a/1/a"], "b/1/b/a", false),
            ("a new shard", &["a/1/a"], "a/1/a a/2/b", true),
            ("only new shards", &["a/1/a"], "a/2/b a/3/c", true),
            ("another's shard", &["a/1/a"], "x/2/b", false),
            ("a restored shard", &["a/1/a a/2/b"], "a/1/a a/2/c", true),
            ("a copy of all", &["a/1/a a/2/b"], "a/1/c a/2/d", false),
            ("a copy of one", &["a/1/a a/2/b"], "a/2/d", false),
            ("a grown copy", &["a/1/a"], "a/1/c a/2/d", false),
            (
                "one that was down",
                &["a/1/a a/2/b", "a/1/a"],
                "a/2/b",
                true,
            ),
            ("an old shard", &["a/1/a a/2/b", "a/1/c"], "a/2/b", false),
        ] {
            let mut owner = Owner::default();
            for text in owners {
                owner.record(&groups(text));
            }
            assert_eq!(owner.admits(&groups(candidate)), is_admitted, "{what}");
        }
    }
}
