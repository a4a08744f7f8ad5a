//! The limits of a VM, and how Rust code inside it looks them up.
//!
//! Lua's allocator enforces `memory_bytes_max` on the Lua heap. A table can refer to one string many
//! times, so data copied out of the heap can be far larger than the heap. Each such copy is
//! therefore checked against the same limit.

use std::time::Duration;

use mlua::Lua;

/// Error messages, log lines and chunk names are truncated to this fraction of the memory limit.
/// The server copies them several times, and UTF-8 replacement can triple their size.
const MESSAGE_DIVISOR: usize = 16;
/// The most that [`prepaid`] accepts. No table reaches Lua's limit of 2^26 elements with it.
const PREPAID_BYTES_MAX: usize = 256 << 20;
/// How much of an error may precede the end of a limit's text.
const REPORT_BYTES_MAX: usize = 256;

/// What a script may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The size of the Lua heap, and of each buffer that is built from it or for it.
    pub memory_bytes_max: usize,
    /// Interpreter instructions per script; 0 for no limit.
    pub steps_max: u64,
    /// How long a library's top-level code may run during FUNCTION LOAD.
    pub load_time_max: Duration,
}

/// The memory limit, as stored in the Lua state's application data.
struct MemoryLimit(usize);

/// Applies the memory limit. The heap may also use `reserved_bytes`, which scripts cannot free.
pub(crate) fn set_memory(lua: &Lua, bytes_max: usize, reserved_bytes: usize) -> mlua::Result<()> {
    lua.set_app_data(MemoryLimit(bytes_max));
    let heap_bytes_max = bytes_max.saturating_add(reserved_bytes);
    lua.set_memory_limit(heap_bytes_max.min(isize::MAX.unsigned_abs()))?;
    Ok(())
}

/// Runs `work`, which must allocate at most `bytes_max` on the Lua heap and run no script code.
///
/// Under a memory limit, mlua makes a protected call for each new string, table and element, which
/// costs five times as much as the operation. So the limit is lifted where `work` cannot reach it.
pub(crate) fn prepaid<R>(lua: &Lua, bytes_max: usize, work: impl FnOnce() -> R) -> R {
    let limit = lua.set_memory_limit(0).unwrap_or(0);
    // A new string may also double the table of all strings, which is smaller than the heap.
    let worst = lua
        .used_memory()
        .saturating_mul(2)
        .saturating_add(bytes_max);
    if bytes_max > PREPAID_BYTES_MAX || worst > limit {
        drop(lua.set_memory_limit(limit));
    }
    let result = work();
    drop(lua.set_memory_limit(limit));
    result
}

/// Whether an error stands for one of these limits. Inside Lua, an error is only its text.
pub(crate) fn is_reported_by(error: &[u8]) -> bool {
    const TEXTS: [&[u8]; 3] = [
        b"not enough memory",
        b"holdfast-script-",
        b"pattern too complex",
    ];
    let start = error.get(..REPORT_BYTES_MAX).unwrap_or(error);
    TEXTS
        .iter()
        .any(|text| start.windows(text.len()).any(|it| it == *text))
}

/// The largest buffer that Rust code may build for a script.
pub(crate) fn buffer_bytes_max(lua: &Lua) -> usize {
    let limit = lua.app_data_ref::<MemoryLimit>();
    limit.map_or(usize::MAX, |limit| limit.0)
}

/// The longest error message, log line or chunk name.
pub(crate) fn message_bytes_max(lua: &Lua) -> usize {
    buffer_bytes_max(lua) / MESSAGE_DIVISOR
}

/// A script's bytes as a message, truncated to [`message_bytes_max`].
pub(crate) fn message(lua: &Lua, bytes: &[u8]) -> String {
    truncated(bytes, message_bytes_max(lua))
}

/// The first `bytes_max` bytes as text.
pub(crate) fn truncated(bytes: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(bytes.get(..bytes_max).unwrap_or(bytes)).into_owned()
}

#[cfg(test)]
mod tests;
