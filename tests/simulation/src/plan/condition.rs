//! What the steps `when`, `await` and `check` look for.

use clap::ValueEnum;
use holdfast_engine::slots::LAST_SLOT;
use holdfast_engine::state::Kind;

use super::step::DAY_MS;
use super::usage::{CONDITIONS, usage};
use super::{Nodes, choice, number, one_of};
use crate::oracle::counter_of;

/// The stages of a slot move at its source, and then at its target.
const STAGES: [&str; 9] = [
    "offer", "copy", "catch-up", "check", "give", "finish", "expect", "receive", "take",
];

#[derive(Clone, Debug)]
pub(crate) enum Condition {
    Not(Box<Condition>),
    Any(Vec<Condition>),
    /// All of these nodes, and at least one, are in this state.
    Nodes(NodeState, Nodes),
    /// Every member runs on its own directory, and has applied all committed entries.
    Together,
    /// Every member runs on its own directory and votes, and no order or repair is under way.
    Whole,
    /// A write has succeeded since the faults have last changed, or the rule `progress` demands none.
    Resumed,
    /// Any node has reached this rare state since the previous step began.
    Rare(String),
    /// The run has reached this rare state, or judged a workload's results, at least this often.
    Reached(String, u64),
    /// A slot move has begun in a committed log, and has not ended in both.
    Moving,
    /// A node's shard owns this slot.
    Owns(Nodes, u16),
    /// The log has given an option this value exactly this often.
    Logged(String, String, usize),
    /// A node's directory has this many set-aside folders.
    SetAside(Nodes, usize),
    /// TIME and absolute expiry times at a node are this far ahead of the true time.
    Time(Nodes, i64),
    /// A node is at this stage of a slot move, as in `INFO cluster`.
    Stage(Nodes, String),
    /// The reason why a node is not ready, has exited or cannot start contains this text.
    Says(Nodes, String),
    /// The last reply to these commands, on a new connection, contains this text.
    Reply(Nodes, Vec<String>, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum NodeState {
    /// Its process runs with an open log.
    Up,
    Ready,
    /// The committed membership names its directory.
    Member,
    Voter,
    Candidate,
    /// It has won an election, and need not have committed anything.
    Elected,
    /// It leads and has its lease.
    Serves,
    /// It may use a read lease.
    Leased,
    /// Its log has synced some of the committed entries, and lacks others.
    Behind,
    /// Its log has synced entries that no command thread knows to be committed.
    Ahead,
    /// Its log has synced that the group's highest term has a leader.
    Follows,
    /// Its process has saved a snapshot of all that it has applied.
    Saved,
    /// Its process has dropped entries from the start of its log.
    Purged,
    /// Its ledgers have volumes, and each of them is in memory or has an intact file.
    VolumesIntact,
    /// No client of the `keys` workload has had an error there.
    Unnoticed,
    /// It reports a way in without the password.
    Alarmed,
    /// It has left a machine behind, and all members have had its new address.
    Replaced,
}

impl Condition {
    pub(super) fn parse(words: &[&str]) -> Result<Self, String> {
        Ok(match *words {
            _ if words.contains(&"|") => {
                let parts = words.split(|it| *it == "|").map(Self::parse);
                Self::Any(parts.collect::<Result<_, _>>()?)
            }
            ["not", ref rest @ ..] => Self::Not(Box::new(Self::parse(rest)?)),
            ["together"] => Self::Together,
            ["whole"] => Self::Whole,
            ["resumed"] => Self::Resumed,
            ["state", name] => Self::Rare(rare_state(name)?),
            ["reached", name, count] => Self::Reached(counter(name)?, number(count, 1..=u64::MAX)?),
            ["moving"] => Self::Moving,
            ["owns", nodes, slot] => Self::Owns(Nodes::parse(nodes)?, number(slot, 0..=LAST_SLOT)?),
            ["logged", name, value, count] => {
                Self::Logged(name.to_owned(), value.to_owned(), number(count, 0..=1000)?)
            }
            ["set-aside", nodes, count] => {
                Self::SetAside(Nodes::parse(nodes)?, number(count, 0..=1000)?)
            }
            ["time", nodes, ms] => Self::Time(Nodes::parse(nodes)?, number(ms, -DAY_MS..=DAY_MS)?),
            ["stage", nodes, name] => Self::Stage(Nodes::parse(nodes)?, one_of(name, &STAGES)?),
            ["says", nodes, ref text @ ..] => Self::Says(Nodes::parse(nodes)?, expected(text)?),
            ["reply", nodes, ref rest @ ..] => {
                let (sent, wanted) = dialogue(rest)?;
                Self::Reply(Nodes::parse(nodes)?, sent, wanted)
            }
            [state, nodes] if let Ok(state) = choice(state) => {
                Self::Nodes(state, Nodes::parse(nodes)?)
            }
            _ => return Err(usage(CONDITIONS, words.first().unwrap_or(&""))),
        })
    }
}

/// The two sides of `COMMANDS => TEXT`.
pub(super) fn dialogue(words: &[&str]) -> Result<(Vec<String>, String), String> {
    let arrow = words.iter().position(|it| *it == "=>");
    let (sent, wanted) = words.split_at(arrow.ok_or("`=>` must precede the reply")?);
    Ok((commands(sent), expected(&wanted[1..])?))
}

/// The commands of a pipeline, which `;` separates. Their words keep their quotes.
pub(super) fn commands(words: &[&str]) -> Vec<String> {
    let commands = words.split(|it| *it == ";").filter(|it| !it.is_empty());
    commands.map(|it| it.join(" ")).collect()
}

/// An empty text would match anything.
pub(super) fn expected(words: &[&str]) -> Result<String, String> {
    match words {
        [] => Err("the expected text is missing".to_owned()),
        _ => Ok(words.join(" ")),
    }
}

fn counter(name: &str) -> Result<String, String> {
    match name.strip_prefix("results-of-") {
        Some(workload) => one_of(workload, &crate::workloads::NAMES).map(|_| name.to_owned()),
        None if name == "database-replaced" || crate::workloads::RARE_STATES.contains(&name) => {
            Ok(name.to_owned())
        }
        None if Kind::all().any(|it| counter_of(it) == name) => Ok(name.to_owned()),
        None => rare_state(name),
    }
}

fn rare_state(name: &str) -> Result<String, String> {
    match holdfast::platform::rare::counts()
        .iter()
        .any(|it| it.0 == name)
    {
        true => Ok(name.to_owned()),
        false => Err(format!("{name:?} is no rare state of src/platform/rare.rs")),
    }
}
