//! The binary: parses the command line, runs one subcommand, and exits with its status.

use std::process::ExitCode;

use clap::ArgMatches;
use holdfast_config::process_list;
use holdfast_doctor::base::os_memory::Counting;
use holdfast_doctor::base::stdio::note;
use holdfast_doctor::cli;
use holdfast_features as _;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const COMMIT: Option<&str> = holdfast_commit::commit!("tools/doctor/");

/// The exit status of a Rust program that has panicked.
const PANIC_STATUS: i32 = 101;

fn main() -> ExitCode {
    holdfast_memory::respect_data_limit();
    exit_on_panic();
    let matches = parse_command_line();
    if let Err(error) = process_list::hide_secrets(&Vec::from_iter(std::env::args_os())) {
        note(&format!(
            "holdfast-doctor: cannot hide the secrets in the process list: {error}"
        ));
    }
    match cli::run(&matches) {
        Ok(shortfall) => {
            shortfall.say();
            shortfall.outcome().into()
        }
        Err(error) => {
            note(&format!("holdfast-doctor: {}", error.with_causes()));
            error.outcome().into()
        }
    }
}

/// Optimized builds do not unwind, so a panic removes no temporary file.
fn exit_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        note(
            "holdfast-doctor: this is a bug; temporary files may remain beside the output and in TMPDIR",
        );
        std::process::exit(PANIC_STATUS);
    }));
}

/// Also puts the commit into `--version`.
fn parse_command_line() -> ArgMatches {
    if let Ok(matches) = cli::grammar().try_get_matches() {
        return matches;
    }
    // It prints the help, the version or an error.
    let mut command = cli::command();
    if let Some(commit) = COMMIT {
        let version = format!("{} commit {commit}", env!("CARGO_PKG_VERSION"));
        command = command.version(&*version.leak());
    }
    command.get_matches()
}
