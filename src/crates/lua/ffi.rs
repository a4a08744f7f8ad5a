//! The call into a script and the [`Frame`] of a library function, written against Lua's C API. Going
//! through mlua would create a handle for every argument and result, which costs more than most functions.
//!
//! Lua raises errors with `longjmp`. So wherever Lua can raise, no Rust frame may hold a value that
//! needs a drop. The methods of a frame catch the error and return it, so library functions are safe Rust.
#![allow(unsafe_code, reason = "Lua's C API")]

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ops::ControlFlow;
use std::ptr;
use std::rc::Rc;

use corosensei::Yielder;
use mlua::{Function, IntoLuaMulti, LightUserData, Lua, ffi, lua_State};

use crate::argv::Argv;
use crate::native::{self, NativeError, Returned, Value};
use crate::vm::{Mailbox, Request};

// ---- the call into a script --------------------------------------------------------------------

/// The upvalues of `enter`: the message handler, the globals table or nil, and the names KEYS and
/// ARGV.
const DESCRIBE: c_int = 1;
const GLOBALS: c_int = 2;
const NAMES: [c_int; 2] = [3, 4];

/// The protected entry point into scripts.
#[derive(Debug)]
pub(crate) struct Entry(Function);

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
    pub(crate) fn new(
        lua: &Lua,
        describe: &Function,
        globals: Option<&mlua::Table>,
    ) -> mlua::Result<Self> {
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
    pub(crate) fn call(
        &self,
        script: &Function,
        words: &Argv,
        keys: usize,
    ) -> mlua::Result<(bool, mlua::Value)> {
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
        ffi::lua_createtable(state, grown_len(count), 0);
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
/// Lua may raise here. The stack must have a free slot.
unsafe fn push_text(state: *mut lua_State, text: &[u8]) {
    // SAFETY: Lua copies the text.
    unsafe { ffi::lua_pushlstring_(state, text.as_ptr().cast::<c_char>(), text.len()) };
}

// ---- library functions -------------------------------------------------------------------------

type Work = unsafe extern "C-unwind" fn(*mut lua_State, *mut c_void);

// SAFETY: `build.rs` adds these to Lua.
unsafe extern "C-unwind" {
    fn lua_try(state: *mut lua_State, work: Work, data: *mut c_void, taken: c_int) -> c_int;
    fn lua_rethrow(state: *mut lua_State, status: c_int) -> !;
    fn lua_reserve(state: *mut lua_State, size: c_int);
}

/// The most that one method of a frame pushes.
const STEP_VALUES_MAX: c_int = 5;
/// The most values that a function may have above its arguments, as in Lua's own libraries.
const PUSHED_MAX: c_int = 8000;

/// Lets frames suspend the stack on which they run.
#[derive(Debug, Default)]
pub(crate) struct Suspender(Cell<Option<ptr::NonNull<Yielder<(), Request>>>>);

impl Suspender {
    /// `run` must create and close the Lua state.
    pub(crate) fn lend<R>(&self, yielder: &Yielder<(), Request>, run: impl FnOnce() -> R) -> R {
        self.0.set(Some(yielder.into()));
        let result = run();
        self.0.set(None);
        result
    }
}

/// What a new table has room for.
#[derive(Clone, Copy)]
pub(crate) enum Room {
    /// This many elements, of which none is nil. An array that may have a nil must start with 0.
    Elements(usize),
    Fields(u8),
}

/// The size to which an empty array grows while `len` elements are appended. Redis fills its arrays
/// that way, and `#` and `unpack` depend on the size once an array has a nil.
fn grown_len(len: usize) -> c_int {
    let grown = len.checked_next_power_of_two().filter(|_| len > 0);
    grown.and_then(|it| it.try_into().ok()).unwrap_or(0)
}

/// The status of an error that Lua has raised. Its value is on top of the stack.
#[derive(Debug)]
pub(crate) struct Thrown(c_int);

type Body = Box<dyn Fn(&Frame<'_>) -> Returned>;

/// The upvalues before the bound values: a pointer to the mailbox and the body, and their owner.
const OWN_UPVALUES: c_int = 2;

/// Creates a library function, which finds the `bound` values in its frame.
pub(crate) fn function(lua: &Lua, bound: impl IntoLuaMulti, body: Body) -> mlua::Result<Function> {
    let native = Rc::new((native::mailbox(lua), body));
    let pointer = LightUserData(Rc::as_ptr(&native).cast_mut().cast());
    let upvalues = (pointer, lua.create_any_userdata(native)?, bound);
    // SAFETY: takes all values of the frame, and leaves the function.
    unsafe {
        lua.exec_raw(upvalues, |state| {
            ffi::lua_pushcclosure(state, call_native, ffi::lua_gettop(state));
        })
    }
}

/// # Safety
/// Only Lua calls this, as a closure that has the first upvalues of [`function`].
unsafe extern "C-unwind" fn call_native(state: *mut lua_State) -> c_int {
    // SAFETY: the second upvalue keeps alive what the first points to. A frame needs no drop.
    unsafe {
        let (mailbox, body): &(Rc<Mailbox>, Body) =
            &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast();
        let count = ffi::lua_gettop(state);
        let frame = Frame {
            state,
            mailbox,
            count,
            pinned: Cell::new(count),
            steps: Cell::new(0),
        };
        match frame.run(body) {
            Ok(()) => frame.top() - count,
            Err(Thrown(status)) => lua_rethrow(state, status),
        }
    }
}

/// The Lua stack of one call of a library function. What the function leaves above its arguments are
/// its results. A [`Place`] is never popped while it can be used, so its string stays alive.
pub(crate) struct Frame<'m> {
    state: *mut lua_State,
    pub mailbox: &'m Mailbox,
    /// The number of arguments.
    count: c_int,
    /// The highest index that a place may have.
    pinned: Cell<c_int>,
    pub steps: Cell<u64>,
}

/// An argument, a bound value, or a pinned value on the stack.
#[derive(Clone, Copy)]
pub(crate) struct Place<'f>(&'f Frame<'f>, c_int);

/// A place that holds a table.
#[derive(Clone, Copy)]
pub(crate) struct Table<'f>(Place<'f>);

impl Frame<'_> {
    #[inline]
    fn run(&self, body: &Body) -> Result<(), Thrown> {
        let mut result = body(self);
        loop {
            match result {
                Ok(()) => return Ok(()),
                Err(NativeError::Lua(thrown)) => return Err(thrown),
                Err(error) => {
                    // SAFETY: the function has returned, so nothing is pinned.
                    unsafe { ffi::lua_settop(self.state, self.count) };
                    result = self.push_error(error).and_then(|()| self.raise());
                }
            }
        }
    }

    /// Fails with the value on top as the error.
    pub(crate) fn raise(&self) -> Returned {
        // SAFETY: the value is there.
        self.attempt(1, |state| unsafe { ffi::lua_error(state) })
    }

    /// Lets the server answer a request.
    pub(crate) fn suspend(&self, request: Request) {
        let yielder = self.mailbox.suspender.0.get();
        // SAFETY: the yielder is lent for as long as the Lua state lives, on the stack that runs it.
        unsafe { yielder.expect("a frame runs in a VM").as_ref() }.suspend(request);
    }

    pub(crate) const fn len(&self) -> usize {
        self.count as usize
    }

    /// The argument at this 1-based position.
    pub(crate) fn get(&self, number: usize) -> Option<Place<'_>> {
        (1..=self.len())
            .contains(&number)
            .then_some(Place(self, number as c_int))
    }

    /// The bound value at this 0-based position.
    pub(crate) const fn bound(&self, index: u8) -> Place<'_> {
        Place(
            self,
            ffi::lua_upvalueindex(OWN_UPVALUES + 1 + index as c_int),
        )
    }

    /// The number of values above the arguments.
    pub(crate) fn pushed_count(&self) -> usize {
        (self.top() - self.count) as usize
    }

    fn top(&self) -> c_int {
        // SAFETY: a frame exists only during its call.
        unsafe { ffi::lua_gettop(self.state) }
    }

    /// Returns the state once the `taken` values on top are known to be unpinned, and there is room.
    #[inline]
    fn prepare(&self, taken: c_int) -> Result<*mut lua_State, NativeError> {
        let top = self.top();
        assert!(top - taken >= self.pinned.get(), "a pinned value is taken");
        if top - self.count > ffi::LUA_MINSTACK - STEP_VALUES_MAX {
            self.grow()?;
        }
        Ok(self.state)
    }

    #[cold]
    fn grow(&self) -> Returned {
        if self.top() - self.count > PUSHED_MAX {
            return native::text("stack overflow (too many results)");
        }
        // SAFETY: it may only raise. Every stack has spare slots for the error.
        self.catch(0, |state| unsafe { lua_reserve(state, STEP_VALUES_MAX) })
    }

    #[inline]
    fn attempt(&self, taken: c_int, work: impl Fn(*mut lua_State) + Copy) -> Returned {
        self.prepare(taken)?;
        self.catch(taken, work)
    }

    /// Catches what Lua raises in `work`. A `Copy` closure needs no drop.
    #[inline]
    fn catch<F: Fn(*mut lua_State) + Copy>(&self, taken: c_int, mut work: F) -> Returned {
        unsafe extern "C-unwind" fn run<F: Fn(*mut lua_State)>(
            state: *mut lua_State,
            work: *mut c_void,
        ) {
            // SAFETY: this is the closure that `catch` passes.
            unsafe { (*work.cast::<F>())(state) }
        }
        // SAFETY: `work` outlives the call, and the error takes the place of the taken values.
        match unsafe { lua_try(self.state, run::<F>, (&raw mut work).cast(), taken) } {
            ffi::LUA_OK => Ok(()),
            status => Err(NativeError::Lua(Thrown(status))),
        }
    }

    #[inline]
    pub(crate) fn push(&self, value: Value<'_>) -> Returned {
        // SAFETY: there is room, and only a string allocates. No function can reach the places of another call.
        unsafe {
            match value {
                Value::Nil => ffi::lua_pushnil(self.prepare(0)?),
                Value::Null => ffi::lua_pushlightuserdata(self.prepare(0)?, ptr::null_mut()),
                Value::Boolean(value) => ffi::lua_pushboolean(self.prepare(0)?, value.into()),
                Value::Number(number) => ffi::lua_pushnumber(self.prepare(0)?, number),
                Value::String(text) => self.attempt(0, |state| push_text(state, text))?,
                Value::Table(Table(place)) | Value::Other(_, place) => {
                    ffi::lua_pushvalue(self.prepare(0)?, place.1);
                }
            }
        }
        Ok(())
    }

    /// Pushes a value of Lua's registry.
    pub(crate) fn push_registered(&self, name: &CStr) -> Returned {
        // SAFETY: the registry is a table without a metatable.
        self.attempt(0, |state| unsafe {
            ffi::lua_getfield_(state, ffi::LUA_REGISTRYINDEX, name.as_ptr());
        })
    }

    /// Pushes a table, and lets `fill` fill it.
    pub(crate) fn push_table(
        &self,
        room: Room,
        fill: impl FnOnce(Table<'_>) -> Returned,
    ) -> Returned {
        let (len, fields_count) = match room {
            Room::Elements(len) => (grown_len(len), 0),
            Room::Fields(count) => (0, count.into()),
        };
        // SAFETY: there is room.
        self.attempt(0, |state| unsafe {
            ffi::lua_createtable(state, len, fields_count);
        })?;
        self.peek(|place| fill(Table(place)))
    }

    /// Replaces a function and its `count` arguments by its first result.
    pub(crate) fn call(&self, count: u8) -> Returned {
        // SAFETY: the function and its arguments are there.
        self.attempt(c_int::from(count) + 1, |state| unsafe {
            ffi::lua_call(state, count.into(), 1);
        })
    }

    /// Moves the value on top below all others that are not pinned.
    pub(crate) fn make_first(&self) -> Returned {
        // SAFETY: only values that are not pinned move.
        unsafe { ffi::lua_insert(self.prepare(1)?, self.pinned.get() + 1) };
        Ok(())
    }

    /// A deliberate fault for the memory checker: Lua may free the first argument while it is borrowed.
    #[cfg(test)]
    pub(crate) fn lose_first_argument(&self) -> Returned {
        self.push(Value::Nil)?;
        // SAFETY: takes the nil that was pushed. It breaks the rule for places on purpose.
        unsafe { ffi::lua_replace(self.state, 1) };
        Ok(())
    }

    /// Pins the value on top while `visit` runs.
    #[inline]
    pub(crate) fn peek<R>(&self, visit: impl FnOnce(Place<'_>) -> R) -> R {
        let top = self.top();
        let before = self.pinned.replace(top);
        assert!(top > before, "no value was pushed");
        let result = visit(Place(self, top));
        self.pinned.set(before);
        result
    }

    /// Like [`Self::peek`], and then pops the value. After an error, the stack stays as it is.
    #[inline]
    pub(crate) fn take<R>(
        &self,
        visit: impl FnOnce(Place<'_>) -> Result<R, NativeError>,
    ) -> Result<R, NativeError> {
        let (index, result) = self.peek(|place| (place.1, visit(place)));
        // SAFETY: the value is no longer pinned.
        result.inspect(|_| unsafe { ffi::lua_settop(self.state, index - 1) })
    }
}

impl<'f> Place<'f> {
    #[inline]
    pub(crate) fn value(self) -> Value<'f> {
        let (state, index) = (self.0.state, self.1);
        // SAFETY: none of these raises for its type. The place keeps a string alive.
        unsafe {
            match ffi::lua_type(state, index) {
                ffi::LUA_TNIL | ffi::LUA_TNONE => Value::Nil,
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(state, index) != 0),
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(state, index)),
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let text = ffi::lua_tolstring(state, index, &raw mut len);
                    Value::String(std::slice::from_raw_parts(text.cast(), len))
                }
                ffi::LUA_TTABLE => Value::Table(Table(self)),
                ffi::LUA_TFUNCTION => Value::Other("function", self),
                ffi::LUA_TTHREAD => Value::Other("thread", self),
                _ if ffi::lua_touserdata(state, index).is_null() => Value::Null,
                _ => Value::Other("userdata", self),
            }
        }
    }

    /// A number, or a string that stands for one.
    #[inline]
    pub(crate) fn to_number(self) -> Option<f64> {
        // SAFETY: these neither raise nor change the value.
        unsafe {
            let number = ffi::lua_tonumber(self.0.state, self.1);
            (number != 0.0 || ffi::lua_isnumber(self.0.state, self.1) != 0).then_some(number)
        }
    }

    /// A string, or a number, which becomes a string in its place.
    #[inline]
    pub(crate) fn to_text(self) -> Result<Option<&'f [u8]>, NativeError> {
        loop {
            match self.value() {
                Value::String(text) => return Ok(Some(text)),
                // SAFETY: nothing borrows from a number.
                Value::Number(_) => self.0.attempt(0, |state| unsafe {
                    ffi::lua_tolstring(state, self.1, ptr::null_mut());
                })?,
                _ => return Ok(None),
            }
        }
    }

    /// Replaces one number by another.
    pub(crate) fn set_number(self, number: f64) -> Returned {
        assert!(matches!(self.value(), Value::Number(_)), "not a number");
        self.0.push(Value::Number(number))?;
        // SAFETY: takes the number that was pushed. Nothing borrows from the old one.
        unsafe { ffi::lua_replace(self.0.state, self.1) };
        Ok(())
    }

    /// Pushes a copy of this library function, with other bound values.
    pub(crate) fn push_rebound(self, bound: [Place<'_>; 3]) -> Returned {
        // SAFETY: the copy gets the own upvalues of a function that is checked to have them.
        self.0.attempt(0, |state| unsafe {
            let own: ffi::lua_CFunction = call_native;
            assert!(ffi::lua_tocfunction(state, self.1).is_some_and(|it| ptr::fn_addr_eq(it, own)));
            (1..=OWN_UPVALUES).for_each(|it| _ = ffi::lua_getupvalue(state, self.1, it));
            bound.iter().for_each(|it| ffi::lua_pushvalue(state, it.1));
            ffi::lua_pushcclosure(state, own, OWN_UPVALUES + 3);
        })
    }
}

