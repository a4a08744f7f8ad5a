//! `restore`: point-in-time recovery from a snapshot and the log.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_files::OnLoss;
use serde::Serialize;

use super::flags::{Shared as _, Takes};
use super::keys::KeyFile;
use super::output::form_for;
use crate::base::clock::{now_ms, utc_text};
use crate::base::duration;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::{note, print};
use crate::encode::format::Form;
use crate::inputs::backup::generations::Superseded;
use crate::inputs::timeline::wall_clock::{self, WallClock};
use crate::inputs::timeline::{self, Timeline};
use crate::ops::live::server::{Endpoint, Login};
use crate::ops::restore::into::{
    self, NO_MATCH, Named, OnExisting, OnSurplus, Others, Plan, Tally,
};
use crate::ops::restore::skip_flush::{
    DeletedStreams, OnDoubt, Repair, before_deletion, check_earlier_flushes,
};
use crate::ops::restore::{
    IfNothingRemoved, Moment, OnDamage, Rebuilt, RestoreOptions, Restored, Target, Until,
    before_flush, output, why_too_early,
};
use crate::ops::selection::{Selection, is_standard_output};

const EXAMPLES: &str = "\
Loads the newest snapshot from before the target, and replays the committed log after it with the
server's own code. Without --to-index, --to-time or --before-flush, the target is the newest state.
If it cannot be reached, nothing is changed; `repair` writes the last reachable state.

--into puts the keys back into a running server, through any node of any shard. It keeps keys that
exist unless --replace is given, and deletes keys only with --exact. The exit status is 1 if a kept key
differs, or no key matches. --output
writes a file instead, with users and functions; with `--output -`, the report goes to standard
error. Without either, this only checks that the target can
be reached.

--skip-flush is for counters and lists that were written after a flush: it replays those writes on
the old values. That is a repair and not the true history. A DEL of a missing key was never logged,
so keys that clients deleted after the flush come back, such as a session after a logout. --pattern
must therefore say which keys to repair. It also undoes the DEL of a stream, if --pattern is that
stream's name or no flush has removed a selected key. It refuses the keys of a ledger.

Any key of a ledger selects all of it. --into restores it in one step, and voids the ids of its later
calls, so that no resend pays again. Those calls are lost; --dry-run lists their ids. --output writes
its volumes to the folder `volumes` beside an RDB file; any other output lacks them. If a volume is lost,
and the log cannot make it again, the ledger is restored only with --allow-loss.

Examples:
  holdfast-doctor restore /var/lib/holdfast --to-time '10m ago' --pattern 'acct:*' --into redis://127.0.0.1:6379
  holdfast-doctor restore /var/lib/holdfast --before-flush --into rediss://db1:6379 --cacert ca.crt --dry-run
  holdfast-doctor restore /var/lib/holdfast --skip-flush --pattern 'acct:*' --into redis://127.0.0.1:6379
  holdfast-doctor restore s3://bucket/prefix --to-time 2026-11-25T04:29:59+01:00 --output before.rdb
  holdfast-doctor restore /backup/log --snapshot snapshot-00000000000000001000.rdb --output newest.rdb";

