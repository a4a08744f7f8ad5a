//! `trial`: proves that a backup restores.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use super::flags::{Shared as _, Takes};
use super::keys::KeyFile;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::output_file::private_folder;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::print;
use crate::encode::format::Form;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::generations::{self, Choice};
use crate::inputs::backup::keys::{Coverage, Keys};
use crate::inputs::backup::manifest::{self, Manifest, ROOT_NAME};
use crate::inputs::backup::reader::Backup;
use crate::inputs::backup::span::Span;
use crate::inputs::backup::{store, trial};
use crate::ops::backup::node;
use crate::ops::restore::{OnDamage, RestoreOptions, Target, Until, output};
use crate::ops::selection::Selection;

const EXAMPLES: &str = "\
Restores the newest state to a file in TMPDIR, as the server's --import does, reads it back and
deletes it. It also reads the volumes of all ledgers, and fails if any recipient cannot decrypt all that it has read.
A success is recorded in the backup. Nodes that
run `backup --follow` then report its age as the metric holdfast_backup_trial_age_seconds.

Examples:
  holdfast-doctor trial s3://backups/ledger --key-file backup.key";

/// Arguments of `trial`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct TrialArguments {
    /// The backup: a directory, or s3://bucket/prefix
    backup: PathBuf,
    /// Only look for the backup, and exit with 1 if there is none
    #[arg(long)]
    exists: bool,
    /// Also exit with 1 if the backup is stale, judging by this node: its data directory or its .conf file
    #[arg(long, value_name = "PATH", conflicts_with_all = ["exists", "span"])]
    node: Option<PathBuf>,
    /// For the server: only print the backup's log id and its first and last time, as JSON
    #[arg(long, hide = true, conflicts_with = "exists")]
    span: bool,
    /// With --span: of the generation that has this time, and up to it
    #[arg(long, hide = true, requires = "span", takes = Takes::Time)]
    to_time: Option<i64>,
    /// For the server: only print the id of the database that may upload there
    #[arg(long, hide = true, conflicts_with_all = ["exists", "span", "node"])]
    owner: bool,
    #[command(flatten)]
    key_file: KeyFile,
    #[command(flatten)]
    bound: MemoryBound,
}

pub(super) fn run(
    arguments: &TrialArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let (location, mut access) = (&arguments.backup, arguments.key_file.access(interrupt));
    access.outlasts_outages = !arguments.exists && !arguments.span && !arguments.owner;
    if arguments.exists {
        return has_backup(location, &access).map(Into::into);
    }
    if arguments.owner {
        return print_owner(location, &access).map(Into::into);
    }
    let choice = Choice::at(location, arguments.to_time, &access)?;
    let store = Arc::clone(&choice.store);
    if arguments.span {
        let span = Span::of(&*store)?.map(|it| it.until(arguments.to_time));
        let json = serde_json::to_string(&span);
        print(&(json.expect("a span has no odd keys") + "\n"))?;
        return Ok(Shortfall::default());
    }
    choice.note_others();
    let backup = Backup::open(choice.store)?;
    let folder = private_folder().tempdir();
    let folder = folder.map_err(DoctorError::io("write to", &std::env::temp_dir()))?;
    let options = RestoreOptions {
        until: Until::End,
        on_damage: OnDamage::Refuse,
        output: None,
        form: Form::Rdb17,
        bound: arguments.bound,
    };
    let all = Selection::default();
    // Only what the restore opens counts for the recipients.
    store.keys().map(Keys::take_usage);
    let mut state = Target::new(&backup, &options, &all, interrupt).rebuild()?;
    output::write_trial(&mut state, &folder.path().join("trial.rdb"), options.form)?;
    print(&state.restored.to_text())?;
    if let Some(path) = &arguments.node
        && let Some(why) = node::staleness(path, (&*store, &backup), interrupt)?
    {
        print(&format!("{} is stale: {why}\n", shown_path(location)))?;
        return Ok(Outcome::Damaged.into());
    }
    if choice.superseded.is_some() {
        print(&format!(
            "{} is stale: the database that has taken it over has no backup yet\n",
            shown_path(location)
        ))?;
        return Ok(Outcome::Damaged.into());
    }
    let shortfall = state
        .restored
        .shortfall()
        .with(uncovered_recipients(&*store)?);
    if shortfall.outcome() == Outcome::Good {
        trial::record(&*store, now_ms())?;
        print(&format!(
            "{} restores {} keys\n",
            shown_path(location),
            state.restored.keys
        ))?;
    }
    Ok(shortfall)
}

/// Says of each recipient whether it can decrypt what the trial has read, and returns the failures.
fn uncovered_recipients(store: &dyn store::Store) -> Result<Vec<String>, DoctorError> {
    let mut failures = Vec::new();
    let Some(keys) = store.keys() else {
        return Ok(failures);
    };
    for recipient in Manifest::read(store)?.0.unwrap_or_default().keys {
        let name = format!("the recipient {}", recipient.escape_debug());
        match keys.coverage_of(&recipient) {
            Coverage::Whole => print(&format!("{name} can restore this state\n"))?,
            Coverage::Unknown => print(&format!(
                "{name} is not checked, because objects of an earlier release do not name their recipients\n"
            ))?,
            Coverage::Partial => failures.push(format!(
                "{name} cannot restore this state; that takes a new base, and an uploader that has encrypted all volumes again"
            )),
        }
    }
    Ok(failures)
}

fn has_backup(location: &Path, access: &store::Access) -> Result<Outcome, DoctorError> {
    let store = store::open(location, access)?;
    let exists = store.get(ROOT_NAME)?.is_some()
        || !Catalog::load(&*store)?.is_empty()
        || generations::newest(&*store)? > generations::FIRST;
    if !exists && !store::is_s3(location) {
        holdfast_files::refuse_unmounted(location).map_err(DoctorError::io("read", location))?;
    }
    Ok(if exists {
        Outcome::Good
    } else {
        Outcome::Damaged
    })
}

/// The newest generation counts, even before its first upload.
fn print_owner(location: &Path, access: &store::Access) -> Result<Outcome, DoctorError> {
    let top = store::open(location, access)?;
    let newest = generations::open(&top, generations::newest(&*top)?, access)?;
    print(&(manifest::log_id(&*newest)?.unwrap_or_default() + "\n"))?;
    Ok(Outcome::Good)
}
