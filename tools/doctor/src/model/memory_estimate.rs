//! Estimates what MEMORY USAGE reports for a key that Redis or Valkey has just loaded: the value,
//! the key name and its table entry. A key that is being written may take more.
//!
//! The estimate uses the structure sizes on 64-bit machines and jemalloc's size classes. Allocations
//! of random size, such as skip list nodes, count with their mean.

use holdfast_formats::parse_i64;
use holdfast_formats::rdb::StreamId;

use super::server_version::{Product, ServerVersion};
use super::{Field, Key, Member, Stream, Value};

/// The `robj` header of every value.
const OBJECT: u64 = 16;
/// A `dictEntry`: key, value and next pointer.
const TABLE_ENTRY: u64 = 24;
/// A `dict` without its entries.
const TABLE: u64 = 56;
/// A pointer.
const POINTER: u64 = 8;
/// A quicklist, and one of its nodes.
const QUICK_LIST: u64 = 40;
const QUICK_LIST_NODE: u64 = 32;
/// The size limit for the elements of a quicklist node.
const LIST_NODE_BYTES_MAX: u64 = 8192;
/// Header and end of a listpack.
const LISTPACK: u64 = 7;
/// A sorted set with its skip list, and the list's first node with all its levels.
const SORTED_SET: u64 = 16 + 32 + 640;
/// The mean allocation for a skip list node: three words, plus 4/3 levels of two words each.
const SKIP_LIST_NODE: u64 = 53;
/// The same where the member is a part of the node, with the mean rounding.
const EMBEDDING_NODE: u64 = 44;
/// Valkey's hash table without its buckets, and a bucket with its share of overflow buckets.
const BUCKET_TABLE: u64 = 80;
const BUCKET: u64 = 70;
const BUCKET_ENTRIES: usize = 7;
/// What a hash field's TTL adds in a hash table, and in a listpack.
const FIELD_TTL: u64 = 24;
const PACKED_FIELD_TTL: u64 = 10;
const CACHE_LINE: u64 = 64;
/// The longest string with the `embstr` encoding in Redis 7.
const EMBEDDED_BYTES_MAX: usize = 44;
/// The limits of the compact encodings. Larger collections use hash tables.
pub(crate) const PACKED_FIELDS_MAX: usize = 512;
const PACKED_ENTRIES_MAX: usize = 128;
const PACKED_VALUE_BYTES_MAX: usize = 64;
const INTEGERS_MAX: usize = 512;

/// The estimated memory of a key in Redis 7.0, in bytes.
#[must_use]
pub fn memory_of(key: &Key) -> u64 {
    Model::Redis7_0.estimate(key, None).0
}

/// How Redis 7.0 holds a value in memory, as OBJECT ENCODING names it.
#[must_use]
pub fn encoding_of(value: &Value) -> &'static str {
    Model::Redis7_0.encoding(b"", value, None)
}

/// The data structures of a server. Each stands for the versions that are nearest to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Model {
    Redis7_0,
    /// Adds listpacks for small sets and lists.
    Redis7_2,
    /// Stores a key's name and TTL in its object, and counts bytes where it can.
    Redis8_8,
    /// Stores them there too, and has hash tables of 64-byte buckets.
    Valkey9_1,
}

/// Whether the server that wrote a file kept a set, hash or sorted set in one block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    Packed,
    Table,
}

impl Model {
    pub(crate) const fn of(version: ServerVersion) -> Self {
        match (version.product, version.major, version.minor) {
            (Product::Redis, ..7, _) | (Product::Redis, 7, ..2) => Self::Redis7_0,
            (_, ..8, _) | (Product::Redis, 8, ..2) | (Product::Valkey, 8, 0) => Self::Redis7_2,
            (Product::Redis, ..) => Self::Redis8_8,
            (Product::Valkey, ..) => Self::Valkey9_1,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Redis7_0 => "Redis 7.0",
            Self::Redis7_2 => "Redis 7.2",
            Self::Redis8_8 => "Redis 8.8",
            Self::Valkey9_1 => "Valkey 9.1",
        }
    }

