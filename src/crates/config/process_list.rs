//! Takes secrets out of the arguments that the process list shows to every local user.
//!
//! The other arguments stay, because the image's health check and operators read them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;

use crate::{file, options};

const MASK: &[u8] = b"*";
/// The directives that are no secret options, but can hold a password or a hidden command name.
const DIRECTIVES: [&str; 3] = ["user", "sentinel", "rename-command"];
/// The field `arg_start` of `/proc/self/stat`, counted from the end of the process name.
const START_FIELD: usize = 45;

/// Overwrites the secrets among the process's `arguments`, which begin with the program's name. Afterwards,
/// `std::env::args_os` gives only that name correctly.
///
/// # Errors
/// The process may not write to its own memory through `/proc`.
pub fn hide_secrets(arguments: &[OsString]) -> io::Result<()> {
    let arguments = Vec::from_iter(arguments.iter().map(|it| it.as_bytes()));
    let (original, mut shown) = (arguments.join(&0), masked(&arguments).join(&0));
    if shown == original {
        return Ok(());
    }
    shown.resize(original.len(), 0);
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let start = fields
        .split(' ')
        .nth(START_FIELD)
        .and_then(|it| it.parse().ok());
    let start = start.ok_or(io::ErrorKind::Unsupported)?;
    let memory = File::options()
        .read(true)
        .write(true)
        .open("/proc/self/mem")?;
    let mut found = vec![0; original.len()];
    memory.read_exact_at(&mut found, start)?;
    // An emulator or a loader may have arguments of its own there.
    if found != original {
        return Err(io::ErrorKind::Unsupported.into());
    }
    memory.write_all_at(&shown, start)
}

/// What the next argument is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Public,
    /// An option's first value, even if it starts with `--`.
    Secret,
    SecretOrOption,
}

/// No argument gets longer.
fn masked(arguments: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut next = Next::Public;
    let mask = |argument: &&[u8]| {
        let option = argument
            .strip_prefix(b"--")
            .filter(|_| next != Next::Secret);
        let words = option.map(|it| file::split_words(it).unwrap_or_default());
        match (words.as_deref(), next) {
            (Some([name]), _) if is_secret(name) => {
                next = Next::Secret;
                argument.to_vec()
            }
            (Some([name, ..]), _) if is_secret(name) => {
                next = Next::SecretOrOption;
                [b"--", &name[..], b" ", MASK].concat()
            }
            (Some(_), _) | (None, Next::Public) => {
                next = Next::Public;
                without_login(argument)
            }
            (None, _) => {
                next = Next::SecretOrOption;
                MASK[..argument.len().min(MASK.len())].to_vec()
            }
        }
    };
    arguments.iter().map(mask).collect()
}

fn is_secret(name: &[u8]) -> bool {
    options::find(name).is_some_and(|(_, it)| it.is_secret())
        || DIRECTIVES
            .iter()
            .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
}

/// Masks the login of a URL.
fn without_login(argument: &[u8]) -> Vec<u8> {
    let start = argument
        .windows(3)
        .position(|it| it == b"://")
        .map(|at| at + 3);
    match start.zip(argument.iter().rposition(|it| *it == b'@')) {
        Some((start, end)) if start < end => [&argument[..start], MASK, &argument[end..]].concat(),
        _ => argument.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_are_masked() {
        for (given, expected) in [
            (
                "--port|1|--RequirePass|secret|--bind|a|b",
                "--port|1|--RequirePass|*|--bind|a|b",
            ),
            (
                "--primaryauth|--secret|--port|1",
                "--primaryauth|*|--port|1",
            ),
            (
                "--cluster-secret 'a b'|--port 1",
                "--cluster-secret *|--port 1",
            ),
            ("--user|app|on|>secret|--port|1", "--user|*|*|*|--port|1"),
            (
                "--requirepass||--requirepass-file|path",
                "--requirepass||--requirepass-file|path",
            ),
            (
                "redis://a:b@c@host:1|redis://host",
                "redis://*@host:1|redis://host",
            ),
        ] {
            let found = masked(&Vec::from_iter(given.split('|').map(str::as_bytes)));
            assert_eq!(String::from_utf8_lossy(&found.join(&b'|')), expected);
        }
    }
}
