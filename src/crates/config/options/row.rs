//! [`Row`]: how an option is written in the table.

use super::{Apply, Changes, Definition, Meaning, Scope};
use crate::kind::{Kind, Reader};

/// An option with its scope, which is local unless the row says otherwise.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) definition: Definition,
    pub(super) scope: Scope,
}

impl Row {
    pub(super) const fn new(name: &'static str, kind: Kind, default: &'static str) -> Self {
        let definition = Definition {
            name,
            alias: None,
            kind,
            default,
            changes: Changes::AtRunTime,
            meaning: Meaning::Ignored { why: "", but: None },
            summary: "",
            is_hidden: false,
        };
        let scope = Scope::Local;
        Self { definition, scope }
    }

    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.definition.alias = Some(alias);
        self
    }

    pub(super) const fn hidden(mut self) -> Self {
        self.definition.is_hidden = true;
        self
    }

    pub(super) const fn at_start(mut self) -> Self {
        self.definition.changes = Changes::AtStart;
        self
    }

    pub(super) const fn at_start_unlike_redis(mut self) -> Self {
        self.definition.changes = Changes::AtStartUnlikeRedis;
        self
    }

    pub(super) const fn protected(mut self) -> Self {
        self.definition.changes = Changes::Protected;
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
        self.definition.summary = summary;
        self.definition.meaning = Meaning::Applied(apply);
        self
    }

    /// The option is ignored, and every value causes a warning.
    pub(super) const fn ignored(mut self, why: &'static str) -> Self {
        self.definition.summary = why;
        self.definition.meaning = Meaning::Ignored { why, but: None };
        self
    }

    /// The option is ignored, and Holdfast always behaves as if it had this value.
    pub(super) const fn only(mut self, value: &'static str, why: &'static str) -> Self {
        let but = Some(value);
        self.definition.summary = why;
        self.definition.meaning = Meaning::Ignored { why, but };
        self
    }

    pub(super) const fn only_default(self, why: &'static str) -> Self {
        self.only(self.definition.default, why)
    }
}

pub(super) const fn yes_no(name: &'static str, default: &'static str) -> Row {
    Row::new(name, Kind::YesNo, default)
}

pub(super) const fn integer(name: &'static str, min: i64, max: i64, default: &'static str) -> Row {
    Row::new(name, Kind::Integer { min, max }, default)
}

pub(super) const fn clamped(name: &'static str, min: i64, max: i64, default: &'static str) -> Row {
    Row::new(name, Kind::Clamped { min, max }, default)
}

pub(super) const fn memory(name: &'static str, min: i64, max: i64, default: &'static str) -> Row {
    Row::new(name, Kind::Memory { min, max }, default)
}

pub(super) const fn choice(
    name: &'static str,
    choices: &'static [&'static str],
    default: &'static str,
) -> Row {
    Row::new(name, Kind::Choice(choices), default)
}

pub(super) const fn text(name: &'static str, default: &'static str) -> Row {
    Row::new(name, Kind::Text, default)
}

pub(super) const fn words(name: &'static str, reader: Reader, default: &'static str) -> Row {
    Row::new(name, Kind::Words(reader), default)
}

/// The definitions of `COUNT` rows.
pub(super) const fn definitions<const COUNT: usize>(rows: &[Row]) -> [Definition; COUNT] {
    let mut definitions = [rows[0].definition; COUNT];
    let mut at = 1;
    while at < COUNT {
        definitions[at] = rows[at].definition;
        at += 1;
    }
    definitions
}
