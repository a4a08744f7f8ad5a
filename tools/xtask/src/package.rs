//! `cargo xtask package`: makes a tarball, a Debian package, the chart's archive, and their checksums.
//!
//! The first two hold the same files (`contents`), below different prefixes. Their fixed parts are in
//! `tools/package`. The binaries are run to generate the rest, so they must be for this machine.

mod contents;
mod debian;
mod glibc;
mod notices;
mod programs;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use crate::{dist, steps};
use programs::{at, output};

/// What goes into the packages.
struct Release {
    /// The root of the workspace.
    root: PathBuf,
    server: PathBuf,
    doctor: PathBuf,
    /// The date of every packaged file, in Unix seconds.
    time_seconds: u64,
}

/// The command line of `package`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    /// The server and the doctor, if they are already built.
    binaries: Option<(PathBuf, PathBuf)>,
    output: Option<PathBuf>,
    omits_deb: bool,
    /// Whether a program that needs a recent glibc is an error, and not only a warning.
    must_be_portable: bool,
}

impl Options {
    /// `None` if the arguments are wrong.
    pub(crate) fn parse(mut arguments: &[&str]) -> Option<Self> {
        let mut options = Self::default();
        loop {
            arguments = match arguments {
                [] => return Some(options),
                ["--binaries", server, doctor, rest @ ..] => {
                    let absolute = |path: &str| std::path::absolute(path).ok();
                    options.binaries = Some((absolute(server)?, absolute(doctor)?));
                    rest
                }
                ["--output", directory, rest @ ..] => {
                    options.output = Some(directory.into());
                    rest
                }
                ["--no-deb", rest @ ..] => {
                    options.omits_deb = true;
                    rest
                }
                ["--portable", rest @ ..] => {
                    options.must_be_portable = true;
                    rest
                }
                _ => return None,
            };
        }
    }
}

/// Makes the packages and prints their paths. Returns true if that succeeded.
pub(crate) fn run(root: &Path, options: Options) -> bool {
    let made = make(root, &options);
    made.inspect_err(|error| eprintln!("cannot package: {error}"))
        .is_ok()
}

fn make(root: &Path, options: &Options) -> io::Result<()> {
    let (server, doctor) = match options.binaries.clone() {
        Some(binaries) => binaries,
        None if dist::build(root) => dist::programs(root),
        None => return Err(io::Error::other("the build failed")),
    };
    let release = Release {
        root: root.to_owned(),
        server,
        doctor,
        time_seconds: time_seconds(root)?,
    };
    release.check_binaries()?;
    for (_, program) in release.binaries() {
        match glibc::check(program) {
            Err(error) if !options.must_be_portable => eprintln!("warning: {error}"),
            checked => checked?,
        }
    }
    let default = steps::target_directory(root).join("packages");
    let directory = std::path::absolute(options.output.as_ref().unwrap_or(&default))?;
    // Inside the output directory, so that a finished package appears there by a rename.
    let scratch = directory.join(format!(".staging-{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(at(&scratch))?;
    let made = make_files(&release, options, &scratch, &directory);
    made.and(fs::remove_dir_all(&scratch).map_err(at(&scratch)))
}

/// Standard output names only the packages of the programs, because scripts install what it names.
fn make_files(
    release: &Release,
    options: &Options,
    scratch: &Path,
    directory: &Path,
) -> io::Result<()> {
    // Only a run that finishes leaves checksums.
    let checksums = directory.join("SHA256SUMS");
    if checksums.exists() {
        fs::remove_file(&checksums).map_err(at(&checksums))?;
    }
    let mut sum = Command::new("sha256sum");
    let mut deliver = |made: PathBuf| -> io::Result<String> {
        let name = made.file_name().unwrap_or_default();
        let path = directory.join(name);
        fs::rename(&made, &path).map_err(at(&path))?;
        sum.arg(name);
        Ok(path.display().to_string())
    };
    println!("{}", deliver(tarball(release, scratch)?)?);
    if !options.omits_deb {
        println!("{}", deliver(debian::package(release, scratch)?)?);
    }
    eprintln!("chart: {}", deliver(chart(release, scratch)?)?);
    programs::put(&checksums, output(sum.current_dir(directory))?)?;
    eprintln!("checksums: {}", checksums.display());
    Ok(())
}

/// `SOURCE_DATE_EPOCH`, or the time of the last commit, so that the same binaries give the same
/// packages. Outside a git repository it is the current time.
fn time_seconds(root: &Path) -> io::Result<u64> {
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]).current_dir(root);
    match std::env::var("SOURCE_DATE_EPOCH").or_else(|_| output(&mut git)) {
        Ok(text) => text.trim().parse().map_err(|_| {
            io::Error::other(format!("SOURCE_DATE_EPOCH is not in seconds: {text:?}"))
        }),
        Err(_) => Ok(SystemTime::UNIX_EPOCH
            .elapsed()
            .map_or(0, |it| it.as_secs())),
    }
}

