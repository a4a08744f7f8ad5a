//! `replace`: puts a repair in the place of its input. It is the only subcommand that moves a server's files.
//!
//! It overwrites nothing. The input is kept, as is a dump beside append-only files, and a copy gets the
//! input's name only once it is complete and synced. If a move fails, the earlier ones are taken back.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;

use super::flags::{Shared as _, Takes};
use super::free_path::unused;
use super::replacement::{Move, Place, Route};
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::output_file::{
    OutputFile, folder_of, give_to_owner_of, refuse_existing, sync_folder,
};
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::print;
use crate::inputs::open::Input;

const EXAMPLES: &str = "\
`repair` prints this command. It refuses if the input has changed since, or a process has it open.
The input is kept, with the ending .damaged.

Examples:
  holdfast-doctor replace dump.rdb --with saved.rdb --unchanged 5be1a03c";

const CHANGED: &str = "the input has changed since the repair, so repair it again, to a new output";
const OPEN: &str = "a process has the input open, so stop the server first";
const IGNORED: &str = "append-only files have appeared, and their server ignores the dump, so repair it again, to a new output";
const FOREIGN: &str = "the server could not use an output of another user, so run this as root";

/// Arguments of `replace`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct ReplaceArguments {
    /// The damaged file or directory
    input: PathBuf,
    /// The output of its repair
    #[arg(long, takes = Takes::File)]
    with: PathBuf,
    /// The fingerprint of the input that `repair` has printed
    #[arg(long, value_name = "FINGERPRINT")]
    unchanged: String,
}

pub(crate) fn run(
    arguments: &ReplaceArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let refusal = |what: &str| DoctorError::NothingDone {
        path: arguments.input.clone(),
        what: format!("not replaced: {what}"),
    };
    let output = &arguments.with;
    fs::metadata(output).map_err(DoctorError::io("read", output))?;
    let place = Place::of(&Input::open(&arguments.input)?)?;
    let guards = [
        (place.is_open(), OPEN),
        (place.fingerprint != arguments.unchanged, CHANGED),
        (place.append_only_beside().is_some(), IGNORED),
    ];
    if let Some((_, what)) = guards.iter().find(|(fails, _)| *fails) {
        return Err(refusal(what));
    }
    let route = place.route(output).map_err(|what| refusal(&what))?;
    if place.is_foreign(output) {
        give_to_owner_of(place.model(), output)?;
        (!place.is_foreign(output)).ok_or_else(|| refusal(FOREIGN))?;
    }
    if let Some(dump) = place.dump.as_deref().filter(|it| it.exists()) {
        let saved = keep_dump(dump)?;
        print(&format!("the dump is kept as {}\n", shown_path(&saved)))?;
    }
    carry_out(&route, output.is_dir().then(|| place.folder()), interrupt)?;
    // It stays if it has anything else.
    drop(fs::remove_dir(output));
    print(&format!(
        "{} is replaced; the damaged data is kept as {}\n",
        shown_path(&arguments.input),
        shown_path(&route.kept)
    ))?;
    Ok(Shortfall::default())
}

/// Gives the dump a second name, since a server replaces it by a rename when it next saves.
fn keep_dump(dump: &Path) -> Result<PathBuf, DoctorError> {
    let saved = unused(dump, ".saved");
    match fs::hard_link(dump, &saved) {
        Ok(()) => sync_folder(folder_of(dump))?,
        Err(_) => copy(dump, &saved)?,
    }
    Ok(saved)
}

/// `folder` is that of a multi-part AOF, whose files are kept in a directory like it.
fn carry_out(
    route: &Route,
    folder: Option<&Path>,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    if let Some(folder) = folder {
        OutputFolder::create_like(&route.kept, folder)?.finish()?;
    }
    for (count, Move { from, to }) in route.moves.iter().enumerate() {
        if let Err(error) = interrupt.check().and_then(|()| move_file(from, to)) {
            // A sync can fail after its rename.
            let has_moved = from.symlink_metadata().is_err() && to.symlink_metadata().is_ok();
            let mut done = route.moves[..count + usize::from(has_moved)].iter().rev();
            done.try_for_each(|it| move_file(&it.to, &it.from))
                .map_err(|failure| DoctorError::NothingDone {
                    path: route.kept.clone(),
                    what: format!(
                        "do not start the server: files of the input may be left here ({}; then {})",
                        error.with_causes(),
                        failure.with_causes()
                    ),
                })?;
            drop(fs::remove_dir(&route.kept));
            return Err(error);
        }
    }
    Ok(())
}

fn move_file(from: &Path, to: &Path) -> Result<(), DoctorError> {
    refuse_existing(to)?;
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            copy(from, to)?;
            fs::remove_file(from).map_err(DoctorError::io("remove", from))?;
        }
        renamed => renamed.map_err(DoctorError::io("move", from))?,
    }
    sync_folder(folder_of(to))?;
    sync_folder(folder_of(from))
}

fn copy(from: &Path, to: &Path) -> Result<(), DoctorError> {
    let mut copy = OutputFile::create_like(to, from)?;
    let copied = File::open(from).and_then(|mut file| io::copy(&mut file, &mut copy));
    copied.map_err(DoctorError::io("copy", from))?;
    copy.finish()
}