/// Arguments of `restore`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, group = Login::needs("into"))]
pub(super) struct RestoreArguments {
    /// A data directory, a log archive or a backup; the node may be running
    pub(super) input: PathBuf,
    /// The log archive (the server's log-archive-dir)
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) archive: Option<PathBuf>,
    /// A snapshot to start from, in addition to those in the data directory; repeatable
    #[arg(long, value_name = "FILE")]
    pub(super) snapshot: Vec<PathBuf>,
    #[command(flatten)]
    key_file: KeyFile,
    /// The index of the last log entry to replay
    #[arg(long, value_name = "INDEX", conflicts_with = "to_time")]
    pub(super) to_index: Option<u64>,
    /// Replay up to this time
    #[arg(long, takes = Takes::Time)]
    pub(super) to_time: Option<i64>,
    /// Replay up to just before the last FLUSHALL or FLUSHDB; with --to-time or --to-index, the last one up to that point
    #[arg(long)]
    before_flush: bool,
    /// Like --before-flush, but also replay the later writes on the old values; needs --pattern
    #[arg(long, requires = "into", conflicts_with_all = ["replace", "output"])]
    skip_flush: bool,
    /// With --skip-flush, also repair the keys of transactions that may have run twice
    #[arg(long, requires = "skip_flush")]
    accept_doubt: bool,
    /// How far back from the last flush to look for earlier flushes. The newest one that removed a selected key is undone
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    flush_lookback: Duration,
    /// How many times --skip-flush tries a key that keeps changing
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    attempts: u32,
    /// The file to write
    #[arg(long, takes = Takes::Output)]
    pub(super) output: Option<PathBuf>,
    /// The output format; rdb17 keeps all of Holdfast's data, rdb14 all but BLESS and the TTLs of set members
    /// [default: by the output's name, or rdb12]
    #[arg(long, value_enum)]
    pub(super) to: Option<Form>,
    /// The server to restore the keys into: redis://[[user]:password@]host[:port][/database], or rediss:// for TLS
    #[arg(long, value_name = "URL", conflicts_with_all = ["output", "to"])]
    into: Option<String>,
    /// Overwrite keys that exist on the server
    #[arg(long, requires = "into")]
    replace: bool,
    /// Like --replace, and delete the selected keys that were created after the target
    #[arg(long, requires = "into", conflicts_with_all = ["skip_flush", "types", "expiring", "persistent", "min_length"])]
    exact: bool,
    /// Go on even if the server evicts keys to make room
    #[arg(long, requires = "into")]
    allow_eviction: bool,
    /// Restore even if the input is from another database, and the server is not new
    #[arg(long, requires = "into")]
    allow_other_database: bool,
    /// Go on without the old entries of ledgers whose volumes are missing or damaged
    #[arg(long)]
    allow_loss: bool,
    /// Where to list the keys that need attention, as JSON lines. Without it, a long list goes to TMPDIR
    #[arg(long, takes = Takes::File, requires = "into")]
    keys_file: Option<PathBuf>,
    /// Report what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the report as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    login: Login,
}

/// It rises if a field of [`Report`] changes its meaning, or if exit status 1 gets a cause that no field shows.
const REPORT_VERSION: u32 = 1;

/// The JSON report. The server reads it during a restore.
#[derive(Serialize)]
struct Report<'r> {
    version: u32,
    #[serde(flatten)]
    state: &'r Restored,
    moment: Moment,
    warnings: &'r [String],
    not_done: &'r [String],
    superseded: Option<&'r Superseded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    into: Option<&'r Tally>,
}

pub(crate) fn run(
    arguments: &RestoreArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let parse = |url: &String| Endpoint::new("--into", url, &arguments.login);
    let endpoint = arguments.into.as_ref().map(parse).transpose()?;
    arguments.check(endpoint.as_ref())?;
    let form = match &arguments.output {
        Some(output) => form_for(output, arguments.to, Form::Rdb12)?,
        None => arguments.to.unwrap_or(Form::Rdb12),
    };
    let future = arguments.about_future();
    let timeline = timeline::open(
        &arguments.input,
        arguments.to_time,
        arguments.archive.as_deref(),
        &arguments.snapshot,
        &arguments.key_file.access(interrupt),
    )?;
    let log_time = |wall_ms| wall_clock::log_time(&*timeline, wall_ms, interrupt);
    let until = match (arguments.to_index, arguments.to_time) {
        (Some(index), _) => Until::Index(index),
        (None, Some(wall_ms)) => Until::TimeMs(log_time(wall_ms)?),
        (None, None) => Until::End,
    };
    let run = Run {
        arguments,
        timeline: &*timeline,
        until,
        form,
        interrupt,
    };
    let (mut state, moment, tally) = match &endpoint {
        Some(endpoint) => run.restore_into(endpoint)?,
        None => run.restore_offline()?,
    };
    let clock = WallClock::of(&*timeline, interrupt)?;
    state.restored.time_ms = state.restored.time_ms.map(|it| clock.wall_ms(it));
    // A later change shows that the leader's clock has passed that time.
    match arguments.undoes_flush() || moment.first_change_after.is_some() {
        true => state.warnings.extend(future),
        false => state.not_done.extend(future),
    }
    state.name_foreign_slots(&arguments.selection);
    let report = Report {
        version: REPORT_VERSION,
        not_done: &state.not_done,
        superseded: timeline.superseded(),
        state: &state.restored,
        moment,
        warnings: &state.warnings,
        into: tally.as_ref(),
    };
    report.print(arguments)?;
    if timeline.superseded().is_some() {
        let what = "this is not the state of the database that has the location now";
        state.not_done.push(what.to_owned());
    }
    let of_keys = tally.as_ref().map(Tally::shortfall).unwrap_or_default();
    Ok(state.restored.shortfall().with(state.not_done).and(of_keys))
}

