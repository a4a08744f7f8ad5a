//! `Destination`: the archive as a whole, for a run that writes to it.

use std::cell::Cell;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_metadata::IDENTITY_FILE;

use super::archive::Options;
use super::error::JournalError;
use super::set_aside;
use crate::base::clock::now_ms;
use crate::base::output_file::folder_of;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::{self, MANIFEST_NAME};
use crate::inputs::backup::store::{self, ENCRYPTED_SUFFIX, JOURNAL_ROOT_NAME, Store, Version};
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::root::{self, Manifest};
use crate::ops::backup::recipients;

/// Maximum number of attempts to write the manifest while other runs do too.
const SWAPS_MAX: usize = 8;

pub(super) struct Destination<'o> {
    pub(super) store: Arc<dyn Store>,
    options: &'o Options,
    started_ms: i64,
    is_prepared: Cell<bool>,
}

impl<'o> Destination<'o> {
    pub(super) fn open(options: &'o Options) -> Result<Self, BackupError> {
        Ok(Self {
            store: store::open(&options.to, &options.access)?,
            options,
            started_ms: now_ms(),
            is_prepared: Cell::new(false),
        })
    }

    /// Starts a new archive, unless another run just has.
    pub(super) fn start(&self) -> Result<(), BackupError> {
        if self.store.get(manifest::ROOT_NAME)?.is_some() {
            return Err(self.refused(
                "this is a backup; a journal archive needs a directory or prefix of its own",
            ));
        }
        let path = &self.options.to;
        if !store::is_s3(path) && !folder_of(path).is_dir() {
            return Err(self.refused("its parent directory does not exist"));
        }
        if path.join(IDENTITY_FILE).is_file() {
            return Err(self.refused("this is a node's data directory"));
        }
        self.create_root()?;
        root::exists(&*self.store)?.ok_or_else(|| self.refused("the archive's root object is missing right after it was written; check the storage"))
    }

    /// Returns whether the store has accepted it.
    fn create_root(&self) -> Result<bool, BackupError> {
        match self
            .store
            .create(JOURNAL_ROOT_NAME, root::text(&*self.store).into_bytes())
        {
            Err(BackupError::Conflict { .. }) => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Precedes each new file. The first call tests that the store never replaces one.
    pub(super) fn prepare(&self) -> Result<(), BackupError> {
        if self.is_prepared.get() {
            return Ok(());
        }
        if self.create_root()? {
            return Err(self.refused(
                "this store ignores conditional writes (If-None-Match), so two runs could overwrite each other's files",
            ));
        }
        self.store.clear_leftovers(&|_| false)?;
        self.is_prepared.set(true);
        Ok(())
    }

    pub(super) fn manifest(&self) -> Result<(Option<Manifest>, Option<Version>), BackupError> {
        let (bytes, version) = self.store.get(MANIFEST_NAME)?.unzip();
        let damaged = || root::wrong_checksum(&*self.store, MANIFEST_NAME);
        let manifest = bytes.map(|bytes| Manifest::parse(&bytes).ok_or_else(damaged));
        Ok((manifest.transpose()?, version))
    }

    /// Stores what `edit` changes. Refuses a run that lacks a recipient of the archive, and records new ones.
    pub(super) fn update_manifest(
        &self,
        edit: impl Fn(&mut Manifest) -> Result<(), JournalError>,
    ) -> Result<(), JournalError> {
        for _ in 0..SWAPS_MAX {
            let (old, version) = self.manifest()?;
            let mut new = old.clone().unwrap_or_default();
            edit(&mut new)?;
            new.keys =
                recipients::update(&*self.store, &new.keys, &self.options.dropped_recipients)?;
            if old.as_ref() == Some(&new) {
                return Ok(());
            }
            if old.as_ref().is_none_or(|old| old.keys != new.keys) {
                self.open_any_file()?;
            }
            if old.is_none() && !Chain::all(&*self.store)?.is_empty() {
                note(&format!(
                    "warning: {MANIFEST_NAME} is missing; a new one gets the recipients of this run"
                ));
            }
            match self
                .store
                .swap(MANIFEST_NAME, version.as_ref(), new.to_text().as_bytes())
            {
                Err(BackupError::Conflict { .. }) => {}
                swapped => return Ok(swapped.map(drop)?),
            }
        }
        let path = self.store.path_of(MANIFEST_NAME);
        Err(BackupError::Conflict { path }.into())
    }

    /// A wrong key must not get into the manifest.
    fn open_any_file(&self) -> Result<(), BackupError> {
        for chain in Chain::all(&*self.store)? {
            if let Some(&last) = chain.numbers()?.last()
                && chain.probe(last)?.is_some()
            {
                break;
            }
        }
        Ok(())
    }

    /// Moves the files from `first` on into a folder, and returns its path. The newest goes first,
    /// so an interrupted run leaves no gap.
    pub(super) fn set_aside(&self, chain: &Chain<'_>, first: u64) -> Result<PathBuf, BackupError> {
        let folder = set_aside::folder_name(self.started_ms);
        // A damaged file cannot be decrypted, so the stored bytes are copied.
        let plain = store::open_plain(&self.options.to, &self.options.access)?;
        let suffix = self.store.keys().map_or("", |_| ENCRYPTED_SUFFIX);
        let read = |name: &str| {
            let mut bytes = Vec::new();
            let read = plain.open(name)?.read_to_end(&mut bytes);
            read.map(|_| bytes)
                .map_err(|error| BackupError::of_stream(plain.path_of(name), error))
        };
        for number in chain
            .numbers()?
            .into_iter()
            .rev()
            .take_while(|it| *it >= first)
        {
            let name = chain.name(number) + suffix;
            let (copy, bytes) = (format!("{folder}/{name}"), read(&name)?);
            match plain.create(&copy, bytes.clone()) {
                Ok(()) | Err(BackupError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
            if read(&copy)? != bytes {
                let (path, what) = (
                    plain.path_of(&copy),
                    "this copy differs from the original file".to_owned(),
                );
                return Err(BackupError::Damaged { path, what });
            }
            plain.delete(std::slice::from_ref(&name))?;
            plain.sync(&name)?;
        }
        Ok(plain.path_of(&folder))
    }

    pub(super) fn refused(&self, what: &str) -> BackupError {
        let (path, what) = (self.options.to.clone(), what.to_owned());
        BackupError::Refused { path, what }
    }
}
