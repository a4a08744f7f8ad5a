//! The paths that clients name. They must stay inside `holdfast-files-dir`.

use std::path::{Component, Path, PathBuf};

use holdfast_config::Config;
use holdfast_engine::CommandError;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::files::inputs;
use crate::node::files::inputs::Input;

/// Resolves the path of the running command inside `holdfast-files-dir`.
pub(crate) fn resolve_path(
    core: &Core,
    session: &Session,
    name: &[u8],
) -> Result<Resolved, CommandError> {
    let location = Location::new(&core.config, name)?;
    inputs::value(core, session, &location).ok_or(CommandError::PathOutside)
}

/// A client's path in `holdfast-files-dir`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Location {
    root: PathBuf,
    name: PathBuf,
}

/// A path that stays inside `holdfast-files-dir`.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    pub(crate) path: PathBuf,
    /// The files of shards in it, if it is a directory.
    pub(crate) shard_files: Vec<PathBuf>,
}

impl Location {
    pub(crate) fn new(config: &Config, name: &[u8]) -> Result<Self, CommandError> {
        let dir = config.transfers.dir.as_ref();
        let root = config.dir.join(dir.ok_or(CommandError::NoFilesDir)?);
        let name = std::str::from_utf8(name).map_err(|_| CommandError::PathOutside)?;
        let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
        if name.is_empty() || !Path::new(name).components().all(is_plain) {
            return Err(CommandError::PathOutside);
        }
        let name = name.into();
        Ok(Self { root, name })
    }
}

impl Input for Location {
    type Value = Option<Resolved>;

    /// Resolves symbolic links, which could point outside the directory.
    fn fetch(&self) -> Self::Value {
        let root = self
            .root
            .canonicalize()
            .unwrap_or_else(|_| self.root.clone());
        let path = root.join(&self.name);
        let existing = path.ancestors().find_map(|part| part.canonicalize().ok());
        existing.filter(|existing| existing.starts_with(&root))?;
        let entries = path.read_dir().into_iter().flatten().flatten();
        let files = entries.map(|entry| entry.path());
        let shard_files = files
            .filter(|it| holdfast_files::is_shard_file(it))
            .collect();
        Some(Resolved { path, shard_files })
    }
}
