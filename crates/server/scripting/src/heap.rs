//! Direct access to Lua's values, for commands, replies and codecs. This is the crate's only `unsafe` code, and
//! `lua/heap.c` is its other half.
//!
//! `mlua` registers a reference for every string and table that Rust sees, which costs more than most commands. Here a
//! value is a plain pointer. That is sound because of these rules:
//!
//! 1. A [`Heap`] exists only while its state is pinned. The collector then does not run, so no object is freed and new
//!    objects need no root. The invariant lifetime `'h` confines values to one pin of one state.
//! 2. No Lua error, which is a `longjmp`, crosses a Rust frame. While the state is pinned, the memory limit is off, and
//!    [`TableBuilder`] rejects the keys and sizes that Lua would. C raises errors and applies the limit afterwards.
//! 3. No panic crosses a C frame. It becomes an error that scripts cannot catch, and [`Runner::run`] resumes it.
//! 4. Rust writes only to tables that it has created under the same pin, which need no write barrier.

#![allow(unsafe_code, reason = "the foreign-call layer; see the rules above")]

use crate::raise::{FULL, Outcome, Raise};
use mlua::{Function, LightUserData, Lua, MultiValue, Nil, lua_State};
use smallvec::SmallVec;
use std::any::Any;
use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

/// The number of entries beyond which Lua raises "table overflow".
const ENTRIES_MAX: c_int = 1 << 26;

/// The memory of an array element and of a field in a table.
pub const ELEMENT_BYTES: usize = 16;
pub const FIELD_BYTES: usize = 40;

type State = *mut lua_State;
type Brand<'h> = PhantomData<fn(&'h ()) -> &'h ()>;

unsafe extern "C" {
    fn redoubt_heap_used(state: State) -> usize;
    fn redoubt_heap_haschangedlibrary(state: State) -> bool;
    fn redoubt_heap_limit(state: State) -> usize;
    fn redoubt_heap_grant(state: State, more: usize) -> bool;
    fn redoubt_heap_string(state: State, start: *const u8, len: usize) -> *const StringHeader;
    fn redoubt_heap_table(state: State, elements: c_int, fields: c_int) -> *mut c_void;
    fn redoubt_heap_set(state: State, table: Table<'_>, key: &Value<'_>, value: &Value<'_>);
    fn redoubt_heap_setmetatable(table: Table<'_>, metatable: Table<'_>);
    fn redoubt_heap_metatable(table: Table<'_>) -> *mut c_void;
    fn redoubt_heap_length(table: Table<'_>) -> c_int;
    fn redoubt_heap_element(table: Table<'_>, at: c_int, value: &mut Value<'_>);
    fn redoubt_heap_field(
        state: State,
        table: Table<'_>,
        name: *const u8,
        len: usize,
        value: &mut Value<'_>,
    );
    fn redoubt_heap_next(table: Table<'_>, at: usize, pair: &mut [Value<'_>; 2]) -> usize;
    fn redoubt_heap_coerce(state: State, value: &mut Value<'_>);
    fn redoubt_heap_argument(state: State, at: usize, value: &mut Value<'_>);
    fn redoubt_heap_push(state: State, value: &Value<'_>);
    fn redoubt_heap_run(
        state: State,
        limit: usize,
        reserve: extern "C" fn(usize, usize) -> bool,
        passing: Passing,
        words: *const Bytes,
        keys: c_int,
        args: c_int,
        result: &mut Value<'_>,
    ) -> bool;
    fn redoubt_heap_finish(state: State);
}

unsafe extern "C-unwind" {
    fn redoubt_direct(state: State) -> c_int;
}

thread_local! {
    /// The panic that is ending the running script.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

/// A Lua value. The variants are in the order of Lua's type codes. The last three become nil if they are stored.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(dead_code, reason = "only C creates some of the variants")]
pub enum Value<'h> {
    Nil,
    Boolean(bool),
    /// `cjson.null`, the only light userdata that scripts have.
    Null,
    Number(f64),
    String(Text<'h>),
    Table(Table<'h>),
    Function,
    Userdata,
    Thread,
}

/// The part of a Lua string before its bytes.
#[repr(C)]
struct StringHeader {
    _opaque: [u8; 16],
    len: usize,
}

/// A Lua string.
#[derive(Clone, Copy, Debug)]
#[repr(transparent)]
pub struct Text<'h>(*const StringHeader, Brand<'h>);

impl<'h> Text<'h> {
    /// Returns the contents.
    pub fn bytes(self) -> &'h [u8] {
        // SAFETY: Rule 1. Strings are immutable, and `heap.c` asserts the layout.
        unsafe { std::slice::from_raw_parts(self.0.add(1).cast(), (*self.0).len) }
    }
}

/// A Lua table. Reads ignore its metatable.
#[derive(Clone, Copy, Debug)]
#[repr(transparent)]
pub struct Table<'h>(*mut c_void, Brand<'h>);

impl<'h> Table<'h> {
    /// Returns the element at the 1-based index `at`.
    pub fn element(self, at: impl TryInto<c_int>) -> Value<'h> {
        let mut value = Value::Nil;
        if let Ok(at) = at.try_into() {
            // SAFETY: Rule 1.
            unsafe { redoubt_heap_element(self, at, &mut value) };
        }
        value
    }

    /// Returns the metatable, if there is one.
    pub fn metatable(self) -> Option<Table<'h>> {
        // SAFETY: Rule 1.
        let metatable = unsafe { redoubt_heap_metatable(self) };
        (!metatable.is_null()).then_some(Table(metatable, PhantomData))
    }

    /// Returns the result of Lua's `#` operator.
    pub fn length(self) -> i64 {
        // SAFETY: Rule 1.
        unsafe { redoubt_heap_length(self) }.into()
    }

    /// Iterates over the keys and values in the order of `pairs`.
    pub fn pairs(self) -> impl Iterator<Item = [Value<'h>; 2]> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let mut pair = [Value::Nil; 2];
            // SAFETY: Rule 1. C checks the position.
            at = unsafe { redoubt_heap_next(self, at, &mut pair) };
            (at > 0).then_some(pair)
        })
    }
}

