//! Completion scripts for bash, zsh and fish. They offer the flags and options, the values of those that have a fixed set, and
//! file names otherwise.

use super::is_offered;
use crate::kind::Kind;
use crate::{help, options};

/// A flag or an option.
struct Completion {
    name: &'static str,
    /// Empty unless there is a fixed set.
    values: Vec<&'static str>,
    summary: &'static str,
}

pub(super) fn bash() -> String {
    let mut cases = String::new();
    let mut names = Vec::new();
    for Completion { name, values, .. } in all() {
        names.push(format!("--{name}"));
        if !values.is_empty() {
            cases += &format!("    --{name}) words='{}' ;;\n", values.join(" "));
        }
    }
    let names = names.join(" ");
    format!(
        r#"_holdfast() {{
    local words=
    case $3 in
{cases}    *) [[ $2 == -* ]] && words='{names}' ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$2")
}}
complete -o default -F _holdfast holdfast
"#
    )
}

pub(super) fn zsh() -> String {
    let mut text = "#compdef holdfast\n\n_arguments \\\n".to_owned();
    for completion in all() {
        let summary = completion.summary.replace('\\', "\\\\");
        let summary = summary.replace('[', "\\[").replace(']', "\\]");
        let summary = summary.replace('\'', "'\\''");
        let values = match completion.values.join(" ") {
            none if none.is_empty() => none,
            values => format!(":value:({values})"),
        };
        text += &format!("    '--{}[{summary}]{values}' \\\n", completion.name);
    }
    text + "    '*:file:_files'\n"
}

pub(super) fn fish() -> String {
    let mut text = String::new();
    for completion in all() {
        text += &format!("complete -c holdfast -l {}", completion.name);
        if !completion.values.is_empty() {
            text += &format!(" -x -a '{}'", completion.values.join(" "));
        }
        if !completion.summary.is_empty() {
            let summary = completion.summary.replace('\\', "\\\\");
            text += &format!(" -d '{}'", summary.replace('\'', "\\'"));
        }
        text += "\n";
    }
    text
}

fn all() -> impl Iterator<Item = Completion> {
    let options = options::all().filter(|it| is_offered(it));
    let flags = help::flags().into_iter().map(|flag| Completion {
        name: flag.name,
        values: flag.values,
        summary: "",
    });
    flags.chain(options.map(|option| Completion {
        name: option.name,
        values: match option.kind {
            Kind::YesNo => vec!["yes", "no"],
            Kind::Choice(choices) => choices.to_vec(),
            _ => Vec::new(),
        },
        summary: first_sentence(option.summary),
    }))
}

fn first_sentence(summary: &str) -> &str {
    let first = summary.split_once(". ").map_or(summary, |(first, _)| first);
    first.trim_end_matches('.')
}
