//! FUNCTION RESTORE: adds all libraries of a payload, or none.

use std::collections::HashSet;
use std::sync::Arc;

use holdfast_engine::scripts::Header;
use holdfast_engine::{Args, CommandError};
use holdfast_formats::rdb::{RestoreError, restore_functions};
use holdfast_lua::{FunctionRegistry, Kind, Vm};

use super::text;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::exec::scripts::{new_vm, run, sandbox_limits};

/// What RESTORE does with existing libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    Flush,
    Append,
    Replace,
}

impl Policy {
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        if args.remaining() > 1 {
            return Err(args.wrong_arguments("FUNCTION"));
        }
        if args.is_done() || args.accept("APPEND") {
            Ok(Self::Append)
        } else if args.accept("FLUSH") {
            Ok(Self::Flush)
        } else if args.accept("REPLACE") {
            Ok(Self::Replace)
        } else {
            Err(CommandError::RestorePolicy)
        }
    }
}

/// Loads the existing and the new libraries into a fresh VM first, so that a conflict changes
/// nothing.
pub(super) fn restore(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let payload = args.next()?;
    let policy = Policy::read(args)?;
    let arriving = restore_functions(payload).map_err(|error| match error {
        RestoreError::VersionOrChecksum => CommandError::DumpTrailer,
        RestoreError::BadData(_) => CommandError::FunctionPayload,
    })?;
    session.need = core.group.keyspace().dirty.need_of_libraries();
    let mut vm = new_vm(Kind::Function, sandbox_limits(&core.config)).map_err(run::error)?;
    vm.set_compatibility(core.group.keyspace().compatibility());
    let mut libraries = FunctionRegistry::default();
    if let Err(error) = load_together(core, &arriving, policy, &mut libraries, &mut vm) {
        vm.quit();
        return Err(error);
    }
    core.execution.scripts_mut().forget_functions();
    core.execution.scripts_mut().put_back(Kind::Function, vm);
    core.execution.scripts_mut().libraries = libraries;
    if policy == Policy::Flush {
        internal::record(&mut core.group, &[b"FUNCTION", b"FLUSH"])?;
    }
    for code in &arriving {
        internal::record(&mut core.group, &[b"FUNCTION", b"LOAD", b"REPLACE", code])?;
    }
    core.execution
        .scripts_mut()
        .libraries
        .mark_synced(&core.group.keyspace().scripts);
    session.need = core.group.keyspace().dirty.need_of_libraries();
    session.out.reply.ok();
    Ok(())
}

fn load_together(
    core: &Core,
    arriving: &[Vec<u8>],
    policy: Policy,
    libraries: &mut FunctionRegistry,
    vm: &mut Vm,
) -> Result<(), CommandError> {
    let mut named = Vec::with_capacity(arriving.len());
    for code in arriving {
        let header = Header::read_library(code).map_err(CommandError::Header)?;
        named.push((header.name.unwrap_or_default(), code));
    }
    let mut names = HashSet::new();
    for (name, _) in &named {
        if !names.insert(name.to_ascii_lowercase()) {
            return Err(CommandError::LibraryExists(text(name)));
        }
    }
    for kept in core.group.keyspace().scripts.libraries() {
        let arrives = names.contains(&kept.name.to_ascii_lowercase());
        if arrives && policy == Policy::Append {
            return Err(CommandError::RestoredLibraryExists(text(&kept.name)));
        }
        if !arrives && policy != Policy::Flush {
            let loaded = libraries.reload(kept, vm);
            loaded.map_err(run::error)?;
        }
    }
    for (name, code) in named {
        let code: Arc<[u8]> = code.as_slice().into();
        let loaded = libraries.load(&name, &code, vm);
        loaded.map_err(run::error)?;
    }
    Ok(())
}
