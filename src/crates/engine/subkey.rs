//! [`Subkey`]: the words in which the TTLs of hash fields and of set members differ.

use std::fmt;

use crate::notify::NotifyClasses;
use crate::value::ValueRef;

/// An element that can have a TTL of its own. It displays as its noun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subkey {
    /// Of a hash.
    Field,
    /// Of a set.
    Member,
}

/// The words for one kind of subkey.
pub(crate) struct Words {
    pub(crate) noun: &'static str,
    /// It precedes their number in a command.
    pub(crate) keyword: &'static str,
    /// The option that requires all of them to exist, and the one that requires none to.
    pub(crate) conditions: &'static str,
    pub(crate) class: NotifyClasses,
    pub(crate) expired_event: &'static str,
    /// The effect and the event of a removal, of a new TTL, and of the removal of a TTL.
    pub(crate) remove: (&'static [u8], &'static str),
    pub(crate) expire: (&'static [u8], &'static str),
    pub(crate) persist: (&'static [u8], &'static str),
}

impl Subkey {
    /// What the elements of a value are, if they are subkeys.
    pub(crate) const fn of(value: ValueRef<'_>) -> Option<Self> {
        match value {
            ValueRef::Hash(_) => Some(Self::Field),
            ValueRef::Set(_) => Some(Self::Member),
            _ => None,
        }
    }

    pub(crate) const fn words(self) -> &'static Words {
        match self {
            Self::Field => &Words {
                noun: "field",
                keyword: "FIELDS",
                conditions: "FXX or FNX",
                class: NotifyClasses::HASH,
                expired_event: "hexpired",
                remove: (b"HDEL", "hdel"),
                expire: (b"HPEXPIREAT", "hexpire"),
                persist: (b"HPERSIST", "hpersist"),
            },
            Self::Member => &Words {
                noun: "member",
                keyword: "MEMBERS",
                conditions: "MXX or MNX",
                class: NotifyClasses::SET,
                expired_event: "sexpired",
                remove: (b"SREM", "srem"),
                expire: (b"SPEXPIREAT", "sexpire"),
                persist: (b"SPERSIST", "spersist"),
            },
        }
    }
}

impl fmt::Display for Subkey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.words().noun)
    }
}