/// The objects of a pinned Lua state.
#[derive(Clone, Copy, Debug)]
pub struct Heap<'h>(State, Brand<'h>);

impl<'h> Heap<'h> {
    /// Returns the memory limit of the running script.
    pub fn bytes_max(self) -> usize {
        // SAFETY: Rule 1.
        unsafe { redoubt_heap_limit(self.0) }
    }

    /// Checks that the memory limit and the host allow the state to grow by `bytes`.
    pub fn reserve(self, bytes: usize) -> Outcome<()> {
        // SAFETY: Rules 1 and 3. The host's callback does not access the state.
        if unsafe { redoubt_heap_grant(self.0, bytes) } { Ok(()) } else { Err(Raise::Full) }
    }

    /// Creates a string.
    pub fn string(self, bytes: &[u8]) -> Value<'h> {
        // SAFETY: Rules 1 and 2. Lua copies the bytes.
        let text = unsafe { redoubt_heap_string(self.0, bytes.as_ptr(), bytes.len()) };
        Value::String(Text(text, PhantomData))
    }

    /// Creates a table with the given capacities.
    pub fn table(self, elements: usize, fields: u8) -> TableBuilder<'h> {
        let elements = c_int::try_from(elements).unwrap_or(ENTRIES_MAX).min(ENTRIES_MAX);
        // SAFETY: Rules 1 and 2. Both capacities are within Lua's bounds.
        let table = unsafe { redoubt_heap_table(self.0, elements, fields.into()) };
        TableBuilder { heap: self, table: Table(table, PhantomData), len: 0 }
    }

    /// Returns the field `name` of `table`.
    pub fn field(self, table: Table<'h>, name: &str) -> Value<'h> {
        let mut value = Value::Nil;
        // SAFETY: Rules 1 and 2.
        unsafe { redoubt_heap_field(self.0, table, name.as_ptr(), name.len(), &mut value) };
        value
    }

    /// Converts a number to a string, or a numeric string to a number. Returns any other value unchanged.
    pub fn coerce(self, mut value: Value<'h>) -> Value<'h> {
        // SAFETY: Rules 1 and 2.
        unsafe { redoubt_heap_coerce(self.0, &mut value) };
        value
    }
}

/// A new table.
#[derive(Debug)]
pub struct TableBuilder<'h> {
    heap: Heap<'h>,
    table: Table<'h>,
    /// The number of assignments.
    len: c_int,
}

impl<'h> TableBuilder<'h> {
    /// Assigns `value` to `key`. Fails as Lua would if the key is invalid.
    pub fn set(&mut self, key: Value<'h>, value: Value<'h>) -> Outcome<()> {
        match key {
            Value::Nil | Value::Function | Value::Userdata | Value::Thread => {
                return Err(Raise::Bare("table index is nil"));
            }
            Value::Number(key) if key.is_nan() => return Err(Raise::Bare("table index is NaN")),
            _ if self.len == ENTRIES_MAX => return Err(Raise::Bare(FULL)),
            _ => self.len += 1,
        }
        // SAFETY: Rules 1, 2 and 4. The key and the size have been checked.
        unsafe { redoubt_heap_set(self.heap.0, self.table, &key, &value) };
        Ok(())
    }

