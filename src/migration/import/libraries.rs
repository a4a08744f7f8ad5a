//! Compiles each function library before an import stores it. A stored library that does not load
//! would be missing from FUNCTION LIST, and would stop Redis from loading the node's snapshots.

use holdfast_engine::Keyspace;
use holdfast_engine::scripts::{Header, Library};
use holdfast_lua::{FunctionRegistry, Kind, Limits, Outcome, Vm};

use super::ImportError;
use crate::node::exec::scripts::new_vm;

/// A Lua state of its own, which is created for the first library.
pub(super) struct LibraryCheck {
    limits: Limits,
    vm: Option<Box<Vm>>,
    registry: FunctionRegistry,
}

impl LibraryCheck {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            vm: None,
            registry: FunctionRegistry::default(),
        }
    }

    /// If the command is FUNCTION LOAD, checks that its library loads beside those of `keyspace`.
    pub(super) fn check(
        &mut self,
        keyspace: &Keyspace,
        command: &[&[u8]],
    ) -> Result<(), ImportError> {
        let [name, subcommand, .., code] = *command else {
            return Ok(());
        };
        if !name.eq_ignore_ascii_case(b"function") || !subcommand.eq_ignore_ascii_case(b"load") {
            return Ok(());
        }
        let failed = |name: &[u8], error: String| ImportError::Library {
            name: String::from_utf8_lossy(name).into_owned(),
            error,
        };
        let header = Header::read_library(code);
        let header = header.map_err(|error| failed(b"", error.to_string()))?;
        let library = Library {
            name: header.name.unwrap_or_default().into(),
            code: code.into(),
        };
        match self.load(keyspace, &library) {
            Err(Outcome::Failed { text, .. }) => Err(failed(&library.name, text)),
            _ => Ok(()),
        }
    }

    fn load(&mut self, keyspace: &Keyspace, library: &Library) -> Result<(), Outcome> {
        let vm = match self.vm.take() {
            Some(vm) => vm,
            None => new_vm(Kind::Function, self.limits)?,
        };
        let vm = self.vm.insert(vm);
        vm.set_compatibility(keyspace.compatibility());
        self.registry.sync(&keyspace.scripts, vm);
        self.registry.reload(library, vm)
    }
}

impl Drop for LibraryCheck {
    fn drop(&mut self) {
        if let Some(vm) = self.vm.take() {
            vm.quit();
        }
    }
}