impl Table<'_> {
    pub(crate) fn address(self) -> usize {
        // SAFETY: only reads the place.
        unsafe { ffi::lua_topointer(self.0.0.state, self.0.1).addr() }
    }

    pub(crate) fn len(self) -> usize {
        // SAFETY: the length of a table ignores its metatable.
        unsafe { ffi::lua_objlen(self.0.0.state, self.0.1) }
    }

    /// Visits the element at an index, ignoring the metatable.
    #[inline]
    pub(crate) fn with_element<R>(
        self,
        index: usize,
        visit: impl FnOnce(Value<'_>) -> Result<R, NativeError>,
    ) -> Result<R, NativeError> {
        let Table(Place(frame, table)) = self;
        let index = c_int::try_from(index).unwrap_or(c_int::MAX);
        // SAFETY: there is room, and a raw lookup never raises.
        unsafe { ffi::lua_rawgeti_(frame.prepare(0)?, table, index) };
        frame.take(|element| visit(element.value()))
    }

    /// Visits a field, ignoring the metatable.
    pub(crate) fn with_field<R>(
        self,
        name: &str,
        visit: impl FnOnce(Value<'_>) -> Result<R, NativeError>,
    ) -> Result<R, NativeError> {
        let frame = self.0.0;
        frame.push(Value::String(name.as_bytes()))?;
        frame.take(|key| {
            self.push_field(key)?;
            frame.peek(|field| visit(field.value()))
        })
    }

    /// Pushes the value of a key, ignoring the metatable.
    pub(crate) fn push_field(self, key: Place<'_>) -> Returned {
        let state = self.0.0.prepare(0)?;
        // SAFETY: there is room, and a raw lookup never raises.
        unsafe {
            ffi::lua_pushvalue(state, key.1);
            ffi::lua_rawget_(state, self.0.1);
        }
        Ok(())
    }

    /// Replaces the key on top by its value, as indexing in Lua does.
    pub(crate) fn index(self) -> Returned {
        // SAFETY: the key is there.
        self.0
            .0
            .attempt(1, |state| unsafe { ffi::lua_gettable_(state, self.0.1) })
    }

    /// Pushes the metatable, if there is one.
    pub(crate) fn push_metatable(self) -> Result<bool, NativeError> {
        // SAFETY: there is room.
        Ok(unsafe { ffi::lua_getmetatable(self.0.0.prepare(0)?, self.0.1) } != 0)
    }

    pub(crate) fn set_metatable(self, metatable: Table<'_>) -> Returned {
        self.0.0.push(Value::Table(metatable))?;
        // SAFETY: takes the table that was pushed.
        unsafe { ffi::lua_setmetatable(self.0.0.state, self.0.1) };
        Ok(())
    }

    /// Pops a value, and stores it at an index.
    pub(crate) fn set_element(self, index: usize) -> Returned {
        let index = c_int::try_from(index).unwrap_or(c_int::MAX);
        // SAFETY: the value is there.
        self.0.0.attempt(1, |state| unsafe {
            ffi::lua_rawseti_(state, self.0.1, index);
        })
    }

    /// Pops a value and the key below it, and stores them.
    pub(crate) fn set_field(self) -> Returned {
        // SAFETY: the key and the value are there.
        self.0
            .0
            .attempt(2, |state| unsafe { ffi::lua_rawset(state, self.0.1) })
    }

    /// Visits keys and values in the order of `next`. Returns whether it has visited all.
    pub(crate) fn visit(
        self,
        mut visit: impl FnMut(Value<'_>, Value<'_>) -> Result<ControlFlow<()>, NativeError>,
    ) -> Result<bool, NativeError> {
        let Table(Place(frame, table)) = self;
        let key = frame.top() + 1;
        frame.push(Value::Nil)?;
        loop {
            // SAFETY: the previous key is there.
            frame.attempt(1, |state| _ = unsafe { ffi::lua_next(state, table) })?;
            if frame.top() < key {
                return Ok(true);
            }
            if frame
                .take(|value| visit(Place(frame, key).value(), value.value()))?
                .is_break()
            {
                return frame.take(|_| Ok(false));
            }
        }
    }
}
