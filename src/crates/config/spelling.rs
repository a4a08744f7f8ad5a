//! Finds the option, directive or flag that a mistyped name probably meant.

use crate::options::{self, Definition};
use crate::{help, secret_file};

/// What a configuration file may contain besides options.
const DIRECTIVES: [&str; 4] = ["include", "user", "rename-command", "loadmodule"];

/// A name that is at most this many edits from a known one is taken for a misspelling.
const EDITS_MAX: usize = 2;
/// A short name is near many others, so each edit needs this many characters.
const CHARACTERS_PER_EDIT: usize = 3;

/// No known name comes near this length. A longer word gets no advice, and messages show only its start.
const NAME_CHARACTERS_MAX: usize = 80;

/// A word as a message shows it.
pub(super) fn shortened(word: &str) -> String {
    match word.char_indices().nth(NAME_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", word.get(..end).unwrap_or_default()),
        None => word.to_owned(),
    }
}

/// Whether this is the name of an option, a directive or a flag.
pub(super) fn is_known(name: &str) -> bool {
    all_names().any(|known| known.eq_ignore_ascii_case(name))
}

/// Advice for an unknown name on the command line.
pub(super) fn for_argument(name: &str) -> Option<String> {
    let known = nearest(name, all_names())?;
    Some(match known.as_str() {
        "help" | "version" | "generate" => {
            format!("did you mean --{known}, as the first argument?")
        }
        _ => format!("did you mean --{known}?"),
    })
}

/// Advice for an unknown name in a configuration file.
pub(super) fn for_directive(name: &str) -> Option<String> {
    let known = nearest(name, all_names())?;
    Some(match directive_names().any(|it| it == known) {
        true => format!("did you mean {known}?"),
        false => format!("--{known} works only on the command line"),
    })
}

/// The option that an environment variable probably meant.
pub(super) fn nearest_option(name: &str) -> Option<String> {
    nearest(name, option_names())
}

/// The nearest known name, or else the only one that continues `name`, as with a missing `-ms`. Case, `_` for `-`, and the prefix
/// `holdfast-` do not count.
fn nearest(name: &str, known: impl Iterator<Item = String>) -> Option<String> {
    if name.chars().nth(NAME_CHARACTERS_MAX).is_some() {
        return None;
    }
    let name = name
        .trim_start_matches('-')
        .to_ascii_lowercase()
        .replace('_', "-");
    let short = without_prefix(&name);
    let edits_max = EDITS_MAX.min(short.len() / CHARACTERS_PER_EDIT);
    let distance = |one: &str, other: &str| {
        let is_near = one.chars().count().abs_diff(other.len()) <= edits_max;
        is_near.then(|| strsim::osa_distance(one, other))
    };
    let edits = |known: &str| {
        let both = [
            distance(&name, known),
            distance(short, without_prefix(known)),
        ];
        both.into_iter().flatten().min().unwrap_or(usize::MAX)
    };
    let mut known: Vec<String> = known.collect();
    let best = known.iter().min_by_key(|it| edits(it))?;
    if edits(best) <= edits_max {
        return Some(best.clone());
    }
    known.retain(|it| without_prefix(it).starts_with(short));
    known.pop().filter(|_| known.is_empty())
}

fn without_prefix(name: &str) -> &str {
    name.trim_prefix("holdfast-")
}

fn option_names() -> impl Iterator<Item = String> {
    let secrets = options::all().filter(|it| it.is_secret());
    let files = secrets.map(|it| format!("{}{}", it.name, secret_file::SUFFIX));
    let names = options::all().flat_map(Definition::names);
    names.map(str::to_owned).chain(files)
}

fn directive_names() -> impl Iterator<Item = String> {
    option_names().chain(DIRECTIVES.map(str::to_owned))
}

fn all_names() -> impl Iterator<Item = String> {
    let flags = help::flags().into_iter();
    directive_names().chain(flags.map(|flag| flag.name.to_owned()))
}
