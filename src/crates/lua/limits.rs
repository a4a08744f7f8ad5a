//! The limits of a VM, and how Rust code inside it looks them up.
//!
//! Lua's allocator enforces `memory_bytes_max` on the Lua heap. A table can refer to one string many
//! times, so data copied out of the heap can be far larger than the heap. Each such copy is
//! therefore checked against the same limit.

use std::time::Duration;

use mlua::Lua;

use crate::native;

/// Error messages, log lines and chunk names are truncated to this fraction of the memory limit.
/// The server copies them several times, and UTF-8 replacement can triple their size.
const MESSAGE_DIVISOR: usize = 16;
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

impl Limits {
    /// The longest error message, log line or chunk name.
    pub(crate) const fn message_bytes_max(self) -> usize {
        self.memory_bytes_max / MESSAGE_DIVISOR
    }
}

/// Applies the memory limit. The heap may also use `reserved_bytes`, which scripts cannot free.
pub(crate) fn set_memory(lua: &Lua, bytes_max: usize, reserved_bytes: usize) -> mlua::Result<()> {
    let heap_bytes_max = bytes_max.saturating_add(reserved_bytes);
    lua.set_memory_limit(heap_bytes_max.min(isize::MAX.unsigned_abs()))?;
    Ok(())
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

/// A script's bytes as a message, truncated to [`Limits::message_bytes_max`].
pub(crate) fn message(lua: &Lua, bytes: &[u8]) -> String {
    truncated(bytes, native::mailbox(lua).limits.get().message_bytes_max())
}

/// The first `bytes_max` bytes as text.
pub(crate) fn truncated(bytes: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(bytes.get(..bytes_max).unwrap_or(bytes)).into_owned()
}
