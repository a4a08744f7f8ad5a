//! One run of `journal archive`: finds the streams, archives each, and reports.

mod adoption;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_engine::{ledger, pattern};
use holdfast_formats::rdb::StreamId;

pub(crate) use super::admission::OnOtherOwner;
use super::archiver::Archiver;
use super::client::Client;
use super::destination::Destination;
use super::error::JournalError;
use super::listing::{self, Listing};
pub(crate) use super::mark::Trim;
use super::state::State;
use super::{admission, gone, original};
use crate::base::outcome::Outcome;
use crate::base::report::printable;
use crate::base::stdio::{note, print};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::{self, Access};
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::root::{self, Manifest};
use crate::ops::live::server::Endpoint;

const PROGRESS_PERIOD: Duration = Duration::from_secs(2);
/// S3 counts as down when this many streams have failed on it, with no new file in between.
const STORE_FAILURES_MAX: usize = 2;

pub(crate) struct Options {
    pub(crate) to: PathBuf,
    pub(crate) access: Access,
    /// Their fingerprints.
    pub(crate) dropped_recipients: Vec<String>,
    pub(crate) patterns: Vec<Vec<u8>>,
    pub(crate) older_than: Duration,
    pub(crate) file_bytes: usize,
    pub(crate) trim: Trim,
    pub(crate) on_mismatch: OnMismatch,
    pub(crate) on_other_owner: OnOtherOwner,
}

/// What to do if the file after a stream's mark holds other entries than the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnMismatch {
    Refuse,
    Rewind,
    AcceptGap,
}

pub(crate) fn archive(endpoint: &Endpoint, options: &Options) -> Result<Outcome, JournalError> {
    let destination = Destination::open(options)?;
    let exists = root::exists(&*destination.store)?;
    let database = endpoint.address().database.unwrap_or(0);
    let mut client = Client::new(endpoint, database, &options.access.interrupt);
    let due = last_due_id(client.time()?, options.older_than);
    // Listed before the scan, so that a stream that another run has just begun does not seem gone.
    let (manifest, listing) = match exists {
        true => (
            destination.manifest()?.0,
            listing::read(&*destination.store)?,
        ),
        false => (None, Listing::new()),
    };
    let mut run = Run {
        client,
        destination: &destination,
        options,
        manifest: manifest.unwrap_or_default(),
        listing,
        tally: Tally::new(),
    };
    let mut streams = run.find_streams();
    if streams.keys.is_empty() && streams.gone.is_empty() {
        return Ok(run.tally.outcome);
    }
    run.skip_ledgers(&mut streams);
    if !exists {
        refuse_second_archive(&mut run.client, &destination, &streams.keys)?;
        destination.start()?;
    }
    run.update_manifest(&streams)?;
    for key in streams.gone.values() {
        match options.on_mismatch {
            _ if run.rewinds_gone(key) => run.archiver(key).forget()?,
            OnMismatch::AcceptGap => note(&format!("{}: accepted that it is gone", printable(key))),
            _ => run.tally.report(Outcome::NothingDone, &gone::text(key)),
        }
    }
    run.archive_all(&streams.keys, due);
    print(&format!("{}\n", run.tally))?;
    Ok(run.tally.outcome)
}

struct Run<'r> {
    client: Client<'r>,
    destination: &'r Destination<'r>,
    options: &'r Options,
    /// As it was at the start, like the listing.
    manifest: Manifest,
    listing: Listing<'r>,
    tally: Tally,
}

/// The streams of the run's database.
#[derive(Default)]
struct Streams {
    /// The selected ones on the server.
    keys: BTreeSet<Vec<u8>>,
    /// The folders of all that are both on the server and in the archive.
    present: BTreeSet<String>,
    /// The selected ones that are only in the archive, by folder.
    gone: BTreeMap<String, Vec<u8>>,
    /// Whether every shard was scanned.
    is_complete: bool,
}

impl Streams {
    fn add_unscanned(
        &mut self,
        client: &mut Client<'_>,
        folder: &str,
        key: Vec<u8>,
    ) -> Result<(), JournalError> {
        if gone::is_confirmed(client, &key)? {
            self.gone.insert(folder.to_owned(), key);
        } else {
            self.present.insert(folder.to_owned());
            self.keys.insert(key);
        }
        Ok(())
    }
}

