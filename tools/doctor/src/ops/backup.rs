//! Copies a timeline to a backup, once or continuously.
//!
//! The work is done in sessions. A session opens the source, lists the backup and checks that the
//! two agree. Any failure ends it, and the next one starts from what the backup really holds.
//!
//! | module | job |
//! |---|---|
//! | `destination` | the backup as a session knows it, and the order of writes to it |
//! | `opening` | finds the generation to write |
//! | `agreement` | refuses another cluster's log, or a diverged one |
//! | `addresses` | refuses a copy that runs at other addresses |
//! | `presence` | refuses one at the same addresses, if another run follows its original |
//! | `recipients` | refuses keys that do not fit the backup |
//! | `copier` | uploads new entries, and the base after a gap |
//! | `plan`, `upkeep` | choose and run further bases, merges and retention |
//! | `volumes` | uploads and deletes the volumes of ledgers |
//! | `mending`, `sweep` | replace the bad volumes of the node and of the backup; read the backup's back in turn |
//! | `node` | finds the local node's directory, and compares a backup with it |
//! | `first_import` | keeps a backup from beginning during the node's import |
//! | `takeover`, `predecessor` | give the location to a recovered database; expire the earlier backup |
//! | `sibling` | refuses the backup of another shard |
//! | `report` | what a run has done |
//! | `status` | tells the node how the run is doing |

mod addresses;
mod agreement;
mod copier;
mod destination;
mod first_import;
mod mending;
pub(crate) mod node;
mod opening;
mod plan;
mod predecessor;
mod presence;
pub(super) mod recipients;
mod report;
mod sibling;
mod status;
mod sweep;
mod takeover;
mod upkeep;
mod volumes;

use std::cell::OnceCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_metadata::IDENTITY_FILE;

use self::agreement::Agreement;
use self::copier::{Copier, Goal};
use self::destination::{Destination, REST_MAX};
use self::presence::Presence;
pub(crate) use self::report::BackupReport;
pub(crate) use self::takeover::take_over;
use self::upkeep::Upkeep;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::generations::FIRST;
use crate::inputs::backup::manifest::Manifest;
use crate::inputs::backup::store::{self, Access, Store};
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{self, Timeline};

/// A single run gives up after this many sessions that a concurrent run has disturbed.
const RACES_MAX: u32 = 30;
/// A run that stands by takes over when the other is late by this many intervals, or by this time.
const TAKEOVER_INTERVALS: u32 = 4;
const TAKEOVER_TIME_MAX: Duration = Duration::from_secs(4);
const RACE_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a failure doubles from the interval up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// After this many rounds or this long without an upload, the source is opened and compared again,
/// because a cursor does not notice that its directory was replaced.
const IDLE_ROUNDS_MAX: u32 = 10;
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
/// A look at a running import reads its log, so the pause after it is this many times as long.
const IMPORT_PAUSE_FACTOR: u32 = 10;

/// What to copy, and how.
#[derive(Clone, Debug)]
pub(crate) struct BackupOptions {
    /// As it was given: the source, or a `.conf` file that names it.
    pub(crate) input: PathBuf,
    pub(crate) source: PathBuf,
    pub(crate) archive: Option<PathBuf>,
    pub(crate) to: PathBuf,
    pub(crate) access: Access,
    /// The fingerprints of recipients that new objects may lack.
    pub(crate) dropped_recipients: Vec<String>,
    /// The time between uploads; `None` for a single run.
    pub(crate) follow: Option<Duration>,
    /// `None` for the retention that the backup has.
    pub(crate) keep: Option<Duration>,
    pub(crate) base_interval: Duration,
    pub(crate) chunk_bytes: u64,
}

impl BackupOptions {
    fn open_source(&self) -> Result<Box<dyn Timeline>, DoctorError> {
        timeline::open(
            &self.source,
            None,
            self.archive.as_deref(),
            &[],
            &self.access,
        )
    }

    fn moved_source(&self) -> Option<PathBuf> {
        node::moved_directory(&self.input, &self.source)
    }

    /// Later on, a source that is not recognized may be a node that is rejoining its cluster.
    fn reopen_source(&self) -> Result<Box<dyn Timeline>, DoctorError> {
        self.open_source().map_err(|error| match error {
            DoctorError::Unsupported { path, what } => DoctorError::NothingDone { path, what },
            error => error,
        })
    }
}

