//! `redis.call`, `redis.pcall` and the call into a script, written against Lua's C API. Going
//! through mlua would create a handle for every argument and result, which costs as much as the
//! command.
//!
//! Lua raises errors with `longjmp`. So wherever Lua can raise, no Rust frame may hold a value that
//! needs a drop.
#![allow(unsafe_code, reason = "Lua's C API")]

use std::cell::RefCell;
use std::ffi::{c_char, c_int};
use std::ptr;

use holdfast_engine::options::Compatibility;
use holdfast_resp::{Reply, Token};
use mlua::{Function, LightUserData, Lua, Table, Value, ffi, lua_State};

use crate::argv::{Argv, number_argument};
use crate::native::VALUES_MAX;
use crate::vm::KEPT_REPLY_BYTES_MAX;

/// The deepest nesting of a command's reply.
const DEPTH_MAX: usize = 256;
/// Lua stack slots needed per nesting level.
const SLOTS_PER_LEVEL: c_int = 8;
pub(crate) const ARGUMENTS_TOO_LARGE: &str =
    "ERR the arguments of this command are larger than holdfast-script-memory-max allows";
const UNREADABLE: &str = "a command's reply cannot be read";

/// Executes a script's commands.
pub trait Host {
    /// Executes a command and leaves its reply in `reply`. It may suspend the script's stack.
    ///
    /// # Errors
    /// The script must abort with this error.
    fn execute(&self, words: &mut Argv, reply: &mut Reply) -> Result<(), &'static str>;

    /// The largest total size of one command's arguments.
    fn arguments_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Called when a command's arguments exceed that size.
    fn on_arguments_too_large(&self) {}

    /// The mode, which decides the text of a number that is passed to a command.
    fn compatibility(&self) -> Compatibility {
        Compatibility::Seven
    }
}

/// The host and the reusable buffers, shared by `redis.call` and `redis.pcall`.
struct Bridge<'h> {
    host: &'h dyn Host,
    words: RefCell<Argv>,
    reply: RefCell<Reply>,
}

/// A userdata that both closures hold. It points to the bridge, or is null once that is gone.
type Slot = *const Bridge<'static>;

/// Nulls the slot before the bridge is dropped. Holding the closures keeps the slot alive.
struct Open {
    slot: *mut Slot,
    call: Function,
    protected_call: Function,
}

impl Drop for Open {
    fn drop(&mut self) {
        // SAFETY: the slot is Lua's memory, which lives while the functions are held.
        unsafe { self.slot.write(ptr::null()) };
    }
}

/// Passes `redis.call` and `redis.pcall` to `run`. Calling them after `run` has returned is an
/// error.
///
/// # Errors
/// Lua is out of memory, or `run` fails.
pub fn with_calls<R>(
    lua: &Lua,
    host: &dyn Host,
    run: impl FnOnce(&Function, &Function) -> mlua::Result<R>,
) -> mlua::Result<R> {
    let bridge = Bridge {
        host,
        words: RefCell::default(),
        reply: RefCell::default(),
    };
    let mut slot: *mut Slot = ptr::null_mut();
    // SAFETY: leaves exactly the two closures on the stack, and holds nothing that needs a drop if
    // Lua runs out of memory.
    let functions: mlua::Result<(Function, Function)> = unsafe {
        lua.exec_raw((), |state| {
            slot = ffi::lua_newuserdata(state, size_of::<Slot>()).cast();
            slot.write(ptr::null());
            ffi::lua_pushvalue(state, 1);
            ffi::lua_pushcclosure(state, call, 1);
            ffi::lua_pushvalue(state, 1);
            ffi::lua_pushcclosure(state, protected_call, 1);
            ffi::lua_remove(state, 1);
        })
    };
    let (call, protected_call) = functions?;
    let open = Open {
        slot,
        call,
        protected_call,
    };
    // SAFETY: `open` keeps the slot alive. It is declared after the bridge, so it nulls the slot
    // before the bridge is dropped, and the erased lifetime is never outlived.
    unsafe { slot.write(ptr::from_ref(&bridge).cast()) };
    run(&open.call, &open.protected_call)
}

