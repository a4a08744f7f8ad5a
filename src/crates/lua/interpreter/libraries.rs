//! Runs function libraries and keeps the callbacks that they register.
//!
//! A load only stages its functions. [`crate::FunctionRegistry`] checks them for name conflicts and
//! then installs or discards them, so a failed load changes nothing.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::{Function, Lua, LuaString, Table, Value};

use super::compile;
use crate::native::PRELUDE;
use crate::slots::{Slot, Slots};
use crate::stdlib::redis;
use crate::vm::{Mailbox, Outcome};
use crate::{FunctionInfo, limits, result};

const LIBRARY_CODE: &str = include_str!("../stdlib/library.lua");
const FUNCTION_CHUNK: &str = "@user_function";
/// Each registration extends the load timeout by this much. The timeout is meant for endless loops;
/// the memory limit bounds the number of functions.
const TIME_PER_FUNCTION: Duration = Duration::from_micros(20);
/// `library.lua` lists each function as name, callback, description and flags.
const FIELDS_PER_FUNCTION: usize = 4;

/// The registered functions of one VM.
pub(super) struct Libraries<'l> {
    lua: &'l Lua,
    mailbox: &'l Mailbox,
    load_library: Function,
    end_load: Function,
    /// By lower-case name.
    installed: HashMap<Box<[u8]>, Callback>,
    staged: Vec<(Box<[u8]>, Callback)>,
    /// The size of all [`FunctionInfo`]s. They live outside the Lua heap, so they are limited here.
    info_bytes: usize,
}

struct Callback {
    slot: Slot,
    info_bytes: usize,
}

impl<'l> Libraries<'l> {
    pub(super) fn new(
        lua: &'l Lua,
        mailbox: &'l Rc<Mailbox>,
        natives: &Table,
        prelude: &Table,
    ) -> mlua::Result<Self> {
        let shared = Rc::clone(mailbox);
        let extend_timeout = move |_: &Lua, functions: u32| {
            let extend = |deadline| deadline + TIME_PER_FUNCTION * functions;
            shared.deadline.set(shared.deadline.get().map(extend));
            Ok(())
        };
        natives.raw_set("extend_timeout", lua.create_function(extend_timeout)?)?;
        let chunk = lua.load(LIBRARY_CODE).set_name(PRELUDE);
        let (load_library, end_load) = chunk.call((natives, prelude))?;
        Ok(Self {
            lua,
            mailbox,
            load_library,
            end_load,
            installed: HashMap::new(),
            staged: Vec::new(),
            info_bytes: 0,
        })
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&Slot> {
        self.installed.get(name).map(|callback| &callback.slot)
    }

    /// Runs a library's code and stages the functions that it registers.
    pub(super) fn load(
        &mut self,
        code: &[u8],
        timeout: Duration,
        slots: &mut Slots,
    ) -> mlua::Result<Outcome> {
        // Skip the shebang but keep its line end, so that line numbers stay right.
        let header_bytes = code.iter().position(|&byte| byte == b'\n').unwrap_or(0);
        let body = code.get(header_bytes..).unwrap_or_default();
        let chunk = match compile(self.lua, body, FUNCTION_CHUNK) {
            Ok(chunk) => chunk,
            Err(error) => {
                let message = redis::message(self.lua, &error);
                let text = format!("ERR Error compiling function: {message}");
                return Ok(Outcome::failed(text));
            }
        };
        self.mailbox.deadline.set(Some(Instant::now() + timeout));
        let called: mlua::Result<(bool, Value, Table)> = self.load_library.call(chunk);
        self.mailbox.deadline.set(None);
        if let Some(reason) = self.mailbox.abort_reason.get() {
            // The abort also interrupted `load_library`, before it could clean up.
            self.lua.remove_global_hook();
            self.end_load.call::<()>(())?;
            return Ok(registration_failed(reason));
        }
        let (returned, error, registered) = called?;
        if !returned {
            let text = match &error {
                Value::String(text) => limits::message(self.lua, &text.as_bytes()),
                other => result::error_of(self.lua, other).unwrap_or_default().0,
            };
            return Ok(registration_failed(&text));
        }
        let functions = match self.stage(&registered, slots) {
            Ok(functions) => functions,
            Err(error) => {
                self.discard_staged(slots);
                return Ok(registration_failed(&redis::message(self.lua, &error)));
            }
        };
        Ok(if functions.is_empty() {
            Outcome::failed("ERR No functions registered")
        } else {
            Outcome::Loaded(functions)
        })
    }

    pub(super) fn install_staged(&mut self, slots: &mut Slots) {
        for (name, callback) in std::mem::take(&mut self.staged) {
            if let Some(replaced) = self.installed.insert(name, callback) {
                self.release(replaced, slots);
            }
        }
    }

    pub(super) fn discard_staged(&mut self, slots: &mut Slots) {
        for (_, callback) in std::mem::take(&mut self.staged) {
            self.release(callback, slots);
        }
    }

    pub(super) fn remove(&mut self, names: &[Box<[u8]>], slots: &mut Slots) {
        for name in names {
            if let Some(callback) = self.installed.remove(name) {
                self.release(callback, slots);
            }
        }
    }

    fn stage(&mut self, registered: &Table, slots: &mut Slots) -> mlua::Result<Vec<FunctionInfo>> {
        let mut functions = Vec::new();
        for index in (1..=registered.raw_len()).step_by(FIELDS_PER_FUNCTION) {
            let mut info_bytes = 0;
            let info = self.read_info(registered, index, &mut info_bytes)?;
            let slot = slots.insert(registered.raw_get(index + 1)?)?;
            self.info_bytes += info_bytes;
            let name = info.name.to_ascii_lowercase().into();
            self.staged.push((name, Callback { slot, info_bytes }));
            functions.push(info);
        }
        Ok(functions)
    }

    /// Copies a function's metadata out of Lua and adds its size to `bytes`.
    fn read_info(
        &self,
        registered: &Table,
        index: usize,
        bytes: &mut usize,
    ) -> mlua::Result<FunctionInfo> {
        let bytes_max = self.mailbox.limits.get().memory_bytes_max;
        let mut copy = |text: LuaString| {
            let text = text.as_bytes();
            *bytes += size_of::<Vec<u8>>() + text.len();
            if self.info_bytes + *bytes > bytes_max {
                return Err(mlua::Error::runtime(
                    "function names, descriptions and flags are larger than holdfast-script-memory-max allows",
                ));
            }
            Ok(text.to_vec())
        };
        let mut info = FunctionInfo {
            name: copy(registered.raw_get(index)?)?,
            ..FunctionInfo::default()
        };
        if let Value::String(description) = registered.raw_get(index + 2)? {
            info.description = Some(copy(description)?);
        }
        if let Value::Table(flags) = registered.raw_get(index + 3)? {
            for flag in flags.sequence_values() {
                info.flags.push(copy(flag?)?);
            }
        }
        Ok(info)
    }

    fn release(&mut self, callback: Callback, slots: &mut Slots) {
        self.info_bytes -= callback.info_bytes;
        slots.remove(callback.slot);
    }
}

fn registration_failed(reason: &str) -> Outcome {
    Outcome::failed(format!("ERR Error registering functions: {reason}"))
}
