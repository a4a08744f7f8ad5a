//! Applies the lines of the configuration files, the environment and the command line to a [`Config`], and explains those that are invalid.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use crate::file::Line;
use crate::kind::Origin;
use crate::start::{Program, StartError};
use crate::{Config, SetError, options, secret_file, spelling};

/// How the options of the modules that come with Redis 8 and Valkey begin.
const MODULE_PREFIXES: [&str; 7] = ["bf-", "cf-", "search-", "ts-", "bf.", "json.", "search."];
const NO_MODULES: &str =
    "Modules are not supported; JSON, Bloom filters and time series are built in.";

/// The flags that take no value.
const SWITCHES: [&str; 7] = [
    "accept-data-loss",
    "check-config",
    "force-new-cluster",
    "help",
    "init",
    "rejoin",
    "version",
];

/// The most errors that are listed. A file with more is probably no configuration, and advice for each would take long.
pub(super) const ERRORS_MAX: usize = 100;

/// Where lines come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A configuration file, whose lines of one option may accumulate.
    Written,
    /// The command line, whose options count as further lines.
    Argument,
    /// The environment or a secret's file. Such a value replaces an earlier one, and a later one replaces it.
    External,
}

/// Applies the valid lines in order, and returns an error for each of the others. Stops beyond [`ERRORS_MAX`].
pub(super) fn apply_all(
    config: &mut Config,
    sources: &[(Source, &[Line])],
    program: &Program,
) -> Vec<StartError> {
    let mut seen = HashSet::new();
    let mut errors = Vec::new();
    for (source, lines) in sources {
        for line in *lines {
            errors.extend(apply(config, line, *source, &mut seen, program).err());
            if errors.len() > ERRORS_MAX {
                return errors;
            }
        }
    }
    errors
}

/// Applies one line. `seen` has the options whose next line is not their first.
fn apply(
    config: &mut Config,
    line: &Line,
    source: Source,
    seen: &mut HashSet<usize>,
    program: &Program,
) -> Result<(), StartError> {
    let words: Vec<&[u8]> = line.words.iter().map(Vec::as_slice).collect();
    let Some((name, words)) = words.split_first() else {
        return Ok(());
    };
    let name = String::from_utf8_lossy(name);
    let refused = |why: &str| SetError::Refused(why.to_owned());
    // Some directives are not options, and `CONFIG` does not know them.
    let applied = match name.to_ascii_lowercase().as_str() {
        "user" => {
            config.acl.user_lines.push(line.clone());
            Ok(())
        }
        lower if is_for_modules(lower) => {
            config.pending_warnings.retain(|(known, _)| known != lower);
            config.pending_warnings.push((lower.to_owned(), NO_MODULES));
            Ok(())
        }
        // Redis 7.0 accepts and ignores these obsolete options.
        "list-max-ziplist-entries" | "list-max-ziplist-value" | "lua-replicate-commands" => Ok(()),
        // The systemd unit passes an empty value on a node without an uploader. It must not hide the file's.
        "holdfast-backup-location" if matches!(words, [b""]) => Ok(()),
        "rename-command" => config
            .acl
            .renames
            .add(words, &program.commands)
            .map_err(refused),
        "sentinel" => Err(refused(
            "Sentinel mode is not supported; every node answers SENTINEL queries itself, also on `sentinel-port`",
        )),
        lower => match (secret_file::option_of(lower), words) {
            (None, _) => set(config, lower, words, source, seen),
            (Some(option), [path]) => secret_file::read(Path::new(OsStr::from_bytes(path)))
                .map_err(SetError::Refused)
                .and_then(|secret| set(config, option.name, &[&secret], Source::External, seen)),
            (Some(_), _) => Err(refused("wrong number of arguments")),
        },
    };
    applied.map_err(|error| {
        let (name, source) = explained(&name, words, error);
        StartError::Option {
            place: line.place.clone(),
            name,
            source,
        }
    })
}

fn set(
    config: &mut Config,
    name: &str,
    words: &[&[u8]],
    source: Source,
    seen: &mut HashSet<usize>,
) -> Result<(), SetError> {
    let (index, _) = options::find(name.as_bytes()).ok_or(SetError::Unknown)?;
    let origin = match source {
        Source::Written | Source::Argument if seen.insert(index) => Origin::First,
        Source::Written | Source::Argument => Origin::Further,
        Source::External => {
            seen.remove(&index);
            Origin::First
        }
    };
    config.set(name.as_bytes(), words, origin)?;
    let value = (source == Source::External).then(|| config.settings.at(index).clone());
    config.settings.set_external(index, value);
    if source == Source::Argument {
        config.settings.note_argument(index);
    }
    Ok(())
}

fn is_for_modules(name: &str) -> bool {
    name == "loadmodule" || MODULE_PREFIXES.iter().any(|it| name.starts_with(it))
}

/// The name to show, and the error with its likely cause.
fn explained(name: &str, words: &[&[u8]], error: SetError) -> (String, SetError) {
    let is_in_names = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_');
    // The rest of the word is not shown: in `requirepass=…` it is a secret.
    if let Some((at, separator)) = name.char_indices().find(|(_, it)| !is_in_names(*it))
        && let Some(option) = name.get(..at)
        && spelling::for_directive(option).is_some()
    {
        if !spelling::is_known(option) {
            return (option.to_owned(), error);
        }
        if SWITCHES.contains(&option) {
            let reason = "this command-line flag takes no value".to_owned();
            return (option.to_owned(), SetError::Refused(reason));
        }
        let mut reason = "put only a space between the name and the value".to_owned();
        if !separator.is_ascii_graphic() {
            reason += &format!(", not U+{:04X}", u32::from(separator));
        }
        return (option.to_owned(), SetError::Refused(reason));
    }
    let error = match error {
        // As in Redis, `#` after a directive is part of its value, which surprises people.
        SetError::Refused(reason) if words.iter().skip(1).any(|word| word.starts_with(b"#")) => {
            SetError::Refused(format!("{reason} (a comment must be on a line of its own)"))
        }
        SetError::Refused(reason) if matches!(words, [b"=", _, ..]) => {
            SetError::Refused(format!("{reason} (leave out the `=`)"))
        }
        other => other,
    };
    // Escapes make invisible characters visible.
    (
        spelling::shortened(name).escape_default().to_string(),
        error,
    )
}
