//! Reads what the server has under some key names, and compares keys.

use holdfast_engine::digest::{Digest, of_value};
use holdfast_engine::value::ValueRef;
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::restore;

use super::nodes::{Nodes, Request, is_about_key};
use super::server::Reply;
use crate::base::clock::now_ms;
use crate::encode::time_series::series_of;
use crate::model::{Key, Value, ValueBuilder, digest, document};

/// What the server has under a name.
pub(crate) enum Live {
    Absent,
    Present(Box<LiveKey>),
    /// It exists, but cannot be read for this reason.
    Unreadable(String),
    /// EXISTS got this error.
    Unknown(String),
}

pub(crate) struct LiveKey {
    pub(crate) key: Key,
    /// The replies to DUMP and PEXPIRETIME.
    pub(crate) payload: Vec<u8>,
    pub(crate) expiry: Vec<u8>,
}

/// Reads the keys of these names.
///
/// # Errors
/// One that is not about a single key.
pub(crate) fn read(
    nodes: &mut Nodes<'_>,
    database: u64,
    names: &[&[u8]],
) -> Result<Vec<Live>, String> {
    let counts = ask(nodes, database, b"EXISTS", names)?;
    let existing = names.iter().zip(&counts).filter(|(_, count)| exists(count));
    let existing: Vec<&[u8]> = existing.map(|(name, _)| *name).collect();
    let payloads = ask(nodes, database, b"DUMP", &existing)?;
    let mut values = payloads
        .into_iter()
        .zip(expiry_times(nodes, database, &existing)?);
    let live = |(name, count): (&&[u8], Reply)| match count {
        _ if exists(&count) => {
            let (payload, expiry) = values.next().expect("each existing key was read");
            decode(database, name, payload, expiry).unwrap_or_else(Live::Unreadable)
        }
        Ok(_) => Live::Absent,
        Err(error) => Live::Unknown(error),
    };
    Ok(names.iter().zip(counts).map(live).collect())
}

/// Sends a command for each name. Fails at an error that is not about a single key.
pub(crate) fn ask(
    nodes: &mut Nodes<'_>,
    database: u64,
    command: &[u8],
    names: &[&[u8]],
) -> Result<Vec<Reply>, String> {
    let request = |name: &&[u8]| Request::new(name, &[&[command, name]]);
    let replies = nodes.exchange(database, &names.iter().map(request).collect::<Vec<_>>());
    let mut errors = replies.iter().filter_map(|reply| reply.as_ref().err());
    let failure = errors.find(|error| !is_about_key(error)).cloned();
    failure.map_or(Ok(replies), Err)
}

/// Reads the reply to EXISTS.
pub(crate) fn exists(reply: &Reply) -> bool {
    matches!(reply.as_deref(), Ok(b"1"))
}

/// The replies to PEXPIRETIME. Redis 6 lacks it, so there they follow from PTTL and our own clock.
fn expiry_times(
    nodes: &mut Nodes<'_>,
    database: u64,
    names: &[&[u8]],
) -> Result<Vec<Reply>, String> {
    let times = ask(nodes, database, b"PEXPIRETIME", names)?;
    if !matches!(times.first(), Some(Err(error)) if error.starts_with("ERR unknown command")) {
        return Ok(times);
    }
    let absolute = |ttl: Vec<u8>| match parse_i64(&ttl) {
        Some(ttl_ms @ 0..) => ttl_ms.saturating_add(now_ms()).to_string().into_bytes(),
        _ => ttl,
    };
    let ttls = ask(nodes, database, b"PTTL", names)?;
    Ok(ttls.into_iter().map(|ttl| ttl.map(absolute)).collect())
}

fn decode(database: u64, name: &[u8], payload: Reply, expiry: Reply) -> Result<Live, String> {
    let (payload, expiry, mut builder) = (payload?, expiry?, ValueBuilder::default());
    if payload.is_empty() || expiry == b"-2" {
        return Ok(Live::Absent);
    }
    restore(&payload, &mut builder).map_err(|error| error.to_string())?;
    let key = Key {
        database,
        name: name.to_vec(),
        expires_at_ms: parse_i64(&expiry).filter(|at| *at >= 0),
        idle_seconds: None,
        frequency: None,
        is_blessed: false,
        metadata: Vec::new(),
        value: builder.finish().ok_or("its value is empty")?,
    };
    Ok(Live::Present(Box::new(LiveKey {
        key,
        payload,
        expiry,
    })))
}

/// The key without its expired fields or members. `None` if nothing is left of it by now.
pub(crate) fn unexpired(mut key: Key) -> Option<Key> {
    let now_ms = now_ms();
    let is_past = |at: u64| i64::try_from(at).is_ok_and(|at| at <= now_ms);
    if let Value::Hash(fields) = &mut key.value {
        fields.retain(|field| !field.expires_at_ms.is_some_and(is_past));
        fields.first()?;
    } else if let Value::Set(members) = &mut key.value {
        members.retain(|member| !member.expires_at_ms.is_some_and(is_past));
        members.first()?;
    }
    key.expires_at_ms
        .is_none_or(|at| at > now_ms)
        .then_some(key)
}

/// Whether two keys have the same value and TTL.
pub(crate) fn is_same(one: &Key, other: &Key) -> bool {
    Fingerprint::of(one) == Fingerprint::of(other)
}

/// Stands for a key's value and TTL, whatever their encoding.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fingerprint {
    /// Servers cut a time series into chunks differently, and DUMP omits its compaction rules.
    Series(Digest, Option<i64>),
    Other(u128),
}

impl Fingerprint {
    pub(crate) fn of(key: &Key) -> Self {
        let Some(mut series) = series_of(&key.value) else {
            return Self::Other(digest(&normalized(key.clone())));
        };
        series.untie();
        Self::Series(of_value(ValueRef::TimeSeries(&series)), key.expires_at_ms)
    }
}

/// Clears what reads change, and servers do not always replicate: the cached count of a
/// HyperLogLog, and the delivery counts of a stream. Sorts the members of JSON objects, which
/// RedisJSON reorders when it deletes one.
fn normalized(mut key: Key) -> Key {
    // DUMP does not show it.
    key.is_blessed = false;
    if let Some(sorted) = document::with_sorted_members(&key.value) {
        key.value = sorted;
    }
    match &mut key.value {
        Value::String(bytes) => {
            if let [b'H', b'Y', b'L', b'L', 0 | 1, 0, 0, 0, rest @ ..] = bytes.as_mut_slice()
                && let Some(cache) = rest.first_chunk_mut::<8>()
            {
                cache.fill(0);
            }
        }
        Value::Stream(stream) => {
            for pending in stream.groups.iter_mut().flat_map(|it| &mut it.pending) {
                pending.deliveries = 0;
            }
        }
        _ => {}
    }
    key
}