impl RestoreArguments {
    const fn undoes_flush(&self) -> bool {
        self.before_flush || self.skip_flush
    }

    const fn on_loss(&self) -> OnLoss {
        match self.allow_loss {
            true => OnLoss::Allow,
            false => OnLoss::Refuse,
        }
    }

    const fn on_surplus(&self) -> Option<OnSurplus> {
        match (self.exact, self.replace) {
            (true, _) => Some(OnSurplus::Delete),
            (false, true) => Some(OnSurplus::Name),
            (false, false) => None,
        }
    }

    fn about_future(&self) -> Option<String> {
        let time = utc_text(self.to_time.filter(|time_ms| *time_ms > now_ms())?);
        Some(format!(
            "{time} is in the future by this machine's clock, so --to-time may exclude no write"
        ))
    }

    /// How to name the same target for another shard. An index, or a time like `10m ago`, would be another moment.
    fn target_on_other_shards(&self, moment: &Moment) -> String {
        let rule = "Do NOT repeat --to-index, because each shard has its own indexes";
        match (self.to_index, self.to_time, moment.last_ms) {
            (Some(_), _, Some(last_ms)) if !self.undoes_flush() => format!(
                ". {rule}; use --to-time {}, unless `history` shows that the mistake reached that shard earlier",
                utc_text(last_ms)
            ),
            (Some(_), ..) => format!(". {rule}; find that shard's with `history`"),
            (None, Some(time_ms), _) => format!(", and --to-time {}", utc_text(time_ms)),
            (None, None, _) => String::new(),
        }
    }

    /// Refuses flags that do not go together, and a server that cannot be used, before the long work.
    fn check(&self, endpoint: Option<&Endpoint>) -> Result<(), DoctorError> {
        let Some(endpoint) = endpoint else {
            return Ok(());
        };
        let refuse = |what: &str| Err(DoctorError::Usage(what.to_owned()));
        let (selection, address) = (&self.selection, endpoint.address());
        if self.skip_flush && selection.pattern.is_none() {
            return refuse(
                "--skip-flush needs --pattern to name the keys to repair: it also brings back keys that clients \
                 deleted after the flush, such as a session after a logout",
            );
        }
        if address.database.is_some() && selection.databases.len() > 1 {
            return refuse("--into names a database, so --db can be given only once");
        }
        if self.skip_flush
            && address
                .database
                .is_some_and(|it| !selection.wants_database(it))
        {
            return refuse(
                "--skip-flush repairs keys in their own database, but --into names another",
            );
        }
        if let Some(what) = self.about_future().filter(|_| !self.undoes_flush()) {
            return refuse(&what);
        }
        endpoint
            .connect()
            .map(drop)
            .map_err(|what| endpoint.failed(what))
    }
}

/// One run of the subcommand.
struct Run<'r> {
    arguments: &'r RestoreArguments,
    timeline: &'r dyn Timeline,
    /// The target. A time is log time, not wall time.
    until: Until,
    form: Form,
    interrupt: &'r Interrupt,
}

/// A state, which of its keys go to the server, and the streams whose deletion is undone in place of a flush.
type Chosen<'r> = (Rebuilt<'r>, Selection, Option<DeletedStreams>);

type Done<'r> = (Rebuilt<'r>, Moment, Option<Tally>);

