//! Collects the intact records of a damaged file for `repair`, one range at a time.
//!
//! Verified ranges are read first, because their keys train the profile used to judge the other
//! ranges. Damage in one range never counts against another.

use super::blocks::RangeFacts;
use super::findings::Findings;
use super::header::Header;
use super::key_profile::Profile;
use super::stream::Source;
use super::suspect_keys::{self, Doubt, EVERYWHERE};
use super::walk::{Assumed, RestOfFile, Walk};
use crate::base::error::DoctorError;
use crate::base::progress::Progress;

/// A damaged file and the facts that apply to all its ranges.
pub(crate) struct Collector<'c> {
    pub(crate) source: Source<'c>,
    /// The file without the corrections of `source`.
    pub(crate) bytes: &'c [u8],
    pub(crate) size: u64,
    pub(crate) header: Header,
    /// The header is the file's own, not a guess.
    pub(crate) has_header: bool,
    /// The checksum matches, so any invalid data came from the writer.
    pub(crate) is_as_written: bool,
    /// The checksum mismatch is the only sign of damage.
    pub(crate) is_sum_wrong: bool,
    /// The strict reader failed with an unexpected end of file.
    pub(crate) is_short: bool,
    /// The file has block checksums, which locate the damage.
    pub(crate) has_marks: bool,
    /// The likely database of keys that precede every SELECTDB.
    pub(crate) first_database: u64,
    pub(crate) progress: &'c Progress,
}

/// The combined findings of all ranges.
#[derive(Debug, Default)]
pub(crate) struct Collected {
    pub(crate) findings: Findings,
    /// Why all keys are suspect, if they are.
    pub(crate) doubt: Option<String>,
}

impl Collected {
    /// Makes all keys suspect if there is a `reason`.
    pub(crate) fn doubted(mut self, reason: Option<&str>) -> Self {
        if let Some(reason) = reason {
            self.findings.suspect(EVERYWHERE, Doubt::Checksum);
            self.doubt = Some(reason.to_owned());
        }
        self
    }
}

impl Collector<'_> {
    /// Walks each range of the file and combines the findings.
    pub(crate) fn collect(&self, stretches: &[RangeFacts]) -> Result<Collected, DoctorError> {
        let mut others = RestOfFile::default();
        let mut profile = Profile::default();
        // The total of the RESIZEDB hints, used if a range has no key count from a block mark.
        let mut announced = 0u64;
        let mut whole = Vec::new();
        // The database selected at the end of an intact range is more reliable than the next mark.
        let mut selected = None;
        for known in stretches {
            if !known.is_whole {
                selected = None;
                continue;
            }
            let database = selected.or(known.database).unwrap_or(0);
            let walk = Walk::new(self, &known.part, database, profile, &others)?;
            let mut findings = walk.run(Assumed::AsWritten)?;
            profile = std::mem::take(&mut findings.profile);
            announced = announced.saturating_add(findings.announced);
            findings.announced = findings.found;
            selected = Some(findings.last_database);
            others.take(&mut findings);
            whole.push(findings);
        }
        let mut whole = whole.into_iter();
        let mut collected = Collected::default();
        let all = &mut collected.findings;
        let mut is_counted = true;
        selected = None;
        for known in stretches {
            let found = if known.is_whole { whole.next() } else { None };
            let findings = match found {
                Some(findings) => findings,
                None => {
                    let database = selected.or(known.database).unwrap_or(all.last_database);
                    let (mut findings, doubt) =
                        self.doubtful(known, database, &profile, &others)?;
                    collected.doubt = doubt;
                    is_counted &= known.keys.is_some() || findings.is_bare_end();
                    others.take(&mut findings);
                    findings
                }
            };
            selected = known.is_whole.then_some(findings.last_database);
            all.add(findings, self.header.dialect);
        }
        if self.has_marks && !(is_counted && all.has_end_mark) {
            all.is_loss_unknown &= announced == 0;
            all.announced = announced.max(all.found);
        }
        // Databases ascend, so a lost selector was lower than all others.
        if others.databases.iter().all(|it| *it > self.first_database) {
            for piece in all.pieces.iter_mut().filter(|piece| piece.database == 0) {
                piece.database = self.first_database;
            }
        }
        Ok(collected)
    }

    /// Walks a damaged range. Also returns the reason if all its keys are suspect.
    fn doubtful(
        &self,
        known: &RangeFacts,
        database: u64,
        profile: &Profile,
        others: &RestOfFile,
    ) -> Result<(Findings, Option<String>), DoctorError> {
        let walk = |assumed| {
            let walk = Walk::new(self, &known.part, database, profile.clone(), others)?;
            let mut findings = walk.run(assumed)?;
            if let Some(keys) = known.keys {
                findings.announced = keys;
                findings.is_loss_unknown = false;
            }
            Ok::<_, DoctorError>(findings)
        };
        if self.is_as_written {
            return Ok((walk(Assumed::AsWritten)?, None));
        }
        let mut findings = walk(Assumed::Damaged)?;
        let is_last = known.part.end == self.size;
        // A corrupt length can also run past the end of the file, but then records lead to the end mark.
        if self.is_short
            && is_last
            && (findings.damages.is_empty() || !findings.reaches_the_end(self.size))
        {
            drop(findings);
            return Ok((walk(Assumed::Cut)?, None));
        }
        let doubt = if self.has_marks && (findings.has_end_mark || !is_last) {
            // Unlike truncation, corruption may have changed any key in the block undetectably.
            findings.suspect(EVERYWHERE, Doubt::Checksum);
            None
        } else if self.is_sum_wrong && findings.damages.is_empty() {
            suspect_keys::locate(&mut findings)
        } else {
            suspect_keys::spread(&mut findings, self.bytes)
        };
        Ok((findings, doubt.filter(|_| !self.has_marks)))
    }
}
