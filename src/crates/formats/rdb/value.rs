//! Decodes one value into a sequence of parts, according to its type code.
//!
//! Called by `reader` for files and by `dump` for payloads. An empty collection is reported as
//! `Content::Empty` and yields no parts, except for streams, which may be empty. See `part` for
//! what is validated.

use std::io::Read;

use super::codes::{
    LATER_VERSIONS, NODE_PACKED, NODE_PLAIN, VERSION_OF_TEMPLATES, VERSION_REDIS_MAX,
    VERSION_VALKEY, VERSION_VALKEY_MAX, type_code as code,
};
use super::collection::{Collection, Encoding};
use super::input::{BAD_SIZE, BAD_ZIPLIST, BAD_ZIPMAP, Input};
use super::packed::{self, ZsetOrder};
use super::part::{Part, ValueSink};
use super::ziplist;
use super::{array, bitmap, expiring, module, path_hash, stream};
use crate::error::FormatError;
use crate::integer::DecimalBuffer;
use crate::intset::{Intset, IntsetError};
use crate::listpack::{Listpack, ListpackError};

/// Whether a value has anything in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The sink received the value.
    Some,
    /// An empty collection, which no key can hold. The sink received no data.
    Empty,
}

/// The numbering of type codes and opcodes. Redis and Valkey differ from type 22 on, and below opcode 244.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Redis of any version, and Valkey before 9.
    Redis,
    /// Valkey 9 and later.
    Valkey,
}

impl Dialect {
    /// Whether `version` may be that of a later server than those that the reader was tested with.
    #[must_use]
    pub const fn is_newer(self, version: u32) -> bool {
        matches!(
            version.checked_sub(self.version_max()),
            Some(1..=LATER_VERSIONS)
        )
    }

    /// The oldest version.
    #[must_use]
    pub const fn version_min(self) -> u32 {
        match self {
            Self::Redis => 1,
            Self::Valkey => VERSION_VALKEY,
        }
    }

    /// The newest version that the reader was tested with.
    #[must_use]
    pub const fn version_max(self) -> u32 {
        match self {
            Self::Redis => VERSION_REDIS_MAX,
            Self::Valkey => VERSION_VALKEY_MAX,
        }
    }

    /// Whether the reader takes this type under `version`. Tools write the types up to Redis 8.8
    /// under any version.
    pub(super) const fn has_type(self, version: u32, code: u8) -> bool {
        match (self, code) {
            (Self::Valkey, code::PATH_HASH) => version > VERSION_VALKEY,
            (Self::Valkey, code::HASH_EXPIRING..) if version > VERSION_VALKEY => false,
            (Self::Redis, _) if code::has_template(code) => version >= VERSION_OF_TEMPLATES,
            (Self::Redis, code::BITMAP..=code::SET_EXPIRING) => version > VERSION_OF_TEMPLATES,
            _ => matches!(
                code,
                code::STRING..=code::ZSET | code::MODULE | code::HASH_ZIPMAP..=code::ARRAY
            ),
        }
    }
}

/// The `Part::NotKept` for a zipmap count of 255. Some tools write it for "unknown", but servers
/// accept only 254.
pub const ZIPMAP_COUNT_255: &str =
    "a zipmap with the invalid count 255, which servers refuse to load";

/// Wraps a sink, and converts its rejections into `FormatError`s.
pub(super) struct Receiver<'a>(pub(super) &'a mut dyn ValueSink);

impl Receiver<'_> {
    #[inline]
    pub(super) fn part(&mut self, at: u64, part: Part<'_>) -> Result<(), FormatError> {
        self.0.part(part).map_err(|refused| FormatError::Refused {
            at,
            reason: refused.0,
        })
    }
}

