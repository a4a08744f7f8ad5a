//! The replicated record of self-repairs. A node is no member between its removal and its return, so
//! only this record tells a new leader that it is wanted. It also counts them, for the rate limit and the metrics.
//!
//! Its text is `node stage role directory time ...`, with the directory in hexadecimal.

use std::fmt;

use crate::control::REPAIR;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};

/// What the cluster remembers about the repairs of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// The node's id.
    pub node: u64,
    /// How far the latest repair has come.
    pub stage: Stage,
    /// What the node is to become again.
    pub role: Role,
    /// The data directory that the latest repair removes; 0 if there was none.
    pub lost_dir_id: u128,
    /// When its repairs began, in the log's time. A leader of release 0.5.0 keeps only a day of them.
    pub began_ms: Vec<i64>,
}

/// How far a repair has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// It is complete, or was given up.
    #[default]
    Ended,
    /// `--force-new-cluster` has dropped the node, and it has not asked yet.
    Awaited,
    /// The node is being removed, added or promoted.
    Running,
    /// The rate limit has refused it.
    Halted,
}

/// A member's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It votes.
    #[default]
    Voter,
    /// It only receives data.
    Learner,
}

const STAGES: [(Stage, &str); 4] = [
    (Stage::Ended, "ended"),
    (Stage::Awaited, "awaited"),
    (Stage::Running, "running"),
    (Stage::Halted, "halted"),
];
const ROLES: [(Role, &str); 2] = [(Role::Voter, "voter"), (Role::Learner, "learner")];

impl Repair {
    /// The record of a node that was never repaired.
    #[must_use]
    pub fn of(node: u64) -> Self {
        Self {
            node,
            ..Self::default()
        }
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(text).ok()?.split(' ');
        Some(Self {
            node: words.next()?.parse().ok()?,
            stage: named(&STAGES, words.next()?)?,
            role: named(&ROLES, words.next()?)?,
            lost_dir_id: u128::from_str_radix(words.next()?, 16).ok()?,
            began_ms: words.map(|it| it.parse().ok()).collect::<Option<_>>()?,
        })
    }

    pub(crate) fn store(self, keyspace: &mut Keyspace) {
        keyspace.repairs.insert(self.node, self);
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (stage, role) = (name(&STAGES, &self.stage), name(&ROLES, &self.role));
        write!(
            out,
            "{} {stage} {role} {:032x}",
            self.node, self.lost_dir_id
        )?;
        self.began_ms.iter().try_for_each(|it| write!(out, " {it}"))
    }
}

/// On the leader, replaces a node's record and logs that.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, repair: Repair) {
    effects.push(DatabaseIndex(0), &[REPAIR, repair.to_string().as_bytes()]);
    keyspace.dirty.mark_batch();
    repair.store(keyspace);
}

fn named<T: Copy>(table: &[(T, &str)], name: &str) -> Option<T> {
    table.iter().find(|it| it.1 == name).map(|it| it.0)
}

fn name<T: PartialEq>(table: &[(T, &'static str)], value: &T) -> &'static str {
    let row = table.iter().find(|it| it.0 == *value);
    row.expect("the table has every variant").1
}
