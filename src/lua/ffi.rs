//! `redis.call` and `redis.pcall` as Lua's own functions, and the function that calls a script.
//!
//! Lua raises an error by a jump over the frames between it and who catches it. So what always holds
//! here: where Lua may raise, no frame of ours holds anything that would have to be dropped.
#![allow(unsafe_code, reason = "Lua's interface for C")]

use std::cell::RefCell;
use std::ffi::{c_char, c_int};
use std::ptr;

use holdfast_resp::{Reply, parse_i64};
use mlua::{Function, LightUserData, Lua, Table, Value, ffi, lua_State};

use crate::argv::{Argv, number_text};
use crate::native::VALUES_MAX;
use crate::vm::KEPT_REPLY_BYTES_MAX;

/// How deep a reply may be nested.
const DEPTH_MAX: usize = 256;
/// Places of Lua's stack that one level of a reply takes.
const PLACES_PER_LEVEL: c_int = 8;
pub(crate) const ARGUMENTS_TOO_LARGE: &str =
    "ERR the arguments of this command are larger than holdfast-script-memory-max allows";
const UNREADABLE: &str = "a command's reply cannot be read";

/// Who executes a script's commands.
pub trait Host {
    /// Executes the command of these words; its answer is left in `reply`. The stack that the script
    /// is on may be put aside meanwhile.
    ///
    /// # Errors
    /// The script is to end; its error.
    fn execute(&self, words: &mut Argv, reply: &mut Reply) -> Result<(), &'static str>;

    /// The largest total size of one command's arguments.
    fn arguments_bytes_max(&self) -> usize {
        usize::MAX
    }
}

/// What the two functions share: the host, and room for what they hand it.
struct Port<'h> {
    host: &'h dyn Host,
    words: RefCell<Argv>,
    reply: RefCell<Reply>,
}

/// Where the functions find their port: a value of Lua's that both hold, empty once the port is gone.
type Slot = *const Port<'static>;

/// Empties the slot before the port goes. Holds the functions, and so the slot.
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

/// Gives `run` the functions behind `redis.call` and `redis.pcall`. They fail once `run` has returned.
///
/// # Errors
/// There is no memory for them, or `run` fails.
pub fn with_calls<R>(
    lua: &Lua,
    host: &dyn Host,
    run: impl FnOnce(&Function, &Function) -> mlua::Result<R>,
) -> mlua::Result<R> {
    let port = Port {
        host,
        words: RefCell::default(),
        reply: RefCell::default(),
    };
    let mut slot: *mut Slot = ptr::null_mut();
    // SAFETY: leaves exactly the two functions on the stack of the frame that it is run in, and what it
    // holds when Lua has no memory needs no drop.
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
    // SAFETY: the functions are held, and so is the slot; `open` empties it before the port is dropped,
    // as it is declared later. A port's lifetime is only a name here.
    unsafe { slot.write(ptr::from_ref(&port).cast()) };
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

/// What the function in C has beside its arguments: what describes errors, the table that scripts find
/// their words in or nil, and the two names there.
const DESCRIBE: c_int = 1;
const GLOBALS: c_int = 2;
const NAMES: [c_int; 2] = [3, 4];

/// Calls scripts.
#[derive(Debug)]
pub struct Entry(Function);

/// The words of one call, of which the first are keys.
struct Given<'w> {
    words: &'w Argv,
    keys: usize,
}

impl Entry {
    /// What a script raises is given to `describe`, whose result is the call's. Scripts find their keys and
    /// arguments as KEYS and ARGV in `globals`; without it they are given both lists as arguments.
    ///
    /// # Errors
    /// There is no memory for it.
    pub fn new(lua: &Lua, describe: &Function, globals: Option<&Table>) -> mlua::Result<Self> {
        let upvalues = (describe, globals, "KEYS", "ARGV");
        // SAFETY: takes the four values of the frame, and leaves the function.
        let function =
            unsafe { lua.exec_raw(upvalues, |state| ffi::lua_pushcclosure(state, enter, 4)) };
        function.map(Self)
    }

