//! `man` and `completions`: generated from the command line's definitions, so they always match it.

use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::Args;
use clap_complete::Shell;

use super::command;
use super::flags::{Shared as _, Takes};
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::output_file::{OutputFile, refuse_existing};
use crate::base::stdio::print;

const NAME: &str = "holdfast-doctor";

const MAN_EXAMPLES: &str = "\
Examples:
  holdfast-doctor man /usr/share/man/man1
  holdfast-doctor man pages && man pages/holdfast-doctor-repair.1";

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  holdfast-doctor completions bash > /usr/share/bash-completion/completions/holdfast-doctor
  holdfast-doctor completions zsh > /usr/share/zsh/site-functions/_holdfast-doctor
  holdfast-doctor completions fish > ~/.config/fish/completions/holdfast-doctor.fish";

/// Arguments of `man`.
#[derive(Args, Debug)]
#[command(after_help = MAN_EXAMPLES)]
pub(super) struct ManArguments {
    /// The directory for the pages, one per subcommand; existing pages are not replaced
    #[arg(takes = Takes::Directory)]
    pub(super) output: PathBuf,
}

/// Arguments of `completions`.
#[derive(Args, Debug)]
#[command(after_help = COMPLETIONS_EXAMPLES)]
pub(super) struct CompletionsArguments {
    /// The shell
    #[arg(value_enum)]
    pub(super) shell: Shell,
}

pub(crate) fn man(arguments: &ManArguments) -> Result<Shortfall, DoctorError> {
    let folder = &arguments.output;
    let made = tempfile::tempdir().map_err(DoctorError::io("write pages for", folder))?;
    clap_mangen::generate_to(command(), made.path())
        .map_err(DoctorError::io("write pages for", folder))?;
    let pages = fs::read_dir(made.path())
        .and_then(|pages| {
            pages
                .map(|page| page.map(|page| page.path()))
                .collect::<io::Result<Vec<PathBuf>>>()
        })
        .map_err(DoctorError::io("list", made.path()))?;
    let place = |page: &PathBuf| folder.join(page.file_name().unwrap_or_default());
    // Check all names before writing any page. The directory may hold other programs' pages.
    pages
        .iter()
        .try_for_each(|page| refuse_existing(&place(page)))?;
    fs::create_dir_all(folder).map_err(DoctorError::io("create", folder))?;
    for page in &pages {
        let text = fs::read(page).map_err(DoctorError::io("read", page))?;
        let output = place(page);
        let mut file = OutputFile::create_public(&output)?;
        file.write_all(&text)
            .map_err(DoctorError::io("write", &output))?;
        file.finish()?;
    }
    Ok(Shortfall::default())
}

pub(crate) fn completions(arguments: &CompletionsArguments) -> Result<Shortfall, DoctorError> {
    let mut text = Vec::new();
    clap_complete::generate(arguments.shell, &mut command(), NAME, &mut text);
    print(&String::from_utf8_lossy(&text))?;
    Ok(Shortfall::default())
}
