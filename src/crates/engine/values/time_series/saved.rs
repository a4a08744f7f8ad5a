//! Holdfast's own RDB record for time series. It uses the type name of `RedisTimeSeries` with a
//! version unknown to that module, which therefore rejects it. Snapshots use this record because
//! all nodes need the same chunk boundaries and rule state. `stock` has the format for other
//! servers.
//!
//! Input is untrusted. Loading preserves chunk boundaries.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_formats::rdb::{ModuleReader, ModuleWriter, Refused, module_id, module_version};

use super::chunk::Chunk;
use super::compressed::Compressed;
use super::{Aggregator, Buckets, DuplicatePolicy, Packing, Rule, Sample, Settings, TimeSeries};

/// The chunk encodings.
const PLAIN: u64 = 0;
const COMPRESSED: u64 = 1;

impl TimeSeries {
    /// The module type's id, with a version of our own.
    pub const MODULE_ID: u64 = module_id(*b"TSDB-TYPE", 1000);

    /// Encodes the series as Holdfast's own record.
    pub fn to_record(&self) -> Vec<u8> {
        let mut writer = ModuleWriter::default();
        write_settings(&mut writer, &self.settings);
        writer.unsigned(self.labels.len() as u64);
        for (name, value) in &self.labels {
            writer.string(name);
            writer.string(value);
        }
        writer.unsigned(u64::from(self.source.is_some()));
        writer.string(self.source.as_deref().unwrap_or_default());
        writer.unsigned(self.rules.len() as u64);
        for rule in &self.rules {
            writer.string(&rule.destination);
            writer.string(rule.aggregator.name().as_bytes());
            writer.unsigned(rule.buckets.duration_ms);
            writer.unsigned(rule.buckets.align_ms);
            let (first, latest) = rule.seen.unwrap_or_default();
            writer.unsigned(u64::from(rule.seen.is_some()));
            writer.unsigned(first);
            writer.unsigned(latest);
        }
        writer.unsigned(self.chunks.len() as u64);
        self.chunks
            .iter()
            .for_each(|chunk| write_chunk(&mut writer, chunk));
        writer.finish()
    }

    /// Decodes a module record in the Holdfast or `RedisTimeSeries` format. `None` if it has
    /// another module type.
    ///
    /// # Errors
    /// The record is damaged, or of a version that is not known.
    pub fn of_module(id: u64, record: &[u8]) -> Result<Option<Self>, Refused> {
        if id == Self::MODULE_ID {
            let series = Self::from_record(record);
            let series = series.ok_or(Refused("an inconsistent time series"))?;
            return Ok(Some(series));
        }
        let version = module_version(id, *b"TSDB-TYPE");
        version
            .map(|version| Self::from_stock(version, record))
            .transpose()
    }

    /// Decodes Holdfast's own record. `None` if it is invalid.
    pub fn from_record(record: &[u8]) -> Option<Self> {
        let mut reader = ModuleReader::new(record);
        let mut series = Self::new(read_settings(&mut reader)?, Vec::new());
        for _ in 0..reader.unsigned()? {
            let label = (reader.string()?.into(), reader.string()?.into());
            series.labels.push(label);
        }
        let has_source = reader.unsigned()? == 1;
        let source = reader.string()?;
        series.source = has_source.then(|| source.into());
        for _ in 0..reader.unsigned()? {
            series.rules.push(read_rule(&mut reader)?);
        }
        let mut before = None;
        let mut chunks = VecDeque::new();
        for _ in 0..reader.unsigned()? {
            let chunk = read_chunk(&mut reader)?;
            if before.is_some_and(|before| chunk.first().ms <= before) {
                return None;
            }
            before = Some(chunk.last().ms);
            series.len += chunk.len();
            chunks.push_back(Arc::new(chunk));
        }
        reader.finish()?;
        series.last = chunks.back().map(|chunk| chunk.last());
        series.chunks = chunks;
        Some(series)
    }
}

fn write_settings(writer: &mut ModuleWriter, settings: &Settings) {
    writer.unsigned(settings.retention_ms);
    writer.unsigned(settings.chunk_bytes.into());
    writer.unsigned(match settings.packing {
        Packing::Plain => PLAIN,
        Packing::Compressed => COMPRESSED,
    });
    writer.string(settings.duplicates.name().as_bytes());
    writer.unsigned(settings.ignored_ms);
    writer.double(settings.ignored_difference);
}

fn read_settings(reader: &mut ModuleReader<'_>) -> Option<Settings> {
    let retention_ms = reader.unsigned()?;
    let chunk_bytes = u32::try_from(reader.unsigned()?).ok()?;
    let packing = match reader.unsigned()? {
        PLAIN => Packing::Plain,
        COMPRESSED => Packing::Compressed,
        _ => return None,
    };
    let duplicates = DuplicatePolicy::parse(&reader.string()?)?;
    let is_chunk = Settings::CHUNK_BYTES_RANGE.contains(&i64::from(chunk_bytes));
    is_chunk.then_some(Settings {
        retention_ms,
        chunk_bytes,
        packing,
        duplicates,
        ignored_ms: reader.unsigned()?,
        ignored_difference: reader.double()?,
    })
}

fn read_rule(reader: &mut ModuleReader<'_>) -> Option<Rule> {
    let destination = reader.string()?.into();
    let aggregator = Aggregator::parse(&reader.string()?)?;
    let buckets = Buckets {
        duration_ms: reader.unsigned()?,
        align_ms: reader.unsigned()?,
    };
    if buckets.duration_ms == 0 {
        return None;
    }
    let has_seen = reader.unsigned()? == 1;
    let seen = (reader.unsigned()?, reader.unsigned()?);
    let mut rule = Rule::new(destination, aggregator, buckets);
    rule.seen = has_seen.then_some(seen);
    Some(rule)
}

fn write_chunk(writer: &mut ModuleWriter, chunk: &Chunk) {
    match chunk {
        Chunk::Plain(samples) => {
            writer.unsigned(PLAIN);
            let bytes = samples
                .iter()
                .flat_map(|sample| [sample.ms.to_le_bytes(), sample.value.to_le_bytes()]);
            writer.string(&bytes.flatten().collect::<Vec<u8>>());
        }
        Chunk::Compressed(samples) => {
            writer.unsigned(COMPRESSED);
            writer.unsigned(samples.len().into());
            writer.unsigned(samples.first().ms);
            writer.double(samples.first().value);
            writer.string(samples.bits());
        }
    }
}

fn read_chunk(reader: &mut ModuleReader<'_>) -> Option<Chunk> {
    match reader.unsigned()? {
        PLAIN => {
            let bytes = reader.string()?;
            let (numbers, rest) = bytes.as_chunks::<8>();
            let (pairs, half) = numbers.as_chunks::<2>();
            let samples: Vec<Sample> = pairs
                .iter()
                .map(|[ms, value]| Sample {
                    ms: u64::from_le_bytes(*ms),
                    value: f64::from_le_bytes(*value),
                })
                .collect();
            let rise = samples.is_sorted_by(|one, next| one.ms < next.ms);
            let is_sound = rest.is_empty() && half.is_empty() && rise && !samples.is_empty();
            is_sound.then_some(Chunk::Plain(samples))
        }
        COMPRESSED => {
            let len = u32::try_from(reader.unsigned()?).ok()?;
            let first = Sample {
                ms: reader.unsigned()?,
                value: reader.double()?,
            };
            let bits = reader.string()?;
            Compressed::from_bits(first, len, &bits).map(Chunk::Compressed)
        }
        _ => None,
    }
}