    /// Calls a script with `words`, of which the first `keys` are keys. Returns whether it came to its end,
    /// and what it returned, or what was made of its error.
    ///
    /// # Errors
    /// There is no memory for the lists.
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

/// Pushes a list of the next `count` words, or of as many as there are.
///
/// # Safety
/// The state is one that may raise, and has a few places left.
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
        let is_well = ffi::lua_pcall(state, arguments, 1, 1) == ffi::LUA_OK;
        ffi::lua_pushboolean(state, c_int::from(is_well));
        ffi::lua_insert(state, -2);
        2
    }
}

/// # Safety
/// As for all of Lua's functions in C: Lua calls it.
unsafe extern "C-unwind" fn call(state: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this with the state that it was made in; nothing here needs a drop.
    unsafe {
        match answer(state) {
            Answer::Value => 1,
            Answer::Refusal | Answer::End => ffi::lua_error(state),
        }
    }
}

/// # Safety
/// As for all of Lua's functions in C: Lua calls it.
unsafe extern "C-unwind" fn protected_call(state: *mut lua_State) -> c_int {
    // SAFETY: as in `call`.
    unsafe {
        match answer(state) {
            Answer::Value | Answer::Refusal => 1,
            Answer::End => ffi::lua_error(state),
        }
    }
}

/// What a call has left on the top of the stack.
enum Answer {
    /// What the command answered.
    Value,
    /// An error that the script may catch: a table with its text.
    Refusal,
    /// The text with which the script ends.
    End,
}

/// Executes the command whose words are on the stack.
///
/// # Safety
/// To be called by the functions that `with_calls` makes, with the state that Lua gave them.
unsafe fn answer(state: *mut lua_State) -> Answer {
    // SAFETY: the first upvalue is the slot. While it is not empty, the port is there. Its reply is
    // borrowed by nobody but the host in `execute`, and no script runs while it is read here.
    unsafe {
        let slot: *const Slot = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast();
        let Some(port) = (*slot).as_ref() else {
            push_text(state, b"this is not the place of commands");
            return Answer::End;
        };
        match execute(state, port) {
            Ok(()) => {}
            Err(Refusal::Words(text)) => {
                push_error(state, text.as_bytes(), false);
                return Answer::Refusal;
            }
            Err(Refusal::End(text)) => {
                push_text(state, text.as_bytes());
                return Answer::End;
            }
        }
        // The arguments may have used up the stack slots that the reply needs.
        ffi::lua_settop(state, 0);
        let reply = (*port.reply.as_ptr()).joined();
        if let Some(text) = reply.strip_prefix(b"-") {
            push_error(state, text.trim_ascii_end(), true);
            return Answer::Refusal;
        }
        let mut reader = Reader { state, rest: reply };
        if reader.value(0).is_some() {
            free_if_large(&mut port.reply.borrow_mut());
            return Answer::Value;
        }
        push_text(state, UNREADABLE.as_bytes());
        Answer::End
    }
}

fn free_if_large(reply: &mut Reply) {
    if reply.capacity() > KEPT_REPLY_BYTES_MAX {
        reply.discard();
    }
}

enum Refusal {
    /// The words are no command line.
    Words(&'static str),
    /// The script is to end.
    End(&'static str),
}

/// Hands the host the words on the stack. Lua raises nothing here.
///
/// # Safety
/// As for `answer`.
unsafe fn execute(state: *mut lua_State, port: &Port<'_>) -> Result<(), Refusal> {
    let mut words = port.words.borrow_mut();
    words.clear();
    let bytes_max = port.host.arguments_bytes_max();
    // SAFETY: only looks at values that are on the stack; the texts are Lua's, and stay while they are.
    unsafe {
        let count = ffi::lua_gettop(state);
        if count == 0 {
            return Err(Refusal::Words(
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
                        return Err(Refusal::Words(ARGUMENTS_TOO_LARGE));
                    }
                }
                ffi::LUA_TNUMBER => {
                    number_text(ffi::lua_tonumber(state, place), |text| words.push(text));
                }
                _ => {
                    return Err(Refusal::Words(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    ));
                }
            }
        }
    }
    let mut reply = port.reply.borrow_mut();
    free_if_large(&mut reply);
    let executed = port.host.execute(&mut words, &mut reply);
    words.clear();
    executed.map_err(Refusal::End)
}

/// # Safety
/// The state is one that may raise, and has a place left.
unsafe fn push_text(state: *mut lua_State, text: &[u8]) {
    // SAFETY: Lua copies the text.
    unsafe { ffi::lua_pushlstring_(state, text.as_ptr().cast::<c_char>(), text.len()) };
}

/// Pushes an error as scripts catch it; whether a command has answered it, and it was counted then.
///
/// # Safety
/// The state is one that may raise, and has a few places left.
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

/// Makes values of a reply (the protocol: <https://redis.io/docs/latest/develop/reference/protocol-spec/>;
/// as what scripts see it: <https://redis.io/docs/latest/develop/programmability/lua-api/>). Nothing is
/// returned for what is no reply; then some of its values may be on the stack.
struct Reader<'a> {
    state: *mut lua_State,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn line(&mut self) -> Option<(u8, &'a [u8])> {
        let end = self.rest.iter().position(|&byte| byte == b'\r')?;
        let (line, rest) = self.rest.split_at(end);
        self.rest = rest.get(2..)?;
        line.split_first().map(|(&marker, text)| (marker, text))
    }

