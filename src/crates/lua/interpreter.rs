//! The Lua state and its job loop. Everything here runs on the coroutine's stack.

mod libraries;

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use corosensei::Yielder;
use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::{Header, ScriptSha};
use holdfast_resp::Protocol;
use mlua::chunk::ChunkMode;
use mlua::state::{GcIncParams, GcMode};
use mlua::{Function, Lua, LuaOptions, LuaString, StdLib, Table, Value};

use crate::ffi::{Entry, Frame};
use crate::native::{self, PRELUDE, Returned};
use crate::slots::{self, Slot, Slots};
use crate::stdlib::{bit, cjson, cmsgpack, random, redis, string, structs};
use crate::vm::{Job, Mailbox, Outcome, Request};
use crate::{Kind, hook, limits, result};
use libraries::Libraries;

const PRELUDE_CODE: &str = include_str!("stdlib/prelude.lua");
/// A collection starts when the heap reaches this percentage of its size after the last one.
const COLLECTOR_PAUSE: i32 = 135;
/// The collector's speed, as a percentage of the allocation rate.
const COLLECTOR_SPEED: i32 = 1000;
/// A job may leave this much garbage, plus the size of the live heap.
const KEPT_GARBAGE_BYTES_MAX: usize = 1 << 20;
/// The largest heap that [`Job::Collect`] collects.
const SMALL_HEAP_BYTES_MAX: usize = 512 << 10;
const SCRIPT_CHUNK: &str = "@user_script";

/// The coroutine's body: runs jobs until [`Job::Quit`], or returns at once if setup fails.
pub(crate) fn run(
    yielder: &Yielder<(), Request>,
    mailbox: &Rc<Mailbox>,
    kind: Kind,
    redis_version: &str,
) {
    let ran = mailbox
        .suspender
        .lend(yielder, || try_run(yielder, mailbox, kind, redis_version));
    if let Err(error) = ran {
        let text = format!("ERR cannot start the Lua interpreter: {error}");
        mailbox.outcome.replace(Some(Outcome::failed(text)));
    }
}

fn try_run(
    yielder: &Yielder<(), Request>,
    mailbox: &Rc<Mailbox>,
    kind: Kind,
    redis_version: &str,
) -> mlua::Result<()> {
    let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
    let lua = Lua::new_with(libraries, LuaOptions::default())?;
    native::install(&lua, mailbox)?;
    let mut interpreter = Interpreter::new(&lua, mailbox, &natives(&lua, redis_version)?, kind)?;
    while let Some(job) = mailbox.job.take().filter(|job| !matches!(job, Job::Quit)) {
        let outcome = interpreter.perform(job);
        mailbox.outcome.replace(Some(outcome));
        mailbox.used_bytes.set(interpreter.heap_bytes());
        yielder.suspend(Request::Done);
    }
    Ok(())
}

/// The table of Rust functions that the prelude builds on.
fn natives(lua: &Lua, redis_version: &str) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    string::register(lua, &table)?;
    random::register(lua, &table)?;
    redis::register(lua, &table, redis_version)?;
    table.raw_set("bit", bit::table(lua)?)?;
    table.raw_set("struct", structs::table(lua)?)?;
    table.raw_set("cmsgpack", cmsgpack::table(lua)?)?;
    table.raw_set("cjson", lua.create_function(|lua, ()| cjson::table(lua))?)?;
    native::register(
        lua,
        &table,
        &[
            ("expect", native::expect),
            ("fail", native::fail),
            ("loadstring", loadstring),
        ],
    )?;
    lua.set_named_registry_value("compile", lua.create_function(compile_string)?)?;
    // Scripts subtract two readings, and never wait, so elapsed time stands in for processor time.
    let started = Instant::now();
    let clock = move |_: &Lua, ()| Ok(started.elapsed().as_micros() as f64 / 1e6);
    table.raw_set("clock", lua.create_function(clock)?)?;
    let int = |_: &Lua, number: f64| Ok(native::int(number));
    table.raw_set("int", lua.create_function(int)?)?;
    Ok(table)
}

fn loadstring(frame: &Frame<'_>) -> Returned {
    use native::Value::{Nil, String};
    let code = frame.string(1)?;
    let name = if matches!(frame.value(2), Nil) {
        code
    } else {
        frame.string(2)?
    };
    frame.push_registered(c"compile")?;
    frame.push(String(code))?;
    frame.push(String(name))?;
    frame.call(2)?;
    let has_failed = frame.peek(|it| matches!(it.value(), String(_)));
    frame.push(Nil)?;
    if has_failed {
        frame.make_first()
    } else {
        Ok(())
    }
}

/// Returns the function, or the message of a syntax error.
fn compile_string(lua: &Lua, (code, name): (LuaString, LuaString)) -> mlua::Result<Value> {
    let name = limits::message(lua, &name.as_bytes());
    let name = name.split('\0').next().unwrap_or_default();
    match compile(lua, &code.as_bytes(), name) {
        Err(mlua::Error::SyntaxError { message, .. }) => {
            lua.create_string(message).map(Value::String)
        }
        compiled => compiled.map(Value::Function),
    }
}