    /// A key's bytes and encoding. Without `packing`, the default limits decide the encoding.
    pub(crate) fn estimate(self, key: &Key, packing: Option<Packing>) -> (u64, &'static str) {
        let encoding = self.encoding(&key.name, &key.value, packing);
        let is_table = matches!(encoding, "hashtable" | "skiplist");
        let value = match &key.value {
            Value::String(bytes) if encoding == "embstr" => {
                return (self.with_embedded(key, bytes), encoding);
            }
            Value::String(_) if encoding == "int" => 0,
            Value::String(bytes) => self.text(bytes),
            Value::List(elements) if encoding == "quicklist" => self.quick_list(elements),
            Value::Set(members) if is_table => self.set(members),
            Value::Set(members) if encoding == "intset" => self.block(intset(members)),
            Value::Set(members) => self.listpack(all_packed(members)),
            Value::List(elements) => self.listpack(all_packed(elements)),
            Value::Hash(fields) if is_table => self.hash(fields),
            Value::Hash(fields) => self.packed_hash(fields),
            Value::Zset(members) if is_table => self.sorted_set(members),
            Value::Zset(members) => {
                let pairs = members.iter();
                self.listpack(pairs.map(|it| packed(&it.0) + packed_score(it.1)).sum())
            }
            Value::Stream(stream) => self.stream(stream),
            Value::Module { payload, .. } => allocated(size(payload.len())),
        };
        let object = match self.embeds_names() {
            true => self.allocated(object_with(&key.name) + expiry(key)),
            false => OBJECT + self.text(&key.name) + TABLE_ENTRY,
        };
        (object + value, encoding)
    }

