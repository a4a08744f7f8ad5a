//! `Named`: the keys that a restore could not make right, each with its reason and the command that
//! shows its changes. The report has the first of them, and a file has all.

use std::fmt::{self, Write as _};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::report::{printable, shown_path};
use crate::base::shell::{quoted, quoted_word};

/// The report names this many keys.
pub(super) const SHOWN_MAX: usize = 20;

/// Why a key needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "reason", content = "detail", rename_all = "kebab-case")]
pub(crate) enum Reason {
    KeptDiffers,
    /// With the error of reading it.
    KeptUnread(String),
    Replaced,
    /// With the error of asking whether it existed.
    WrittenUnread(String),
    /// With the server's error.
    Refused(String),
    ChangedMeanwhile,
    /// It no longer had its restored value at the end of `--exact`.
    WrittenMeanwhile,
    Outlived,
    CreatedSince,
    Deleted,
    /// A remaining ONCE record of a request that the restore has undone.
    UndoneOnce,
    /// The ONCE record of a ledger's call that the restore has undone.
    DeletedOnce,
    /// An id that the restore of this ledger has voided: escaped like a key, and as hexadecimal digits.
    Voided {
        id: String,
        hex: String,
    },
    /// With the key that the transaction would have found otherwise, and its index.
    InDoubt(String),
    // The rest name the effect after the flush, and its index.
    Overwritten(String),
    Failed(String),
    Derived(String),
    RepeatedOnce(String),
    Moved(String),
}

impl Reason {
    pub(super) fn voided(id: &[u8]) -> Self {
        Self::Voided {
            id: printable(id),
            hex: id
                .iter()
                .flat_map(|byte| [byte >> 4, byte & 15])
                .filter_map(|digit| char::from_digit(digit.into(), 16))
                .collect(),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeptDiffers => write!(f, "kept, and differs from the restored value"),
            Self::KeptUnread(error) => write!(f, "kept, and may differ ({error})"),
            Self::Replaced => write!(f, "replaced, which undoes all of its later changes"),
            Self::WrittenUnread(error) => {
                write!(f, "written, perhaps over a newer value ({error})")
            }
            Self::Refused(error) => write!(f, "{error}"),
            Self::ChangedMeanwhile => write!(
                f,
                "left alone: it has changes that are not in this log yet; pause its writers and run the command again"
            ),
            Self::WrittenMeanwhile => write!(f, "changed again before the restore had ended"),
            Self::Outlived => write!(f, "left alone: without the flush it would have expired"),
            Self::CreatedSince => write!(f, "kept, but the restored state does not have it"),
            Self::Deleted => write!(f, "deleted, because the restored state does not have it"),
            Self::UndoneOnce => write!(
                f,
                "kept, but it is the ONCE record of an undone request; delete it, or a retry of that request will not run"
            ),
            Self::DeletedOnce => write!(
                f,
                "deleted, because it is the ONCE record of an undone payment"
            ),
            Self::Voided { id, .. } => write!(
                f,
                "its id {id} is voided; pay under a new id if that call should stand"
            ),
            Self::InDoubt(cause) => write!(
                f,
                "left alone: its transaction may be a duplicate that the flushed value of {cause} would have \
                 prevented; if it is not, add --accept-doubt"
            ),
            Self::Overwritten(effect) => {
                write!(f, "left alone: {effect} would overwrite or remove old data")
            }
            Self::Failed(effect) => write!(f, "left alone: {effect} fails on the old value"),
            Self::Derived(effect) => write!(f, "left alone: {effect} involves another key"),
            Self::RepeatedOnce(effect) => write!(
                f,
                "left alone: {effect} may repeat a request whose ONCE key the flush removed"
            ),
            Self::Moved(effect) => write!(
                f,
                "left alone: its slot moved at {effect}, so this log lacks what was written to it on the other shard"
            ),
        }
    }
}

#[derive(Debug, Serialize)]
struct NamedKey {
    database: u64,
    /// Escaped, as `history` takes it.
    key: String,
    #[serde(flatten)]
    reason: Reason,
    /// The command that shows its changes.
    history: String,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Named {
    count: u64,
    keys: Vec<NamedKey>,
    /// Has all of them, as JSON lines.
    file: Option<String>,
    #[serde(skip)]
    output: Option<(PathBuf, OutputFile)>,
    /// The start of each key's command. Without it, keys are not recorded.
    #[serde(skip)]
    history: Option<String>,
}

impl Named {
    /// For keys of the timeline that `input` and `flags` open. Without `file`, a long list goes to
    /// the temporary directory.
    pub(crate) fn new(
        input: &Path,
        flags: &[(&str, Option<&Path>)],
        file: Option<&Path>,
    ) -> Result<Self, DoctorError> {
        let flags = flags
            .iter()
            .filter_map(|&(flag, path)| Some(format!(" {flag} {}", quoted(path?, ""))));
        let history = format!(
            "holdfast-doctor history {}{}",
            quoted(input, ""),
            flags.collect::<String>()
        );
        let mut named = Self {
            history: Some(history),
            ..Self::default()
        };
        file.map_or(Ok(()), |path| named.open(path.to_path_buf()))?;
        Ok(named)
    }

    pub(super) fn discarding() -> Self {
        Self::default()
    }

    fn open(&mut self, path: PathBuf) -> Result<(), DoctorError> {
        let mut file = OutputFile::create(&path)?;
        self.keys
            .iter()
            .try_for_each(|key| key.write(&path, &mut file))?;
        self.output = Some((path, file));
        Ok(())
    }

    pub(super) fn add(
        &mut self,
        database: u64,
        name: &[u8],
        reason: Reason,
    ) -> Result<(), DoctorError> {
        let Some(history) = &self.history else {
            return Ok(());
        };
        let key = printable(name);
        let history = format!(
            "{history} --db {database} -- {}",
            quoted_word(key.clone().into_bytes())
        );
        let key = NamedKey {
            database,
            key,
            reason,
            history,
        };
        self.count += 1;
        if self.keys.len() == SHOWN_MAX && self.output.is_none() {
            let name = format!("holdfast-restore-{}-{}.jsonl", now_ms(), std::process::id());
            self.open(std::env::temp_dir().join(name))?;
        }
        if let Some((path, file)) = &mut self.output {
            key.write(path, file)?;
        }
        if self.keys.len() < SHOWN_MAX {
            self.keys.push(key);
        }
        Ok(())
    }

    pub(super) fn finish(&mut self) -> Result<(), DoctorError> {
        if let Some((path, file)) = self.output.take() {
            file.finish()?;
            self.file = Some(shown_path(&path));
        }
        Ok(())
    }

    pub(super) fn to_text(&self) -> String {
        let mut text = String::new();
        if self.count > 0 {
            let _ = writeln!(text, "CHECK these {} keys:", self.count);
        }
        for NamedKey {
            database,
            key,
            reason,
            history,
        } in &self.keys
        {
            let _ = writeln!(
                text,
                "  {key} (db {database}): {reason}\n    run: {history}"
            );
        }
        if let Some(file) = self.file.as_ref().filter(|_| self.count > 0) {
            let _ = writeln!(text, "all {} are listed in {file}", self.count);
        }
        text
    }
}

impl NamedKey {
    fn write(&self, path: &Path, file: &mut OutputFile) -> Result<(), DoctorError> {
        let line = serde_json::to_string(self).expect("its fields have names");
        writeln!(file, "{line}").map_err(DoctorError::io("write", path))
    }
}
