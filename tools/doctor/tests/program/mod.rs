//! Runs the `holdfast-doctor` binary.

use std::path::Path;
use std::process::{Command, Output};

/// Runs the doctor in `folder`, and waits for it to exit.
pub(crate) fn doctor(arguments: &[&str], folder: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_holdfast-doctor"))
        .args(arguments)
        .current_dir(folder)
        .output()
        .expect("the program runs")
}