    /// Occasionally checks that the state may grow by the next entries, which take `entry_bytes` each.
    #[inline]
    pub fn reserve(&self, entry_bytes: usize) -> Outcome<()> {
        const UNCHECKED_ENTRIES: usize = 64;
        match self.len.unsigned_abs() as usize {
            len if len == 0 || !len.is_multiple_of(UNCHECKED_ENTRIES) => Ok(()),
            // A full table moves into one of twice the size.
            len if len.is_power_of_two() => self.heap.reserve(2 * len * entry_bytes),
            _ => self.heap.reserve(0),
        }
    }

    /// Sets the metatable, which scripts cannot modify afterwards.
    #[allow(clippy::needless_pass_by_value, reason = "a read-only table must not be built further")]
    pub fn set_metatable(&mut self, metatable: TableBuilder<'h>) {
        // SAFETY: Rules 1 and 4.
        unsafe { redoubt_heap_setmetatable(self.table, metatable.table) };
    }

    /// Appends `value` to an array.
    pub fn push(&mut self, value: Value<'h>) -> Outcome<()> {
        self.set(Value::Number((self.len + 1).into()), value)
    }

    /// Returns the table.
    pub fn finish(self) -> Value<'h> {
        Value::Table(self.table)
    }
}

/// The arguments and results of a call from Lua.
#[derive(Debug)]
pub struct Frame<'h> {
    pub heap: Heap<'h>,
    len: usize,
}

impl<'h> Frame<'h> {
    /// Iterates over the arguments.
    pub fn args(&self) -> impl ExactSizeIterator<Item = Value<'h>> {
        (0..self.len).map(|at| {
            let mut value = Value::Nil;
            // SAFETY: Rule 1. The arguments stay on the stack until the call returns.
            unsafe { redoubt_heap_argument(self.heap.0, at, &mut value) };
            value
        })
    }

    /// Returns the argument at the 1-based index `at`, if there is one.
    pub fn get(&self, at: usize) -> Option<Value<'h>> {
        (1..=self.len).contains(&at).then(|| {
            let mut value = Value::Nil;
            // SAFETY: Rule 1. The arguments stay on the stack until the call returns.
            unsafe { redoubt_heap_argument(self.heap.0, at - 1, &mut value) };
            value
        })
    }

    /// Adds a result.
    pub fn push(&self, value: Value<'h>) {
        // SAFETY: Rules 1 and 2. C grows the stack.
        unsafe { redoubt_heap_push(self.heap.0, &value) };
    }
}

/// How a direct function ends, after the results that it has pushed.
#[derive(Clone, Copy, Debug)]
pub enum Exit<'h> {
    /// It returns only those results.
    Done,
    /// It returns one more result.
    Return(Value<'h>),
    /// It raises a value.
    Error(Value<'h>),
}

/// What C does after a direct function has returned.
#[repr(C)]
enum Status {
    Returned,
    Raised,
    Failed,
    Full,
    Panicked,
}

/// A Rust function that Lua calls without `mlua`.
#[repr(C)]
struct DirectFunction<F> {
    entry: extern "C" fn(&Self, State, usize) -> Status,
    failure: Cell<Option<Raise>>,
    body: F,
}

impl<F: for<'h> Fn(&Frame<'h>) -> Outcome<Exit<'h>>> DirectFunction<F> {
    /// Called only by C, which has pinned `state`.
    extern "C" fn enter(&self, state: State, len: usize) -> Status {
        let frame = Frame { heap: Heap(state, PhantomData), len };
        let run = || {
            let (value, status) = match (self.body)(&frame) {
                Ok(Exit::Done) => return Status::Returned,
                Ok(Exit::Return(value)) => (value, Status::Returned),
                Ok(Exit::Error(value)) => (value, Status::Raised),
                Err(raise) => {
                    let is_full = matches!(raise, Raise::Full);
                    self.failure.set(Some(raise));
                    return if is_full { Status::Full } else { Status::Failed };
                }
            };
            frame.push(value);
            status
        };
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            PANIC.set(Some(panic));
            Status::Panicked
        })
    }
}

/// Wraps `body` as a Lua function. `report` converts a failure into what `lua/sandbox.c` raises.
pub fn function(
    lua: &Lua,
    body: impl for<'h> Fn(&Frame<'h>) -> Outcome<Exit<'h>> + 'static,
    report: fn(&Lua, Raise) -> mlua::Result<MultiValue>,
) -> mlua::Result<Function> {
    let direct =
        Rc::new(DirectFunction { entry: DirectFunction::enter, failure: Cell::new(None), body });
    let address = LightUserData(Rc::as_ptr(&direct).cast_mut().cast());
    let failure = lua.create_function(move |lua, ()| {
        report(lua, direct.failure.take().unwrap_or(Raise::Full))
    })?;
    // SAFETY: The closure that C creates references `failure`, which owns the memory at `address`.
    unsafe { lua.create_c_function(redoubt_direct) }?.call((failure, Nil, address))
}