/// Compiles source code, never bytecode. The collector is stopped meanwhile, because Lua 5.1's
/// parser does not anchor all of its objects (CVE-2025-49844).
fn compile(lua: &Lua, code: &[u8], name: &str) -> mlua::Result<Function> {
    if code.first() == Some(&0x1b) {
        return Err(mlua::Error::SyntaxError {
            message: "attempt to load a binary chunk".to_owned(),
            incomplete_input: false,
        });
    }
    let environment: Table = lua.named_registry_value("environment")?;
    lua.gc_stop();
    let chunk = lua.load(code).set_name(name).set_mode(ChunkMode::Text);
    let function = chunk.set_environment(environment).into_function();
    lua.gc_restart();
    function
}

struct Interpreter<'l> {
    lua: &'l Lua,
    mailbox: &'l Rc<Mailbox>,
    entry: Entry,
    writer: result::TableWriter,
    slots: Slots,
    scripts: HashMap<ScriptSha, Slot>,
    libraries: Libraries<'l>,
    /// The `redis` table of running code, and the mode that its `REDIS_VERSION` shows.
    api: Table,
    compatibility: Compatibility,
    /// The memory limit that is in force; 0 while none is.
    memory_bytes_max: usize,
    /// The size of mlua's auxiliary stack, which does not count against the limit.
    reserved_bytes: usize,
    /// The heap size after the last full collection.
    live_bytes: usize,
}

impl<'l> Interpreter<'l> {
    fn new(
        lua: &'l Lua,
        mailbox: &'l Rc<Mailbox>,
        natives: &Table,
        kind: Kind,
    ) -> mlua::Result<Self> {
        let shared = Rc::clone(mailbox);
        let describe = move |lua: &Lua, error: Value| redis::describe(lua, &shared, error);
        let describe = lua.create_function(describe)?;
        natives.raw_set("describe", &describe)?;
        let prelude: Table = lua.load(PRELUDE_CODE).set_name(PRELUDE).call(natives)?;
        for name in ["environment", &cjson::ARRAY_METATABLE.to_string_lossy()] {
            lua.set_named_registry_value(name, prelude.raw_get::<Value>(name)?)?;
        }
        hook::install(lua, mailbox)?;
        // Scripts get KEYS and ARGV as globals, functions as arguments.
        let globals: Option<Table> = match kind {
            Kind::Eval => Some(prelude.raw_get("globals")?),
            Kind::Function => None,
        };
        let entry = Entry::new(lua, &describe, globals.as_ref())?;
        let libraries = Libraries::new(lua, mailbox, natives, &prelude)?;
        let pace = GcIncParams::default()
            .pause(COLLECTOR_PAUSE)
            .step_multiplier(COLLECTOR_SPEED);
        lua.gc_set_mode(GcMode::Incremental(pace));
        lua.gc_collect()?;
        let bytes_before = lua.used_memory();
        slots::reserve_handles(lua)?;
        Ok(Self {
            lua,
            mailbox,
            entry,
            writer: result::TableWriter::new(lua)?,
            slots: Slots::new(lua)?,
            scripts: HashMap::new(),
            libraries,
            api: prelude.raw_get("redis")?,
            compatibility: Compatibility::Seven,
            memory_bytes_max: 0,
            reserved_bytes: lua.used_memory().saturating_sub(bytes_before),
            live_bytes: lua.used_memory(),
        })
    }

    /// The part of the heap that counts against the memory limit.
    fn heap_bytes(&self) -> usize {
        self.lua.used_memory().saturating_sub(self.reserved_bytes)
    }

    fn perform(&mut self, job: Job) -> Outcome {
        let outcome = self.try_perform(job);
        let outcome = outcome.unwrap_or_else(|error| Outcome::failed(self.uncaught(&error)));
        if let Outcome::Failed { text, .. } = &outcome
            && (!self.mailbox.has_returned.get() || self.mailbox.abort_reason.get().is_some())
        {
            self.mailbox.note_error(text.as_bytes());
        }
        self.mailbox.abort_reason.set(None);
        self.mailbox.arguments.borrow_mut().clear();
        self.mailbox.argv.borrow_mut().clear();
        hook::reset(self.lua, self.mailbox);
        self.collect_if_due();
        outcome
    }

