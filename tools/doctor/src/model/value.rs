//! A decoded key and value, with no trace of its encoding.
//!
//! Conversions, comparisons and reports work on this form. A built collection is never empty and
//! has no duplicate element.

use std::borrow::Cow;

use holdfast_engine::ledger::is_volume_list;
use holdfast_formats::Listpack;
use holdfast_formats::rdb::{
    ARRAY_ID, BITMAP_ID, LONG_BITMAP_ID, PATH_HASH_ID, PathHash, StreamId, StreamMeta, array_len,
    bitmap_string, module_name,
};
use holdfast_ledger::volume::{Listed, VolumeName};

/// A key with its value.
#[derive(Clone, Debug, PartialEq)]
pub struct Key {
    /// Its database.
    pub database: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<i64>,
    /// Its LRU idle time.
    pub idle_seconds: Option<u64>,
    /// Its LFU counter.
    pub frequency: Option<u8>,
    /// Whether BLESS protects it from eviction.
    pub is_blessed: bool,
    /// Raw module metadata (KEY_META, since Redis 8.6). Usually empty.
    pub metadata: Vec<u8>,
    /// Its value.
    pub value: Value,
}

impl Key {
    /// The volumes that it lists, if it is that key of a ledger.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = VolumeName> {
        let members = match &self.value {
            Value::Zset(members) if is_volume_list(&self.name) => &members[..],
            _ => &[],
        };
        members
            .iter()
            .filter_map(|(member, score)| {
                Listed::parse((holdfast_formats::Element::Text(member), *score))
            })
            .filter(|it| !it.is_gap)
            .map(|it| it.volume.name())
    }

    /// Translates the expiry times of the key and its elements.
    pub(crate) fn translate_deadlines(&mut self, translate: impl Fn(i64) -> i64) {
        self.expires_at_ms = self.expires_at_ms.map(&translate);
        self.value
            .map_deadlines(|at_ms| Some(translate(at_ms.cast_signed()).cast_unsigned()));
    }

    /// Describes any part of the key that no output format keeps.
    pub(crate) fn lost_in_any_form(&self) -> Option<&'static str> {
        (!self.metadata.is_empty()).then_some("what modules keep beside keys (KEY_META)")
    }
}

/// A value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A string.
    String(Vec<u8>),
    /// A list.
    List(Vec<Vec<u8>>),
    /// A set, in the order of the file.
    Set(Vec<Member>),
    /// A hash, in the order of the file.
    Hash(Vec<Field>),
    /// A sorted set, in the order of the file.
    Zset(Vec<(Vec<u8>, f64)>),
    /// A stream.
    Stream(Box<Stream>),
    /// A value of a module, or an array, a Roaring bitmap or a path hash.
    Module {
        /// The module type's id.
        id: u64,
        /// What the module saved, as opcodes and values.
        payload: Vec<u8>,
    },
}

/// A member of a set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The member itself.
    pub name: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

impl Member {
    /// A member without a TTL.
    #[must_use]
    pub const fn new(name: Vec<u8>) -> Self {
        Self {
            name,
            expires_at_ms: None,
        }
    }
}

impl AsRef<[u8]> for Member {
    fn as_ref(&self) -> &[u8] {
        &self.name
    }
}

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Field {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// A stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Stream {
    /// Its listpack nodes, each with the master id that its entries are relative to.
    pub nodes: Vec<(StreamId, Listpack)>,
    /// Its length, last id and counters.
    pub meta: StreamMeta,
    /// Its consumer groups.
    pub groups: Vec<Group>,
    /// The raw state of its idempotent producers (IDMP, since Redis 8.6).
    pub producers: Option<Vec<u8>>,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The last id that it delivered.
    pub last_id: StreamId,
    /// How many entries it has read, where that is known.
    pub entries_read: Option<u64>,
    /// Its consumers. If XNACK has released entries, the last one has the empty name, was seen at
    /// `i64::MIN`, and owns them.
    pub consumers: Vec<Consumer>,
    /// Its pending entries, in ascending id order.
    pub pending: Vec<Pending>,
}

