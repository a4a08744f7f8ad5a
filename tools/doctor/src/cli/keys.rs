//! `keygen`, which makes a key for encrypted backups, and the flags that take keys.

use std::env;
use std::path::{Path, PathBuf};

use clap::Args;

use super::flags::{Shared as _, Takes};
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::{OUTPUT, note, print};
use crate::inputs::backup::keys::{self, KEY_FILE_VARIABLE};
use crate::inputs::backup::store::Access;
use crate::ops::selection::is_standard_output;

const EXAMPLES: &str = "\
Writes an age identity file with mode 0600, and prints its public key. With `--output -`, the
public key goes to standard error.

Examples:
  holdfast-doctor keygen --output backup.key
  holdfast-doctor keygen --output recovery.key > recovery.pub";

/// Arguments of `keygen`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct KeygenArguments {
    /// The key file to create
    #[arg(long, takes = Takes::Output)]
    output: PathBuf,
}

pub(super) fn keygen(arguments: &KeygenArguments) -> Result<Shortfall, DoctorError> {
    let path = &arguments.output;
    if is_standard_output(path) {
        let generated = keys::generate(&mut std::io::stdout());
        note(
            &generated
                .map_err(DoctorError::io("write to", OUTPUT.as_ref()))?
                .to_string(),
        );
        return Ok(Shortfall::default());
    }
    let mut file = OutputFile::create_private(path)?;
    let public_key = keys::generate(&mut file).map_err(DoctorError::io("write", path))?;
    file.finish()?;
    print(&format!("{public_key}\n"))?;
    note(&format!(
        "keep a copy of {} off this machine: without a key, an encrypted backup is lost",
        shown_path(path)
    ));
    Ok(Shortfall::default())
}

#[derive(Args, Debug)]
pub(super) struct KeyFile {
    /// The key of an encrypted backup or journal archive: an age identity file. The default is $HOLDFAST_BACKUP_KEY_FILE
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl KeyFile {
    /// The value of the flag.
    pub(super) fn given(&self) -> Option<&Path> {
        self.key_file.as_deref()
    }

    pub(super) fn access(&self, interrupt: &Interrupt) -> Access {
        let of_environment = env::var_os(KEY_FILE_VARIABLE).filter(|path| !path.is_empty());
        Access {
            key_file: self.key_file.clone().or(of_environment.map(PathBuf::from)),
            recipients: Vec::new(),
            outlasts_outages: true,
            interrupt: interrupt.clone(),
        }
    }
}

#[derive(Args, Debug)]
pub(super) struct Encryption {
    #[command(flatten)]
    key_file: KeyFile,
    /// A further public key that can decrypt, such as a recovery key; repeatable
    #[arg(long, value_name = "KEY")]
    recipient: Vec<String>,
    /// Stop encrypting to this public key, or to the one with this fingerprint; repeatable
    #[arg(long, value_name = "KEY")]
    drop_recipient: Vec<String>,
}

impl Encryption {
    pub(super) fn access(&self, interrupt: &Interrupt) -> Result<Access, DoctorError> {
        let access = Access {
            recipients: self.recipient.clone(),
            ..self.key_file.access(interrupt)
        };
        let names_recipients = !self.recipient.is_empty() || !self.drop_recipient.is_empty();
        if names_recipients && access.key_file.is_none() {
            return Err(DoctorError::Usage(format!(
                "--recipient and --drop-recipient need --key-file or {KEY_FILE_VARIABLE}, because a run reads its uploads back"
            )));
        }
        Ok(access)
    }

    /// Their fingerprints.
    pub(super) fn dropped_recipients(&self) -> Result<Vec<String>, DoctorError> {
        let dropped = self.drop_recipient.iter();
        dropped
            .map(|text| keys::parse_fingerprint("--drop-recipient", text))
            .collect()
    }
}
