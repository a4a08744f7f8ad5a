//! DEBUG subcommands that show how single values are stored. They do not count as key accesses.

use std::fmt::Write as _;

use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::list::{ListValue, NodeBytes};
use holdfast_engine::{CommandError, Keyspace, number, saved};
use holdfast_formats::rdb::{Compression, DumpWriter};

use crate::client::session::Session;

/// The overhead of a DUMP payload: the type byte, the version and the checksum.
const PAYLOAD_FRAME_BYTES: usize = 11;

fn find<'c>(
    keyspace: &'c Keyspace,
    session: &Session,
    key: &[u8],
) -> Result<&'c Entry, CommandError> {
    let key = keyspace.key(key);
    keyspace
        .peek(session.database, key)
        .ok_or(CommandError::NoSuchKey)
}

/// DEBUG DIGEST-VALUE.
pub(super) fn digest_values(keyspace: &Keyspace, session: &mut Session, keys: &[&[u8]]) {
    session.out.reply.array(keys.len());
    for key in keys {
        let found = find(keyspace, session, key);
        let digest = found.map_or(Digest::default(), |entry| digest::of_value(entry.value()));
        session.out.reply.simple(digest.to_string());
    }
}

/// DEBUG OBJECT.
pub(super) fn object(
    keyspace: &Keyspace,
    session: &mut Session,
    key: &[u8],
) -> Result<(), CommandError> {
    // Show the key as stored, even if it has expired and has not been removed yet.
    let hashed = keyspace.key(key);
    let stored = keyspace.stored(session.database, hashed);
    if stored.is_none() {
        find(keyspace, session, key)?;
    }
    let entry = stored.ok_or(CommandError::NoSuchKey)?;
    keyspace.observe_all();
    let value = entry.value();
    let mut payload = DumpWriter::new(Compression::Lzf);
    saved::write_value(value, payload.value()).expect("writing to memory cannot fail");
    let serialized = payload.finish().len().saturating_sub(PAYLOAD_FRAME_BYTES);
    let clock = &keyspace.access;
    // Clients must not learn memory addresses. Show the key's hash, which is just as stable.
    let place = keyspace.key(key).place;
    let mut text = format!(
        "Value at:0x{:012x} refcount:1 encoding:{} serializedlength:{serialized} lru:{} lru_seconds_idle:{}",
        place.hash & 0xffff_ffff_ffff,
        value.shown_encoding(key, &keyspace.options),
        entry.access() & !Entry::BLESSED,
        if clock.policy.counts_uses() {
            0
        } else {
            clock.idle_seconds(entry)
        },
    );
    if let ValueRef::List(list) = value {
        describe_list(keyspace, list, &mut text);
    }
    session.out.reply.simple(text);
    Ok(())
}

fn describe_list(keyspace: &Keyspace, list: &ListValue, text: &mut String) {
    let (mut nodes, mut bytes) = (0_usize, 0);
    for node in list.nodes() {
        nodes += 1;
        bytes += match node {
            NodeBytes::Packed(block) => block.bytes().len(),
            NodeBytes::Plain(element) => element.len(),
        };
    }
    let mean = list.len() as f64 / nodes.max(1) as f64;
    let size_max = keyspace.encodings.list_max_listpack_size;
    write!(
        text,
        " ql_nodes:{nodes} ql_avg_node:{mean:.2} ql_listpack_max:{size_max} ql_compressed:0 ql_uncompressed_size:{bytes}"
    )
    .expect("writing to a string cannot fail");
}

/// DEBUG LISTPACK. Redis also prints the listpack to stdout; Holdfast only checks the encoding.
pub(super) fn listpack(
    keyspace: &Keyspace,
    session: &mut Session,
    key: &[u8],
) -> Result<(), CommandError> {
    if find(keyspace, session, key)?.value().encoding_name() != "listpack" {
        return Err(CommandError::NotAListpack);
    }
    session
        .out
        .reply
        .simple("Listpack structure printed on stdout");
    Ok(())
}

/// DEBUG HTSTATS.
pub(super) fn database_stats(
    keyspace: &Keyspace,
    session: &mut Session,
    number: &[u8],
) -> Result<(), CommandError> {
    let number = number::parse_i64(number).ok_or(CommandError::NotAnInteger)?;
    let database = u32::try_from(number)
        .ok()
        .filter(|&number| number < keyspace.databases_count())
        .map(DatabaseIndex)
        .ok_or(CommandError::DebugDatabase)?;
    keyspace.observe_all();
    let text = format!(
        "[Dictionary HT]\n{}[Expires HT]\n{}",
        table_text(keyspace.len(database)),
        table_text(keyspace.volatile_len(database))
    );
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

/// DEBUG HTSTATS-KEY.
pub(super) fn value_stats(
    keyspace: &Keyspace,
    session: &mut Session,
    key: &[u8],
) -> Result<(), CommandError> {
    let value = find(keyspace, session, key)?.value();
    let elements = match (value.encoding_name(), value) {
        ("hashtable", ValueRef::Hash(hash)) => hash.len(),
        ("hashtable", ValueRef::Set(set)) => set.len(),
        ("skiplist", ValueRef::SortedSet(set)) => set.len(),
        _ => return Err(CommandError::NotAHashTable),
    };
    session
        .out
        .reply
        .verbatim(*b"txt", table_text(elements).as_bytes());
    Ok(())
}

/// The part of Redis's hash table statistics that applies to a table without chaining.
fn table_text(elements: usize) -> String {
    let head = "Hash table 0 stats (main hash table):\n";
    if elements == 0 {
        return format!("{head}No stats available for empty dictionaries\n");
    }
    format!("{head} number of elements: {elements}\n")
}
