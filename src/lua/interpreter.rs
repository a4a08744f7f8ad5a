//! The inside of a vm: the Lua state, and the loop that does jobs with it. Everything here runs
//! on the coroutine's stack.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::Entry;
use corosensei::Yielder;
use holdfast_engine::scripts::{Header, ScriptSha};
use holdfast_resp::Protocol;
use mlua::{
    ChunkMode, Function, Lua, LuaOptions, MultiValue, StdLib, String as LuaString, Table, Value,
};

use crate::native::{ArgType, PRELUDE};
use crate::stdlib::{bit, cjson, cmsgpack, random, redis, string, structs};
use crate::vm::{FunctionInfo, Job, Mailbox, Outcome, Request};
use crate::{Kind, hook, native, result};

/// How long the text of a library may run when it is loaded.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

const PRELUDE_CODE: &str = include_str!("stdlib/prelude.lua");
const LIBRARY_CODE: &str = include_str!("stdlib/library.lua");
/// How much memory may grow before the collector begins anew, in per cent.
const COLLECTOR_PAUSE: i32 = 135;
/// What may be left of a script, beside as much as is in use.
const KEPT_GARBAGE_BYTES_MAX: usize = 1 << 20;
/// How much faster the collector works than scripts allocate, in per cent.
const COLLECTOR_SPEED: i32 = 1000;
const SCRIPT: &str = "@user_script";
const FUNCTION: &str = "@user_function";

/// Does jobs until it is told to end. Ends at once if there is no memory for a Lua state.
pub(crate) fn live(
    yielder: &Yielder<(), Request>,
    mailbox: &Rc<Mailbox>,
    kind: Kind,
    memory_bytes_max: usize,
) {
    if let Err(error) = try_to_live(yielder, mailbox, kind, memory_bytes_max) {
        let text = format!("ERR scripts cannot run: {error}");
        mailbox.outcome.replace(Some(Outcome::failed(text)));
    }
}

fn try_to_live(
    yielder: &Yielder<(), Request>,
    mailbox: &Rc<Mailbox>,
    kind: Kind,
    memory_bytes_max: usize,
) -> mlua::Result<()> {
    let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
    let lua = Lua::new_with(libraries, LuaOptions::default())?;
    let commands = redis::Commands { yielder, mailbox };
    // The functions that suspend borrow the yielder: Lua cannot keep them beyond this scope.
    crate::with_calls(&lua, &commands, |call, protected_call| {
        lua.scope(|scope| {
            let check = |lua: &Lua, words: MultiValue| redis::check(lua, yielder, mailbox, &words);
            let tick = |_: &Lua, ()| {
                mailbox.has_run_on.set(true);
                if Instant::now() >= mailbox.slice_ends.get() {
                    yielder.suspend(Request::Tick);
                }
                mailbox
                    .abort_reason
                    .get()
                    .map_or(Ok(()), |why| Err(mlua::Error::runtime(why)))
            };
            let natives = natives(&lua, mailbox)?;
            natives.raw_set("call", call)?;
            natives.raw_set("pcall", protected_call)?;
            natives.raw_set("acl_check_cmd", scope.create_function(check)?)?;
            lua.set_named_registry_value("tick", scope.create_function(tick)?)?;
            let mut interpreter = Interpreter::new(&lua, mailbox, &natives, kind)?;
            lua.gc_set_pause(COLLECTOR_PAUSE);
            lua.gc_set_step_multiplier(COLLECTOR_SPEED);
            lua.gc_collect()?;
            lua.set_memory_limit(memory_bytes_max)?;
            loop {
                let Some(job) = mailbox.job.take() else {
                    return Ok(());
                };
                if matches!(job, Job::Quit) {
                    return Ok(());
                }
                let outcome = interpreter.perform(job);
                mailbox.outcome.replace(Some(outcome));
                mailbox.used_bytes.set(lua.used_memory());
                yielder.suspend(Request::Done);
            }
        })
    })
}

/// What the prelude is given.
fn natives(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    string::register(lua, &table)?;
    random::register(lua, &table)?;
    redis::register(lua, &table, mailbox)?;
    table.raw_set("bit", bit::table(lua)?)?;
    table.raw_set("struct", structs::table(lua)?)?;
    table.raw_set("cmsgpack", cmsgpack::table(lua)?)?;
    table.raw_set("cjson", lua.create_function(|lua, ()| cjson::table(lua))?)?;
    table.raw_set("expect", native::function(lua, &[], native::expect)?)?;
    table.raw_set("fail", native::function(lua, &[], native::fail)?)?;
    table.raw_set(
        "loadstring",
        native::function(lua, &[ArgType::Text, ArgType::MaybeText], loadstring)?,
    )?;
    Ok(table)
}

fn loadstring(
    lua: &Lua,
    (code, name): (LuaString, Option<LuaString>),
) -> Result<(Value, Option<String>), native::NativeError> {
    let environment: Table = lua.named_registry_value("environment")?;
    let name = match &name {
        Some(name) => name.to_string_lossy(),
        None => code.to_string_lossy(),
    };
    match compile(
        lua,
        &code.as_bytes(),
        name.split('\0').next().unwrap_or_default(),
        environment,
    ) {
        Ok(function) => Ok((Value::Function(function), None)),
        Err(mlua::Error::SyntaxError { message, .. }) => Ok((Value::Nil, Some(message))),
        Err(error) => Err(native::NativeError::Lua(error)),
    }
}

