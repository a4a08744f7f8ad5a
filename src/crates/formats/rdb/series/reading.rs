//! Reads a series: first its metadata, then its samples one by one.

use super::super::module_values::ModuleReader;
use super::super::part::Refused;
use super::chunk::{self, Take};
use super::{
    AGGREGATORS, BROKEN, DUPLICATES, SeriesHead, SeriesMemory, SeriesRule, SeriesSample,
    VERSION_MAX, name_of,
};

/// Bytes of a sample that is not compressed.
const SAMPLE_BYTES: u64 = 16;
/// The option flag for uncompressed samples.
const PLAIN: u64 = 1;

/// Reads the samples of a series whose metadata has been read.
#[derive(Debug)]
pub struct SeriesReader<'a> {
    values: ModuleReader<'a>,
    version: u16,
    is_compressed: bool,
}

/// Whether the payload has the source key field. Release 1.4.4 wrote version 2 without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Said,
    Unsaid,
}

impl<'a> SeriesReader<'a> {
    /// Reads a series' metadata, and returns it with a reader for the samples.
    ///
    /// # Errors
    /// If the version is too new, the payload is malformed, or a rule has an unknown aggregator.
    pub fn open(version: u16, payload: &'a [u8]) -> Result<(SeriesHead, Self), Refused> {
        if version > VERSION_MAX {
            return Err(Refused(
                "a time series of a later version of Redis's module",
            ));
        }
        let open = |source| {
            let mut reader = Self {
                values: ModuleReader::new(payload),
                version,
                is_compressed: false,
            };
            let head = reader.head(source)?;
            reader.is_compressed = head.is_compressed;
            Ok((head, reader))
        };
        match open(Source::Said) {
            Err(BROKEN) if version == 2 => open(Source::Unsaid),
            opened => opened,
        }
    }

    /// Passes each sample to `take`, in timestamp order.
    ///
    /// # Errors
    /// If the samples are malformed or out of order, or `take` rejects one.
    pub fn for_each(
        mut self,
        mut take: impl FnMut(SeriesSample) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        let mut last_ms = None;
        let mut take_later = |sample: SeriesSample| {
            if last_ms.is_some_and(|last_ms| sample.ms <= last_ms) {
                return Err(Refused("a time series with samples out of order"));
            }
            last_ms = Some(sample.ms);
            take(sample)
        };
        let count = self.values.unsigned().ok_or(BROKEN)?;
        for _ in 0..count {
            self.part(&mut take_later)?;
        }
        self.values.finish().ok_or(BROKEN)
    }

    /// A chunk, or a sample in versions without chunks.
    fn part(&mut self, take: &mut Take<'_>) -> Result<(), Refused> {
        if self.version < 2 {
            let ms = self.values.unsigned().ok_or(BROKEN)?;
            let value = self.values.double().ok_or(BROKEN)?;
            take(SeriesSample { ms, value })
        } else if self.is_compressed {
            chunk::read_packed(&mut self.values, take)
        } else {
            chunk::read_plain(&mut self.values, take)
        }
    }

    fn head(&mut self, source: Source) -> Result<SeriesHead, Refused> {
        let mut head = self.settings(source).ok_or(BROKEN)?;
        for _ in 0..self.values.unsigned().ok_or(BROKEN)? {
            head.rules.push(self.rule()?);
        }
        Ok(head)
    }

    /// Reads an integer field that was added in `version`. Returns 0 for older payloads.
    fn since(&mut self, version: u16) -> Option<u64> {
        if self.version < version {
            return Some(0);
        }
        self.values.unsigned()
    }

    fn settings(&mut self, source: Source) -> Option<SeriesHead> {
        let _key = self.values.string()?;
        let mut head = SeriesHead {
            retention_ms: self.values.unsigned()?,
            chunk_bytes: self.values.unsigned()?,
            ..SeriesHead::default()
        };
        if self.version < 2 {
            head.chunk_bytes = head.chunk_bytes.saturating_mul(SAMPLE_BYTES);
        }
        head.is_compressed = self.version > 0 && self.values.unsigned()? & PLAIN == 0;
        if self.version >= 2 {
            let _last = (self.values.unsigned()?, self.values.double()?);
            let _samples = self.values.unsigned()?;
        }
        head.duplicates = match self.since(3)? {
            0 => None,
            number => Some(name_of(&DUPLICATES, number)?),
        };
        if source == Source::Said {
            head.source = match self.since(2)? {
                0 => None,
                1 => Some(self.values.string()?),
                _ => return None,
            };
        }
        if self.version >= 8 {
            head.ignored_ms = self.values.unsigned()?;
            head.ignored_difference = self.values.double()?;
        }
        for _ in 0..self.values.unsigned()? {
            let label = (self.values.string()?, self.values.string()?);
            head.labels.push(label);
        }
        Some(head)
    }

    fn rule(&mut self) -> Result<SeriesRule, Refused> {
        let (destination, duration_ms, align_ms, number) = self.rule_terms().ok_or(BROKEN)?;
        let aggregator = name_of(&AGGREGATORS, number).ok_or(Refused(
            "a time series compaction rule with an unknown aggregator",
        ))?;
        let bucket_ms = self.since(1).ok_or(BROKEN)?;
        self.since(9).ok_or(BROKEN)?;
        let memory =
            SeriesMemory::read(aggregator, self.version, &mut self.values).ok_or(BROKEN)?;
        Ok(SeriesRule {
            destination,
            aggregator,
            duration_ms,
            align_ms,
            bucket_ms: (bucket_ms != u64::MAX).then_some(bucket_ms),
            memory,
        })
    }

    fn rule_terms(&mut self) -> Option<(Vec<u8>, u64, u64, u64)> {
        let destination = self.values.string()?;
        let duration_ms = self.values.unsigned().filter(|&duration| duration > 0)?;
        let align_ms = self.since(6)?;
        Some((destination, duration_ms, align_ms, self.values.unsigned()?))
    }
}
