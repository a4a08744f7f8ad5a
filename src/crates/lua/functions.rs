//! The index of function libraries: which functions exist, and which library defines each.
//!
//! The engine stores only each library's code. [`FunctionRegistry::sync`] brings the VM up to date
//! with it after a restart, a replicated change or a rollback.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::{Library, ScriptStore};

use crate::limits::Limits;
use crate::vm::{Job, Outcome, Vm};

/// The least time allowed for loading a stored library again. It was accepted once, so a slower or
/// busier node must not lose it to the FUNCTION LOAD timeout.
const RELOAD_TIME_MIN: Duration = Duration::from_secs(60);

/// A name in lower case.
type Name = Box<[u8]>;

/// All loaded libraries and their functions.
#[derive(Debug, Default)]
pub struct FunctionRegistry {
    libraries: BTreeMap<Name, LoadedLibrary>,
    /// Each function's library, and its index in that library.
    functions: HashMap<Name, (Arc<[u8]>, usize)>,
    /// The version of the store that this matches.
    version: u64,
    /// Why stored libraries failed to load. They are listed without functions.
    failures: BTreeMap<Name, String>,
    /// The store's version, the limits and the mode of the last sync.
    attempt: Option<(u64, Limits, Compatibility)>,
}

/// A library whose code has run.
#[derive(Clone, Debug)]
pub struct LoadedLibrary {
    /// The name in its original case.
    pub name: Box<[u8]>,
    /// The source code.
    pub code: Arc<[u8]>,
    /// The functions that it registered.
    pub functions: Vec<FunctionInfo>,
}

/// What FUNCTION LIST shows of a function.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FunctionInfo {
    /// The name in its original case.
    pub name: Vec<u8>,
    /// The description, if one was given.
    pub description: Option<Vec<u8>>,
    /// Flags such as `no-writes`.
    pub flags: Vec<Vec<u8>>,
}

impl FunctionRegistry {
    /// Forgets all libraries. The next [`Self::sync`] loads the stored ones.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Looks a function up, ignoring case. Also returns its lower-case name.
    #[must_use]
    pub fn function(&self, name: &[u8]) -> Option<(Box<[u8]>, &FunctionInfo)> {
        let name = lower(name);
        let (library, index) = self.functions.get(&name)?;
        let info = self.libraries.get(&**library)?.functions.get(*index)?;
        Some((name, info))
    }

