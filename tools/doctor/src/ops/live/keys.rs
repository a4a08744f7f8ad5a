//! Reads what the server has under some key names, and compares it with restored keys.

use holdfast_engine::digest::of_value;
use holdfast_engine::value::ValueRef;
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::restore;

use super::nodes::{Nodes, Request, is_about_key};
use super::server::Reply;
use crate::base::clock::now_ms;
use crate::encode::time_series::series_of;
use crate::model::{Key, Value, ValueBuilder, digest};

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
    let mut ask = |command: &[u8], names: &[&[u8]]| {
        let request = |name: &&[u8]| Request::new(name, &[&[command, name]]);
        let replies = nodes.exchange(database, &names.iter().map(request).collect::<Vec<_>>());
        let mut errors = replies.iter().filter_map(|reply| reply.as_ref().err());
        errors
            .find(|error| !is_about_key(error))
            .cloned()
            .map_or(Ok(replies), Err)
    };
    let counts = ask(b"EXISTS", names)?;
    let existing = names
        .iter()
        .zip(&counts)
        .filter(|(_, count)| matches!(count.as_deref(), Ok(b"1")));
    let existing: Vec<&[u8]> = existing.map(|(name, _)| *name).collect();
    let mut values = ask(b"DUMP", &existing)?
        .into_iter()
        .zip(ask(b"PEXPIRETIME", &existing)?);
    let live = |(name, count): (&&[u8], Reply)| match count {
        Ok(count) if count == b"1" => {
            let (payload, expiry) = values.next().expect("each existing key was read");
            decode(database, name, payload, expiry).unwrap_or_else(Live::Unreadable)
        }
        Ok(_) => Live::Absent,
        Err(error) => Live::Unknown(error),
    };
    Ok(names.iter().zip(counts).map(live).collect())
}

fn decode(database: u64, name: &[u8], payload: Reply, expiry: Reply) -> Result<Live, String> {
    let (payload, expiry, mut builder) = (payload?, expiry?, ValueBuilder::default());
    if payload.is_empty() {
        return Ok(Live::Absent);
    }
    restore(&payload, &mut builder).map_err(|error| error.to_string())?;
    let key = Key {
        database,
        name: name.to_vec(),
        expires_at_ms: parse_i64(&expiry).filter(|at| *at >= 0),
        idle_seconds: None,
        frequency: None,
        metadata: Vec::new(),
        value: builder.finish().ok_or("its value is empty")?,
    };
    Ok(Live::Present(Box::new(LiveKey {
        key,
        payload,
        expiry,
    })))
}

/// The key without its expired hash fields. `None` if nothing is left of it by now.
pub(crate) fn unexpired(mut key: Key) -> Option<Key> {
    let now_ms = now_ms();
    if let Value::Hash(fields) = &mut key.value {
        let is_past = |at: u64| i64::try_from(at).is_ok_and(|at| at <= now_ms);
        fields.retain(|field| !field.expires_at_ms.is_some_and(is_past));
        fields.first()?;
    }
    key.expires_at_ms
        .is_none_or(|at| at > now_ms)
        .then_some(key)
}

/// Whether two keys have the same value and TTL.
pub(crate) fn is_same(one: &Key, other: &Key) -> bool {
    // A time series has several encodings, and servers cut it into chunks differently.
    let of_series = |key: &Key| {
        let mut series = series_of(&key.value)?;
        // DUMP omits compaction rules.
        series.untie();
        Some((of_value(ValueRef::TimeSeries(&series)), key.expires_at_ms))
    };
    digest(one) == digest(other) || of_series(one).is_some_and(|one| Some(one) == of_series(other))
}
