//! Validates a function library. A server does not start on a file with one that it cannot load.

use std::io::Read;
use std::time::Duration;

use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::{Header, HeaderError, is_library_name};
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Record};
use holdfast_lua::{Job, Kind, Limits, Outcome, Vm};

/// The error text for such a library.
pub(super) const BAD_LIBRARY: &str = "a function library that no server loads";

/// The text for a library that [`needs_valkey`].
pub(crate) const VALKEY_LIBRARY: &str =
    "a function library that uses Valkey's Lua names; Redis has `redis` for `server`";
/// The Lua names that only Valkey has.
const VALKEY_NAMES: [&str; 3] = ["server", "SERVER_NAME", "VALKEY_VERSION"];

const LIMITS: Limits = Limits {
    memory_bytes_max: 256 << 20,
    steps_max: 0,
    load_time_max: Duration::from_secs(5),
};

/// The next record, unless it is a malformed library.
pub(crate) fn checked_record(
    reader: &mut RdbReader<impl Read>,
) -> Result<Option<Record>, FormatError> {
    match reader.next_record()? {
        Some(Record::Function(source)) if Library::of(&source) == Library::Malformed => {
            let (at, what) = (reader.position(), BAD_LIBRARY);
            Err(FormatError::Corrupt { at, what })
        }
        record => Ok(record),
    }
}

/// What loading a library shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    /// It loads, or is for an engine other than Lua.
    Valid,
    /// It compiles, and fails when it runs. It may need something that only its own server has.
    Fails,
    Malformed,
}

impl Library {
    pub(super) fn of(source: &[u8]) -> Self {
        if !has_shebang(source) {
            return Self::Malformed;
        }
        if Header::read_library(source).is_err() {
            return Self::Valid;
        }
        let Ok(mut vm) = Vm::new(
            Kind::Function,
            LIMITS,
            Compatibility::default().redis_version(),
        ) else {
            return Self::Fails;
        };
        let outcome = vm.perform(Job::Load(source.into(), LIMITS.load_time_max));
        vm.quit();
        match outcome {
            Outcome::Failed { text, .. } if text.starts_with("ERR Error compiling") => {
                Self::Malformed
            }
            Outcome::Failed { .. } => Self::Fails,
            Outcome::Done | Outcome::Loaded(_) => Self::Valid,
        }
    }
}

/// Whether a library reads a name of Valkey's while it loads, so that Redis does not start with it.
pub(crate) fn needs_valkey(source: &[u8]) -> bool {
    // Renaming them everywhere hides the server's, and changes nothing for the library's own.
    let mut renamed = source.to_vec();
    for name in VALKEY_NAMES {
        for at in memchr::memmem::find_iter(source, name) {
            renamed[at + 1] = b'_';
        }
    }
    renamed != source
        && Library::of(&renamed) == Library::Fails
        && Library::of(source) == Library::Valid
}

/// Whether the first line names an engine and the library.
pub(super) fn has_shebang(source: &[u8]) -> bool {
    match Header::read_library(source) {
        // Valkey has further engines as modules.
        Err(HeaderError::Engine(engine))
            if engine.len() > 1 && is_library_name(engine.as_bytes()) =>
        {
            let rest = source.get("#!".len() + engine.len()..).unwrap_or_default();
            Header::read_library(&[b"#!lua", rest].concat()).is_ok()
        }
        read => read.is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_may_read_valkeys_constants_while_it_loads() {
        let reading = |name: &str| {
            let register = "server.register_function('f', function() return n end)";
            Library::of(format!("#!lua name=l\nlocal n = #server.{name}\n{register}").as_bytes())
        };
        assert_eq!(reading("SERVER_NAME"), Library::Valid);
        assert_eq!(reading("VALKEY_VERSION"), Library::Valid);
        assert_eq!(reading("UNKNOWN"), Library::Fails);
    }

    #[test]
    fn only_a_library_that_reads_valkeys_names_while_it_loads_needs_valkey() {
        for (code, want) in [
            ("server.register_function('f', function() end)", true),
            (
                "(server or redis).register_function('f', function() end)",
                true,
            ),
            (
                "redis.register_function(redis.SERVER_NAME, function() end)",
                true,
            ),
            (
                "local server = redis server.register_function('server', function() end)",
                false,
            ),
            (
                "redis.register_function('f', function() return server.call('ping') end)",
                false,
            ),
        ] {
            let source = format!("#!lua name=server\n{code}");
            assert_eq!(needs_valkey(source.as_bytes()), want, "{code}");
        }
    }
}