/// Brings the backup up to date, and with `follow` keeps it so until a signal arrives.
pub(crate) fn backup(
    options: &BackupOptions,
    interrupt: &Interrupt,
) -> Result<BackupReport, DoctorError> {
    let store = store::open(&options.to, &options.access)?;
    // A mistyped source is an error at once, also with `follow`.
    options.open_source()?;
    if options.to.join(IDENTITY_FILE).exists() && options.to.join("wal").exists() {
        return Err(DoctorError::NothingDone {
            path: options.to.clone(),
            what: "this is a data directory; give the backup a directory of its own".to_owned(),
        });
    }
    let mut run = Run {
        options,
        upkeep: Upkeep::new(Arc::clone(&store), interrupt),
        presence: Presence::new(Arc::clone(&store), options),
        top: Arc::clone(&store),
        generation: FIRST,
        store,
        report: BackupReport::new(options),
        failures: 0,
        races: 0,
        is_standing_by: false,
        goal: None,
        root_id: Rc::default(),
    };
    let result = match options.follow {
        Some(interval) => run.follow(interval, interrupt),
        None => run.once(interrupt).map(|()| None),
    };
    match result {
        Ok(None) if options.follow.is_some() && interrupt.has_hung_up() => {
            let what = "SIGHUP has ended --follow; the backup is valid, but gets no further writes. \
                        Start it again, with nohup or as a service";
            run.report.publish_error(what);
            Err(DoctorError::NothingDone {
                path: options.to.clone(),
                what: what.to_owned(),
            })
        }
        Ok(None) => Ok(run.report),
        Ok(Some(source)) => {
            run.report
                .log(&format!("the node has moved to {}", shown_path(&source)));
            run.upkeep.wait();
            drop(run);
            backup(
                &BackupOptions {
                    source,
                    ..options.clone()
                },
                interrupt,
            )
        }
        Err(BackupError::Doctor(DoctorError::Interrupted)) => Err(DoctorError::NothingDone {
            path: options.to.clone(),
            what: "interrupted; the backup is valid, and the next run completes it".to_owned(),
        }),
        Err(error) => {
            if matches!(error, BackupError::Diverged { .. }) {
                run.report.publish_divergence();
            }
            let error = run.explained(error, interrupt);
            run.report.publish_error(&error.to_string());
            Err(error.into())
        }
    }
}

struct Run<'o> {
    options: &'o BackupOptions,
    /// Of the location.
    top: Arc<dyn Store>,
    generation: u32,
    /// Of that generation.
    store: Arc<dyn Store>,
    upkeep: Upkeep,
    presence: Presence<'o>,
    report: BackupReport,
    /// Sessions that have failed in a row.
    failures: u32,
    /// Sessions in a row that a concurrent run has disturbed.
    races: u32,
    /// Whether another run seems to keep the backup up to date.
    is_standing_by: bool,
    /// Of a single run. It stays over all attempts, so a faster concurrent run only helps.
    goal: Option<Goal>,
    /// The log id in the backup's root object, once a session has seen it.
    root_id: Rc<OnceCell<String>>,
}

impl<'o> Run<'o> {
    fn once(&mut self, interrupt: &Interrupt) -> Result<(), BackupError> {
        for races in 0..RACES_MAX {
            match self.complete_session(interrupt) {
                Err(error) if error.is_race() => interrupt.sleep(RACE_PAUSE * races)?,
                result => return result,
            }
        }
        self.complete_session(interrupt)
    }