impl<'r> Run<'r> {
    fn find_streams(&mut self) -> Streams {
        let (database, patterns) = (self.client.database, &self.options.patterns);
        let mut streams = Streams::default();
        let scan = self.client.scan(&mut |key| {
            let folder = Chain::of(&*self.destination.store, database, key).folder();
            if self.listing.contains_key(&folder) {
                streams.present.insert(folder);
            }
            patterns.iter().any(|it| pattern::matches(it, key))
        });
        streams.keys = scan.keys;
        if let Some(error) = scan.failure {
            self.tally.report(error.outcome(), &error.to_string());
            return streams;
        }
        streams.is_complete = true;
        for (folder, (chain, listed)) in &self.listing {
            let has_ended =
                self.manifest.ended.contains(folder) && !gone::is_rewound(chain, self.options);
            if chain.database != database || has_ended || streams.present.contains(folder) {
                continue;
            }
            let added =
                gone::selected_key(chain, *listed, self.options).and_then(|key| match key {
                    Some(key) => streams.add_unscanned(&mut self.client, folder, key),
                    None => Ok(()),
                });
            match added {
                Ok(()) => {}
                Err(error @ (JournalError::Interrupted | JournalError::Outage(_))) => {
                    self.tally.report(error.outcome(), &error.to_string());
                    return Streams::default();
                }
                Err(error) => self.tally.report(error.outcome(), &error.to_string()),
            }
        }
        for pattern in patterns {
            let mut keys = streams.keys.iter().chain(streams.gone.values());
            if !keys.any(|key| key == pattern || pattern::matches(pattern, key)) {
                let pattern = printable(pattern);
                self.tally.report(
                    Outcome::NothingDone,
                    &format!("no stream in database {database} matches the pattern '{pattern}'"),
                );
            }
        }
        streams
    }

    /// Leaves out the journals of ledgers, which have volumes for their old entries. They count as finished.
    fn skip_ledgers(&mut self, streams: &mut Streams) {
        let mut skipped = BTreeSet::new();
        for key in streams.keys.iter().chain(streams.gone.values()) {
            if ledger::owner_of(key).and_then(ledger::journal_key).as_ref() == Some(key) {
                note_skipped(key);
                skipped.insert(key.clone());
            }
        }
        streams.keys.retain(|key| !skipped.contains(key));
        streams.gone.retain(|_, key| !skipped.contains(key));
        (self.tally.streams_count, self.tally.finished_count) = (skipped.len(), skipped.len());
    }

    /// Fails unless this server may write to the archive.
    fn update_manifest(&mut self, streams: &Streams) -> Result<(), JournalError> {
        let (options, owner) = (self.options, self.manifest.owner.as_ref());
        let groups = admission::admitted_groups(&mut self.client, owner, options)?;
        let original = match owner {
            Some(owner) => original::find(&mut self.client, owner, &options.access.interrupt)?,
            None => None,
        };
        if let (Some(original), OnOtherOwner::Refuse) = (&original, options.on_other_owner) {
            return Err(admission::copied(options, original));
        }
        let server = self.client.server_address()?;
        let owns = match owner.is_some() {
            // A shard without a leader does not say that it is fenced.
            true => streams.is_complete || options.on_other_owner == OnOtherOwner::TakeOver,
            false => self.is_adopted(streams)?,
        };
        let takes_over = original.is_some() || self.takes_over(&groups);
        if takes_over {
            self.verify_takeover(streams)?;
        }
        self.destination.update_manifest(|manifest| {
            admission::check(manifest.owner.as_ref(), &groups, options)?;
            if owns {
                let owner = manifest.owner.get_or_insert_default();
                owner.record(&groups);
                owner.server = Some(server.clone());
            }
            manifest.ended.retain(|it| !streams.present.contains(it));
            if options.on_mismatch == OnMismatch::AcceptGap {
                manifest.ended.extend(streams.gone.keys().cloned());
            }
            Ok(())
        })?;
        if takes_over {
            self.announce_takeover(&groups);
        }
        Ok(())
    }