    fn try_perform(&mut self, job: Job) -> mlua::Result<Outcome> {
        let memory_bytes_max = self.mailbox.limits.get().memory_bytes_max;
        if memory_bytes_max != self.memory_bytes_max {
            limits::set_memory(self.lua, memory_bytes_max, self.reserved_bytes)?;
            self.memory_bytes_max = memory_bytes_max;
        }
        let compatibility = self.mailbox.compatibility.get();
        if compatibility != self.compatibility {
            redis::set_version(&self.api, "REDIS", compatibility.redis_version())?;
            self.compatibility = compatibility;
        }
        match job {
            Job::Compile(sha, body) => return self.compile(sha, &body),
            Job::Run(sha, keys) => {
                let missing = "NOSCRIPT No matching script. Please use EVAL.";
                return self.call(self.scripts.get(&sha), keys, missing);
            }
            Job::CallFunction(name, keys) => {
                return self.call(self.libraries.get(&name), keys, "ERR Function not found");
            }
            Job::Load(code, timeout) => {
                return self.libraries.load(&code, timeout, &mut self.slots);
            }
            Job::Forget(sha) => {
                if let Some(slot) = self.scripts.remove(&sha) {
                    self.slots.remove(slot);
                }
            }
            Job::Install(removed) => {
                self.libraries.remove(&removed, &mut self.slots);
                self.libraries.install_staged(&mut self.slots);
            }
            Job::Remove(removed) => {
                self.libraries.remove(&removed, &mut self.slots);
                self.libraries.discard_staged(&mut self.slots);
            }
            Job::Collect if self.heap_bytes() <= SMALL_HEAP_BYTES_MAX => self.collect(),
            Job::Collect | Job::Quit => {}
        }
        Ok(Outcome::Done)
    }

    /// Lua 5.1 has no emergency collection, so one script's garbage could make the next one fail.
    fn collect_if_due(&mut self) {
        let heap_bytes_max = self.memory_bytes_max.saturating_add(self.reserved_bytes);
        let halfway = self.live_bytes.midpoint(heap_bytes_max);
        let due = halfway.min(2 * self.live_bytes + KEPT_GARBAGE_BYTES_MAX);
        if self.lua.used_memory() > due {
            self.collect();
        }
    }

    fn collect(&mut self) {
        // The collector itself allocates when it shrinks the string table, and would fail on a
        // full heap. The next job sets the limit again.
        drop(self.lua.set_memory_limit(0));
        self.memory_bytes_max = 0;
        drop(self.lua.gc_collect());
        self.live_bytes = self.lua.used_memory();
    }

    /// The reply for an error that bypassed the message handler: out of memory, or an abort.
    fn uncaught(&self, error: &mlua::Error) -> String {
        match self.mailbox.abort_reason.get() {
            Some(reason) => self.located(reason),
            None => self.located(&format!("ERR {}", redis::message(self.lua, error))),
        }
    }

    fn compile(&mut self, sha: ScriptSha, body: &[u8]) -> mlua::Result<Outcome> {
        let header = Header::read_script(body).ok().flatten();
        let code = body.get(header.map_or(0, |header| header.bytes)..);
        let compiled = compile(self.lua, code.unwrap_or_default(), SCRIPT_CHUNK);
        match compiled.and_then(|function| self.slots.insert(function)) {
            Ok(slot) => {
                if let Some(replaced) = self.scripts.insert(sha, slot) {
                    self.slots.remove(replaced);
                }
                Ok(Outcome::Done)
            }
            Err(error) => Ok(Outcome::failed(format!(
                "ERR Error compiling script (new function): {}",
                redis::message(self.lua, &error)
            ))),
        }
    }

    /// Calls a script or function with the invocation's arguments, of which the first `keys` are keys.
    fn call(&self, slot: Option<&Slot>, keys: usize, missing: &str) -> mlua::Result<Outcome> {
        let Some(slot) = slot else {
            return Ok(Outcome::failed(missing));
        };
        let function = self.slots.get(slot)?;
        self.mailbox.protocol.set(Protocol::Resp2);
        let (returned, value) =
            self.entry
                .call(&function, &self.mailbox.arguments.borrow(), keys)?;
        self.mailbox.has_returned.set(returned);
        if let Some(reason) = self.mailbox.abort_reason.get() {
            return Ok(Outcome::failed(self.located(reason)));
        }
        if let Some((text, counted)) = result::error_of(self.lua, &value) {
            let text = if returned { text } else { self.located(&text) };
            return Ok(Outcome::Failed { text, counted });
        }
        if !returned {
            // Lua skips the message handler when memory runs out or the handler itself fails.
            let text = self.lua.coerce_string(value)?;
            let text = text.map(|text| limits::message(self.lua, &text.as_bytes()));
            let text = format!("ERR {}", text.unwrap_or_default());
            return Ok(Outcome::failed(self.located(&text)));
        }
        Ok(match result::write(self.mailbox, &value, &self.writer) {
            Ok(()) => Outcome::Done,
            Err(error) => {
                let text = format!("ERR {}", redis::message(self.lua, &error));
                self.mailbox.note_error(text.as_bytes());
                Outcome::failed(text)
            }
        })
    }

    /// Appends the script's name and the error's position, in Redis's format.
    fn located(&self, text: &str) -> String {
        let name = self.mailbox.name.borrow();
        match &*self.mailbox.position.borrow() {
            Some((source, line)) => format!("{text} script: {name}, on {source}:{line}."),
            None => format!("{text} script: {name}."),
        }
    }
}
