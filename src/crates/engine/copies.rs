//! How far the copy of another server's data has come.
//!
//! This is replicated state, so that every node reports it and a later leader goes on from it. The
//! server interprets it, and replay never reads it.

use std::fmt;

use crate::control::COPY;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};

/// The state. `Display` is its text in the log and in snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyState {
    /// How far the copy has come.
    pub stage: Stage,
    /// Whether it leaves out unsupported data.
    pub skipping: Skipping,
    /// Whether it is of all masters of a Redis Cluster.
    pub is_of_cluster: bool,
    /// Whether files or a backup were ever imported into the group.
    pub is_imported: bool,
    /// The `host:port` of the server that is copied. It has no spaces.
    pub source: String,
    /// The slots that other masters of that server's cluster own.
    pub missing_slots: Option<String>,
    /// Where each copied stream had its last write that is here.
    pub positions: Vec<Position>,
    /// What the doctor's `migrate` keeps between its runs, in ASCII.
    pub note: String,
}

/// A position in a replication stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The replication id. It has no white space.
    pub id: String,
    /// The replication offset.
    pub offset: u64,
}

/// How far a copy has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// There is no copy.
    #[default]
    None,
    /// A full sync is missing, or is being loaded.
    Copying,
    /// A whole full sync has been loaded. The link may be down.
    Complete,
    /// The copy has stopped at something that reconnecting cannot fix.
    Failed,
    /// The copy has become the group's own data.
    Promoted,
}

/// What a copy does with unsupported data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skipping {
    /// It fails.
    #[default]
    Refused,
    /// It would leave the data out.
    Allowed,
    /// It has left some out.
    Done,
}

/// On the leader, replaces the state and logs that.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, state: CopyState) {
    effects.push(DatabaseIndex(0), &[COPY, state.to_string().as_bytes()]);
    // Like an ACL change, this decides which commands are accepted.
    keyspace.dirty.mark_users();
    keyspace.copy = state;
}

impl Stage {
    /// Its name in INFO and in the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Copying => "copying",
            Self::Complete => "complete",
            Self::Failed => "failed",
            Self::Promoted => "promoted",
        }
    }
}

impl CopyState {
    /// Parses `stage skipping of-cluster imported source [missing-slots]`. A line of `id:offset` words
    /// and one with the note may follow.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        use Stage::{Complete, Copying, Failed, Promoted};
        let mut lines = std::str::from_utf8(text).ok()?.splitn(3, '\n');
        let mut words = lines.next()?.splitn(6, ' ');
        let positions = lines.next().unwrap_or_default().split_terminator(' ');
        let position = |word: &str| {
            let (id, offset) = word.rsplit_once(':')?;
            let (id, offset) = (id.to_owned(), offset.parse().ok()?);
            Some(Position { id, offset })
        };
        let name = words.next()?;
        let mut stages = [Stage::None, Copying, Complete, Failed, Promoted].into_iter();
        Some(Self {
            stage: stages.find(|it| it.name() == name)?,
            skipping: match words.next()? {
                "refuses" => Skipping::Refused,
                "skips" => Skipping::Allowed,
                "skipped" => Skipping::Done,
                _ => return None,
            },
            is_of_cluster: words.next()?.parse().ok()?,
            is_imported: words.next()?.parse().ok()?,
            source: words.next()?.to_owned(),
            missing_slots: words.next().map(str::to_owned),
            positions: positions.map(position).collect::<Option<_>>()?,
            note: lines.next().unwrap_or_default().to_owned(),
        })
    }
}

impl fmt::Display for CopyState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let skipping = match self.skipping {
            Skipping::Refused => "refuses",
            Skipping::Allowed => "skips",
            Skipping::Done => "skipped",
        };
        write!(formatter, "{} {skipping} ", self.stage.name())?;
        write!(formatter, "{} {} ", self.is_of_cluster, self.is_imported)?;
        formatter.write_str(&self.source)?;
        let mut slots = self.missing_slots.iter();
        slots.try_for_each(|slots| write!(formatter, " {slots}"))?;
        if self.positions.is_empty() && self.note.is_empty() {
            return Ok(());
        }
        let word = |it: &Position| format!("{}:{}", it.id, it.offset);
        let positions = Vec::from_iter(self.positions.iter().map(word));
        write!(formatter, "\n{}\n{}", positions.join(" "), self.note)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_forms_are_read_as_written_and_others_refused() {
        for text in [
            "none refuses false true ",
            "copying skips true false redis.internal:7000",
            "complete skipped false false ::1:6379 0-10,8192-16383",
            "failed refuses false false a:1 unknown",
            "promoted refuses false false a:1",
            "complete refuses true false a:1\n5e1f:0 ?:18446744073709551615\n",
            "promoted refuses false false a:1 0-10\n\n7b7d",
        ] {
            let state = CopyState::parse(text.as_bytes()).expect(text);
            assert_eq!(state.to_string(), text);
        }
        for text in [
            "",
            "none",
            "done skips true true a:1",
            "none skips 1 1 a:1",
            "none skips true true a:1\n5e1f\n",
        ] {
            assert_eq!(CopyState::parse(text.as_bytes()), None, "{text}");
        }
    }
}