    /// Returns the node's new directory if it has moved, and `None` after a signal.
    fn follow(
        &mut self,
        interval: Duration,
        interrupt: &Interrupt,
    ) -> Result<Option<PathBuf>, BackupError> {
        let mut has_waited = false;
        while interrupt.check().is_ok() {
            let began = Instant::now();
            let error = match self.following_session(interval, interrupt) {
                Ok(moved) => return Ok(Some(moved)),
                Err(error) => error,
            };
            let wait = match error {
                BackupError::Doctor(DoctorError::Interrupted) => break,
                BackupError::Refused { .. }
                | BackupError::Diverged { .. }
                | BackupError::WrongKey { .. }
                | BackupError::Doctor(DoctorError::Unsupported { .. }) => return Err(error),
                BackupError::Importing { .. } => {
                    if !std::mem::replace(&mut has_waited, true) {
                        self.report.note_pause(&error.to_string());
                    }
                    (self.is_standing_by, self.failures) = (false, 0);
                    let pause = began.elapsed().saturating_mul(IMPORT_PAUSE_FACTOR);
                    pause.max(interval).min(BACKOFF_MAX)
                }
                BackupError::Conflict { .. } if self.is_claimed() => RACE_PAUSE,
                BackupError::Conflict { .. } => {
                    self.is_standing_by = true;
                    self.report
                        .note_pause(&format!("{error}; standing by while the other run uploads"));
                    RACE_PAUSE
                }
                BackupError::Missing { .. } if self.races < RACES_MAX => {
                    self.races += 1;
                    RACE_PAUSE * self.races
                }
                _ => {
                    let backoff = interval.saturating_mul(1 << self.failures.min(16));
                    let backoff = backoff.min(BACKOFF_MAX.max(interval));
                    self.failures += 1;
                    let text = humantime::format_duration(backoff);
                    self.report
                        .note_error(&format!("{error}; retrying in {text}"));
                    backoff
                }
            };
            drop(interrupt.sleep(wait));
        }
        self.report.log("stopping after a last upload");
        self.upkeep.stop();
        // A second signal ends the process at once.
        match self.once(&Interrupt::default()) {
            Err(BackupError::Importing { .. }) => Ok(None),
            result => result.map(|()| None),
        }
    }

    /// Copies everything that the source has now, and finishes the upkeep.
    fn complete_session(&mut self, interrupt: &Interrupt) -> Result<(), BackupError> {
        let source = self.options.reopen_source()?;
        let mut destination = self.open_destination(&*source, interrupt)?;
        let goal = self
            .goal
            .map_or_else(|| Goal::all(&*source, interrupt), Ok)?;
        self.goal = Some(goal);
        let uploaded = self.report.bytes_uploaded;
        match self.admit(&*source, &mut destination, interrupt)? {
            Agreement::Behind => self.report.note_behind(),
            Agreement::Continues => {
                let mut copier = Copier::new(&*source, self.options, &destination)?;
                copier.copy(&mut destination, goal, &mut self.report, interrupt)?;
                if !copier.is_blocked() {
                    destination.note_caught_up()?;
                }
                let context = (&*source, self.options);
                while self
                    .upkeep
                    .step(context, &mut destination, &mut self.report)?
                {
                    self.upkeep.wait();
                }
                match destination.write_manifest() {
                    // Another run is busy, and its next manifest names what this session has found.
                    Err(BackupError::Conflict { .. }) if self.report.bytes_uploaded == uploaded => {
                    }
                    written => written?,
                }
                self.report.leftovers_removed += destination.clear_leftovers()?;
            }
        }
        self.report.note_source(&*source);
        self.report.note_overwritten(&*source);
        let clock = WallClock::of(&*source, interrupt)?;
        self.report.describe(destination.catalog(), clock);
        match destination.catalog().is_empty() {
            true => Err(agreement::nothing_yet(&*source)),
            false => Ok(()),
        }
    }

    /// Uploads what is new every `interval`, until something fails, a signal arrives or the node moves.
    fn following_session(
        &mut self,
        interval: Duration,
        interrupt: &Interrupt,
    ) -> Result<PathBuf, BackupError> {
        loop {
            if let Some(moved) = self.options.moved_source() {
                return Ok(moved);
            }
            if !self.is_standing_by {
                break;
            }
            self.is_standing_by = self.is_kept_current(interval, interrupt)?;
        }
        let source = self.options.reopen_source()?;
        let mut destination = self.open_destination(&*source, interrupt)?;
        drop(source);
        self.report.note_losses(destination.catalog());
        self.report.note_trial(&*self.store);
        let (mut rounds_behind, mut bases_cleared) = (0, None);
        loop {
            if let Some(moved) = self.options.moved_source() {
                return Ok(moved);
            }
            let source = self.options.reopen_source()?;
            destination.check_source()?;
            self.report.note_overwritten(&*source);
            self.report.note_source(&*source);
            let agreement = self.admit(&*source, &mut destination, interrupt)?;
            destination.answer_claim(&self.report)?;
            if agreement == Agreement::Continues {
                rounds_behind = 0;
                let round = (&*source, interval);
                self.copy_until_idle(round, &mut destination, &mut bases_cleared, interrupt)?;
                // Otherwise an idle run would not notice that the backup is gone or unreachable.
                destination.check_manifest()?;
                continue;
            }
            // Between two runs that follow, each is often behind for a moment.
            rounds_behind += 1;
            if rounds_behind == u64::from(IDLE_ROUNDS_MAX) {
                self.report.note_behind();
            }
            destination.rest(interval, interrupt)?;
            destination.check_manifest()?;
        }
    }

