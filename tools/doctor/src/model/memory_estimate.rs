//! Estimates what MEMORY USAGE reports for a key that Redis 7 has just loaded: the value, the key
//! name and its table entry. A key that is being written may take more.
//!
//! The estimate uses Redis 7.0's structure sizes on 64-bit machines, its default encoding limits
//! and jemalloc's size classes. Allocations of random size, such as skip list nodes, count with
//! their mean.

use holdfast_formats::parse_i64;
use holdfast_formats::rdb::StreamId;

use super::{Field, Key, Stream, Value};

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
/// The longest string with the `embstr` encoding.
const EMBEDDED_BYTES_MAX: usize = 44;
/// The limits of the compact encodings. Larger collections use hash tables.
const PACKED_FIELDS_MAX: usize = 512;
const PACKED_ENTRIES_MAX: usize = 128;
const PACKED_VALUE_BYTES_MAX: usize = 64;
const INTEGERS_MAX: usize = 512;

/// The estimated memory of a key, in bytes.
#[must_use]
pub fn memory_of(key: &Key) -> u64 {
    let value = match &key.value {
        Value::String(bytes) => string(bytes),
        Value::List(elements) => list(elements),
        Value::Set(members) => set(members),
        Value::Hash(fields) => hash(fields),
        Value::Zset(members) => sorted_set(members),
        Value::Stream(stream) => stream_bytes(stream),
        Value::Module { payload, .. } => OBJECT + allocated(size(payload.len())),
    };
    value + text(&key.name) + TABLE_ENTRY
}

