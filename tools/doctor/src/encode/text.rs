//! Prints one key with its whole value in human-readable form.

use std::io::{self, Write};

use holdfast_engine::values::time_series::TimeSeries;
use holdfast_formats::rdb::ProducerState;

use super::commands::score_text;
use super::time_series::series_of;
use crate::base::report::printable;
use crate::model::{Entry, Group, Key, Stream, Value, document, entries};

/// Writes a key.
///
/// # Errors
/// If a write fails.
pub fn write_key(key: &Key, out: &mut dyn Write) -> io::Result<()> {
    let (name, database) = (printable(&key.name), key.database);
    let kind = key.value.type_name();
    write!(out, "key {name} of database {database}: {kind}")?;
    if let Some(at) = key.expires_at_ms {
        write!(out, ", expires at {at} ms")?;
    }
    if let Some(seconds) = key.idle_seconds {
        write!(out, ", idle for {seconds} s")?;
    }
    if let Some(frequency) = key.frequency {
        write!(out, ", access frequency {frequency}")?;
    }
    if key.is_blessed {
        write!(out, ", blessed")?;
    }
    writeln!(out)?;
    let expiry = |at: Option<u64>| at.map_or_default(|at| format!(" (expires at {at} ms)"));
    match key.value.bitmap_as_string().as_ref().unwrap_or(&key.value) {
        Value::String(bytes) => writeln!(out, "  {}", printable(bytes)),
        Value::List(elements) => elements
            .iter()
            .try_for_each(|element| writeln!(out, "  {}", printable(element))),
        Value::Set(members) => members.iter().try_for_each(|member| {
            let expires = expiry(member.expires_at_ms);
            writeln!(out, "  {}{expires}", printable(&member.name))
        }),
        Value::Hash(fields) => fields.iter().try_for_each(|field| {
            let expires = expiry(field.expires_at_ms);
            let (name, value) = (printable(&field.name), printable(&field.value));
            writeln!(out, "  {name}: {value}{expires}")
        }),
        Value::Zset(members) => members.iter().try_for_each(|(member, score)| {
            writeln!(out, "  {}: {}", printable(member), score_text(*score))
        }),
        Value::Stream(stream) => write_stream(stream, out),
        Value::Module { .. } if let Some(paths) = key.value.paths() => {
            paths.0.iter().try_for_each(|(path, fields)| {
                fields.iter().try_for_each(|(field, value)| {
                    let [path, field, value] = [path, field, value].map(|it| printable(it));
                    writeln!(out, "  {path} {field}: {value}")
                })
            })
        }
        Value::Module { payload, .. } => match series_of(&key.value) {
            Some(series) => write_series(&series, out),
            None => {
                let text = document::text_of(&key.value);
                writeln!(out, "  {}", printable(text.as_ref().unwrap_or(payload)))
            }
        },
    }
}

fn write_series(series: &TimeSeries, out: &mut dyn Write) -> io::Result<()> {
    for (name, value) in &series.labels {
        writeln!(out, "  label {}: {}", printable(name), printable(value))?;
    }
    for rule in series.rules() {
        let (name, duration_ms) = (rule.aggregator.name(), rule.buckets.duration_ms);
        let destination = printable(&rule.destination);
        writeln!(
            out,
            "  compacts into {destination}: {name} over {duration_ms} ms"
        )?;
    }
    let mut samples = series.range(0, u64::MAX);
    samples.try_for_each(|sample| writeln!(out, "  {}: {}", sample.ms, score_text(sample.value)))
}

fn write_stream(stream: &Stream, out: &mut dyn Write) -> io::Result<()> {
    for entry in entries(stream).map(Entry::shown) {
        writeln!(out, "  {}-{}", entry.id.ms, entry.id.sequence)?;
        for (field, value) in &entry.pairs {
            writeln!(out, "    {}: {}", printable(field), printable(value))?;
        }
    }
    let last = stream.meta.last_id;
    writeln!(out, "  last id {}-{}", last.ms, last.sequence)?;
    if let Some(state) = stream.producers.as_deref().and_then(ProducerState::parse) {
        let (count, seconds) = (state.ids_max, state.duration_seconds);
        writeln!(
            out,
            "  remembers {count} idempotent ids per producer for {seconds} s"
        )?;
        for (name, ids) in &state.producers {
            writeln!(out, "    producer {}", printable(name))?;
            for (id, entry) in ids {
                writeln!(out, "      {} added {entry}", printable(id))?;
            }
        }
    }
    stream
        .groups
        .iter()
        .try_for_each(|group| write_group(group, out))
}

fn write_group(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    let last = group.last_id;
    let name = printable(&group.name);
    writeln!(
        out,
        "  group {name}, delivered up to {}-{}",
        last.ms, last.sequence
    )?;
    for (index, consumer) in group.consumers.iter().enumerate() {
        let (name, seen_ms) = (printable(&consumer.name), consumer.seen_ms);
        if Some(index) == group.nobody() {
            writeln!(out, "    released by XNACK")?;
            for one in group.pending.iter().filter(|one| one.consumer == index) {
                writeln!(
                    out,
                    "      pending {}, delivered {} times",
                    one.id, one.deliveries
                )?;
            }
            continue;
        }
        writeln!(out, "    consumer {name}, seen at {seen_ms} ms")?;
        for one in group.pending.iter().filter(|one| one.consumer == index) {
            let (id, count, at) = (one.id, one.deliveries, one.delivered_ms);
            let (ms, sequence) = (id.ms, id.sequence);
            writeln!(
                out,
                "      pending {ms}-{sequence}, delivered {count} times, last at {at} ms"
            )?;
        }
    }
    Ok(())
}