    fn archive_all(&mut self, keys: &BTreeSet<Vec<u8>>, due: StreamId) {
        self.tally.streams_count += keys.len();
        let (is_s3, mut failures_count) = (store::is_s3(&self.options.to), 0);
        for key in keys {
            let files_count = self.tally.files_count;
            let result = self.archiver(key).run(due);
            if self.tally.files_count > files_count {
                failures_count = 0;
            }
            let Err(error) = result else {
                self.tally.finished_count += 1;
                continue;
            };
            self.tally
                .report(error.outcome(), &format!("{}: {error}", printable(key)));
            // Each further stream would wait for the same outage.
            match error {
                JournalError::Outage(_) | JournalError::Interrupted => break,
                JournalError::Store(BackupError::Refused { .. }) if is_s3 => break,
                JournalError::Store(error @ BackupError::Doctor(_))
                    if is_s3 && !error.is_denied() =>
                {
                    failures_count += 1;
                    if failures_count == STORE_FAILURES_MAX {
                        break;
                    }
                }
                _ => {}
            }
        }
    }

    fn rewinds_gone(&self, key: &[u8]) -> bool {
        let chain = Chain::of(&*self.destination.store, self.client.database, key);
        gone::is_rewound(&chain, self.options)
    }

    fn archiver<'a>(&'a mut self, key: &'a [u8]) -> Archiver<'a, 'r> {
        let chain = Chain::of(&*self.destination.store, self.client.database, key);
        let listed = self.listing.get(&chain.folder()).map(|(_, listed)| *listed);
        Archiver::new(
            &mut self.client,
            self.destination,
            self.options,
            (key, listed.unwrap_or_default()),
            &mut self.tally,
        )
    }
}

fn note_skipped(journal: &[u8]) {
    note(&format!(
        "{}: skipped, because the ledger keeps its own history; `journal import` gives it the entries that earlier runs have archived",
        printable(journal)
    ));
}

fn last_due_id(now: Duration, older_than: Duration) -> StreamId {
    match now.checked_sub(older_than) {
        _ if older_than.is_zero() => StreamId::MAX,
        None => StreamId::MIN,
        Some(time) => StreamId {
            ms: time.as_millis().try_into().unwrap_or(u64::MAX),
            sequence: u64::MAX,
        },
    }
}

/// With a mistyped path or an unmounted volume, the streams that are new would go to another place
/// than the others.
fn refuse_second_archive(
    client: &mut Client<'_>,
    destination: &Destination<'_>,
    keys: &BTreeSet<Vec<u8>>,
) -> Result<(), JournalError> {
    for key in keys {
        let is_marked = match State::read(client, key) {
            // It is reported when its turn comes.
            Err(JournalError::Refused(_)) => false,
            state => state?.mark.number > 0,
        };
        if is_marked && !root::exists(&*destination.store)? {
            let key = printable(key);
            let what = format!(
                "there is no archive here, but {key} has been archived before; check --to, and that its volume is mounted"
            );
            return Err(destination.refused(&what).into());
        }
    }
    Ok(())
}

/// What a run has done so far.
pub(super) struct Tally {
    streams_count: usize,
    finished_count: usize,
    pub(super) entries_count: u64,
    pub(super) files_count: u64,
    pub(super) trimmed_count: u64,
    outcome: Outcome,
    shown_at: Instant,
}

impl Tally {
    fn new() -> Self {
        Self {
            streams_count: 0,
            finished_count: 0,
            entries_count: 0,
            files_count: 0,
            trimmed_count: 0,
            outcome: Outcome::Good,
            shown_at: Instant::now(),
        }
    }

    /// Prints a problem. The highest exit status wins.
    pub(super) fn report(&mut self, outcome: Outcome, text: &str) {
        note(&format!("holdfast-doctor: {text}"));
        self.outcome = self.outcome.max(outcome);
    }

    /// Lines and not a bar, because most runs write to the log of a timer.
    pub(super) fn show_progress(&mut self, key: &[u8], at: StreamId, until: StreamId) {
        if self.shown_at.elapsed() >= PROGRESS_PERIOD {
            self.shown_at = Instant::now();
            note(&format!(
                "so far {self}; {} is at {at} of {until}",
                printable(key)
            ));
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "archived {} entries in {} files, trimmed {}, finished {} of {} streams",
            self.entries_count,
            self.files_count,
            self.trimmed_count,
            self.finished_count,
            self.streams_count
        )
    }
}