    fn bytes(&mut self, count: i64) -> Option<&'a [u8]> {
        let count = usize::try_from(count).ok()?;
        let (bytes, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest.get(2..)?;
        Some(bytes)
    }

    /// Pushes the next value.
    ///
    /// # Safety
    /// The state is one that may raise; `self` needs no drop.
    unsafe fn value(&mut self, depth: usize) -> Option<()> {
        let state = self.state;
        if depth > DEPTH_MAX {
            return None;
        }
        let (marker, text) = self.line()?;
        // SAFETY: there are places for what is pushed on this level, and each value is put into the
        // table below it.
        unsafe {
            match marker {
                b'$' => match parse_i64(text)? {
                    -1 => ffi::lua_pushboolean(state, 0),
                    count => push_text(state, self.bytes(count)?),
                },
                b':' => ffi::lua_pushnumber(state, parse_i64(text)? as f64),
                b'+' => self.field(b"ok", text),
                b'-' => self.field(b"err", text),
                b'*' | b'>' => match parse_i64(text)? {
                    -1 => ffi::lua_pushboolean(state, 0),
                    count => self.array(count, depth)?,
                },
                b'_' => ffi::lua_pushnil(state),
                b'#' => ffi::lua_pushboolean(state, c_int::from(text == b"t")),
                b',' => {
                    let number = std::str::from_utf8(text).ok()?.parse().unwrap_or(f64::NAN);
                    self.open(b"double");
                    ffi::lua_pushnumber(state, number);
                    ffi::lua_rawset(state, -3);
                }
                b'(' => self.field(b"big_number", text),
                b'=' => self.verbatim(parse_i64(text)?)?,
                b'%' => self.pairs(parse_i64(text)?, depth)?,
                b'~' => self.set(parse_i64(text)?, depth)?,
                b'|' => {
                    // Scripts are not shown attributes: they are read, and what they belong to is.
                    for _ in 0..parse_i64(text)?.saturating_mul(2) {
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

    /// Makes room for what is nested: on the first level there is enough.
    ///
    /// # Safety
    /// See `value`.
    unsafe fn make_room(&self) {
        // SAFETY: any state may be asked.
        unsafe { ffi::luaL_checkstack(self.state, PLACES_PER_LEVEL, c"reply".as_ptr()) };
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
    unsafe fn array(&mut self, count: i64, depth: usize) -> Option<()> {
        let room = usize::try_from(count).ok()?.min(self.rest.len());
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
    unsafe fn pairs(&mut self, count: i64, depth: usize) -> Option<()> {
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
    unsafe fn set(&mut self, count: i64, depth: usize) -> Option<()> {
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
    unsafe fn verbatim(&mut self, count: i64) -> Option<()> {
        let state = self.state;
        let (format, text) = self.bytes(count)?.split_at_checked(4)?;
        // SAFETY: the inner table is above its name and the outer one.
        unsafe {
            self.open(b"verbatim_string");
            ffi::lua_createtable(state, 0, 2);
            push_text(state, b"string");
            push_text(state, text);
            ffi::lua_rawset(state, -3);
            push_text(state, b"format");
            push_text(state, format.get(..3).unwrap_or_default());
            ffi::lua_rawset(state, -3);
            ffi::lua_rawset(state, -3);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests;