impl Release {
    /// Every crate of the workspace has this version.
    const VERSION: &str = env!("CARGO_PKG_VERSION");

    /// Refuses binaries that are swapped, built for tests, or of another version than the sources.
    fn check_binaries(&self) -> io::Result<()> {
        for (name, path) in self.binaries() {
            let found = output(Command::new(path).arg("--version"))?;
            if !found.split_whitespace().take(2).eq([name, Self::VERSION]) {
                let (path, version, found) = (path.display(), Self::VERSION, found.trim());
                let reason = format!("{path} should be {name} {version}, but is {found:?}");
                return Err(io::Error::other(reason));
            }
            if found.contains("TEST BUILD") {
                let reason = format!("{} has features for tests; build it again", path.display());
                return Err(io::Error::other(reason));
            }
        }
        Ok(())
    }

    fn binaries(&self) -> [(&'static str, &Path); 2] {
        [
            ("holdfast", &self.server),
            ("holdfast-doctor", &self.doctor),
        ]
    }

    /// The text of a file of the repository.
    fn source(&self, path: &str) -> io::Result<String> {
        let path = self.root.join(path);
        fs::read_to_string(&path).map_err(at(&path))
    }
}

/// Makes an archive with one directory, whose contents belong in `/usr/local`.
fn tarball(release: &Release, scratch: &Path) -> io::Result<PathBuf> {
    let (version, machine) = (Release::VERSION, std::env::consts::ARCH);
    let name = format!("holdfast-{version}-linux-{machine}");
    let top = scratch.join(&name);
    contents::write(release, &top, "/usr/local")?;
    let sample = top.join("share/doc/holdfast/holdfast.conf");
    programs::put(&sample, contents::configuration(release)?)?;
    archive(release, scratch, &name, &format!("{name}.tar.gz"))
}

/// Makes what `helm package` would, without needing Helm.
fn chart(release: &Release, scratch: &Path) -> io::Result<PathBuf> {
    programs::copy(&release.root.join("tools/chart"), &scratch.join("holdfast"))?;
    let name = format!("holdfast-{}.tgz", Release::VERSION);
    archive(release, scratch, "holdfast", &name)
}

/// Packs the directory `top` of `scratch` into the file `name` beside it.
fn archive(release: &Release, scratch: &Path, top: &str, name: &str) -> io::Result<PathBuf> {
    programs::normalize(&scratch.join(top), release.time_seconds)?;
    let archive = scratch.join(name);
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=root:0", "--group=root:0", "-czf"])
        .arg(&archive)
        .arg(top)
        .current_dir(scratch);
    output(&mut tar)?;
    Ok(archive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_and_unknown_arguments_are_refused() {
        assert_eq!(Options::parse(&[]), Some(Options::default()));
        let all = Vec::from_iter("--no-deb --binaries /a /b --output c --portable".split(' '));
        let expected = Options {
            binaries: Some(("/a".into(), "/b".into())),
            output: Some("c".into()),
            omits_deb: true,
            must_be_portable: true,
        };
        assert_eq!(Options::parse(&all), Some(expected));
        for wrong in [&["--binaries", "/a"][..], &["--output"], &["deb"]] {
            assert_eq!(Options::parse(wrong), None, "{wrong:?}");
        }
    }
}
