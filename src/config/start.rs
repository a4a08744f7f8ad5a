//! Parses the command line, `holdfast [file] [--option value]… [-]`. Options have the same names and syntax as in the
//! configuration file, and `-` reads a file from standard input.

use std::collections::HashSet;
use std::ffi::OsString;
use std::iter::Peekable;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::file::{self, FileError, Line};
use super::kind::Origin;
use super::{Config, SetError, help, options};
use crate::ExportTarget;

/// What the parser needs to know about the server.
#[derive(Debug)]
pub struct Program {
    /// The text that `--version` prints.
    pub version: String,
    /// The names that `rename-command` may rename.
    pub commands: Vec<&'static str>,
}

/// What the command line asks for.
#[derive(Debug)]
pub enum Start {
    /// Run the server with this configuration.
    Serve(Box<Config>),
    /// Print this text and exit.
    Print(String),
}

/// Why the command line is rejected.
#[derive(Debug, Error)]
pub enum StartError {
    /// The configuration file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// An option is unknown or has an invalid value.
    #[error("{place}: {name}: {source}")]
    Option {
        /// File and line, or the command line.
        place: String,
        /// The option.
        name: String,
        /// What is wrong.
        source: SetError,
    },
    /// An argument is missing or misplaced.
    #[error("{0}")]
    Arguments(String),
}

/// Parses the arguments (without the program name) and the configuration file that they name.
///
/// # Errors
/// An argument or a line of the file is invalid.
pub fn start(
    arguments: impl IntoIterator<Item = OsString>,
    program: &Program,
) -> Result<Start, StartError> {
    let arguments: Vec<Vec<u8>> = arguments.into_iter().map(OsString::into_vec).collect();
    match arguments.first().map(Vec::as_slice) {
        Some(b"--version" | b"-v") => return Ok(Start::Print(program.version.clone())),
        Some(b"--help" | b"-h") => return Ok(Start::Print(help::text())),
        _ => {}
    }
    let (file, rest) = match arguments.split_first() {
        Some((first, rest)) if !first.starts_with(b"--") => (Some(first), rest),
        _ => (None, &arguments[..]),
    };
    let (rest, has_input) = match rest.split_last() {
        Some((last, rest)) if last == b"-" => (rest, true),
        _ => (rest, false),
    };
    let mut config = Config::default();
    let mut lines = Vec::new();
    if let Some(name) = file {
        let path = PathBuf::from(OsString::from_vec(name.clone()));
        lines = file::read(&path)?;
        if path != Path::new("-") {
            config.file = Some(std::path::absolute(&path).unwrap_or(path));
        }
    }
    if has_input {
        lines.extend(file::read(Path::new("-"))?);
    }
    lines.extend(option_lines(rest, &mut config)?);
    set_all(&mut config, &lines, program)?;
    if let Some(export) = &config.once.export {
        if export.path.as_os_str().is_empty() {
            return Err(StartError::Arguments(
                "--target requires --export".to_owned(),
            ));
        }
        // An export serves no clients, and the process exits when it is done.
        config.port = 0;
        config.tls.port = 0;
        config.sentinel.port = 0;
        config.sentinel.tls_port = 0;
        config.unix_socket = None;
        config.pid_file = None;
    }
    if let Ok(dir) = std::path::absolute(&config.dir) {
        set_dir(&mut config, &dir)?;
    }
    config.is_running = true;
    Ok(Start::Serve(Box::new(config)))
}

/// Stores the absolute path, which `CONFIG GET dir` returns.
fn set_dir(config: &mut Config, dir: &Path) -> Result<(), StartError> {
    let words: [&[u8]; 1] = [dir.as_os_str().as_encoded_bytes()];
    config
        .set(b"dir", &words, Origin::First)
        .map_err(|source| StartError::Option {
            place: "data directory".to_owned(),
            name: dir.display().to_string(),
            source,
        })
}