    fn encoding(self, name: &[u8], value: &Value, packing: Option<Packing>) -> &'static str {
        let is_packed = |fits: bool| packing.map_or(fits, |it| it == Packing::Packed);
        let is_short = |bytes: &[u8]| bytes.len() <= PACKED_VALUE_BYTES_MAX;
        let has_listpacks = self != Self::Redis7_0;
        match value {
            Value::String(bytes) if parse_i64(bytes).is_some() => "int",
            Value::String(bytes) if self.is_embedded(name, bytes) => "embstr",
            Value::String(_) => "raw",
            Value::List(all) if has_listpacks && all_packed(all) <= LIST_NODE_BYTES_MAX => {
                "listpack"
            }
            Value::List(_) => "quicklist",
            Value::Set(all)
                if is_packed(all.len() <= INTEGERS_MAX)
                    && all
                        .iter()
                        .all(|it| it.expires_at_ms.is_none() && parse_i64(&it.name).is_some()) =>
            {
                "intset"
            }
            Value::Set(all)
                if is_packed(
                    has_listpacks
                        && all.len() <= PACKED_ENTRIES_MAX
                        && all.iter().all(|it| is_short(&it.name)),
                ) =>
            {
                "listpack"
            }
            Value::Hash(all) if is_packed(is_small_hash(all)) => match (has_ttls(all), self) {
                (false, _) | (_, Self::Redis7_0) => "listpack",
                (true, Self::Valkey9_1) => "hashtable",
                (true, _) => "listpackex",
            },
            Value::Set(_) | Value::Hash(_) => "hashtable",
            Value::Zset(all)
                if is_packed(
                    all.len() <= PACKED_ENTRIES_MAX && all.iter().all(|it| is_short(&it.0)),
                ) =>
            {
                "listpack"
            }
            Value::Zset(_) => "skiplist",
            Value::Stream(_) => "stream",
            Value::Module { .. } => "module",
        }
    }

    const fn embeds_names(self) -> bool {
        matches!(self, Self::Redis8_8 | Self::Valkey9_1)
    }

    fn is_embedded(self, name: &[u8], bytes: &[u8]) -> bool {
        match self {
            Self::Redis7_0 | Self::Redis7_2 => bytes.len() <= EMBEDDED_BYTES_MAX,
            Self::Redis8_8 => object_with(name) + embedded(bytes) <= CACHE_LINE,
            Self::Valkey9_1 => object_with(name) - POINTER + embedded(bytes) <= 2 * CACHE_LINE,
        }
    }

    /// A key whose string is a part of its object.
    fn with_embedded(self, key: &Key, bytes: &[u8]) -> u64 {
        let whole = object_with(&key.name) + expiry(key) + embedded(bytes);
        match self {
            Self::Redis8_8 => self.allocated(whole),
            Self::Valkey9_1 => self.allocated(whole - POINTER),
            _ => allocated(OBJECT + embedded(bytes)) + self.text(&key.name) + TABLE_ENTRY,
        }
    }

    /// The newer servers' own jemalloc has size classes of 8 bytes up to 64.
    fn allocated(self, bytes: u64) -> u64 {
        match self.embeds_names() && bytes <= 64 {
            true => bytes.next_multiple_of(8),
            false => allocated(bytes),
        }
    }

    /// A listpack or intset.
    fn block(self, bytes: u64) -> u64 {
        match self {
            Self::Redis8_8 => bytes,
            _ => self.allocated(bytes),
        }
    }

    fn listpack(self, elements_bytes: u64) -> u64 {
        self.block(LISTPACK + elements_bytes)
    }

    fn text(self, bytes: &[u8]) -> u64 {
        self.allocated(sds(bytes))
    }

    /// A hash table, without what its entries point to.
    fn table(self, entries: usize) -> u64 {
        match self {
            Self::Valkey9_1 => {
                BUCKET_TABLE + BUCKET * size(entries.div_ceil(BUCKET_ENTRIES).next_power_of_two())
            }
            _ => {
                TABLE
                    + size(entries.next_power_of_two().max(4)) * POINTER
                    + TABLE_ENTRY * size(entries)
            }
        }
    }

    fn quick_list(self, elements: &[Vec<u8>]) -> u64 {
        let (mut total, mut node) = (QUICK_LIST, 0);
        for element in elements {
            let bytes = packed(element);
            if node > 0 && node + bytes > LIST_NODE_BYTES_MAX {
                total += QUICK_LIST_NODE + self.listpack(node);
                node = 0;
            }
            node += bytes;
        }
        total + QUICK_LIST_NODE + self.listpack(node)
    }

    fn set(self, members: &[Member]) -> u64 {
        let member = |it: &Member| self.text(&it.name) + it.expires_at_ms.map_or(0, |_| FIELD_TTL);
        self.table(members.len()) + members.iter().map(member).sum::<u64>()
    }

    fn packed_hash(self, fields: &[Field]) -> u64 {
        let ttl = if has_ttls(fields) {
            PACKED_FIELD_TTL
        } else {
            0
        };
        self.listpack(
            fields
                .iter()
                .map(|it| packed(&it.name) + packed(&it.value) + ttl)
                .sum(),
        )
    }

    fn hash(self, fields: &[Field]) -> u64 {
        let field = |it: &Field| {
            let texts = match self.embeds_names() {
                true => self.block(sds(&it.name) + sds(&it.value)),
                false => self.text(&it.name) + self.text(&it.value),
            };
            texts + it.expires_at_ms.map_or(0, |_| FIELD_TTL)
        };
        self.table(fields.len()) + fields.iter().map(field).sum::<u64>()
    }

    fn sorted_set(self, members: &[(Vec<u8>, f64)]) -> u64 {
        let node = |(member, _): &(Vec<u8>, f64)| match self.embeds_names() {
            true => EMBEDDING_NODE + sds(member),
            false => SKIP_LIST_NODE + self.text(member),
        };
        SORTED_SET + self.table(members.len()) + members.iter().map(node).sum::<u64>()
    }

    /// A stream with its tree of nodes, and each group with its trees of pending entries.
    fn stream(self, stream: &Stream) -> u64 {
        const GROUP: u64 = 40;
        const CONSUMER: u64 = 24;
        let (structure, pending) = match self {
            Self::Redis8_8 => (160, 64),
            _ => (80, 24),
        };
        let blocks = stream.nodes.iter();
        let nodes: u64 = blocks
            .map(|(_, block)| self.block(size(block.bytes().len())))
            .sum();
        let mut groups = 0;
        for group in &stream.groups {
            // A pending entry is in both the group's and its consumer's radix tree.
            let all = group.pending.iter().map(|one| one.id);
            groups += GROUP + self.tree(all) + size(group.pending.len()) * pending;
            let mut of_consumers = vec![Vec::new(); group.consumers.len()];
            for one in &group.pending {
                if let Some(own) = of_consumers.get_mut(one.consumer) {
                    own.push(one.id);
                }
            }
            for (consumer, own) in group.consumers.iter().zip(of_consumers) {
                groups += CONSUMER + size(consumer.name.len()) + self.tree(own.into_iter());
            }
        }
        let masters = stream.nodes.iter().map(|(master, _)| *master);
        structure + self.tree(masters) + nodes + groups
    }

    /// A radix tree of ascending ids. Redis 7 assumes a size per node that is ten times too large.
    fn tree(self, ids: impl Iterator<Item = StreamId>) -> u64 {
        let (node, key) = match self {
            Self::Redis7_0 | Self::Redis7_2 => (244, 16),
            Self::Redis8_8 => (25, 25),
            Self::Valkey9_1 => (25, 0),
        };
        let keys: Vec<u128> = ids
            .map(|id| u128::from(id.ms) << 64 | u128::from(id.sequence))
            .collect();
        size(keys.len()) * key + tree_nodes(&keys, 0) * node
    }
}

