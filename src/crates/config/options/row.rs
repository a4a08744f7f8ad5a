//! How an option is written in the table. Its scope is local unless its row says otherwise.

use super::{Apply, Changes, Definition, Meaning, Scope};
use crate::kind::{Kind, Reader};

impl Definition {
    pub(super) const fn new(name: &'static str, kind: Kind, default: &'static str) -> Self {
        Self {
            name,
            alias: None,
            kind,
            default,
            changes: Changes::AtRunTime,
            meaning: Meaning::Ignored { why: "", but: None },
            summary: "",
            scope: Scope::Local,
            is_hidden: false,
        }
    }

    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = Some(alias);
        self
    }

    pub(super) const fn hidden(mut self) -> Self {
        self.is_hidden = true;
        self
    }

    pub(super) const fn at_start(mut self) -> Self {
        self.changes = Changes::AtStart;
        self
    }

    pub(super) const fn at_start_unlike_redis(mut self) -> Self {
        self.changes = Changes::AtStartUnlikeRedis;
        self
    }

    pub(super) const fn protected(mut self) -> Self {
        self.changes = Changes::Protected;
        self
    }

    pub(super) const fn replicated(mut self) -> Self {
        self.scope = Scope::Replicated;
        self
    }

    pub(super) const fn must_agree(mut self) -> Self {
        self.scope = Scope::MustAgree;
        self
    }

    pub(super) const fn sets(mut self, summary: &'static str, apply: Apply) -> Self {
        self.summary = summary;
        self.meaning = Meaning::Applied(apply);
        self
    }

    /// The option is ignored, and every value causes a warning.
    pub(super) const fn ignored(mut self, why: &'static str) -> Self {
        self.summary = why;
        self.meaning = Meaning::Ignored { why, but: None };
        self
    }

    /// The option is ignored, and Holdfast always behaves as if it had this value.
    pub(super) const fn only(mut self, value: &'static str, why: &'static str) -> Self {
        let but = Some(value);
        self.summary = why;
        self.meaning = Meaning::Ignored { why, but };
        self
    }

    pub(super) const fn only_default(self, why: &'static str) -> Self {
        self.only(self.default, why)
    }
}

pub(super) const fn yes_no(name: &'static str, default: &'static str) -> Definition {
    Definition::new(name, Kind::YesNo, default)
}

pub(super) const fn integer(
    name: &'static str,
    min: i64,
    max: i64,
    default: &'static str,
) -> Definition {
    Definition::new(name, Kind::Integer { min, max }, default)
}

pub(super) const fn clamped(
    name: &'static str,
    min: i64,
    max: i64,
    default: &'static str,
) -> Definition {
    Definition::new(name, Kind::Clamped { min, max }, default)
}

pub(super) const fn memory(
    name: &'static str,
    min: i64,
    max: i64,
    default: &'static str,
) -> Definition {
    Definition::new(name, Kind::Memory { min, max }, default)
}

pub(super) const fn choice(
    name: &'static str,
    choices: &'static [&'static str],
    default: &'static str,
) -> Definition {
    Definition::new(name, Kind::Choice(choices), default)
}

pub(super) const fn text(name: &'static str, default: &'static str) -> Definition {
    Definition::new(name, Kind::Text, default)
}

pub(super) const fn words(name: &'static str, reader: Reader, default: &'static str) -> Definition {
    Definition::new(name, Kind::Words(reader), default)
}
