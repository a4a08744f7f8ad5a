//! The data types, and the names of their RDB encodings.

use clap::ValueEnum;
use holdfast_formats::rdb::{BITMAP_ID, Dialect, LONG_BITMAP_ID};
use serde::Serialize;

use super::Value;

/// What a value is to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A string.
    String,
    /// A list.
    List,
    /// A set.
    Set,
    /// A sorted set.
    Zset,
    /// A hash.
    Hash,
    /// A stream.
    Stream,
    /// A module value.
    Module,
}

impl Kind {
    /// The type of a value.
    pub(crate) const fn of(value: &Value) -> Self {
        match value {
            Value::String(_)
            | Value::Module {
                id: BITMAP_ID | LONG_BITMAP_ID,
                ..
            } => Self::String,
            Value::List(_) => Self::List,
            Value::Set(_) => Self::Set,
            Value::Hash(_) => Self::Hash,
            Value::Zset(_) => Self::Zset,
            Value::Stream(_) => Self::Stream,
            Value::Module { .. } => Self::Module,
        }
    }

    /// Its name, as TYPE answers it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::Zset => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
            Self::Module => "module",
        }
    }
}

/// The data type and encoding name of an RDB type code.
#[must_use]
pub(crate) fn of_code(code: u8, dialect: Dialect) -> (Kind, &'static str) {
    match code {
        0 => (Kind::String, "plain"),
        1 => (Kind::List, "plain"),
        2 => (Kind::Set, "plain"),
        3 => (Kind::Zset, "scores as text"),
        4 => (Kind::Hash, "plain"),
        5 => (Kind::Zset, "binary scores"),
        9 => (Kind::Hash, "zipmap"),
        10 => (Kind::List, "ziplist"),
        11 => (Kind::Set, "intset"),
        12 => (Kind::Zset, "ziplist"),
        13 => (Kind::Hash, "ziplist"),
        14 => (Kind::List, "quicklist of ziplists"),
        15 => (Kind::Stream, "version 1"),
        16 => (Kind::Hash, "listpack"),
        17 => (Kind::Zset, "listpack"),
        18 => (Kind::List, "quicklist of listpacks"),
        19 => (Kind::Stream, "version 2"),
        20 => (Kind::Set, "listpack"),
        21 => (Kind::Stream, "version 3"),
        22 | 24 => (Kind::Hash, "with deadlines"),
        23 if dialect == Dialect::Valkey => (Kind::Module, "path hash"),
        23 | 25 => (Kind::Hash, "listpack with deadlines"),
        26 => (Kind::Stream, "version 4"),
        27 => (Kind::Stream, "version 5"),
        28 => (Kind::Module, "array"),
        29 | 30 => (Kind::Hash, "template listpack"),
        31 | 32 => (Kind::Hash, "template array"),
        33 => (Kind::String, "Roaring bitmap"),
        34 => (Kind::Set, "listpack with deadlines"),
        35 => (Kind::Set, "with deadlines"),
        _ => (Kind::Module, "module"),
    }
}