/// How Redis 7 holds a value in memory, as OBJECT ENCODING names it.
#[must_use]
pub fn encoding_of(value: &Value) -> &'static str {
    match value {
        Value::String(bytes) if parse_i64(bytes).is_some() => "int",
        Value::String(bytes) if bytes.len() <= EMBEDDED_BYTES_MAX => "embstr",
        Value::String(_) => "raw",
        Value::List(_) => "quicklist",
        Value::Set(members) if integers(members).is_some() => "intset",
        Value::Hash(fields) if is_packed_hash(fields) => "listpack",
        Value::Set(_) | Value::Hash(_) => "hashtable",
        Value::Zset(members) if is_packed_sorted_set(members) => "listpack",
        Value::Zset(_) => "skiplist",
        Value::Stream(_) => "stream",
        Value::Module { .. } => "module",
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

/// The allocation for an SDS string, including its header.
fn text(bytes: &[u8]) -> u64 {
    let header = match bytes.len() {
        0..32 => 1,
        32..256 => 3,
        256..65_536 => 5,
        65_536..=4_294_967_295 => 9,
        _ => 17,
    };
    allocated(header + size(bytes.len()) + 1)
}

fn string(bytes: &[u8]) -> u64 {
    if parse_i64(bytes).is_some() {
        return OBJECT;
    }
    match bytes.len() {
        0..=EMBEDDED_BYTES_MAX => allocated(OBJECT + 3 + size(bytes.len()) + 1),
        _ => OBJECT + text(bytes),
    }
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

/// The size of a hash table's bucket array: a power of two, with at least four buckets.
fn slots(entries: usize) -> u64 {
    size(entries.next_power_of_two().max(4)) * POINTER
}

fn list(elements: &[Vec<u8>]) -> u64 {
    let mut total = OBJECT + QUICK_LIST;
    let mut node = 0;
    for element in elements {
        let bytes = packed(element);
        if node > 0 && node + bytes > LIST_NODE_BYTES_MAX {
            total += QUICK_LIST_NODE + allocated(LISTPACK + node);
            node = 0;
        }
        node += bytes;
    }
    total + QUICK_LIST_NODE + allocated(LISTPACK + node)
}

/// A set's members as integers, if it qualifies for the intset encoding.
fn integers(members: &[Vec<u8>]) -> Option<Vec<i64>> {
    if members.len() > INTEGERS_MAX {
        return None;
    }
    members.iter().map(|member| parse_i64(member)).collect()
}

fn set(members: &[Vec<u8>]) -> u64 {
    match integers(members) {
        Some(numbers) => {
            let width = numbers.iter().map(|number| width(*number)).max();
            OBJECT + allocated(8 + size(numbers.len()) * width.unwrap_or(2))
        }
        None => {
            let texts: u64 = members.iter().map(|member| text(member)).sum();
            OBJECT + TABLE + slots(members.len()) + texts + TABLE_ENTRY * size(members.len())
        }
    }
}

fn width(number: i64) -> u64 {
    match number {
        -32_768..=32_767 => 2,
        -2_147_483_648..=2_147_483_647 => 4,
        _ => 8,
    }
}

fn is_packed_hash(fields: &[Field]) -> bool {
    let is_short = |bytes: &Vec<u8>| bytes.len() <= PACKED_VALUE_BYTES_MAX;
    fields.len() <= PACKED_FIELDS_MAX
        && fields
            .iter()
            .all(|field| is_short(&field.name) && is_short(&field.value))
}

fn hash(fields: &[Field]) -> u64 {
    if is_packed_hash(fields) {
        let pairs = fields.iter();
        let bytes: u64 = pairs
            .map(|field| packed(&field.name) + packed(&field.value))
            .sum();
        return OBJECT + allocated(LISTPACK + bytes);
    }
    let texts: u64 = fields
        .iter()
        .map(|field| text(&field.name) + text(&field.value))
        .sum();
    OBJECT + TABLE + slots(fields.len()) + texts + TABLE_ENTRY * size(fields.len())
}

fn is_packed_sorted_set(members: &[(Vec<u8>, f64)]) -> bool {
    members.len() <= PACKED_ENTRIES_MAX
        && members
            .iter()
            .all(|(member, _)| member.len() <= PACKED_VALUE_BYTES_MAX)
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

fn sorted_set(members: &[(Vec<u8>, f64)]) -> u64 {
    if is_packed_sorted_set(members) {
        let pairs = members.iter();
        let bytes: u64 = pairs
            .map(|(member, score)| packed(member) + packed_score(*score))
            .sum();
        return OBJECT + allocated(LISTPACK + bytes);
    }
    let texts: u64 = members.iter().map(|(member, _)| text(member)).sum();
    let each = TABLE_ENTRY + SKIP_LIST_NODE;
    OBJECT + SORTED_SET + TABLE + slots(members.len()) + texts + each * size(members.len())
}

/// A stream with its tree of nodes, and each group with its trees of pending entries.
fn stream_bytes(stream: &Stream) -> u64 {
    const STRUCTURE: u64 = 80;
    const GROUP: u64 = 40;
    const CONSUMER: u64 = 24;
    const PENDING: u64 = 24;
    let blocks = stream.nodes.iter();
    let nodes: u64 = blocks
        .map(|(_, block)| allocated(size(block.bytes().len())))
        .sum();
    let mut groups = 0;
    for group in &stream.groups {
        // A pending entry is in both the group's and its consumer's radix tree.
        let all = group.pending.iter().map(|one| one.id);
        groups += GROUP + tree(all) + size(group.pending.len()) * PENDING;
        let mut of_consumers = vec![Vec::new(); group.consumers.len()];
        for one in &group.pending {
            if let Some(own) = of_consumers.get_mut(one.consumer) {
                own.push(one.id);
            }
        }
        for (consumer, own) in group.consumers.iter().zip(of_consumers) {
            groups += CONSUMER + size(consumer.name.len()) + tree(own.into_iter());
        }
    }
    let masters = stream.nodes.iter().map(|(master, _)| *master);
    OBJECT + STRUCTURE + tree(masters) + nodes + groups
}

/// Redis's estimate for a radix tree of ascending ids: a fixed size per node and per key.
fn tree(ids: impl Iterator<Item = StreamId>) -> u64 {
    const NODE: u64 = 244;
    const KEY: u64 = 16;
    let keys: Vec<u128> = ids
        .map(|id| u128::from(id.ms) << 64 | u128::from(id.sequence))
        .collect();
    size(keys.len()) * KEY + tree_nodes(&keys, 0) * NODE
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
            (key("set", Value::Set(texts(300))), 18_248),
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
