//! How servers differ when they load append-only files, as yes-or-no questions.
//!
//! The simulated loader records the questions it asks, so one simulation covers all servers with
//! the same answers.

use std::collections::BTreeMap;

use holdfast_formats::rdb::Dialect;

use super::command_names;
use crate::base::target::Target;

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
    use Target::{Holdfast, Redis6_2, Redis7_0, Redis7_2, Redis8, Valkey8, Valkey9};
    match question {
        Question::Folder | Question::Annotation | Question::Function => target != Redis6_2,
        Question::Command(name) => {
            command_names::is_known_to(target, name) || command_names::is_of_module(name)
        }
        Question::RedisVersion(version) => {
            *version
                <= match target {
                    Redis6_2 => 9,
                    Redis7_0 => 10,
                    Redis7_2 | Valkey8 | Valkey9 => 11,
                    Redis8 | Holdfast => 14,
                }
        }
        Question::ValkeyVersion => matches!(target, Valkey9 | Holdfast),
        Question::TypeCode { is_valkey, code } => {
            *code
                <= match (target, is_valkey) {
                    (Redis6_2, _) => 15,
                    (Redis7_0, _) => 19,
                    (Redis7_2 | Valkey8, _) | (Valkey9, false) => 21,
                    (Valkey9, true) => 22,
                    (Redis8 | Holdfast, _) => 28,
                }
        }
    }
}

/// The question about an image's header.
#[must_use]
pub fn version_question(dialect: Dialect, version: u32) -> Question {
    match dialect {
        Dialect::Redis => Question::RedisVersion(version),
        Dialect::Valkey => Question::ValkeyVersion,
    }
}

/// Answers questions for one server and records them.
#[derive(Clone, Debug)]
pub struct Answers {
    target: Target,
    given: BTreeMap<Question, bool>,
    /// The answer about Valkey's Lua names, if it was asked for.
    knows_valkey_names: Option<bool>,
}

impl Answers {
    /// Starts an empty record for `target`.
    #[must_use]
    pub const fn of(target: Target) -> Self {
        Self {
            target,
            given: BTreeMap::new(),
            knows_valkey_names: None,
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

    /// Whether the server's Lua has Valkey's names.
    pub(super) fn knows_valkey_names(&mut self) -> bool {
        *self.knows_valkey_names.insert(!self.target.is_redis())
    }

    /// Whether another server would have answered the same to all that was asked.
    #[must_use]
    pub fn are_those_of(&self, other: Target) -> bool {
        self.given
            .iter()
            .all(|(question, answer)| takes(other, question) == *answer)
            && self.knows_valkey_names != Some(other.is_redis())
    }
}
