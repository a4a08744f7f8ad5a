//! Asks git about the checkout that a package lies in. It changes nothing there.

use std::path::Path;
use std::process::Command;

const COMMIT_DIGITS: usize = 12;

/// The state of a checkout.
#[derive(Debug)]
pub(crate) struct Checkout {
    pub(crate) commit: String,
    /// The absolute paths of files, one of which changes whenever the commit does.
    pub(crate) files: Vec<String>,
}

impl Checkout {
    /// Returns `None` without git or a commit, or unless `package` is the directory `prefix` of its
    /// repository.
    pub(crate) fn find(package: &Path, prefix: &str) -> Option<Self> {
        let ask = |arguments: &[&str]| git(package, arguments);
        if ask(&["rev-parse", "--show-prefix"])? != prefix {
            return None;
        }
        // The repository must be that of these sources, not just one that they were unpacked over.
        ask(&["cat-file", "-e", "HEAD:./Cargo.toml"])?;
        let mut commit = ask(&["rev-parse", "HEAD"])?;
        commit.truncate(COMMIT_DIGITS);
        if !ask(&["status", "--porcelain", "--untracked-files=no"])?.is_empty() {
            commit += "-dirty";
        }
        let file = |name| {
            let path = package.join(ask(&["rev-parse", "--git-path", name])?);
            path.to_str().filter(|_| path.is_file()).map(str::to_owned)
        };
        // The index changes with each commit too, but also far more often.
        let moves = file("logs/HEAD").or_else(|| file("index"));
        let files = vec![file("HEAD")?, moves?];
        Some(Self { commit, files })
    }
}

/// The output of a git command that has succeeded.
fn git(directory: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.arg("--no-optional-locks").args(arguments);
    // A git hook that runs the build sets these for its own repository.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        command.env_remove(variable);
    }
    let output = command.current_dir(directory).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}
