//! The binary: parses the command line, runs one subcommand, and exits with its status.

use std::process::ExitCode;

use clap::Parser as _;
use holdfast_doctor::base::os_memory::Counting;
use holdfast_doctor::base::stdio::note;
use holdfast_doctor::cli::Cli;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() -> ExitCode {
    let cli = Cli::parse();
    match holdfast_doctor::run(&cli) {
        Ok(outcome) => outcome.into(),
        Err(error) => {
            note(&format!("holdfast-doctor: {}", error.with_causes()));
            error.outcome().into()
        }
    }
}
