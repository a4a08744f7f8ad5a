//! Verifies every file of an archive, and each link between two of them.

use std::path::PathBuf;

use super::chain::{Chain, number_of};
use super::file::Summary;
use super::root::{self, Manifest};
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, KeyName, Report, Severity, shown_path};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::MANIFEST_NAME;
use crate::inputs::backup::store::{ENCRYPTED_SUFFIX, Store};

const INTACT: &str = "an intact file";

pub(crate) fn check(store: &dyn Store, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    let mut checker = Checker {
        store,
        progress: Progress::of_entries("Checking", interrupt),
        findings: Vec::new(),
        files_count: 0,
        entries_count: 0,
    };
    checker.note_damage(root::exists(store))?;
    let chains = Chain::all(store)?;
    if !chains.is_empty() {
        checker.note_damage(read_manifest(store))?;
    }
    for chain in &chains {
        checker.check_names(chain)?;
        checker.check_files(chain)?;
    }
    let (streams, files, entries) = (chains.len(), checker.files_count, checker.entries_count);
    let kind =
        format!("a journal archive (streams: {streams}, files: {files}, entries: {entries})");
    let mut report = Report::new(store.location(), kind);
    report.counts_keys = false;
    // A report keeps only its first findings, and years of warnings must not hide damage.
    checker
        .findings
        .sort_by_key(|finding| finding.severity != Severity::Damage);
    for finding in checker.findings {
        report.add(finding);
    }
    Ok(report)
}

fn read_manifest(store: &dyn Store) -> Result<Manifest, BackupError> {
    let path = store.path_of(MANIFEST_NAME);
    let (bytes, _) = store
        .get(MANIFEST_NAME)?
        .ok_or(BackupError::Missing { path })?;
    Manifest::parse(&bytes).ok_or_else(|| root::wrong_checksum(store, MANIFEST_NAME))
}

struct Checker<'s> {
    store: &'s dyn Store,
    progress: Progress,
    findings: Vec<Finding>,
    files_count: u64,
    entries_count: u64,
}

impl Checker<'_> {
    /// A query by wildcard would count the entries of a stray copy twice.
    fn check_names(&mut self, chain: &Chain<'_>) -> Result<(), DoctorError> {
        let suffix = self.store.keys().map_or("", |_| ENCRYPTED_SUFFIX);
        for listed in self.store.list_as_stored(&chain.folder())? {
            if listed
                .name
                .strip_suffix(suffix)
                .and_then(number_of)
                .is_none()
            {
                let path = self.store.location().join(chain.folder()).join(listed.name);
                self.add(
                    Severity::Warning,
                    path,
                    "only the stream's numbered files",
                    "another file".to_owned(),
                );
            }
        }
        Ok(())
    }

    fn check_files(&mut self, chain: &Chain<'_>) -> Result<(), DoctorError> {
        let (numbers, first_finding) = (chain.numbers()?, self.findings.len());
        let (mut number, mut previous) = (1, None::<Summary>);
        while let Some(&listed) = numbers.get(numbers.partition_point(|it| *it < number)) {
            self.progress.at(self.entries_count)?;
            // A listing can omit a file that was created meanwhile, so only a read proves a gap.
            match chain.load(number) {
                Err(BackupError::Missing { path }) if listed > number + 1 => {
                    number = listed - 1;
                    let found = format!(
                        "that it and all files up to {} are missing",
                        shown_path(&chain.path(number))
                    );
                    self.add(Severity::Damage, path, INTACT, found);
                }
                loaded => {
                    if let Some(file) = self.note_damage(loaded)? {
                        self.check_header(chain, previous.as_ref(), &file.summary)?;
                        previous = Some(file.summary);
                    }
                }
            }
            number += 1;
        }
        let database = chain.database;
        let key = previous.map(|Summary { key, .. }| KeyName { database, key });
        for finding in &mut self.findings[first_finding..] {
            finding.keys.extend(key.clone());
        }
        Ok(())
    }

    fn check_header(
        &mut self,
        chain: &Chain<'_>,
        previous: Option<&Summary>,
        file: &Summary,
    ) -> Result<(), DoctorError> {
        self.files_count += 1;
        self.entries_count += file.entries_count;
        if let Some(loss) = file.loss() {
            self.add(
                Severity::Warning,
                chain.path(file.number),
                "every entry of the stream",
                loss,
            );
        }
        let counted_before = match previous.filter(|previous| previous.number + 1 == file.number) {
            Some(previous) => self
                .note_damage(chain.verify_link(previous, file))?
                .map(|()| previous.header.counted),
            None => (file.number == 1).then_some(0),
        };
        if let Some((before, lost)) = counted_before.zip(file.header.lost) {
            let expected = file
                .header
                .counted
                .saturating_sub(before)
                .saturating_sub(lost);
            if expected != file.entries_count {
                let (expected, found) = (
                    format!("{expected} entries"),
                    file.entries_count.to_string(),
                );
                self.add(Severity::Damage, chain.path(file.number), &expected, found);
            }
        }
        Ok(())
    }

    /// Turns a missing or damaged file into a finding.
    fn note_damage<T>(&mut self, result: Result<T, BackupError>) -> Result<Option<T>, DoctorError> {
        let (path, found) = match result {
            Err(BackupError::Missing { path }) => (path, "that it is missing".to_owned()),
            Err(BackupError::Damaged { path, what }) => (path, format!("damage: {what}")),
            other => return Ok(Some(other?)),
        };
        self.add(Severity::Damage, path, INTACT, found);
        Ok(None)
    }

    fn add(&mut self, severity: Severity, file: PathBuf, expected: &str, found: String) {
        self.findings.push(Finding {
            file,
            offset: 0,
            end: None,
            severity,
            expected: expected.to_owned(),
            found,
            keys: Vec::new(),
        });
    }
}