/// Wraps an mlua callback so that it refuses more than [`VALUES_MAX`] arguments. mlua creates a handle
/// for each argument before the callback runs, and panics if it has no room for one.
pub(crate) fn limit_arguments(lua: &Lua, callback: Function) -> mlua::Result<Function> {
    let info = callback.info();
    assert_eq!(
        (info.what, info.num_upvalues),
        ("C", 1),
        "an mlua callback is a C closure with one upvalue"
    );
    // SAFETY: replaces the callback, the frame's only value, with a closure over its upvalue and itself.
    unsafe {
        lua.exec_raw(callback, |state| {
            ffi::lua_getupvalue(state, 1, 1);
            ffi::lua_insert(state, 1);
            ffi::lua_pushcclosure(state, call_limited, 2);
        })
    }
}

/// # Safety
/// Only Lua calls this, as the closure made by [`limit_arguments`].
unsafe extern "C-unwind" fn call_limited(state: *mut lua_State) -> c_int {
    // SAFETY: the callback finds its own upvalue at index 1 of this closure. Running it in this frame
    // keeps the function name and line in error messages. Nothing here needs a drop.
    unsafe {
        let fits = usize::try_from(ffi::lua_gettop(state)).is_ok_and(|count| count <= VALUES_MAX);
        match ffi::lua_tocfunction(state, ffi::lua_upvalueindex(2)) {
            Some(callback) if fits => callback(state),
            _ => ffi::luaL_error(state, c"too many arguments".as_ptr()),
        }
    }
}

/// The upvalues of `enter`: the message handler, the globals table or nil, and the names KEYS and
/// ARGV.
const DESCRIBE: c_int = 1;
const GLOBALS: c_int = 2;
const NAMES: [c_int; 2] = [3, 4];

/// The protected entry point into scripts.
#[derive(Debug)]
pub struct Entry(Function);

/// The arguments of one call. The first `keys` of them are keys.
struct Given<'w> {
    words: &'w Argv,
    keys: usize,
}

impl Entry {
    /// `describe` is the message handler for script errors. With `globals`, KEYS and ARGV are set
    /// in that table. Without it they are passed as the script's two arguments.
    ///
    /// # Errors
    /// Lua is out of memory.
    pub fn new(lua: &Lua, describe: &Function, globals: Option<&Table>) -> mlua::Result<Self> {
        let upvalues = (describe, globals, "KEYS", "ARGV");
        // SAFETY: takes the four values of the frame, and leaves the function.
        let function =
            unsafe { lua.exec_raw(upvalues, |state| ffi::lua_pushcclosure(state, enter, 4)) };
        function.map(Self)
    }

    /// Calls a script. The first `keys` of `words` are keys. Returns true and the script's result,
    /// or false and the result of the message handler.
    ///
    /// # Errors
    /// Lua has no memory for KEYS and ARGV.
    pub fn call(
        &self,
        script: &Function,
        words: &Argv,
        keys: usize,
    ) -> mlua::Result<(bool, Value)> {
        let given = Given { words, keys };
        let given = LightUserData(ptr::from_ref(&given).cast_mut().cast());
        self.0.call((script, given))
    }
}

/// Pushes an array of at most `count` strings.
///
/// # Safety
/// Lua may raise here. The stack must have a few free slots.
unsafe fn push_list<'w>(
    state: *mut lua_State,
    count: usize,
    words: impl Iterator<Item = &'w [u8]>,
) {
    // SAFETY: the list is on the top whenever an element is put into it.
    unsafe {
        ffi::lua_createtable(state, c_int::try_from(count).unwrap_or(0), 0);
        for (word, place) in words.take(count).zip(1..) {
            push_text(state, word);
            ffi::lua_rawseti_(state, -2, place);
        }
    }
}