/// Compiles a text, never a binary chunk. The collector rests meanwhile: Lua 5.1's parser does not
/// hold on to all that it works with (CVE-2025-49844).
fn compile(lua: &Lua, code: &[u8], name: &str, environment: Table) -> mlua::Result<Function> {
    if code.first() == Some(&0x1b) {
        return Err(mlua::Error::SyntaxError {
            message: "attempt to load a binary chunk".to_owned(),
            incomplete_input: false,
        });
    }
    lua.gc_stop();
    let chunk = lua.load(code).set_name(name).set_mode(ChunkMode::Text);
    let function = chunk.set_environment(environment).into_function();
    lua.gc_restart();
    function
}

struct Interpreter<'l> {
    lua: &'l Lua,
    mailbox: &'l Rc<Mailbox>,
    environment: Table,
    entry: Entry,
    /// For functions: what loads a library, and what ends that.
    library: Option<[Function; 2]>,
    scripts: HashMap<ScriptSha, Function>,
    /// By name in lower case.
    functions: HashMap<Box<[u8]>, Function>,
    /// What the last library registered.
    registered: Vec<(Box<[u8]>, Function)>,
    /// What was in use after the last full collection.
    live_bytes: usize,
}

impl<'l> Interpreter<'l> {
    fn new(
        lua: &'l Lua,
        mailbox: &'l Rc<Mailbox>,
        natives: &Table,
        kind: Kind,
    ) -> mlua::Result<Self> {
        let describing = Rc::clone(mailbox);
        let describe = move |lua: &Lua, error: Value| redis::describe(lua, &describing, error);
        let describe = lua.create_function(describe)?;
        natives.raw_set("describe", &describe)?;
        let host: Table = lua.load(PRELUDE_CODE).set_name(PRELUDE).call(natives)?;
        let environment: Table = host.raw_get("environment")?;
        lua.set_named_registry_value("environment", &environment)?;
        hook::install(lua, mailbox)?;
        let (globals, library) = match kind {
            Kind::Eval => (Some(host.raw_get("globals")?), None),
            Kind::Function => {
                let chunk = lua.load(LIBRARY_CODE).set_name(PRELUDE);
                let library: Table = chunk.call((natives, &host))?;
                let loading = [
                    library.raw_get("load_library")?,
                    library.raw_get("end_load")?,
                ];
                (None, Some(loading))
            }
        };
        Ok(Self {
            lua,
            mailbox,
            environment,
            entry: Entry::new(lua, &describe, globals.as_ref())?,
            library,
            scripts: HashMap::new(),
            functions: HashMap::new(),
            registered: Vec::new(),
            live_bytes: lua.used_memory(),
        })
    }

    fn perform(&mut self, job: Job) -> Outcome {
        let outcome = match job {
            Job::Compile(sha, body) => self.compile(sha, &body),
            Job::Forget(sha) => {
                self.scripts.remove(&sha);
                Ok(Outcome::Done)
            }
            Job::Run(sha, keys) => self.run(&sha, keys),
            Job::Load(code) => self.load(&code),
            Job::Adopt(removed) => {
                for name in removed {
                    self.functions.remove(&name);
                }
                self.functions.extend(self.registered.drain(..));
                Ok(Outcome::Done)
            }
            Job::Drop(removed) => {
                self.registered.clear();
                for name in removed {
                    self.functions.remove(&name);
                }
                Ok(Outcome::Done)
            }
            Job::CallFunction(name, keys) => self.call_function(&name, keys),
            Job::Quit => Ok(Outcome::Done),
        };
        let outcome = outcome.unwrap_or_else(|error| Outcome::failed(self.without_frame(&error)));
        self.mailbox.abort_reason.set(None);
        hook::reset(self.lua, self.mailbox);
        self.collect_if_due();
        outcome
    }

    /// Lua 5.1 does not collect before it says that there is no memory: what a script has left is not
    /// for the next one to stumble over.
    fn collect_if_due(&mut self) {
        let used = self.lua.used_memory();
        if used > 2 * self.live_bytes + KEPT_GARBAGE_BYTES_MAX {
            drop(self.lua.gc_collect());
            self.live_bytes = self.lua.used_memory();
        }
    }

    /// The text of an error that the prelude did not catch: no memory, or the end of the script.
    fn without_frame(&self, error: &mlua::Error) -> String {
        match self.mailbox.abort_reason.get() {
            Some(why) => self.located(why),
            None => self.located(&format!("ERR {}", redis::message(error))),
        }
    }

    fn compile(&mut self, sha: ScriptSha, body: &[u8]) -> mlua::Result<Outcome> {
        let header = Header::read_script(body).ok().flatten();
        let code = body.get(header.map_or(0, |header| header.bytes)..);
        let environment = self.environment.clone();
        match compile(self.lua, code.unwrap_or_default(), SCRIPT, environment) {
            Ok(function) => {
                self.scripts.insert(sha, function);
                Ok(Outcome::Done)
            }
            Err(error) => Ok(Outcome::failed(format!(
                "ERR Error compiling script (new function): {}",
                redis::message(&error)
            ))),
        }
    }

