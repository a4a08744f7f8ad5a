//! Whether the keyspace has only a part of an import that began while its group served.
//!
//! This is replicated state, so that it outlasts the leader that imports. The server interprets it.

use std::fmt;

use crate::control::IMPORT;
use crate::effects::{Effects, next_piece};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// The snapshot field that holds the stage, unless that is [`Stage::Ended`].
pub const FIELD: &str = "hf-import";

/// How far the last import has come. `Display` is its text in the log and in snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// No import is unfinished.
    #[default]
    Ended,
    /// The leader that logged this is importing.
    Running,
    /// An import has stopped halfway. Another import or FLUSHALL ends this.
    Interrupted,
}

/// On the leader, changes the stage and logs that.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, stage: Stage) {
    effects.push(DatabaseIndex(0), &[IMPORT, stage.to_string().as_bytes()]);
    // Like an ACL change, this decides which commands are accepted.
    keyspace.dirty.mark_users();
    keyspace.import = stage;
}

/// The last stage that the body of a batch logs.
pub fn last_in(mut body: &[u8]) -> Option<Stage> {
    let (mut last, mut words) = (None, Vec::new());
    while !body.is_empty() {
        words.clear();
        let (_, length) = next_piece(body, &mut words).ok()?;
        if let [IMPORT, text] = words[..] {
            last = Stage::parse(text);
        }
        body = body.get(length..)?;
    }
    last
}

impl Stage {
    /// Whether the keyspace lacks some of the import's keys.
    pub fn is_partial(self) -> bool {
        self != Self::Ended
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let all = [Self::Ended, Self::Running, Self::Interrupted];
        all.into_iter().find(|it| it.to_string().as_bytes() == text)
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Ended => "ended",
            Self::Running => "running",
            Self::Interrupted => "interrupted",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::replay::replay;
    use crate::values::encodings::Encodings;

    #[test]
    fn replay_reproduces_each_stored_form() {
        let mut keyspace = Keyspace::new(1, Encodings::default(), 1);
        for (text, stage) in [
            ("running", Stage::Running),
            ("interrupted", Stage::Interrupted),
            ("ended", Stage::Ended),
        ] {
            let mut effects = Effects::default();
            effects.push(DatabaseIndex(0), &[b"HOLDFAST.IMPORT", text.as_bytes()]);
            let body = effects.take();
            replay(&mut keyspace, &CommandTable::default(), &body, 1).expect(text);
            assert_eq!((keyspace.import, last_in(&body)), (stage, Some(stage)));
        }
    }
}