fn size(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Rounds a size up to jemalloc's size class. Above 64 bytes there are four classes per doubling,
/// so large classes are whole pages.
fn allocated(bytes: u64) -> u64 {
    match bytes {
        0..=8 => 8,
        9..=128 => bytes.next_multiple_of(16),
        _ => {
            let step = bytes.next_power_of_two() / 8;
            bytes.next_multiple_of(step.max(16))
        }
    }
}

/// The size of an SDS string, including its header.
fn sds(bytes: &[u8]) -> u64 {
    let header = match bytes.len() {
        0..32 => 1,
        32..256 => 3,
        256..65_536 => 5,
        65_536..=4_294_967_295 => 9,
        _ => 17,
    };
    header + size(bytes.len()) + 1
}

/// An object that has the key's name in it.
fn object_with(name: &[u8]) -> u64 {
    OBJECT + 1 + sds(name)
}

/// A string inside an object.
fn embedded(bytes: &[u8]) -> u64 {
    3 + size(bytes.len()) + 1
}

fn expiry(key: &Key) -> u64 {
    key.expires_at_ms.map_or(0, |_| 8)
}

fn all_packed(elements: &[impl AsRef<[u8]>]) -> u64 {
    elements.iter().map(|it| packed(it.as_ref())).sum()
}

/// The size of a listpack element: header, data and back-length.
fn packed(bytes: &[u8]) -> u64 {
    if let Some(number) = parse_i64(bytes) {
        return match number {
            0..=127 => 2,
            -4096..=4095 => 3,
            -32_768..=32_767 => 4,
            -8_388_608..=8_388_607 => 5,
            -2_147_483_648..=2_147_483_647 => 6,
            _ => 10,
        };
    }
    let length = size(bytes.len());
    let header = match length {
        0..64 => 1,
        64..4096 => 2,
        _ => 5,
    };
    let back = match header + length {
        0..128 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        _ => 5,
    };
    header + length + back
}

fn intset(members: &[Member]) -> u64 {
    let widths = members
        .iter()
        .filter_map(|it| parse_i64(&it.name))
        .map(width);
    8 + size(members.len()) * widths.max().unwrap_or(2)
}

fn width(number: i64) -> u64 {
    match number {
        -32_768..=32_767 => 2,
        -2_147_483_648..=2_147_483_647 => 4,
        _ => 8,
    }
}

fn is_small_hash(fields: &[Field]) -> bool {
    let is_short = |bytes: &[u8]| bytes.len() <= PACKED_VALUE_BYTES_MAX;
    fields.len() <= PACKED_FIELDS_MAX
        && fields
            .iter()
            .all(|field| is_short(&field.name) && is_short(&field.value))
}

fn has_ttls(fields: &[Field]) -> bool {
    fields.iter().any(|it| it.expires_at_ms.is_some())
}

/// A score in a packed sorted set: an integer, or text of up to 17 digits.
fn packed_score(score: f64) -> u64 {
    if score.fract() == 0.0 && score.abs() < 1e17 {
        return packed(score.to_string().as_bytes());
    }
    let text = format!("{:.16e}", score.abs());
    let Some((digits, exponent)) = text.split_once('e') else {
        return packed(score.to_string().as_bytes());
    };
    let digits = digits.trim_end_matches('0').trim_end_matches('.').len();
    let exponent: i32 = exponent.parse().unwrap_or(0);
    // Besides sign, point and digits, the text has either leading zeros or an exponent.
    let more = match exponent {
        ..-99 | 100.. => 5,
        ..-4 | 17.. => 4,
        _ => usize::try_from(-exponent).unwrap_or(0),
    };
    let length = usize::from(score < 0.0) + digits + more;
    packed(&vec![b'.'; length])
}

/// Counts the radix tree nodes for sorted keys, below their common prefix of `depth` bytes: one per
/// run of shared bytes, one per branch, and one leaf per key.
fn tree_nodes(keys: &[u128], depth: u32) -> u64 {
    const KEY_BYTES: u32 = 16;
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
        return 1;
    };
    let shared = (first ^ last).leading_zeros() / 8;
    let run = u64::from(shared > depth);
    if shared >= KEY_BYTES {
        return run + 1;
    }
    let place = 8 * (KEY_BYTES - 1 - shared);
    let branches = keys.chunk_by(|one, other| one >> place == other >> place);
    run + 1
        + branches
            .map(|keys| tree_nodes(keys, shared + 1))
            .sum::<u64>()
}