/// How a function receives its keys and arguments.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub enum Passing {
    /// In `KEYS` and `ARGV`.
    Globals,
    /// As two parameters.
    Parameters,
    /// Not at all: both parameters are nil. This is how a library is loaded.
    Nils,
}

/// A script or function to call, with its keys and arguments.
#[derive(Clone, Copy)]
pub struct Invocation<'a> {
    pub function: &'a Function,
    pub passing: Passing,
    pub keys: &'a [&'a [u8]],
    pub args: &'a [&'a [u8]],
}

/// Asks the host whether the running script, which has allocated `grown_bytes`, may allocate `bytes` more.
extern "C" fn reserve(grown_bytes: usize, bytes: usize) -> bool {
    let ask = || crate::handler::with(|handler| handler.reserve(grown_bytes, bytes));
    catch_unwind(ask).is_ok_and(|is_granted| is_granted != Some(false))
}

/// A slice with a defined layout.
#[repr(C)]
struct Bytes(*const u8, usize);

/// Calls functions on the main thread of a Lua state.
#[derive(Debug)]
pub struct Runner {
    lua: Lua,
    state: State,
    handler: Function,
    bytes_max: usize,
}

impl Runner {
    /// Creates the only runner of `lua`, which must not be running, with an error handler and a memory limit.
    pub fn new(lua: &Lua, handler: Function, bytes_max: usize) -> Runner {
        #[allow(clippy::redundant_closure_for_method_calls, reason = "`mlua` hides the type")]
        let state = lua.exec_raw_lua(|raw| raw.state());
        Runner { lua: lua.clone(), state, handler, bytes_max }
    }

    /// Returns the size of the state's objects.
    pub fn used_bytes(&self) -> usize {
        // SAFETY: `self.lua` keeps the state alive.
        unsafe { redoubt_heap_used(self.state) }
    }

    /// Returns whether the last call has written to a variable or table that a library created as it was loaded.
    pub fn has_changed_library(&self) -> bool {
        // SAFETY: `self.lua` keeps the state alive.
        unsafe { redoubt_heap_haschangedlibrary(self.state) }
    }

    /// Calls a function, and returns its result or the value that it has raised.
    pub fn run(&mut self, invocation: Invocation<'_>) -> Result<PinnedResult<'_>, mlua::Value> {
        let Invocation { function, passing, keys, args } = invocation;
        let mut words = SmallVec::<[Bytes; 32]>::new();
        for word in keys.iter().chain(args) {
            words.push(Bytes(word.as_ptr(), word.len()));
        }
        let [keys, args] = [keys, args].map(|list| list.len().try_into().unwrap_or(c_int::MAX));
        let state = self.state;
        let limit = self.bytes_max;
        let mut value = Value::Nil;
        // SAFETY: The runner is borrowed, so the stack is empty, with 20 free slots. `mlua` checks that both functions
        // belong to the state. `words` has at least `keys + args` elements, and C catches all errors.
        let has_returned = self.lua.exec_raw_lua(|raw| unsafe {
            raw.push(&self.handler)
                .and_then(|()| raw.push(function))
                .expect("pushing a reference cannot fail");
            redoubt_heap_run(state, limit, reserve, passing, words.as_ptr(), keys, args, &mut value)
        });
        let result = PinnedResult(Heap(state, PhantomData), value);
        if let Some(panic) = PANIC.take() {
            resume_unwind(panic);
        }
        if has_returned {
            return Ok(result);
        }
        // SAFETY: The error is on top of the stack.
        Err(self.lua.exec_raw_lua(|raw| unsafe { raw.pop_value() }))
    }
}

/// The result of a function. The state is pinned until this is dropped.
#[derive(Debug)]
pub struct PinnedResult<'r>(Heap<'r>, Value<'r>);

impl PinnedResult<'_> {
    /// Passes the value to `reader`.
    pub fn read<T>(self, reader: impl for<'h> FnOnce(Heap<'h>, Value<'h>) -> T) -> T {
        reader(self.0, self.1)
    }
}

impl Drop for PinnedResult<'_> {
    fn drop(&mut self) {
        // SAFETY: `redoubt_heap_run` has pinned the state, and no value outlives `read`.
        unsafe { redoubt_heap_finish(self.0.0) };
    }
}