/// Reads the value of type `code` and hands its parts to `sink`.
pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    dialect: Dialect,
    code: u8,
    sink: &mut dyn ValueSink,
) -> Result<Content, FormatError> {
    let receiver = &mut Receiver(sink);
    match code {
        code::STRING => read_string(input, receiver),
        code::LIST_ZIPLIST => {
            let list = read_ziplist(input)?;
            give_packed(input, receiver, list, Part::ListPacked)
        }
        code::SET_INTSET => read_intset(input, receiver),
        code::SET_LISTPACK => {
            let list = read_listpack(input, receiver)?;
            if !packed::is_set(&list) {
                return Err(input.corrupt("a packed set with a duplicate member"));
            }
            give_packed(input, receiver, list, Part::SetPacked)
        }
        code::ZSET_ZIPLIST => {
            let list = read_ziplist(input)?;
            give_zset(input, receiver, list)
        }
        code::ZSET_LISTPACK => {
            let list = read_listpack(input, receiver)?;
            give_zset(input, receiver, list)
        }
        code::HASH_ZIPMAP | code::HASH_ZIPLIST | code::HASH_LISTPACK => {
            let list = match code {
                code::HASH_ZIPMAP => read_zipmap(input, receiver)?,
                code::HASH_ZIPLIST => read_ziplist(input)?,
                _ => read_listpack(input, receiver)?,
            };
            if !packed::is_map(&list) {
                return Err(
                    input.corrupt("a packed hash with a missing value or a duplicate field")
                );
            }
            give_packed(input, receiver, list, Part::HashPacked)
        }
        code::PATH_HASH if dialect == Dialect::Valkey => path_hash::read(input, receiver),
        code::HASH_LISTPACK_EXPIRING_RC => expiring::read_packed_hash(input, receiver),
        code::HASH_LISTPACK_EXPIRING => {
            let _minimum = input.u64_le()?;
            expiring::read_packed_hash(input, receiver)
        }
        code::SET_LISTPACK_EXPIRING => {
            let _minimum = input.u64_le()?;
            expiring::read_packed_set(input, receiver)
        }
        code::BITMAP => bitmap::read(input, receiver),
        code::ARRAY => array::read(input, receiver),
        code::MODULE => read_module(input, receiver),
        _ => {
            let collection = Collection::read(input, dialect, code)?;
            read_items(input, collection.encoding, collection.count, receiver)
        }
    }
}

/// Reads `count` items of a collection, and for a stream also what follows them.
pub(super) fn read_items<R: Read>(
    input: &mut Input<R>,
    encoding: Encoding,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    match encoding {
        Encoding::List => read_list(input, count, receiver),
        Encoding::Quicklist(code) => read_quicklist(input, code, count, receiver),
        Encoding::Set => read_set(input, count, receiver),
        Encoding::ExpiringSet(deadline) => expiring::read_set(input, deadline, count, receiver),
        Encoding::Zset(code) => read_zset(input, code, count, receiver),
        Encoding::Hash => read_hash(input, count, receiver),
        Encoding::ExpiringHash(deadline) => expiring::read_hash(input, deadline, count, receiver),
        Encoding::Stream(layout, released) => {
            stream::read(input, layout, released, count, receiver).map(|()| Content::Some)
        }
    }
}

fn read_string<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let mut text = input.take_scratch();
    input.string(&mut text)?;
    receiver.part(input.position(), Part::String(&text))?;
    input.keep_scratch(text);
    Ok(Content::Some)
}

fn read_list<R: Read>(
    input: &mut Input<R>,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let mut text = Vec::new();
    for _ in 0..count {
        input.string(&mut text)?;
        receiver.part(input.position(), Part::ListElement(&text))?;
    }
    Ok(content(count))
}

/// Both forms of quicklist: nodes of ziplists, and nodes of listpacks or single elements.
fn read_quicklist<R: Read>(
    input: &mut Input<R>,
    code: u8,
    nodes: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    receiver.0.nodes(nodes);
    let mut result = Content::Empty;
    let mut text = Vec::new();
    for _ in 0..nodes {
        let list = if code == code::QUICKLIST_ZIPLIST {
            read_ziplist(input)?
        } else {
            match input.length()? {
                NODE_PACKED => read_listpack(input, receiver)?,
                NODE_PLAIN => {
                    input.string(&mut text)?;
                    receiver.part(input.position(), Part::ListElement(&text))?;
                    result = Content::Some;
                    continue;
                }
                _ => return Err(input.corrupt("an unknown kind of list node")),
            }
        };
        // Servers skip nodes without elements; a list of only such nodes is empty.
        if give_packed(input, receiver, list, Part::ListPacked)? == Content::Some {
            result = Content::Some;
        }
    }
    Ok(result)
}

