//! Parses the command line, `holdfast [file] [--option value]… [-]`. Options have the same names and syntax as in the
//! configuration file, and `-` reads a file from standard input.

use std::ffi::{OsStr, OsString};
use std::iter::Peekable;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt};
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::directives::Source;
use super::environment::Environment;
use super::file::{self, FileError, Line};
use super::kind::Origin;
use super::options::Settings;
use super::{Config, SetError, directives, generate, help, hostname, options, spelling};
use crate::ExportTarget;

/// The place of an option that is given as an argument.
const COMMAND_LINE: &str = "command line";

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
    #[error("{place}: {name}: {source}{}", advice(place, name, source))]
    Option {
        /// File and line, an environment variable, or the command line.
        place: String,
        /// The option.
        name: String,
        /// What is wrong.
        source: SetError,
    },
    /// An argument is missing or misplaced, or there are several errors, which the text lists.
    #[error("{0}")]
    Arguments(String),
}

/// The end of the message about an unknown option.
fn advice(place: &str, name: &str, error: &SetError) -> String {
    let advice = match error {
        SetError::Unknown if place == COMMAND_LINE => spelling::for_argument(name),
        SetError::Unknown => spelling::for_directive(name),
        _ => None,
    };
    advice.map_or_else(String::new, |advice| format!("; {advice}"))
}

/// Parses the arguments (without the program name), the configuration file that they name, and the environment
/// variables. These override the file, and the command line overrides them. If that fails, the error also lists what
/// `later_errors` finds: what the server would refuse next.
///
/// # Errors
/// An argument, a variable or a line of the file is invalid.
pub fn start(
    arguments: impl IntoIterator<Item = OsString>,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
    program: &Program,
    later_errors: impl FnOnce(&Config) -> Option<String>,
) -> Result<Start, StartError> {
    let mut arguments: Vec<Vec<u8>> = arguments.into_iter().map(OsString::into_vec).collect();
    let is_check_only = take_check_flag(&mut arguments);
    match arguments.first().map(Vec::as_slice) {
        Some(b"--version" | b"-v") => return Ok(Start::Print(program.version.clone())),
        Some(b"-h") => return Ok(Start::Print(help::SUMMARY.to_owned())),
        Some(b"--help") => return Ok(Start::Print(help::text())),
        Some(b"--generate") => return generated(&arguments[1..], program),
        _ => {}
    }
    let (file, rest) = match arguments.split_first() {
        Some((first, rest)) if names_file(first) => (Some(first), rest),
        _ => (None, &arguments[..]),
    };
    let (rest, has_input) = match rest.split_last() {
        Some((last, rest)) if last == b"-" => (rest, true),
        _ => (rest, false),
    };
    let mut config = Config {
        is_check_only,
        ..Config::default()
    };
    let mut reader = file::Reader::default();
    if let Some(name) = file {
        let path = PathBuf::from(OsString::from_vec(name.clone()));
        reader.read(&path, 0);
        if path != Path::new("-") {
            config.file = Some(std::path::absolute(&path).unwrap_or(path));
        }
    }
    if has_input {
        reader.read(Path::new("-"), 0);
    }
    let file_lines = std::mem::take(&mut reader.lines);
    for line in option_lines(rest, &mut config)? {
        reader.add(line, 0);
    }
    let mut errors: Vec<StartError> = reader.errors.into_iter().map(Into::into).collect();
    let environment = Environment::read(variables);
    errors.extend(environment.errors);
    config.once.init |= environment.init;
    let sources = [
        (Source::Written, file_lines.as_slice()),
        (Source::External, environment.lines.as_slice()),
        (Source::Argument, reader.lines.as_slice()),
    ];
    errors.extend(directives::apply_all(&mut config, &sources, program));
    if !errors.is_empty() {
        errors.extend(later_errors(&config).map(StartError::Arguments));
        return Err(combined(errors));
    }
    finish(config).map(Start::Serve)
}

/// Reads `text` as a start would read the file at `path`. Invalid lines are skipped.
pub(super) fn read_text(path: &Path, text: &[u8], program: &Program) -> (Config, Vec<StartError>) {
    let mut reader = file::Reader::default();
    reader.read_text(path, Ok(text), 0);
    let mut config = Config::default();
    let mut errors: Vec<StartError> = reader.errors.into_iter().map(Into::into).collect();
    let sources = [(Source::Written, reader.lines.as_slice())];
    errors.extend(directives::apply_all(&mut config, &sources, program));
    (config, errors)
}