    /// Waits to see whether another run uploads what the source has now.
    fn is_kept_current(
        &mut self,
        interval: Duration,
        interrupt: &Interrupt,
    ) -> Result<bool, BackupError> {
        let began_ms = now_ms();
        let wanted = self.options.reopen_source()?.horizon(interrupt)?;
        let grace = TAKEOVER_TIME_MAX.min(interval.saturating_mul(TAKEOVER_INTERVALS));
        let mut left = interval.saturating_add(grace);
        while !left.is_zero() {
            interrupt.sleep(left.min(REST_MAX))?;
            left = left.saturating_sub(REST_MAX);
            if !left.is_zero() && self.is_claimed() {
                break;
            }
        }
        let source = self.options.reopen_source()?;
        let mut destination = self.open_destination(&*source, interrupt)?;
        self.admit(&*source, &mut destination, interrupt)?;
        destination.answer_claim(&self.report)?;
        self.report.note_source(&*source);
        let catalog = destination.catalog();
        let reached = catalog.ranges().last().map(|range| range.latest.index);
        if reached < Some(wanted) {
            self.report
                .note_pause("no other run is keeping the backup up to date; taking over");
            return Ok(false);
        }
        (self.failures, self.races) = (0, 0);
        self.report.note_trial(&*self.store);
        self.report.note_current(catalog, began_ms);
        Ok(true)
    }

    /// `bases_cleared` is the count of uploaded bases when leftovers were last cleared.
    fn copy_until_idle(
        &mut self,
        (source, interval): (&dyn Timeline, Duration),
        destination: &mut Destination<'_>,
        bases_cleared: &mut Option<u64>,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        let mut copier = Copier::new(source, self.options, destination)?;
        let mut idle_rounds = 0;
        while idle_rounds < IDLE_ROUNDS_MAX && interval.saturating_mul(idle_rounds) < IDLE_TIME_MAX
        {
            if destination.is_audit_due() {
                if destination.audit(&mut self.report)? {
                    // The next copier starts at the oldest state, and replaces what is lost.
                    return Ok(());
                }
                self.keep_top_root()?;
            }
            let (began, chunks) = (Instant::now(), self.report.chunks_uploaded);
            let began_ms = now_ms();
            // The node of a copy may have started since the last round.
            self.presence.check(source, destination, interrupt)?;
            copier.copy(destination, Goal::READY, &mut self.report, interrupt)?;
            // The upload may have begun a new backup, which has no record of this run yet.
            self.presence.check(source, destination, interrupt)?;
            let context = (source, self.options);
            self.upkeep.step(context, destination, &mut self.report)?;
            if self.report.chunks_uploaded == chunks {
                idle_rounds += 1;
                // Under steady writes the next upload does this.
                if destination.is_manifest_due() {
                    destination.write_manifest()?;
                }
            } else {
                idle_rounds = 0;
            }
            let bases = Some(self.report.bases_uploaded);
            if std::mem::replace(bases_cleared, bases) != bases {
                self.report.leftovers_removed += destination.clear_leftovers()?;
            }
            (self.failures, self.races) = (0, 0);
            self.report.note_source(source);
            if !copier.is_blocked() {
                destination.note_caught_up()?;
                self.report.note_current(destination.catalog(), began_ms);
            }
            destination.rest(interval.saturating_sub(began.elapsed()), interrupt)?;
        }
        Ok(())
    }

    /// Whether a takeover, and not another uploader, has changed the manifest.
    fn is_claimed(&self) -> bool {
        matches!(Manifest::read(&*self.store), Ok((Some(it), _)) if it.claim.is_some())
    }
}