    /// Calls a script or a function with the words, of which so many are keys.
    fn call(&self, script: &Function, keys: usize) -> mlua::Result<Outcome> {
        self.mailbox.protocol.set(Protocol::Resp2);
        // Commands that it calls have their words in their place.
        let words = self.mailbox.words.take();
        let called = self.entry.call(script, &words, keys);
        self.mailbox.words.replace(words);
        let (ok, result) = called?;
        self.end(ok, &result)
    }

    fn run(&self, sha: &ScriptSha, keys: usize) -> mlua::Result<Outcome> {
        let Some(script) = self.scripts.get(sha) else {
            return Ok(Outcome::failed(
                "NOSCRIPT No matching script. Please use EVAL.",
            ));
        };
        self.call(script, keys)
    }

    fn call_function(&self, name: &[u8], keys: usize) -> mlua::Result<Outcome> {
        let Some(function) = self.functions.get(name) else {
            return Ok(Outcome::failed("ERR Function not found"));
        };
        self.call(function, keys)
    }

    fn end(&self, ok: bool, result: &Value) -> mlua::Result<Outcome> {
        if let Some(why) = self.mailbox.abort_reason.get() {
            return Ok(Outcome::failed(self.located(why)));
        }
        let failed = result::error_of(result);
        if let Some((text, counted)) = failed {
            let text = if ok { text } else { self.located(&text) };
            return Ok(Outcome::Failed { text, counted });
        }
        if !ok {
            // For want of memory, or after an error while an error was handled, Lua asks nobody.
            let text = self.lua.coerce_string(result.clone())?;
            let text = text.map_or_else(String::new, |text| text.to_string_lossy());
            return Ok(Outcome::failed(self.located(&format!("ERR {text}"))));
        }
        let mut reply = self.mailbox.result.borrow_mut();
        let written = result::write(result, &mut reply, self.mailbox.protocol.get());
        Ok(match written {
            Ok(()) => Outcome::Done,
            Err(error) => Outcome::failed(format!("ERR {}", redis::message(&error))),
        })
    }

    /// An error with what Redis says of where it came from.
    fn located(&self, text: &str) -> String {
        let name = self.mailbox.name.borrow();
        match &*self.mailbox.position.borrow() {
            Some((source, line)) => format!("{text} script: {name}, on {source}:{line}."),
            None => format!("{text} script: {name}."),
        }
    }

    fn load(&mut self, code: &[u8]) -> mlua::Result<Outcome> {
        self.registered.clear();
        let code_bytes = code.iter().position(|&byte| byte == b'\n').unwrap_or(0);
        let body = code.get(code_bytes..).unwrap_or_default();
        let environment = self.environment.clone();
        let chunk = match compile(self.lua, body, FUNCTION, environment) {
            Ok(chunk) => chunk,
            Err(error) => {
                return Ok(Outcome::failed(format!(
                    "ERR Error compiling function: {}",
                    redis::message(&error)
                )));
            }
        };
        let Some([load_library, end_load]) = &self.library else {
            return Ok(Outcome::failed("ERR this is not the place of functions"));
        };
        self.mailbox
            .deadline
            .set(Some(Instant::now() + LOAD_TIME_MAX));
        let called: mlua::Result<(bool, Value, Option<Table>)> = load_library.call(chunk);
        self.mailbox.deadline.set(None);
        if let Some(why) = self.mailbox.abort_reason.get() {
            // The prelude did not come to the end of its work.
            self.lua.remove_global_hook();
            end_load.call::<()>(())?;
            return Ok(Outcome::failed(format!(
                "ERR Error registering functions: {why}"
            )));
        }
        let (ok, error, registered) = called?;
        if !ok {
            let text = result::error_of(&error).map_or_else(String::new, |(text, _)| text);
            return Ok(Outcome::failed(format!(
                "ERR Error registering functions: {text}"
            )));
        }
        self.take_registered(registered)
    }

    fn take_registered(&mut self, registered: Option<Table>) -> mlua::Result<Outcome> {
        let mut all = Vec::new();
        for info in registered.iter().flat_map(Table::sequence_values::<Table>) {
            let info = info?;
            let name: LuaString = info.raw_get("function_name")?;
            let description: Option<LuaString> = info.raw_get("description")?;
            let flags: Vec<LuaString> = info.raw_get("flags")?;
            let key = name.as_bytes().to_ascii_lowercase().into();
            self.registered.push((key, info.raw_get("callback")?));
            all.push(FunctionInfo {
                name: name.as_bytes().to_vec(),
                description: description.map(|text| text.as_bytes().to_vec()),
                flags: flags.iter().map(|flag| flag.as_bytes().to_vec()).collect(),
            });
        }
        Ok(if all.is_empty() {
            Outcome::failed("ERR No functions registered")
        } else {
            Outcome::Loaded(all)
        })
    }
}
