//! The options with which a series is created or altered.

use crate::command::Argument;
use crate::error::TimeSeriesError;
use crate::number::{parse_f64, parse_i64};
use crate::values::time_series::{DuplicatePolicy, Label, Packing, Settings};

pub(super) const RETENTION: Argument = Argument::integer("retentionPeriod")
    .token("RETENTION")
    .optional();
pub(super) const ENCODING: Argument = Argument::one_of(
    "encoding",
    &[
        Argument::word("uncompressed", "UNCOMPRESSED"),
        Argument::word("compressed", "COMPRESSED"),
    ],
)
.token("ENCODING")
.optional();
pub(super) const CHUNK_SIZE: Argument = Argument::integer("size").token("CHUNK_SIZE").optional();
pub(super) const DUPLICATE_POLICY: Argument = Argument::one_of("policy", POLICIES)
    .token("DUPLICATE_POLICY")
    .optional();
pub(super) const ON_DUPLICATE: Argument = Argument::one_of("policy_ovr", POLICIES)
    .token("ON_DUPLICATE")
    .optional();
pub(super) const IGNORE: Argument = Argument::block(
    "ignore",
    &[
        Argument::integer("ignoreMaxTimeDiff"),
        Argument::double("ignoreMaxValDiff"),
    ],
)
.token("IGNORE")
.optional();
pub(super) const LABELS: Argument = Argument::block(
    "labels",
    &[Argument::string("label"), Argument::string("value")],
)
.token("LABELS")
.optional()
.multiple();

const POLICIES: &[Argument] = &[
    Argument::word("block", "BLOCK"),
    Argument::word("first", "FIRST"),
    Argument::word("last", "LAST"),
    Argument::word("min", "MIN"),
    Argument::word("max", "MAX"),
    Argument::word("sum", "SUM"),
];

/// The series options that the command gave.
#[derive(Clone, Debug, Default)]
pub(super) struct CreateOptions {
    retention_ms: Option<u64>,
    packing: Option<Packing>,
    chunk_bytes: Option<u32>,
    duplicates: Option<DuplicatePolicy>,
    ignored: Option<(u64, f64)>,
    labels: Option<Vec<Label>>,
}

impl CreateOptions {
    /// Parses the options after the positional arguments.
    pub(super) fn read(words: &[&[u8]]) -> Result<Self, TimeSeriesError> {
        let labels = behind(words, "LABELS").map(read_labels);
        let retention_ms = behind(words, "RETENTION").map(read_retention);
        let chunk_bytes = behind(words, "CHUNK_SIZE").map(read_chunk_bytes);
        let duplicates = behind(words, "DUPLICATE_POLICY").map(read_policy);
        let ignored = behind(words, "IGNORE").map(read_ignored);
        Ok(Self {
            labels: labels.transpose()?,
            retention_ms: retention_ms.transpose()?,
            chunk_bytes: chunk_bytes.transpose()?,
            packing: read_packing(words)?,
            duplicates: duplicates.transpose()?,
            ignored: ignored.transpose()?,
        })
    }

    /// Overrides only the settings that were given.
    pub(super) fn apply(&self, settings: &mut Settings) {
        settings.retention_ms = self.retention_ms.unwrap_or(settings.retention_ms);
        settings.chunk_bytes = self.chunk_bytes.unwrap_or(settings.chunk_bytes);
        settings.duplicates = self.duplicates.unwrap_or(settings.duplicates);
        if let Some((ms, difference)) = self.ignored {
            settings.ignored_ms = ms;
            settings.ignored_difference = difference;
        }
    }

    /// The settings of a new series.
    pub(super) fn settings(&self) -> Settings {
        let mut settings = Settings::default();
        self.apply(&mut settings);
        settings.packing = self.packing.unwrap_or_default();
        settings
    }

    /// Takes the labels, if LABELS was given.
    pub(super) fn take_labels(&mut self) -> Option<Vec<Label>> {
        self.labels.take()
    }
}

/// Parses ON_DUPLICATE, which overrides the duplicate policy for one sample.
pub(super) fn read_on_duplicate(
    words: &[&[u8]],
) -> Result<Option<DuplicatePolicy>, TimeSeriesError> {
    let policy = behind(words, "ON_DUPLICATE").map(read_policy);
    policy.transpose()
}