#[cfg(test)]
mod tests {
    use holdfast_formats::Listpack;
    use holdfast_formats::rdb::StreamMeta;

    use super::*;

    /// What MEMORY USAGE of Redis 7.0.15 answers for these keys once it has loaded them.
    #[test]
    fn estimates_for_small_keys_are_close_to_redis() {
        let key = |name: &str, value| Key {
            database: 0,
            name: name.as_bytes().to_vec(),
            expires_at_ms: None,
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            metadata: Vec::new(),
            value,
        };
        let texts = |count: u32| -> Vec<Vec<u8>> {
            (0..count)
                .map(|number| format!("member:{number}").into_bytes())
                .collect()
        };
        let scores = [(0.5, "member:0"), (1e300, "member:1"), (-0.001, "m")];
        let scores = scores.map(|(score, member)| (member.as_bytes().to_vec(), score));
        let scores = Vec::from(scores);
        // One entry: field v0.
        let mut node = Listpack::new();
        for number in [1, 0, 1] {
            node.push_back_integer(number);
        }
        node.push_back(b"field");
        for number in [0, 2, 0, 0] {
            node.push_back_integer(number);
        }
        node.push_back(b"v0");
        node.push_back_integer(4);
        let id = StreamId {
            ms: 1_700_000_000_000,
            sequence: 0,
        };
        let stream = Value::Stream(Box::new(Stream {
            nodes: vec![(id, node)],
            meta: StreamMeta {
                length: 1,
                last_id: id,
                counters: None,
            },
            groups: Vec::new(),
            producers: None,
        }));
        for (key, want) in [
            (key("n", Value::String(b"12345".to_vec())), 48),
            (key("s", Value::String(b"text".to_vec())), 64),
            (key("long", Value::String(vec![b'x'; 1000])), 1072),
            (key("list", Value::List(texts(3))), 176),
            (
                key(
                    "set",
                    Value::Set(texts(300).into_iter().map(Member::new).collect()),
                ),
                18_248,
            ),
            (key("scores", Value::Zset(scores)), 128),
            (key("s:1", stream), 680),
        ] {
            let found = memory_of(&key);
            let is_near = found.abs_diff(want) * 100 <= want * 15;
            assert!(is_near, "{:?}: {found} for {want}", key.value.type_name());
        }
    }

    /// As MEMORY USAGE shows for the pending entries of a group.
    #[test]
    fn ids_near_to_each_other_share_nodes_of_a_tree() {
        let ids = |all: &[(u64, u64)]| -> Vec<u128> {
            let ids = all.iter();
            ids.map(|(ms, sequence)| u128::from(*ms) << 64 | u128::from(*sequence))
                .collect()
        };
        for (keys, want) in [
            (&[][..], 1),
            (&[(7, 0)], 2),
            (&[(7, 0), (7, 1)], 4),
            (&[(7, 0), (8, 0)], 6),
            (&[(7, 0), (7, 1), (8, 0)], 8),
        ] {
            assert_eq!(tree_nodes(&ids(keys), 0), want, "{keys:?}");
        }
    }

    #[test]
    fn allocations_round_up_to_size_classes() {
        for (bytes, want) in [
            (1, 8),
            (9, 16),
            (17, 32),
            (128, 128),
            (129, 160),
            (257, 320),
            (1025, 1280),
        ] {
            assert_eq!(allocated(bytes), want, "{bytes}");
        }
    }
}
