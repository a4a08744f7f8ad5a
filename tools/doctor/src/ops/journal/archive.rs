//! One run of `journal archive`: finds the streams, archives each, and reports.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_engine::pattern;
use holdfast_formats::rdb::StreamId;

use super::archiver::Archiver;
use super::client::Client;
use super::destination::Destination;
use super::error::JournalError;
pub(crate) use super::mark::Trim;
use super::state::State;
use crate::base::outcome::Outcome;
use crate::base::report::printable;
use crate::base::stdio::{note, print};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::{self, Access};
use crate::inputs::journal::root;
use crate::ops::live::server::Endpoint;

const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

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
    let mut tally = Tally::new();
    let keys = find_streams(&mut client, &options.patterns, &mut tally);
    if keys.is_empty() {
        return Ok(tally.outcome);
    }
    if !exists {
        refuse_second_archive(&mut client, &destination, &keys)?;
        destination.start()?;
    }
    destination.agree_on_keys()?;
    tally.streams_count = keys.len();
    for key in &keys {
        let Err(error) =
            Archiver::new(&mut client, &destination, options, key, &mut tally).run(due)
        else {
            tally.finished_count += 1;
            continue;
        };
        tally.report(error.outcome(), &format!("{}: {error}", printable(key)));
        // Each further stream would wait for the same outage.
        match error {
            JournalError::Outage(_) | JournalError::Interrupted => break,
            JournalError::Store(BackupError::Doctor(_) | BackupError::Refused { .. })
                if store::is_s3(&options.to) =>
            {
                break;
            }
            _ => {}
        }
    }
    print(&format!("{tally}\n"))?;
    Ok(tally.outcome)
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

fn find_streams(
    client: &mut Client<'_>,
    patterns: &[Vec<u8>],
    tally: &mut Tally,
) -> BTreeSet<Vec<u8>> {
    let scan = client.scan(patterns);
    if let Some(error) = scan.failure {
        tally.report(error.outcome(), &error.to_string());
        return scan.keys;
    }
    for pattern in patterns {
        if !scan.keys.iter().any(|key| pattern::matches(pattern, key)) {
            let (database, pattern) = (client.database, printable(pattern));
            tally.report(
                Outcome::NothingDone,
                &format!("no stream in database {database} matches the pattern '{pattern}'"),
            );
        }
    }
    scan.keys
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
        self.outcome = std::cmp::max_by_key(self.outcome, outcome, |it| it.status());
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