/// The unparsed value of the TIMESTAMP option.
pub(super) fn read_timestamp<'w>(words: &[&'w [u8]]) -> Result<Option<&'w [u8]>, TimeSeriesError> {
    let time = behind(words, "TIMESTAMP").map(<[&[u8]]>::first);
    time.map(|time| time.copied().ok_or(TimeSeriesError::Timestamp))
        .transpose()
}

/// The arguments after the first occurrence of the keyword `name`.
///
/// As in RedisTimeSeries, an option is recognized anywhere, even after `LABELS`, where some clients
/// put options. Unknown arguments are ignored.
fn behind<'s, 'w>(words: &'s [&'w [u8]], name: &str) -> Option<&'s [&'w [u8]]> {
    let is_name = |word: &&[u8]| word.eq_ignore_ascii_case(name.as_bytes());
    let at = words.iter().position(is_name)?;
    words.get(at + 1..)
}

/// `ENCODING` overrides the legacy bare keywords. Of those, `UNCOMPRESSED` overrides `COMPRESSED`.
fn read_packing(words: &[&[u8]]) -> Result<Option<Packing>, TimeSeriesError> {
    if let Some(rest) = behind(words, "ENCODING") {
        let name = rest.first().map(|name| name.to_ascii_lowercase());
        return match name.as_deref() {
            Some(b"uncompressed") => Ok(Some(Packing::Plain)),
            Some(b"compressed") => Ok(Some(Packing::Compressed)),
            _ => Err(TimeSeriesError::Encoding),
        };
    }
    Ok(behind(words, "UNCOMPRESSED").map(|_| Packing::Plain))
}

fn first_integer(words: &[&[u8]]) -> Option<i64> {
    words.first().and_then(|word| parse_i64(word))
}

fn read_retention(words: &[&[u8]]) -> Result<u64, TimeSeriesError> {
    let retention = first_integer(words).and_then(|ms| u64::try_from(ms).ok());
    retention.ok_or(TimeSeriesError::Retention)
}

fn read_chunk_bytes(words: &[&[u8]]) -> Result<u32, TimeSeriesError> {
    let size = first_integer(words).ok_or(TimeSeriesError::ChunkSize)?;
    let is_valid = Settings::CHUNK_BYTES_RANGE.contains(&size) && size % 8 == 0;
    let size = u32::try_from(size).ok().filter(|_| is_valid);
    size.ok_or(TimeSeriesError::ChunkSizeRange)
}

fn read_policy(words: &[&[u8]]) -> Result<DuplicatePolicy, TimeSeriesError> {
    let name = words.first().ok_or(TimeSeriesError::PolicyMissing)?;
    DuplicatePolicy::parse(name).ok_or(TimeSeriesError::Policy)
}

fn read_ignored(words: &[&[u8]]) -> Result<(u64, f64), TimeSeriesError> {
    let difference = words.get(1).and_then(|word| parse_f64(word));
    let (Some(ms), Some(difference)) = (first_integer(words), difference) else {
        return Err(TimeSeriesError::Ignore);
    };
    match u64::try_from(ms) {
        Ok(ms) if difference >= 0.0 => Ok((ms, difference)),
        _ => Err(TimeSeriesError::IgnoreNegative),
    }
}

/// Parses all remaining arguments as labels, ignoring a final name without a value. As in
/// RedisTimeSeries, options among them also become labels, so a label named `retention` is kept.
fn read_labels(words: &[&[u8]]) -> Result<Vec<Label>, TimeSeriesError> {
    let (pairs, _) = words.as_chunks::<2>();
    let is_value =
        |value: &[u8]| !value.is_empty() && !value.iter().any(|byte| b"(),".contains(byte));
    let is_sound = |[name, value]: &[&[u8]; 2]| !name.is_empty() && is_value(value);
    if !pairs.iter().all(is_sound) {
        return Err(TimeSeriesError::Labels);
    }
    let labels = pairs.iter();
    Ok(labels
        .map(|[name, value]| (Box::from(*name), Box::from(*value)))
        .collect())
}