/// Completes the result of [`read_text`], in the environment of the node that has the `running` settings.
pub(super) fn finish_like(
    mut config: Config,
    mut errors: Vec<StartError>,
    running: &Settings,
) -> Result<Box<Config>, StartError> {
    for (index, definition) in options::all().enumerate() {
        if let (Some(value), None) = (running.external(index), config.settings.external(index))
            && let Err(source) =
                config.set(definition.name.as_bytes(), &[&value.text], Origin::First)
        {
            errors.push(StartError::Option {
                place: "environment".to_owned(),
                name: definition.name.to_owned(),
                source,
            });
        }
    }
    match errors.is_empty() {
        true => finish(config),
        false => Err(combined(errors)),
    }
}

/// Removes `--check-config`, and moves a file that follows it to the front. The flag is never an option's value:
/// `--logfile $UNSET --check-config` must not start a node.
fn take_check_flag(arguments: &mut Vec<Vec<u8>>) -> bool {
    let is_flag = |argument: &Vec<u8>| argument == b"--check-config";
    let Some(at) = arguments.iter().position(is_flag) else {
        return false;
    };
    arguments.retain(|argument| !is_flag(argument));
    if arguments.get(at).is_some_and(|it| !it.starts_with(b"-")) {
        arguments[..=at].rotate_right(1);
    }
    true
}

/// Whether the first argument is the configuration file. `-p` is a mistyped option, unless a file has that name.
fn names_file(argument: &[u8]) -> bool {
    match argument {
        [b'-', b'-', ..] => false,
        [b'-', _, ..] => Path::new(OsStr::from_bytes(argument)).exists(),
        _ => true,
    }
}

/// Applies what depends on several options.
fn finish(mut config: Config) -> Result<Box<Config>, StartError> {
    hostname::set_node_id(&mut config).map_err(StartError::Arguments)?;
    config.tls.is_implied_between_nodes = !config.cluster.is_empty()
        && config.tls.port != 0
        && !config.tls.secures_cluster
        && config.settings.given_text("tls-replication").is_none();
    if config.once.allows_loss && config.once.import.is_none() && config.once.export.is_none() {
        let why = "--allow-loss requires --import or --export";
        return Err(StartError::Arguments(why.to_owned()));
    }
    if let Some(export) = &mut config.once.export {
        if export.path.as_os_str().is_empty() {
            return Err(StartError::Arguments(
                "--target requires --export".to_owned(),
            ));
        }
        export.allows_loss = config.once.allows_loss;
        // An export serves no clients, and the process exits when it is done.
        config.port = 0;
        config.tls.port = 0;
        config.balancer_port = 0;
        config.sentinel.port = 0;
        config.sentinel.tls_port = 0;
        config.http.port = 0;
        config.unix_socket = None;
        config.pid_file = None;
    }
    if let Ok(dir) = std::path::absolute(&config.dir) {
        set_dir(&mut config, &dir)?;
    }
    config.is_running = true;
    Ok(Box::new(config))
}

/// What `--generate` prints.
fn generated(arguments: &[Vec<u8>], program: &Program) -> Result<Start, StartError> {
    let text = match arguments {
        [kind] => generate::text(kind, &program.version),
        _ => None,
    };
    text.map(Start::Print).ok_or_else(|| {
        let kinds = generate::KINDS.join(", ");
        StartError::Arguments(format!("--generate takes exactly one of: {kinds}"))
    })
}

/// The only error, or a list with one error per line.
fn combined(errors: Vec<StartError>) -> StartError {
    match <[StartError; 1]>::try_from(errors) {
        Ok([only]) => only,
        Err(errors) => {
            let listed = errors.iter().take(directives::ERRORS_MAX);
            let mut lines: Vec<String> = listed.map(ToString::to_string).collect();
            if errors.len() > lines.len() {
                lines.push("and more; is this the right file?".to_owned());
            }
            let list = lines.join("\n").replace('\n', "\n  ");
            StartError::Arguments(format!("the configuration has several errors:\n  {list}"))
        }
    }
}

