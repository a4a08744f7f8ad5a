//! `inspect` for an RDB file: a summary or a key listing, in constant memory.
//!
//! A damaged file is shown up to the damage, which is then reported.

use std::io::Write;
use std::path::Path;

use holdfast_formats::FormatError;
use holdfast_formats::rdb::Dialect;
use serde::Serialize;

use super::diagnose;
use super::header::{HEADER_BYTES, Header};
use super::secrets::shown_value;
use super::stream::beginning;
use super::survey::{Depth, Survey, VisitedKey, survey};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Severity, UNKNOWN, printable};
use crate::base::stdio::note;
use crate::model::key_stats::{Form, KeyInfo, Overview, TypeTotals, put_key};
use crate::model::kind::of_code;

/// Lists the keys that `takes` accepts, in file order.
pub(crate) fn list_keys(
    path: &Path,
    takes: &dyn Fn(&KeyInfo<'_>) -> bool,
    form: Form,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Outcome, DoctorError> {
    let progress = Progress::of_file("Reading", path, interrupt)?;
    let mut failure = None;
    let surveyed = survey(path, Depth::Shallow, now_ms(), &progress, |met| {
        let key = seen(&met);
        if failure.is_none() && takes(&key) {
            failure = put_key(out, form, &key).err();
        }
    })?;
    if let Some(error) = failure {
        return Err(DoctorError::io("write to", "the output".as_ref())(error));
    }
    let error = surveyed.err().map(|broken| broken.error);
    Ok(Stop::of(path, error.as_ref(), interrupt)?.outcome())
}

/// What has ended an inspection early, if anything.
#[derive(Debug, Default, Serialize)]
pub(super) struct Stop {
    #[serde(skip_serializing_if = "Option::is_none")]
    damage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown: Option<String>,
}

impl Stop {
    /// Fails as `diagnose` does.
    pub(super) fn of(
        path: &Path,
        error: Option<&FormatError>,
        interrupt: &Interrupt,
    ) -> Result<Self, DoctorError> {
        let mut stop = Self::default();
        if let Some(error) = error {
            match diagnose(path, error, interrupt)? {
                Severity::Unknown => stop.unknown = Some(error.to_string()),
                _ => stop.damage = Some(error.to_string()),
            }
        }
        Ok(stop)
    }

    /// Also says it on standard error.
    pub(super) fn outcome(&self) -> Outcome {
        match (&self.damage, &self.unknown) {
            (Some(what), _) => note(&format!("the file is damaged: {what}")),
            (_, Some(what)) => note(&format!("the file is {UNKNOWN}: {what}")),
            _ => return Outcome::Good,
        }
        Outcome::Damaged
    }
}

/// Statistics of an RDB file.
#[derive(Debug, Serialize)]
pub struct Summary {
    header: String,
    aux: Vec<(String, String)>,
    functions: u64,
    modules: Vec<String>,
    #[serde(flatten)]
    overview: Overview,
    #[serde(flatten)]
    stop: Stop,
    /// A phrase for the output that says how sizes were measured.
    #[serde(skip)]
    place: &'static str,
}

/// Summarizes an RDB file.
///
/// # Errors
/// If the file cannot be read.
pub fn summarise(path: &Path, interrupt: &Interrupt) -> Result<Summary, DoctorError> {
    let progress = Progress::of_file("Reading", path, interrupt)?;
    let now_ms = now_ms();
    let mut summary = Summary {
        header: String::new(),
        aux: Vec::new(),
        functions: 0,
        modules: Vec::new(),
        overview: Overview::new(now_ms),
        stop: Stop::default(),
        place: "in the file",
    };
    let mut dialect = Dialect::Redis;
    let mut by_code: Vec<TypeTotals> = (0..=u8::MAX).map(|_| TypeTotals::default()).collect();
    let surveyed = survey(path, Depth::Shallow, now_ms, &progress, |met| {
        let key = seen(&met);
        dialect = met.dialect;
        summary.overview.add(&key);
        if let Some(sum) = by_code.get_mut(usize::from(met.key.type_code)) {
            sum.keys += 1;
            sum.bytes += key.bytes;
        }
    })?;
    summary.overview.finish();
    for (code, sum) in (0..=u8::MAX).zip(&by_code) {
        if sum.keys > 0 {
            let (kind, encoding) = of_code(code, dialect);
            summary.overview.add_to_type(kind, encoding, sum);
        }
    }
    match surveyed {
        Ok(survey) => summary.take(survey),
        Err(broken) => {
            summary.stop = Stop::of(path, Some(&broken.error), interrupt)?;
            let header = Header::parse(&beginning(path, HEADER_BYTES)?);
            summary.header = header.map_or_else(String::new, Header::text);
        }
    }
    Ok(summary)
}

/// Describes a key with its on-disk encoding and size.
fn seen<'k>(met: &VisitedKey<'k>) -> KeyInfo<'k> {
    let (kind, encoding) = of_code(met.key.type_code, met.dialect);
    KeyInfo {
        database: met.database,
        name: &met.key.key,
        kind,
        encoding,
        expires_at_ms: met.key.expires_at_ms,
        bytes: met.end - met.start,
        offset: Some(met.start),
    }
}

impl Summary {
    fn take(&mut self, survey: Survey) {
        self.header = survey.header.text();
        let text = |(name, value): &(Vec<u8>, Vec<u8>)| (printable(name), shown_value(name, value));
        self.aux = survey.aux.iter().map(text).collect();
        self.functions = survey.functions;
        self.modules = survey.modules.into_iter().collect();
    }

    /// Relabels the sizes for a DUMP payload, which was wrapped in a temporary RDB record.
    #[must_use]
    pub fn of_value(self) -> Self {
        Self {
            place: "as a record of an RDB file",
            ..self
        }
    }

    /// The outcome that determines the exit status.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        self.stop.outcome()
    }

    /// Writes the summary as human-readable text.
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> std::io::Result<()> {
        match self.header.is_empty() {
            true => writeln!(out, "no header of a known version")?,
            false => writeln!(out, "header: {}", self.header)?,
        }
        for (name, value) in &self.aux {
            writeln!(out, "  {name}: {value}")?;
        }
        writeln!(
            out,
            "keys: {}, {} with a TTL, {} expired; {} function libraries",
            self.overview.keys, self.overview.expiring, self.overview.expired, self.functions
        )?;
        for name in &self.modules {
            writeln!(out, "  module type {name}")?;
        }
        write!(out, "{}", self.overview.to_text(self.place))
    }
}
