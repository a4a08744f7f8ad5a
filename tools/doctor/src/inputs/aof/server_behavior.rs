//! How servers differ when they load append-only files, as yes-or-no questions.
//!
//! The simulated loader records the questions it asks, so one simulation covers all servers with
//! the same answers.

use std::collections::BTreeMap;

use holdfast_formats::rdb::Dialect;

use super::command_names;
use crate::base::target::{Action, Target, Verdict};
use crate::inputs::rdb::newest_known;

/// A feature that only some servers support.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// A folder of files with a manifest.
    Folder,
    /// Lines that begin with `#`.
    Annotation,
    /// A command of this name.
    Command(Vec<u8>),
    /// An RDB image of this version.
    RedisVersion(u32),
    /// An RDB image with Valkey's own version numbering.
    ValkeyVersion,
    /// A value or record of this type code under the magic of Redis, or of Valkey.
    TypeCode {
        /// Whether the image has Valkey's magic.
        is_valkey: bool,
        /// The code.
        code: u8,
    },
    /// A library of functions in an image.
    Function,
}

/// Whether `target` supports the feature.
#[must_use]
pub fn takes(target: Target, question: &Question) -> bool {
    match question {
        Question::Folder | Question::Annotation | Question::Function => target != Target::Redis6_2,
        Question::Command(name) if command_names::is_of_module(name) => target == Target::Holdfast,
        Question::Command(name) => command_names::is_known_to(target, name),
        Question::RedisVersion(version) => *version <= newest_known(target, Dialect::Redis).0,
        Question::ValkeyVersion => newest_known(target, Dialect::Valkey).0 > 0,
        Question::TypeCode { is_valkey, code } => {
            let dialect = if *is_valkey {
                Dialect::Valkey
            } else {
                Dialect::Redis
            };
            *code <= newest_known(target, dialect).1
        }
    }
}

/// Answers questions for one server and records them.
#[derive(Clone, Debug)]
pub struct Answers {
    target: Target,
    given: BTreeMap<Question, bool>,
    /// The servers that treat an image differently.
    unlike: Vec<Target>,
}

impl Answers {
    /// Starts an empty record for `target`.
    #[must_use]
    pub const fn of(target: Target) -> Self {
        Self {
            target,
            given: BTreeMap::new(),
            unlike: Vec::new(),
        }
    }

    /// Whether the server supports the feature.
    pub fn takes(&mut self, question: Question) -> bool {
        let target = self.target;
        *self
            .given
            .entry(question)
            .or_insert_with_key(|question| takes(target, question))
    }

    /// What the server does with an image that has these verdicts.
    pub(super) fn action<'v>(&mut self, verdicts: &'v [Verdict]) -> Option<&'v Action> {
        let own = &verdicts.iter().find(|it| it.target == self.target)?.action;
        let unlike = verdicts.iter().filter(|it| it.action != *own);
        self.unlike.extend(unlike.map(|it| it.target));
        Some(own)
    }

    /// Whether another server would have answered the same to all that was asked.
    #[must_use]
    pub fn are_those_of(&self, other: Target) -> bool {
        self.given
            .iter()
            .all(|(question, answer)| takes(other, question) == *answer)
            && !self.unlike.contains(&other)
    }
}
