//! Provisional changes that CONFIG REWRITE has saved. Their undo log is written first, so a restart
//! does not make them final. It lies beside the configuration file, which outlasts the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_config::options::Settings;
use holdfast_config::rewrite::Added;
use holdfast_wal::durable::{Staged, directory_of, sync_directory};
use tracing::error;

use super::{Change, own};
use crate::node::core::Core;
use crate::node::files;
use crate::node::settings::{edits, undo};

const SUFFIX: &str = ".provisional";

/// The saved changes that have led to the values with which this node starts.
pub(super) fn read(config: &Config) -> Vec<Change> {
    let Some(file) = &config.file else {
        return Vec::new();
    };
    let path = beside(file, SUFFIX);
    let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(io::Error::other);
    let mut changes: Vec<Change> = fs::read(&path).and_then(parse).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            error!(%error, ?path, "cannot read which options are provisional; check the configuration file");
        }
        Vec::new()
    });
    // The last rewrite may have failed, or an operator has edited the file since.
    let mut reached = BTreeSet::new();
    changes.reverse();
    changes.retain(|it| {
        if config.settings.text(&it.subject) == Some(it.after.as_slice()) {
            reached.insert(it.subject.clone());
        }
        reached.contains(&it.subject)
    });
    changes.reverse();
    changes
}

/// How many saved changes have yet to be judged.
pub(super) fn open_count(changes: &[Change]) -> usize {
    let is_open = |it: &&Change| it.is_saved && it.author.is_some();
    changes.iter().filter(is_open).count()
}

/// Notes that CONFIG REWRITE saves the current values. Returns what it must [`write`](fn@write) first.
pub(crate) fn begin_rewrite(core: &mut Core) -> Vec<Change> {
    let log = &mut core.settings.provisional;
    log.in_file = (!log.changes.is_empty()).then(|| core.config.settings.clone());
    for change in &mut log.changes {
        change.is_saved = true;
    }
    to_write(core)
}

/// What the file holds after a rewrite with `written`, which may have been corrected meanwhile.
pub(crate) fn in_file(core: &mut Core, written: Settings) -> Settings {
    own(core).in_file.clone().unwrap_or(written)
}

/// Puts any earlier values back into the configuration file, and then updates the saved undo log.
pub(super) fn correct(core: &mut Core, values: Option<&BTreeMap<String, Vec<u8>>>) {
    let (Some(file), Some(in_file)) = (core.config.file.clone(), own(core).in_file.clone()) else {
        return;
    };
    let corrected = values.map(|values| {
        let mut config = core.config.clone();
        config.settings = in_file.clone();
        let values = values
            .iter()
            .map(|(name, it)| (name.as_str(), it.as_slice()));
        undo::with_values(config, values).settings
    });
    edits::note_rewrite(core, corrected.as_ref().unwrap_or(&in_file));
    if let Some(corrected) = &corrected {
        core.settings.layers.note_saved(corrected);
        own(core).in_file = Some(corrected.clone());
    }
    let (rewrite, changes) = (core.files.rewrite, to_write(core));
    files::thread(core).spawn(move || {
        let rewritten = corrected.map_or(Ok(()), |it| rewrite(&file, &it, Added::Changed));
        if let Err(error) = rewritten.and_then(|()| write(&file, &changes)) {
            error!(%error, ?file, "cannot update the provisional options in the configuration file; check it");
        }
    });
}

fn to_write(core: &Core) -> Vec<Change> {
    let mut changes = core.settings.provisional.changes.clone();
    changes.retain(|it| it.is_saved);
    for change in &mut changes {
        for text in [&mut change.before.text, &mut change.after] {
            if core.config.settings.is_external_secret(text) {
                text.clear();
            }
        }
    }
    changes
}

/// Durably replaces the undo log of a configuration file, or removes it. It blocks.
///
/// # Errors
/// The file's directory cannot be written.
pub(crate) fn write(file: &Path, changes: &[Change]) -> io::Result<()> {
    let path = beside(file, SUFFIX);
    if open_count(changes) == 0 {
        if !path.exists() {
            return Ok(());
        }
        fs::remove_file(&path)?;
        return sync_directory(directory_of(&path));
    }
    let (temporary, bytes) = (beside(&path, ".tmp"), serde_json::to_vec(changes)?);
    let staged = Staged::write_with(&temporary, |file| {
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        file.write_all(&bytes)
    })?;
    Ok(staged.rename_to(&path)?)
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
