//! Turns environment variables into configuration lines: `HOLDFAST_MAXMEMORY=1gb` is `maxmemory 1gb`.
//!
//! A variable that names no option is an error, unless other software is known to set it. No message shows a variable's value.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use crate::file::Line;
use crate::options::{self, Definition};
use crate::start::StartError;
use crate::{secret_file, spelling};

const PREFIX: &str = "HOLDFAST_";

/// How the variables of the other programs and the test suites begin, after the prefix.
const NOT_OPTIONS: &[&str] = &[
    "AS_REDIS",
    "BACKUP_KEY_FILE",
    "BUILD_COMMIT",
    "COMPAT_CACHE",
    "CONFIG_ERROR_STATUS",
    "DOCTOR",
    "GENERATORS",
    "IGNORE_SIGHUP",
    "INSTANCE_CREDENTIALS",
    "KVROCKS",
    "LUA_LIST_INTO",
    "MUTANT",
    "POWER_CUTS",
    "PROOF_PORT",
    "REDIS_8",
    "RELOAD_REPORT",
    "S3_RETRY_TIME",
    "SAMPLES",
    "SEED",
    "VALKEY_9",
];

/// What the environment sets.
#[derive(Debug, Default)]
pub(super) struct Environment {
    /// Each has one value, and the variable's name as its place.
    pub(super) lines: Vec<Line>,
    /// `HOLDFAST_INIT`, which stands for `--init`.
    pub(super) init: bool,
    pub(super) errors: Vec<StartError>,
}

impl Environment {
    pub(super) fn read(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        let variables: BTreeMap<String, Vec<u8>> = variables
            .into_iter()
            .map(|(name, value)| (name.to_string_lossy().to_string(), value.into_vec()))
            .collect();
        let mut environment = Self::default();
        let mut set_by = BTreeMap::new();
        for (variable, value) in &variables {
            let upper = variable.to_ascii_uppercase();
            let Some(name) = upper.strip_prefix(PREFIX) else {
                continue;
            };
            let is_known = |start: &&str| name.starts_with(start);
            if is_service_link(name, value) {
                continue;
            }
            if name == "INIT" {
                environment.read_init(variable, value);
                continue;
            }
            let Some((directive, definition)) = directive_of(name) else {
                if !NOT_OPTIONS.iter().any(is_known) && !value.is_empty() {
                    environment.errors.push(unknown(variable, name));
                }
                continue;
            };
            let value = trimmed(definition, value);
            // Templates leave a variable empty when they have no value for it.
            if value.is_empty() && definition.name != "save" {
                continue;
            }
            if let Some(other) = set_by.insert(definition.name, variable) {
                let option = definition.name;
                let reason = format!("{other} and {variable} both set {option}; remove one");
                environment.errors.push(StartError::Arguments(reason));
            }
            environment.lines.push(Line {
                words: vec![directive.into_bytes(), value.to_vec()],
                place: variable.clone(),
            });
        }
        environment
    }

    fn read_init(&mut self, variable: &str, value: &[u8]) {
        match &value.trim_ascii().to_ascii_lowercase()[..] {
            b"yes" => self.init = true,
            b"no" | b"" => {}
            _ => {
                let reason = format!("{variable} must be yes or no");
                self.errors.push(StartError::Arguments(reason));
            }
        }
    }
}

/// The error for a variable that names no option. `name` is what follows its prefix.
fn unknown(variable: &str, name: &str) -> StartError {
    let advice = match spelling::nearest_option(name) {
        Some(option) => format!("did you mean {PREFIX}{}?", variable_name(&option)),
        None => "unset it, or see --help".to_owned(),
    };
    StartError::Arguments(format!(
        "{variable}: this environment variable names no option; {advice}"
    ))
}

/// The variable of an option, after the prefix. Options that start with `holdfast-` do not repeat it.
fn variable_name(option: &str) -> String {
    let option = option.trim_prefix("holdfast-");
    option.to_ascii_uppercase().replace('-', "_")
}

/// The directive that a variable stands for, and the option that it sets.
fn directive_of(name: &str) -> Option<(String, &'static Definition)> {
    let name = name.trim_prefix(PREFIX);
    let find =
        |name: &str| options::all().find(|it| it.names().any(|it| variable_name(it) == name));
    if let Some(definition) = find(name) {
        return Some((definition.name.to_owned(), definition));
    }
    let secret = find(name.strip_suffix("_FILE")?).filter(|it| it.is_secret())?;
    Some((format!("{}{}", secret.name, secret_file::SUFFIX), secret))
}

/// Whether Kubernetes or Docker set this variable for a service whose name starts with `holdfast`. For the services `holdfast` and
/// `holdfast-tls`, only the value tells it from an option.
fn is_service_link(name: &str, value: &[u8]) -> bool {
    let is_protocol = |word: &str| {
        ["TCP", "UDP", "SCTP"]
            .iter()
            .any(|it| word.eq_ignore_ascii_case(it))
    };
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    let value = String::from_utf8_lossy(value);
    let is_url = value
        .split_once("://")
        .is_some_and(|(scheme, _)| is_protocol(scheme));
    let words: Vec<&str> = name.split('_').collect();
    words.last() == Some(&"PORT") && is_url
        // A link of Docker also passes on the other container's name and environment.
        || words.last() == Some(&"NAME") && value.starts_with('/')
        || words.contains(&"ENV")
        || words
            .windows(2)
            .any(|it| matches!(it, ["SERVICE", "HOST" | "PORT"]))
        || words.windows(3).any(
            |it| matches!(it, ["PORT", port, protocol] if is_number(port) && is_protocol(protocol)),
        )
}

/// Drops the line ending that a value keeps when it comes from a file. Spaces may be part of a secret.
fn trimmed<'a>(definition: &Definition, mut value: &'a [u8]) -> &'a [u8] {
    if !definition.is_secret() {
        return value.trim_ascii();
    }
    while let [rest @ .., b'\r' | b'\n'] = value {
        value = rest;
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_has_a_variable_of_its_own() {
        for definition in options::all() {
            for name in definition.names().map(variable_name) {
                let found = directive_of(&name).map(|(directive, _)| directive);
                assert_eq!(found.as_deref(), Some(definition.name), "{name}");
                assert!(!is_service_link(&name, b"1"), "{name}");
                assert!(!NOT_OPTIONS.iter().any(|it| name.starts_with(it)), "{name}");
            }
        }
    }
}