/// Stores the absolute path, which `CONFIG GET dir` returns.
fn set_dir(config: &mut Config, dir: &Path) -> Result<(), StartError> {
    config.has_default_dir = config.settings.given_text("dir").is_none();
    let once = &config.once;
    let is_new = once.init || once.rejoin || once.import.is_some();
    config.may_create_dir = is_new || config.dir == Config::default().dir;
    let words: [&[u8]; 1] = [dir.as_os_str().as_encoded_bytes()];
    config
        .set(b"dir", &words, Origin::First)
        .map_err(|source| StartError::Option {
            place: "data directory".to_owned(),
            name: dir.display().to_string(),
            source,
        })?;
    // A relative path from the environment has not been changed by this.
    if let Some((index, _)) = options::find(b"dir")
        && config.settings.external(index).is_some()
    {
        let value = config.settings.at(index).clone();
        config.settings.set_external(index, Some(value));
    }
    Ok(())
}

/// Converts the options on the command line to configuration lines, and applies the startup flags.
fn option_lines(arguments: &[Vec<u8>], config: &mut Config) -> Result<Vec<Line>, StartError> {
    let place = COMMAND_LINE;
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
        if argument == b"--import-time" {
            let missing = || StartError::Arguments("--import-time needs a time".to_owned());
            let time = arguments.next().ok_or_else(missing)?;
            config.import_time = Some(String::from_utf8_lossy(time).into_owned());
            continue;
        }
        if argument == b"--import-setting" {
            lines.push(import_setting(
                arguments.next().zip(arguments.next()),
                config,
            )?);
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
            let why = "--target must be 7.0, 7.4, 8, 8.8, 8.12, stack or valkey9";
            let target = target.ok_or_else(|| StartError::Arguments(why.to_owned()))?;
            config.once.export.get_or_insert_default().target = target;
            continue;
        }
        if let Some(is_given) = switch(argument, config) {
            *is_given = true;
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
        let line = lines.last_mut().ok_or_else(|| stray(argument))?;
        line.words.push(argument.clone());
    }
    Ok(lines)
}

/// The error for an argument that follows no option.
fn stray(argument: &[u8]) -> StartError {
    let shown = String::from_utf8_lossy(argument);
    let advice = spelling::for_argument(&shown);
    let advice = advice
        .as_deref()
        .unwrap_or("options look like --port 7000; see -h");
    let shown = spelling::shortened(&shown);
    StartError::Arguments(format!("{shown:?} is not an option; {advice}"))
}

fn switch<'c>(argument: &[u8], config: &'c mut Config) -> Option<&'c mut bool> {
    match argument {
        b"--init" => Some(&mut config.once.init),
        b"--allow-loss" => Some(&mut config.once.allows_loss),
        b"--rejoin" => Some(&mut config.once.rejoin),
        b"--force-new-cluster" => Some(&mut config.once.force_new_cluster),
        b"--accept-data-loss" => Some(&mut config.once.accept_data_loss),
        _ => None,
    }
}

/// Notes the arguments of `--import-setting`. The returned line gives this node the value from the start.
fn import_setting(
    arguments: Option<(&Vec<u8>, &Vec<u8>)>,
    config: &mut Config,
) -> Result<Line, StartError> {
    let place = "--import-setting".to_owned();
    let invalid = |why: &str| StartError::Arguments(format!("{place}: {why}"));
    let (name, value) = arguments.ok_or_else(|| invalid("give an option and its value"))?;
    let (index, option) = options::find(name)
        .filter(|(_, it)| it.is_replicated() && !options::PRIMARY_LOGIN.contains(&it.name))
        .ok_or_else(|| {
            invalid(&format!(
                "a backup has no setting `{}`",
                name.escape_ascii()
            ))
        })?;
    let parsed = option.kind.read(b"", &[value], Origin::Command);
    let text = parsed
        .map_err(|why| invalid(&format!("{}: {why}", option.name)))?
        .text;
    config
        .import_settings
        .insert(option.name.as_bytes().into(), text);
    config.settings.note_imported(index);
    let words = vec![name.clone(), value.clone()];
    Ok(Line { words, place })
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

#[cfg(test)]
mod tests;