/// A consumer of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// When it last tried to read, in Unix milliseconds.
    pub seen_ms: i64,
    /// When it last read something, where that is known.
    pub active_ms: Option<i64>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The entry's id.
    pub id: StreamId,
    /// When it was delivered last, in Unix milliseconds.
    pub delivered_ms: i64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// The owner's index in the group's consumers.
    pub consumer: usize,
}

impl Value {
    /// The name that `TYPE` answers; for modules, the name of the type.
    #[must_use]
    pub fn type_name(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Hash(_) => "hash",
            Self::Zset(_) => "zset",
            Self::Stream(_) => "stream",
            Self::Module { id: ARRAY_ID, .. } => "array",
            Self::Module {
                id: BITMAP_ID | LONG_BITMAP_ID,
                ..
            } => "bitmap",
            Self::Module {
                id: PATH_HASH_ID, ..
            } => "pathhash",
            Self::Module { id, .. } => return Cow::Owned(module_name(*id)),
        })
    }

    /// The number of elements, or of bytes for a string.
    #[must_use]
    pub fn len(&self) -> u64 {
        let count = match self {
            Self::String(bytes) => bytes.len(),
            Self::List(elements) => elements.len(),
            Self::Set(members) => members.len(),
            Self::Hash(fields) => fields.len(),
            Self::Zset(members) => members.len(),
            Self::Stream(stream) => return stream.meta.length,
            Self::Module {
                id: ARRAY_ID,
                payload,
            } => return array_len(payload).unwrap_or(0),
            Self::Module { .. } if let Some(paths) = self.paths() => paths.0.len(),
            Self::Module { payload, .. } => payload.len(),
        };
        u64::try_from(count).unwrap_or(u64::MAX)
    }

    /// Whether its length is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The fields or members that have a TTL, each with its expiry time.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (&[u8], u64)> {
        let (fields, members) = match self {
            Self::Hash(fields) => (&fields[..], &[][..]),
            Self::Set(members) => (&[][..], &members[..]),
            _ => Default::default(),
        };
        let fields = fields.iter().map(|it| (&it.name, it.expires_at_ms));
        let all = fields.chain(members.iter().map(|it| (&it.name, it.expires_at_ms)));
        all.filter_map(|(name, at_ms)| Some((name.as_slice(), at_ms?)))
    }

    /// Replaces the expiry time of each field or member that has one.
    pub(crate) fn map_deadlines(&mut self, map: impl Fn(u64) -> Option<u64>) {
        let replace = |at_ms: &mut Option<u64>| *at_ms = at_ms.and_then(&map);
        match self {
            Self::Hash(all) => all.iter_mut().for_each(|it| replace(&mut it.expires_at_ms)),
            Self::Set(all) => all.iter_mut().for_each(|it| replace(&mut it.expires_at_ms)),
            _ => {}
        }
    }

    /// The string with the bits of a Roaring bitmap, if it is one that fits.
    pub(crate) fn bitmap_as_string(&self) -> Option<Self> {
        match self {
            Self::Module {
                id: BITMAP_ID,
                payload,
            } => bitmap_string(payload).map(Self::String),
            _ => None,
        }
    }

    /// Its contents, if it is a path hash.
    pub(crate) fn paths(&self) -> Option<PathHash> {
        match self {
            Self::Module {
                id: PATH_HASH_ID,
                payload,
            } => PathHash::parse(payload),
            _ => None,
        }
    }

    /// Sorts unordered collections and makes a bitmap a string, so that equality does not depend on
    /// the file.
    #[must_use]
    pub fn in_order(mut self) -> Self {
        match &mut self {
            Self::Set(members) => members.sort_unstable(),
            Self::Hash(fields) => fields.sort_unstable(),
            Self::Zset(members) => {
                members.sort_unstable_by(|one, other| one.0.cmp(&other.0));
            }
            Self::String(_) | Self::List(_) | Self::Stream(_) | Self::Module { .. } => {}
        }
        self.bitmap_as_string().unwrap_or(self)
    }
}