fn read_set<R: Read>(
    input: &mut Input<R>,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    start_set(input, receiver, count)?;
    let mut text = Vec::new();
    for _ in 0..count {
        input.string(&mut text)?;
        let part = Part::SetMember {
            member: &text,
            expires_at_ms: None,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

fn read_intset<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let blob = input.owned_string()?;
    let set = Intset::from_bytes_checked(&blob).map_err(|error| {
        input.corrupt(match error {
            IntsetError::Size { .. } | IntsetError::Width(_) => BAD_SIZE,
            _ => "a bad intset",
        })
    })?;
    if set.is_empty() {
        return Ok(Content::Empty);
    }
    receiver.part(input.position(), Part::SetIntset(set))?;
    Ok(Content::Some)
}

fn read_zset<R: Read>(
    input: &mut Input<R>,
    code: u8,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    if count > 0 {
        let count_hint = input.believable(count, 2);
        receiver.part(input.position(), Part::ZsetStart { count_hint })?;
    }
    let mut member = Vec::new();
    for _ in 0..count {
        input.string(&mut member)?;
        let score = match code {
            code::ZSET => input.f64_le()?,
            _ => read_text_score(input)?,
        };
        if score.is_nan() {
            return Err(input.corrupt("a score that is not a number"));
        }
        let part = Part::ZsetMember {
            member: &member,
            score,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

/// Reads a one-byte length and a score as text. Lengths 253 to 255 mean NaN, +inf and -inf.
pub(super) fn read_text_score<R: Read>(input: &mut Input<R>) -> Result<f64, FormatError> {
    let length = input.byte()?;
    match length {
        253 => return Ok(f64::NAN),
        254 => return Ok(f64::INFINITY),
        255 => return Ok(f64::NEG_INFINITY),
        _ => {}
    }
    let mut text = Vec::new();
    input.append(u64::from(length), &mut text)?;
    packed::parse_score(&text).ok_or_else(|| input.corrupt("a score that is not a number"))
}

fn read_hash<R: Read>(
    input: &mut Input<R>,
    count: u64,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    start_hash(input, receiver, count)?;
    let (mut field, mut value) = (Vec::new(), Vec::new());
    for _ in 0..count {
        input.string(&mut field)?;
        input.string(&mut value)?;
        let part = Part::HashField {
            field: &field,
            value: &value,
            expires_at_ms: None,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(content(count))
}

pub(super) fn start_set<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
    count: u64,
) -> Result<(), FormatError> {
    if count == 0 {
        return Ok(());
    }
    let count_hint = input.believable(count, 1);
    receiver.part(input.position(), Part::SetStart { count_hint })
}

pub(super) fn start_hash<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
    count: u64,
) -> Result<(), FormatError> {
    if count == 0 {
        return Ok(());
    }
    let count_hint = input.believable(count, 2);
    receiver.part(input.position(), Part::HashStart { count_hint })
}

fn read_module<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let id = input.length()?;
    if module::is_built_in(id) {
        return Err(input.corrupt("a module id that is reserved for a built-in type"));
    }
    let payload = module::read_values(input)?;
    let part = Part::Module {
        id,
        payload: &payload,
    };
    receiver.part(input.position(), part)?;
    Ok(Content::Some)
}

pub(super) fn read_listpack<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Listpack, FormatError> {
    let blob = input.blob()?;
    let stored_bytes = blob.len();
    let list = Listpack::from_vec_checked(blob).map_err(|error| {
        input.corrupt(match error {
            ListpackError::Size { .. } => BAD_SIZE,
            _ => "a bad listpack",
        })
    })?;
    if list.bytes_len() != stored_bytes {
        receiver.0.short_back_length();
    }
    Ok(list)
}

fn read_ziplist<R: Read>(input: &mut Input<R>) -> Result<Listpack, FormatError> {
    let blob = input.owned_string()?;
    ziplist::to_listpack(&blob).ok_or_else(|| input.corrupt(BAD_ZIPLIST))
}

fn read_zipmap<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Listpack, FormatError> {
    let blob = input.owned_string()?;
    if blob.first() == Some(&u8::MAX) {
        receiver.part(input.position(), Part::NotKept(ZIPMAP_COUNT_255))?;
    }
    ziplist::zipmap_to_listpack(&blob).ok_or_else(|| input.corrupt(BAD_ZIPMAP))
}

/// Passes `list` to the sink unless it is empty.
fn give_packed<R: Read>(
    input: &Input<R>,
    receiver: &mut Receiver<'_>,
    list: Listpack,
    part: fn(Listpack) -> Part<'static>,
) -> Result<Content, FormatError> {
    if list.is_empty() {
        return Ok(Content::Empty);
    }
    receiver.part(input.position(), part(list))?;
    Ok(Content::Some)
}

/// Passes a packed sorted set to the sink. An unsorted one is passed member by member, so the sink
/// can rely on `ZsetPacked` being sorted.
fn give_zset<R: Read>(
    input: &Input<R>,
    receiver: &mut Receiver<'_>,
    list: Listpack,
) -> Result<Content, FormatError> {
    match packed::zset_order(&list) {
        None => {
            Err(input.corrupt("a packed sorted set with an invalid score or a duplicate member"))
        }
        Some(ZsetOrder::Ascending) => give_packed(input, receiver, list, Part::ZsetPacked),
        Some(ZsetOrder::Other) => {
            let count_hint = list.len() / 2;
            receiver.part(input.position(), Part::ZsetStart { count_hint })?;
            let mut buffer = DecimalBuffer::new();
            for (member, score) in packed::pairs(&list) {
                let member = member.to_bytes(&mut buffer);
                let score = packed::score_of(score)
                    .ok_or_else(|| input.corrupt("a score that is not a number"))?;
                receiver.part(input.position(), Part::ZsetMember { member, score })?;
            }
            Ok(Content::Some)
        }
    }
}

pub(super) fn content(count: u64) -> Content {
    if count == 0 {
        Content::Empty
    } else {
        Content::Some
    }
}