    /// The libraries, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &LoadedLibrary> {
        self.libraries.values()
    }

    /// The number of functions in all libraries.
    #[must_use]
    pub fn functions_count(&self) -> usize {
        self.functions.len()
    }

    /// Whether the store is unchanged since the last sync.
    #[must_use]
    pub const fn is_synced(&self, store: &ScriptStore) -> bool {
        self.version == store.libraries_version()
    }

    /// Whether the store has changed, or something that a failed load may depend on.
    #[must_use]
    pub fn needs_sync(
        &self,
        store: &ScriptStore,
        limits: Limits,
        compatibility: Compatibility,
    ) -> bool {
        !self.is_synced(store)
            || !self.failures.is_empty()
                && self.attempt != Some((self.version, limits, compatibility))
    }

    /// The lower-case names of the stored libraries that failed to load, each with its error.
    pub fn failures(&self) -> impl Iterator<Item = (&[u8], &str)> {
        self.failures
            .iter()
            .map(|(name, error)| (&**name, &**error))
    }

    /// Records that the caller has made the same change here and in the store.
    pub const fn mark_synced(&mut self, store: &ScriptStore) {
        self.version = store.libraries_version();
    }

    /// Loads and removes libraries to match the store. A library that fails to load is logged, and
    /// is tried again once the store, the limits or the mode change.
    pub fn sync(&mut self, store: &ScriptStore, vm: &mut Vm) {
        if !self.needs_sync(store, vm.limits(), vm.compatibility()) {
            return;
        }
        let is_stale = |loaded: &&LoadedLibrary| {
            let stored = store.library(&loaded.name);
            stored.is_none_or(|stored| stored.code != loaded.code)
        };
        let stale = self.iter().filter(is_stale);
        let stale: Vec<_> = stale.map(|loaded| loaded.name.clone()).collect();
        for name in stale {
            self.remove(&name, vm);
        }
        for stored in store.libraries() {
            let key = lower(&stored.name);
            if (!self.libraries.contains_key(&key) || self.failures.contains_key(&key))
                && let Err(Outcome::Failed { text, .. }) = self.reload(stored, vm)
            {
                let library = String::from_utf8_lossy(&stored.name);
                tracing::warn!(%library, error = ?text, "cannot load a stored function library");
                let listed = LoadedLibrary {
                    name: stored.name.clone(),
                    code: Arc::clone(&stored.code),
                    functions: Vec::new(),
                };
                self.libraries.insert(key.clone(), listed);
                self.failures.insert(key, text);
            }
        }
        self.mark_synced(store);
        self.attempt = Some((self.version, vm.limits(), vm.compatibility()));
    }

    /// Loads a new library. It replaces any library of the same name.
    ///
    /// # Errors
    /// The code fails to compile or run, registers nothing, or registers a function that another
    /// library defines. Nothing has changed then.
    pub fn load(&mut self, name: &[u8], code: &Arc<[u8]>, vm: &mut Vm) -> Result<(), Outcome> {
        let timeout = vm.limits().load_time_max;
        self.load_within(timeout, name, code, vm)
    }

    /// Loads a library that was accepted earlier, with a longer timeout.
    ///
    /// # Errors
    /// As for [`Self::load`].
    pub fn reload(&mut self, stored: &Library, vm: &mut Vm) -> Result<(), Outcome> {
        let timeout = vm.limits().load_time_max.max(RELOAD_TIME_MIN);
        self.load_within(timeout, &stored.name, &stored.code, vm)
    }

    /// Removes a library and its functions.
    pub fn remove(&mut self, name: &[u8], vm: &mut Vm) {
        vm.perform(Job::Remove(self.unlist(name)));
    }

    fn load_within(
        &mut self,
        timeout: Duration,
        name: &[u8],
        code: &Arc<[u8]>,
        vm: &mut Vm,
    ) -> Result<(), Outcome> {
        let functions = match vm.perform(Job::Load(Arc::clone(code), timeout)) {
            Outcome::Loaded(functions) => functions,
            failed => return Err(failed),
        };
        let key: Arc<[u8]> = lower(name).into();
        let conflict = functions.iter().find(|info| {
            let owner = self.functions.get(&lower(&info.name));
            owner.is_some_and(|(library, _)| *library != key)
        });
        if let Some(info) = conflict {
            vm.perform(Job::Remove(Vec::new()));
            let name = String::from_utf8_lossy(&info.name);
            let text = format!("ERR Function {name} already exists");
            return Err(Outcome::failed(text));
        }
        vm.perform(Job::Install(self.unlist(name)));
        for (index, info) in functions.iter().enumerate() {
            let place = (Arc::clone(&key), index);
            self.functions.insert(lower(&info.name), place);
        }
        let loaded = LoadedLibrary {
            name: name.into(),
            code: Arc::clone(code),
            functions,
        };
        self.libraries.insert(lower(name), loaded);
        Ok(())
    }

    /// Removes a library from the index and returns the names of its functions.
    fn unlist(&mut self, name: &[u8]) -> Vec<Name> {
        self.failures.remove(&lower(name));
        let Some(loaded) = self.libraries.remove(&lower(name)) else {
            return Vec::new();
        };
        let functions = loaded.functions.iter();
        let names: Vec<_> = functions.map(|info| lower(&info.name)).collect();
        for name in &names {
            self.functions.remove(name);
        }
        names
    }
}

fn lower(name: &[u8]) -> Name {
    name.to_ascii_lowercase().into()
}
