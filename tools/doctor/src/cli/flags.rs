//! What the flags of several subcommands take, declared once.
//!
//! Where it can, a subcommand flattens a shared struct: `Selection` and `Exclusions` for keys, `Login`
//! for a server, `Period` for stream entries. A single flag names its declaration instead, as in
//! `#[arg(long, takes = Takes::Time)]` or `#[arg(filter = "pattern")]`.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Arg, Args, Command};

use crate::ops::restore::parse_moment;
use crate::ops::selection::{Selection, is_standard_output};

/// The forms of a time, as the end of a help text.
const TIME_FORMS: &str = "Write \"10m ago\", 2026-11-25T04:30:00+01:00, 2026-11-25T03:30:00Z, \
    or Unix seconds or milliseconds. A time needs its offset";

/// The kinds of values.
#[derive(Clone, Copy, Debug)]
pub(super) enum Takes {
    /// A file to write, or `-` for standard output.
    Output,
    /// A file to write, which cannot be a stream because it is read again or is one of several.
    File,
    /// A directory to write.
    Directory,
    /// A point in time, in Unix milliseconds.
    Time,
    /// A time or a day. The flag names its own parser.
    TimeOrDay,
    /// Like `Time`, in Unix seconds.
    Second,
}

/// The attributes that name a shared declaration.
pub(super) trait Shared {
    /// Sets the value's name and parser, and completes the help.
    fn takes(self, value: Takes) -> Arg;

    /// This flag of [`Selection`], for a field of another type, which may have its own help.
    fn filter(self, long: &str) -> Arg;
}

impl Shared for Arg {
    fn takes(self, value: Takes) -> Arg {
        let help = self.get_help().cloned().unwrap_or_default();
        let path = self.clone().value_name("PATH");
        let time = self.value_name("TIME");
        let time = time.help(format!("{help}. {TIME_FORMS}"));
        let named = |why| {
            let check = move |path| without_stream(path, why);
            PathBufValueParser::new().try_map(check)
        };
        match value {
            Takes::Output => path.help(format!("{help}, or `-` for standard output")),
            Takes::File => path.value_parser(named("this needs a file's name")),
            Takes::Directory => path.value_parser(named("this is a directory")),
            Takes::Time => time.value_parser(parse_moment),
            Takes::TimeOrDay => time,
            Takes::Second => time.value_parser(unix_second),
        }
    }

    fn filter(self, long: &str) -> Arg {
        let mut filters = flags_of::<Selection>().into_iter();
        let shared = filters.find(|it| it.get_long() == Some(long));
        let shared = shared.expect("the tests build every flag");
        let help = self.get_help().or(shared.get_help()).cloned();
        shared
            .id(self.get_id().clone())
            .action(self.get_action().clone())
            .value_parser(self.get_value_parser().clone())
            .help(help.unwrap_or_default())
    }
}

/// The flags of a shared struct.
pub(super) fn flags_of<T: Args>() -> Vec<Arg> {
    let command = T::augment_args(Command::new("").next_display_order(None));
    command.get_arguments().cloned().collect()
}

fn without_stream(path: PathBuf, why: &str) -> Result<PathBuf, String> {
    match is_standard_output(&path) {
        true => Err(format!("{why}, so it cannot be standard output")),
        false => Ok(path),
    }
}

fn unix_second(text: &str) -> Result<i64, String> {
    parse_moment(text).map(|ms| ms / 1000)
}