/// # Safety
/// Only `Entry::call` calls it: with a script, and with words that outlive the call.
unsafe extern "C-unwind" fn enter(state: *mut lua_State) -> c_int {
    // SAFETY: the arguments are what `Entry::call` gives, and the upvalues what `Entry::new` does. Lua may
    // raise where the lists are made: iterators over words need no drop.
    unsafe {
        let given: &Given<'_> = &*ffi::lua_touserdata(state, 2).cast();
        ffi::lua_settop(state, 1);
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(DESCRIBE));
        ffi::lua_insert(state, 1);
        let mut words = given.words.iter();
        let mut arguments = 0;
        let keys = given.keys.min(given.words.len());
        for (name, count) in NAMES.into_iter().zip([keys, given.words.len() - keys]) {
            if ffi::lua_type(state, ffi::lua_upvalueindex(GLOBALS)) == ffi::LUA_TNIL {
                push_list(state, count, words.by_ref());
                arguments += 1;
            } else {
                ffi::lua_pushvalue(state, ffi::lua_upvalueindex(name));
                push_list(state, count, words.by_ref());
                ffi::lua_rawset(state, ffi::lua_upvalueindex(GLOBALS));
            }
        }
        let is_ok = ffi::lua_pcall(state, arguments, 1, 1) == ffi::LUA_OK;
        ffi::lua_pushboolean(state, c_int::from(is_ok));
        ffi::lua_insert(state, -2);
        2
    }
}

/// # Safety
/// Only Lua calls this, as a closure made by `with_calls`.
unsafe extern "C-unwind" fn call(state: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this with the state that it was made in; nothing here needs a drop.
    unsafe {
        match answer(state) {
            Answer::Value => 1,
            Answer::Refusal | Answer::Abort => ffi::lua_error(state),
        }
    }
}

/// # Safety
/// Only Lua calls this, as a closure made by `with_calls`.
unsafe extern "C-unwind" fn protected_call(state: *mut lua_State) -> c_int {
    // SAFETY: as in `call`.
    unsafe {
        match answer(state) {
            Answer::Value | Answer::Refusal => 1,
            Answer::Abort => ffi::lua_error(state),
        }
    }
}

/// What a call has left on top of the stack.
enum Answer {
    /// The command's reply.
    Value,
    /// An error table that the script can catch.
    Refusal,
    /// The message that aborts the script.
    Abort,
}

/// Executes the command whose arguments are on the stack.
///
/// # Safety
/// To be called by the functions that `with_calls` makes, with the state that Lua gave them.
unsafe fn answer(state: *mut lua_State) -> Answer {
    // SAFETY: the first upvalue is the slot, and the bridge is alive while the slot is not null.
    // Only the host borrows the reply, in `execute`, and no script code runs while it is read here.
    unsafe {
        let slot: *const Slot = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast();
        let Some(bridge) = (*slot).as_ref() else {
            push_text(state, b"commands can only be called from a running script");
            return Answer::Abort;
        };
        match execute(state, bridge) {
            Ok(()) => {}
            Err(Refusal::Arguments(text)) => {
                push_error(state, text.as_bytes(), false);
                return Answer::Refusal;
            }
            Err(Refusal::Abort(text)) => {
                push_text(state, text.as_bytes());
                return Answer::Abort;
            }
        }
        // The arguments may have used up the stack slots that the reply needs.
        ffi::lua_settop(state, 0);
        let reply = (*bridge.reply.as_ptr()).joined();
        if let Some(text) = reply.strip_prefix(b"-") {
            push_error(state, text.trim_ascii_end(), true);
            return Answer::Refusal;
        }
        let mut reader = Reader { state, rest: reply };
        if reader.value(0).is_some() {
            free_if_large(&mut bridge.reply.borrow_mut());
            return Answer::Value;
        }
        push_text(state, UNREADABLE.as_bytes());
        Answer::Abort
    }
}

fn free_if_large(reply: &mut Reply) {
    if reply.capacity() > KEPT_REPLY_BYTES_MAX {
        reply.discard();
    }
}