/// Converts the options on the command line to configuration lines, and applies the startup flags.
fn option_lines(arguments: &[Vec<u8>], config: &mut Config) -> Result<Vec<Line>, StartError> {
    let place = "command line";
    let mut lines: Vec<Line> = Vec::new();
    let mut arguments = arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        if argument == b"--import" {
            let path = arguments
                .next()
                .cloned()
                .ok_or_else(|| StartError::Arguments("--import needs a path".to_owned()))?;
            config.once.import = Some(PathBuf::from(OsString::from_vec(path)));
            continue;
        }
        if argument == b"--export" {
            let path = arguments.next().cloned();
            let path =
                path.ok_or_else(|| StartError::Arguments("--export needs a path".to_owned()))?;
            let path = std::path::absolute(PathBuf::from(OsString::from_vec(path)));
            let path = path.map_err(|error| StartError::Arguments(format!("--export: {error}")))?;
            config.once.export.get_or_insert_default().path = path;
            continue;
        }
        if argument == b"--target" {
            let target = arguments
                .next()
                .and_then(|name| ExportTarget::of_name(name));
            let why = "--target must be 7.0, 7.4, 8, stack or valkey9";
            let target = target.ok_or_else(|| StartError::Arguments(why.to_owned()))?;
            config.once.export.get_or_insert_default().target = target;
            continue;
        }
        if argument == b"--rejoin" {
            config.once.rejoin = true;
            continue;
        }
        if argument == b"--force-new-cluster" {
            config.once.force_new_cluster = true;
            continue;
        }
        if argument == b"--accept-data-loss" {
            config.once.accept_data_loss = true;
            continue;
        }
        if let Some(option) = argument.strip_prefix(b"--") {
            // One argument may hold an option and its value: `"--save 60 1"`.
            let mut words = file::split_words(option).ok_or_else(|| FileError::Quotes {
                place: place.to_owned(),
            })?;
            if words.len() == 1 {
                words.extend(first_value(option, &mut arguments));
            }
            let place = place.to_owned();
            lines.push(Line { words, place });
            continue;
        }
        let Some(line) = lines.last_mut() else {
            let shown = String::from_utf8_lossy(argument);
            return Err(StartError::Arguments(format!(
                "{shown:?} is not an option; see --help"
            )));
        };
        line.words.push(argument.clone());
    }
    Ok(lines)
}

/// The argument after an option is its value, even if it starts with `--`. Only `--save` may have no value, which disables save
/// points.
fn first_value<'a>(
    option: &[u8],
    arguments: &mut Peekable<impl Iterator<Item = &'a Vec<u8>>>,
) -> Option<Vec<u8>> {
    let is_save = option.trim_ascii().eq_ignore_ascii_case(b"save");
    if is_save && arguments.peek().is_none_or(|next| next.starts_with(b"--")) {
        return Some(Vec::new());
    }
    arguments.next().cloned()
}

fn set_all(config: &mut Config, lines: &[Line], program: &Program) -> Result<(), StartError> {
    let mut seen = HashSet::new();
    for line in lines {
        let Some((name, words)) = line.words.split_first() else {
            continue;
        };
        let origin = match options::find(name) {
            Some((index, _)) if !seen.insert(index) => Origin::Further,
            _ => Origin::First,
        };
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let refused = |why: &str| SetError::Refused(why.to_owned());
        // Some directives are not options, and `CONFIG` does not know them.
        let lower = name.to_ascii_lowercase();
        let set = match lower.as_slice() {
            b"user" => {
                config.acl.user_lines.push(line.clone());
                Ok(())
            }
            b"loadmodule" => {
                let why = "Modules are not supported; Bloom filters and time series are built in.";
                config.pending_warnings.push(("loadmodule", why));
                Ok(())
            }
            // Redis 7.0 accepts and ignores these obsolete options.
            b"list-max-ziplist-entries" | b"list-max-ziplist-value" | b"lua-replicate-commands" => {
                Ok(())
            }
            b"rename-command" => config
                .acl
                .renames
                .add(&words, &program.commands)
                .map_err(refused),
            b"sentinel" => Err(refused(
                "Sentinel mode is not supported; every node answers SENTINEL queries itself, also on `sentinel-port`",
            )),
            _ => config.set(name, &words, origin),
        };
        set.map_err(|source| StartError::Option {
            place: line.place.clone(),
            name: String::from_utf8_lossy(name).into_owned(),
            source: with_comment_hint(source, &words),
        })?;
    }
    Ok(())
}