impl<'r> Run<'r> {
    fn target(&self) -> Target<'r> {
        let options = RestoreOptions {
            until: self.until,
            on_damage: OnDamage::Refuse,
            output: None,
            form: self.form,
            bound: self.arguments.bound,
        };
        let mut needed = self.arguments.selection.clone();
        if self.arguments.skip_flush {
            // A repair depends on the ONCE records, which can have any name.
            needed.pattern = None;
            needed.slots = None;
        }
        Target::new(self.timeline, &options, &needed, self.interrupt)
    }

    fn restore_offline(&self) -> Result<Done<'r>, DoctorError> {
        let (arguments, selection) = (self.arguments, &self.arguments.selection);
        let mut state = match arguments.before_flush {
            true => {
                before_flush(
                    &self.target(),
                    selection,
                    arguments.flush_lookback,
                    IfNothingRemoved::TakeLast,
                )?
                .0
            }
            false => self.target().rebuild()?,
        };
        let moment = Moment::of(&state, arguments.to_time)?;
        match &arguments.output {
            Some(path) if arguments.dry_run => {
                output::dry_run(
                    &mut state,
                    selection,
                    (path, self.form),
                    arguments.on_loss(),
                )?;
            }
            Some(path) => output::write(
                &mut state,
                selection,
                (path, self.form),
                arguments.on_loss(),
            )?,
            None => state.verify(selection)?,
        }
        if arguments.output.is_some() && state.restored.keys == 0 {
            let why = match selection.is_all() {
                true if arguments.to_time.is_some() => why_too_early(&state)?,
                true => None,
                false => state
                    .restored
                    .losses
                    .is_empty()
                    .then(|| NO_MATCH.to_owned()),
            };
            state.not_done.extend(why);
        }
        if let (Until::TimeMs(time_ms), false) = (self.until, arguments.before_flush) {
            state.not_done.extend(state.doubt_about(time_ms)?);
        }
        if arguments.output.is_some() && !state.other_shards(selection).is_empty() {
            let note =
                "the output has only this shard's keys; `recover` brings all shards to one moment";
            state.restored.notes.push(note.to_owned());
        }
        Ok((state, moment, None))
    }

    fn restore_into(&self, endpoint: &Endpoint) -> Result<Done<'r>, DoctorError> {
        let arguments = self.arguments;
        let named = Named::new(
            self.timeline.generation().unwrap_or(&arguments.input),
            &[
                ("--archive", arguments.archive.as_deref()),
                ("--key-file", arguments.key_file.given()),
            ],
            arguments.keys_file.as_deref(),
        )?;
        let (mut state, selection, deleted) = self.rebuild_for(endpoint)?;
        let moment = Moment::of(&state, arguments.to_time)?;
        let base_index = state
            .restored
            .snapshot
            .as_ref()
            .map_or(0, |base| base.index);
        if !arguments.dry_run
            && let Some(warning) = self.timeline.hold(base_index)
        {
            note(&format!("warning: {warning}"));
            state.restored.notes.push(warning);
        }
        let plan = Plan {
            endpoint,
            changes_database: !arguments.selection.databases.is_empty(),
            allows_eviction: arguments.allow_eviction,
            allows_other_database: arguments.allow_other_database,
            on_loss: arguments.on_loss(),
            on_surplus: arguments.on_surplus(),
            is_newest_state: (self.until == Until::End || moment.is_newest)
                && !arguments.undoes_flush(),
            last_change_index: moment.last_index,
            is_dry_run: arguments.dry_run,
            interrupt: self.interrupt,
        };
        let mut tally = self.put(plan, named, &mut state, &selection, deleted)?;
        tally.undoes_flush = arguments.undoes_flush();
        state.warnings.append(&mut tally.warnings);
        state.not_done.append(&mut tally.not_done);
        state.restored.missing.append(&mut tally.missing);
        if arguments.undoes_flush() || plan.on_surplus.is_some() || tally.has_undone_nothing() {
            let target = arguments.target_on_other_shards(&moment);
            for shard in state.other_shards(&selection) {
                state.warnings.push(format!(
                    "the keys of shard {shard} are not restored; if that shard is affected too, repeat this command with \
                     its data directory or backup{target}"
                ));
            }
        }
        Ok((state, moment, Some(tally)))
    }

    fn put(
        &self,
        plan: Plan<'_>,
        named: Named,
        state: &mut Rebuilt<'r>,
        selection: &Selection,
        deleted: Option<DeletedStreams>,
    ) -> Result<Tally, DoctorError> {
        let arguments = self.arguments;
        let others = match arguments.undoes_flush() && deleted.is_none() {
            true => Others::before_flush(state, selection)?,
            false => Others::default(),
        };
        let on_doubt = match arguments.accept_doubt {
            true => OnDoubt::Repair,
            false => OnDoubt::LeaveAlone,
        };
        let repair = arguments
            .skip_flush
            .then(|| Repair::new(state, selection, deleted, arguments.bound, on_doubt));
        let mut repair = repair.transpose()?;
        let on_existing = plan
            .on_surplus
            .map_or(OnExisting::Keep, |_| OnExisting::Replace);
        Ok(into::restore(
            plan,
            named,
            (state, selection),
            &mut |state, restorer| {
                others.put(restorer);
                match &mut repair {
                    Some(repair) => repair.put_all(state, restorer, arguments.attempts),
                    None => into::put_selected(state, selection, &on_existing, restorer),
                }
            },
        ))
    }

    fn rebuild_for(&self, endpoint: &Endpoint) -> Result<Chosen<'r>, DoctorError> {
        let (arguments, selection) = (self.arguments, &self.arguments.selection);
        if !arguments.undoes_flush() {
            let state = self.target().rebuild()?;
            // It would overwrite good keys.
            if let Until::TimeMs(time_ms) = self.until
                && let Some(doubt) = state.doubt_about(time_ms)?
            {
                return Err(state.failed(doubt));
            }
            return Ok((state, selection.clone(), None));
        }
        let mut searched = selection.clone();
        if searched.databases.is_empty() {
            searched.databases.extend(endpoint.address().database);
        }
        let (target, lookback) = (self.target(), arguments.flush_lookback);
        let flushed = before_flush(&target, &searched, lookback, IfNothingRemoved::Fail);
        // Among many keys, some stream may have been deleted on purpose since the flush.
        let is_one_key = searched
            .pattern
            .as_ref()
            .is_some_and(|it| !it.contains(['*', '?', '[']));
        if arguments.skip_flush && (is_one_key || flushed.is_err()) {
            let after_index = flushed.as_ref().map_or(0, |(_, flush)| flush.index());
            if let Some((state, streams)) =
                before_deletion(&target, &searched, lookback, after_index)?
            {
                return Ok((state, searched, Some(streams)));
            }
        }
        let (mut state, flush) = flushed?;
        let removed = flush.removed_of(&searched);
        // A time or an index says which flush the user means.
        if self.until == Until::End {
            state.restored.missing = check_earlier_flushes(&self.target(), &flush, &removed)?;
        }
        if !arguments.skip_flush {
            let note = "this also brings back keys that clients deleted after the flush, such as a session after a logout";
            state.restored.notes.push(note.to_owned());
        }
        // The keys that the URL excludes stay selected, so that they count as left undone.
        Ok((state, flush.removed_of(selection), None))
    }
}

impl Report<'_> {
    fn print(&self, arguments: &RestoreArguments) -> Result<(), DoctorError> {
        let print = |text: &str| {
            if !arguments.output.as_deref().is_some_and(is_standard_output) {
                return print(text);
            }
            note(text.trim_end());
            Ok(())
        };
        let warnings = self.warnings.iter().map(|it| format!("WARNING: {it}"));
        if arguments.json {
            warnings.for_each(|warning| note(&warning));
            return print(
                &(serde_json::to_string_pretty(self).expect("a report has no odd keys") + "\n"),
            );
        }
        let mut text = self.moment.to_text() + &self.state.to_text();
        text.extend(self.into.map(Tally::to_text));
        if let Some(path) = arguments.output.as_ref().filter(|_| arguments.dry_run) {
            let _ = writeln!(
                text,
                "dry run: {} keys would be written to {}",
                self.state.keys,
                shown_path(path)
            );
        }
        text.extend(warnings.map(|warning| warning + "\n"));
        print(&text)?;
        if self.into.is_none() && arguments.output.is_none() {
            note("nothing was written; --into or --output restores this state");
        }
        Ok(())
    }
}
