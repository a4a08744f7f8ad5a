//! Arranges the help: the subcommands by task, and for each a `-h` that fits one screen.
//!
//! A subcommand declares one text, as its `after_help`, with a paragraph of examples. `--help` and
//! the manual page have all of it and every flag. `-h` has the first example and the main flags.

use clap::{Arg, Command};

use super::flags::flags_of;
use crate::ops::exclusions::Exclusions;
use crate::ops::live::server::Login;
use crate::ops::selection::Selection;

/// A longer example continues on the next line.
const EXAMPLE_COLUMNS_MAX: usize = 80;
const CONTINUATION_INDENT: &str = "    ";

const TASKS: [(&str, &[&str]); 7] = [
    ("Check and repair", &["check", "repair", "replace"]),
    ("Look at data", &["inspect", "diff", "memory"]),
    ("Convert files", &["convert", "split", "merge"]),
    ("Undo a mistake", &["history", "restore"]),
    (
        "Back up and recover",
        &["backup", "keygen", "trial", "recover"],
    ),
    (
        "Work with running servers",
        &["migrate", "journal", "ledger"],
    ),
    ("Install", &["man", "completions"]),
];

/// The flags that `-h` lists, besides the required ones.
fn main_flags(subcommand: &str) -> &'static [&'static str] {
    match subcommand {
        "check" => &["key-file", "json"],
        "trial" => &["key-file"],
        "repair" => &["output", "suspects", "past-damage", "before-flush", "until"],
        "inspect" => &["keys", "key", "commands", "offset", "json", "pattern"],
        "diff" => &["values", "all", "json", "pattern"],
        "memory" => &["as", "keys", "output", "pattern"],
        "convert" | "merge" => &["to", "pattern", "type"],
        "split" => &["parts", "by-type", "by-pattern"],
        "history" => &["pattern", "since", "until", "audit", "json"],
        "restore" => &[
            "to-time",
            "before-flush",
            "output",
            "into",
            "dry-run",
            "pattern",
        ],
        "backup" => &["follow", "keep"],
        "recover" => &["to-time", "shard"],
        "migrate" => &["check", "cut-over", "abort", "go-back"],
        "archive" => &["older-than"],
        "read" => &["live", "after", "until"],
        "statement" | "export" => &["after", "until", "entries", "output"],
        "balances" => &["at", "group", "output"],
        "close" | "verify" => &["previous", "against"],
        _ => &[],
    }
}

/// Arranges the help of the whole command line.
pub(super) fn arrange(command: Command) -> Command {
    let groups = [
        ("Filters", flags_of::<Selection>()),
        ("Filters", flags_of::<Exclusions>()),
        ("Connection", flags_of::<Login>()),
    ];
    let program = command.get_name().to_owned();
    let command = command.mut_subcommands(|subcommand| {
        let mut names = TASKS.iter().flat_map(|(_, names)| *names);
        let position = names.position(|name| *name == subcommand.get_name());
        arrange_subcommand(subcommand, &program, &groups).display_order(position)
    });
    let text = command.get_after_help().cloned().unwrap_or_default();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{}{}{{options}}{{after-help}}",
        by_task(&command),
        heading(&command, "Options")
    );
    command
        .help_template(template)
        .after_help(reflow(&text.to_string()))
}

/// clap's list of the subcommands, with a heading before each task.
fn by_task(command: &Command) -> String {
    let list = command.clone().disable_help_subcommand(true);
    let list = list.help_template("{subcommands}").render_help();
    let mut text = String::new();
    for line in list.to_string().lines() {
        let name = line.split(' ').nth(2);
        let task = TASKS.iter().find(|it| it.1.first().copied() == name);
        text.extend(task.map(|(task, _)| heading(command, task)));
        text.extend([line, "\n"]);
    }
    text
}

fn heading(command: &Command, text: &str) -> String {
    let style = command.get_styles().get_header();
    format!("\n{style}{text}:{style:#}\n")
}

fn arrange_subcommand(
    mut command: Command,
    parent: &str,
    groups: &[(&'static str, Vec<Arg>)],
) -> Command {
    for (heading, flags) in groups {
        let is_in =
            |flags: &[Arg], flag: &Arg| flags.iter().any(|it| it.get_long() == flag.get_long());
        let own: Vec<_> = command.get_arguments().cloned().collect();
        if flags.iter().all(|flag| is_in(&own, flag)) {
            command = command.mut_args(|flag| match is_in(flags, &flag) {
                true => flag.help_heading(*heading),
                false => flag,
            });
        }
    }
    let path = format!("{parent} {}", command.get_name());
    let main = main_flags(command.get_name());
    let text = command.get_after_help().cloned().unwrap_or_default();
    let text = text.to_string();
    let example = text
        .lines()
        .find(|it| it.starts_with(&format!("  {path} ")));
    command
        .before_help(format!(
            "Example:\n{}",
            continued(example.unwrap_or_default())
        ))
        .after_help(None::<&str>)
        .after_long_help(reflow(&text))
        .mut_args(|flag| shorten(flag, main))
        .mut_subcommands(|subcommand| arrange_subcommand(subcommand, &path, groups))
}

/// For `-h`, cuts a flag's help after its first clause, or hides the flag.
fn shorten(flag: Arg, main: &[&str]) -> Arg {
    let help = flag.get_help().cloned().unwrap_or_default().to_string();
    let ends = [". ", "; "].iter().filter_map(|end| help.find(end));
    let clause = help[..ends.min().unwrap_or(help.len())].to_owned();
    let is_listed = flag.is_required_set() || flag.get_long().is_none_or(|it| main.contains(&it));
    flag.help(clause)
        .long_help(help)
        .hide_short_help(!is_listed)
}

/// Joins the lines of prose, so that clap can wrap it. Lists keep their lines.
fn reflow(text: &str) -> String {
    let paragraphs = text.split("\n\n").map(|paragraph| match paragraph {
        _ if paragraph.starts_with("Examples:") => {
            Vec::from_iter(paragraph.lines().map(continued)).join("\n")
        }
        _ if paragraph.contains("\n  ") => paragraph.to_owned(),
        _ => paragraph.replace('\n', " "),
    });
    Vec::from_iter(paragraphs).join("\n\n")
}

/// Breaks a long example before a flag or a redirection, so that a shell still takes it.
fn continued(example: &str) -> String {
    let mut breaks = example.rmatch_indices(' ').map(|(at, _)| at).filter(|at| {
        (CONTINUATION_INDENT.len()..EXAMPLE_COLUMNS_MAX - 2).contains(at)
            && example[at + 1..].starts_with(['-', '>', '|'])
    });
    match breaks
        .next()
        .filter(|_| example.len() > EXAMPLE_COLUMNS_MAX)
    {
        Some(at) => {
            let rest = format!("{CONTINUATION_INDENT}{}", &example[at + 1..]);
            format!("{} \\\n{}", &example[..at], continued(&rest))
        }
        None => example.to_owned(),
    }
}