/// As in Redis, `#` after a directive is part of its value, which surprises people.
fn with_comment_hint(error: SetError, words: &[&[u8]]) -> SetError {
    match error {
        SetError::Refused(reason) if words.iter().skip(1).any(|word| word.starts_with(b"#")) => {
            SetError::Refused(format!("{reason} (a comment must be on a line of its own)"))
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serve(arguments: &[&str]) -> Result<Config, String> {
        let program = Program {
            version: String::new(),
            commands: vec!["get"],
        };
        match start(arguments.iter().map(OsString::from), &program) {
            Ok(Start::Serve(config)) => Ok(*config),
            Ok(Start::Print(text)) => Err(text),
            Err(error) => Err(error.to_string()),
        }
    }

    fn warned(config: &Config) -> Vec<&str> {
        config
            .pending_warnings
            .iter()
            .map(|(name, _)| *name)
            .collect()
    }

    #[test]
    fn the_command_line_overrides_the_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("redis.conf");
        let text = "port 1\nhash-max-ziplist-entries 7\nsave 900 1\nsave 300 10\n\
                    client-output-buffer-limit pubsub 1mb 0 0\nappendfsync no\nmaxmemory 1gb\n";
        std::fs::write(&path, text).expect("written");
        let file = path.to_str().expect("UTF-8");
        let config = serve(&[
            file,
            "--port",
            "2",
            "--save",
            "60",
            "1",
            "--bind",
            "::1",
            "-127.0.0.1",
        ])
        .expect("valid");
        assert_eq!(config.port, 2);
        assert_eq!(config.encodings.hash_max_listpack_entries, 7);
        assert_eq!(config.output_limits.pubsub.hard_bytes, 1 << 20);
        assert_eq!(config.maxmemory, 1 << 30);
        assert_eq!(config.bind, ["::1", "-127.0.0.1"]);
        assert_eq!(
            config.settings.text("save"),
            Some(&b"900 1 300 10 60 1"[..])
        );
        assert_eq!(warned(&config), ["appendfsync"]);
    }

    #[test]
    fn what_is_unknown_or_malformed_is_refused() {
        for arguments in [
            &["--no-such-option", "1"][..],
            &["--port", "abc"],
            &["--port"],
            &["--replicaof", "h", "70000"],
            &["--rename-command", "NOSUCH", ""],
            &["--export"],
            &["--export", "x.rdb", "--target", "6"],
            &["--target", "7.0"],
        ] {
            assert!(serve(arguments).is_err(), "{arguments:?}");
        }
        assert!(serve(&["--save", ""]).is_ok());
        assert!(serve(&["--replicaof", "no", "one"]).is_ok());
        let config = serve(&["--export", "/a/b.rdb", "--target", "stack"]).expect("valid");
        let export = config.once.export.expect("an export");
        assert_eq!(
            (export.path, export.target),
            ("/a/b.rdb".into(), ExportTarget::Stack)
        );
        assert_eq!(config.port, 0);
        let config = serve(&["--requirepass", "a b\"", "--accept-data-loss"]).expect("valid");
        assert_eq!(config.passwords, [b"a b\""[..].into()]);
        assert!(config.once.accept_data_loss);
        let config = serve(&["--requirepass", "--abc", "--save", "--port", "7"]).expect("valid");
        assert_eq!(config.passwords, [b"--abc"[..].into()]);
        assert_eq!(
            (config.port, config.settings.text("save")),
            (7, Some(&b""[..]))
        );
    }

    #[test]
    fn ignored_options_cause_warnings() {
        let config = serve(&["--loadmodule", "a.so", "--cluster-enabled", "yes"]).expect("valid");
        assert_eq!(warned(&config), ["loadmodule", "cluster-enabled"]);
        for (arguments, count) in [
            (["--appendonly", "no", "--appendfsync", "everysec"], 2),
            (["--appendonly", "yes", "--appendfsync", "always"], 0),
            (["--appendonly", "no", "--appendonly", "yes"], 0),
            (["--repl-backlog-size", "1mb", "--rdbchecksum", "no"], 2),
            (["--daemonize", "no", "--lazyfree-lazy-expire", "yes"], 0),
            (["--lua-replicate-commands", "yes", "--port", "7"], 0),
        ] {
            let config = serve(&arguments).expect("valid");
            assert_eq!(warned(&config).len(), count, "{arguments:?}");
        }
    }

    #[test]
    fn a_comment_after_a_value_is_named_as_the_cause() {
        let error = serve(&["--maxmemory 1gb # cache"]).expect_err("refused");
        assert!(
            error.ends_with("(a comment must be on a line of its own)"),
            "{error}"
        );
    }

    #[test]
    fn help_names_every_option() {
        let text = serve(&["--help"]).expect_err("printed");
        for definition in options::all().filter(|definition| !definition.is_hidden) {
            assert!(text.contains(definition.name), "{}", definition.name);
        }
    }
}