enum Refusal {
    /// The arguments are invalid.
    Arguments(&'static str),
    /// The script must abort.
    Abort(&'static str),
}

/// Passes the arguments on the stack to the host. Lua raises nothing here.
///
/// # Safety
/// As for `answer`.
unsafe fn execute(state: *mut lua_State, bridge: &Bridge<'_>) -> Result<(), Refusal> {
    let mut words = bridge.words.borrow_mut();
    words.clear();
    let bytes_max = bridge.host.arguments_bytes_max();
    // SAFETY: only reads values on the stack. Their strings stay alive while they are there.
    unsafe {
        let count = ffi::lua_gettop(state);
        if count == 0 {
            return Err(Refusal::Arguments(
                "ERR Please specify at least one argument for this redis lib call",
            ));
        }
        for place in 1..=count {
            match ffi::lua_type(state, place) {
                ffi::LUA_TSTRING => {
                    let mut bytes = 0;
                    let text = ffi::lua_tolstring(state, place, &raw mut bytes);
                    if !words.try_push(std::slice::from_raw_parts(text.cast(), bytes), bytes_max) {
                        words.clear();
                        bridge.host.on_arguments_too_large();
                        return Err(Refusal::Arguments(ARGUMENTS_TOO_LARGE));
                    }
                }
                ffi::LUA_TNUMBER => {
                    let number = ffi::lua_tonumber(state, place);
                    number_argument(number, bridge.host.compatibility(), |text| words.push(text));
                }
                _ => {
                    return Err(Refusal::Arguments(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    ));
                }
            }
        }
    }
    let mut reply = bridge.reply.borrow_mut();
    free_if_large(&mut reply);
    let executed = bridge.host.execute(&mut words, &mut reply);
    words.clear();
    executed.map_err(Refusal::Abort)
}

/// # Safety
/// Lua may raise here. The stack must have a free slot.
unsafe fn push_text(state: *mut lua_State, text: &[u8]) {
    // SAFETY: Lua copies the text.
    unsafe { ffi::lua_pushlstring_(state, text.as_ptr().cast::<c_char>(), text.len()) };
}

/// Pushes an error table. `is_counted` marks an error that is already in the error statistics.
///
/// # Safety
/// Lua may raise here. The stack must have a few free slots.
unsafe fn push_error(state: *mut lua_State, text: &[u8], is_counted: bool) {
    // SAFETY: the table is on the top whenever something is put into it.
    unsafe {
        ffi::lua_createtable(state, 0, 2);
        push_text(state, b"err");
        push_text(state, text);
        ffi::lua_rawset(state, -3);
        if is_counted {
            push_text(state, b"ignore_error_stats_update");
            ffi::lua_pushboolean(state, 1);
            ffi::lua_rawset(state, -3);
        }
    }
}

/// Converts a RESP reply to Lua values, as
/// <https://redis.io/docs/latest/develop/programmability/lua-api/> specifies. Methods return `None`
/// for a malformed reply, and may leave values on the stack then.
struct Reader<'a> {
    state: *mut lua_State,
    rest: &'a [u8],
}

impl Reader<'_> {
    /// Pushes the next value.
    ///
    /// # Safety
    /// Lua may raise here, so the caller must hold nothing that needs a drop.
    unsafe fn value(&mut self, depth: usize) -> Option<()> {
        let state = self.state;
        if depth > DEPTH_MAX {
            return None;
        }
        let token = Token::take(&mut self.rest).ok()?;
        // SAFETY: the stack has room for this level's values, and each one is stored in the table
        // below it.
        unsafe {
            match token {
                Token::Bulk(bytes) => push_text(state, bytes),
                Token::NullBulk | Token::NullArray => ffi::lua_pushboolean(state, 0),
                Token::Integer(value) => ffi::lua_pushnumber(state, value as f64),
                Token::Simple(text) => self.field(b"ok", text),
                Token::Error(text) => self.field(b"err", text),
                Token::Array(count) | Token::Push(count) => self.array(count, depth)?,
                Token::Null => ffi::lua_pushnil(state),
                Token::Boolean(value) => ffi::lua_pushboolean(state, c_int::from(value)),
                Token::Double(text) => {
                    let number = std::str::from_utf8(text).ok()?.parse().unwrap_or(f64::NAN);
                    self.open(b"double");
                    ffi::lua_pushnumber(state, number);
                    ffi::lua_rawset(state, -3);
                }
                Token::BigNumber(text) => self.field(b"big_number", text),
                Token::Verbatim(format, text) => self.verbatim(format, text),
                Token::Map(count) => self.pairs(count, depth)?,
                Token::Set(count) => self.set(count, depth)?,
                Token::Attribute(count) => {
                    // Scripts do not see attributes. Skip them and read the value that follows.
                    for _ in 0..count.saturating_mul(2) {
                        self.value(depth + 1)?;
                        ffi::lua_pop(state, 1);
                    }
                    self.value(depth)?;
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// Reserves stack slots for a nested value.
    ///
    /// # Safety
    /// See `value`.
    unsafe fn make_room(&self) {
        // SAFETY: `luaL_checkstack` is valid on any state.
        unsafe { ffi::luaL_checkstack(self.state, SLOTS_PER_LEVEL, c"reply".as_ptr()) };
    }

    /// Pushes a table and the name of its only field.
    ///
    /// # Safety
    /// As for `value`, for all that follow.
    unsafe fn open(&self, name: &[u8]) {
        // SAFETY: `value` has made room.
        unsafe {
            ffi::lua_createtable(self.state, 0, 1);
            push_text(self.state, name);
        }
    }

    /// # Safety
    /// See `open`.
    unsafe fn field(&self, name: &[u8], text: &[u8]) {
        // SAFETY: the table and the name are below the text.
        unsafe {
            self.open(name);
            push_text(self.state, text);
            ffi::lua_rawset(self.state, -3);
        }
    }

    /// # Safety
    /// See `open`.
    unsafe fn array(&mut self, count: usize, depth: usize) -> Option<()> {
        let room = count.min(self.rest.len());
        // SAFETY: each element is above the table.
        unsafe {
            self.make_room();
            ffi::lua_createtable(self.state, c_int::try_from(room).ok()?, 0);
            for place in 1..=c_int::try_from(count).ok()? {
                self.value(depth + 1)?;
                ffi::lua_rawseti_(self.state, -2, place);
            }
        }
        Some(())
    }

    /// # Safety
    /// See `open`.
    unsafe fn pairs(&mut self, count: usize, depth: usize) -> Option<()> {
        let state = self.state;
        // SAFETY: key and value are above the inner table, which is above its name and the outer one.
        unsafe {
            self.make_room();
            self.open(b"map");
            ffi::lua_createtable(state, 0, 0);
            for _ in 0..count {
                self.value(depth + 1)?;
                self.value(depth + 1)?;
                if ffi::lua_type(state, -2) == ffi::LUA_TNIL {
                    ffi::lua_pop(state, 2);
                } else {
                    ffi::lua_rawset(state, -3);
                }
            }
            ffi::lua_rawset(state, -3);
        }
        Some(())
    }

    /// # Safety
    /// See `open`.
    unsafe fn set(&mut self, count: usize, depth: usize) -> Option<()> {
        let state = self.state;
        // SAFETY: as for `pairs`.
        unsafe {
            self.make_room();
            self.open(b"set");
            ffi::lua_createtable(state, 0, 0);
            for _ in 0..count {
                self.value(depth + 1)?;
                if ffi::lua_type(state, -1) == ffi::LUA_TNIL {
                    ffi::lua_pop(state, 1);
                } else {
                    ffi::lua_pushboolean(state, 1);
                    ffi::lua_rawset(state, -3);
                }
            }
            ffi::lua_rawset(state, -3);
        }
        Some(())
    }

    /// # Safety
    /// See `open`.
    unsafe fn verbatim(&self, format: &[u8], text: &[u8]) {
        let state = self.state;
        // SAFETY: the inner table is above its name and the outer one.
        unsafe {
            self.open(b"verbatim_string");
            ffi::lua_createtable(state, 0, 2);
            push_text(state, b"string");
            push_text(state, text);
            ffi::lua_rawset(state, -3);
            push_text(state, b"format");
            push_text(state, format);
            ffi::lua_rawset(state, -3);
            ffi::lua_rawset(state, -3);
        }
    }
}

#[cfg(test)]
mod tests;
