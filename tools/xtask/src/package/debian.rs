//! The Debian package: the shared files below `/usr`, the conffiles, and the control files of
//! `tools/package/debian`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::programs::{at, compress, normalize, output, put, set_mode, walk};
use super::{Release, contents, glibc};
use crate::dist::GLIBC_VERSION;

const SOURCES: &str = "tools/package/debian";

/// Builds the package in `scratch`, and returns its path.
pub(super) fn package(release: &Release, scratch: &Path) -> io::Result<PathBuf> {
    let architecture =
        output(Command::new("dpkg").arg("--print-architecture")).map_err(|error| {
            io::Error::other(format!("{error} (--no-deb leaves the Debian package out)"))
        })?;
    let top = scratch.join("debian/holdfast");
    contents::write(release, &top.join("usr"), "/usr")?;
    let conffiles = [
        (
            "etc/holdfast/holdfast.conf",
            contents::configuration(release)?,
        ),
        (
            "etc/logrotate.d/holdfast",
            release.source(&format!("{SOURCES}/logrotate"))?,
        ),
    ];
    for (path, text) in &conffiles {
        put(&top.join(path), text)?;
    }
    documents(release, &top.join("usr/share/doc/holdfast"))?;
    let fields = [
        ("@VERSION@", version()),
        ("@ARCHITECTURE@", architecture.trim().to_owned()),
        ("@MAINTAINER@", maintainer()),
        ("@SIZE@", size_kibibytes(&top)?.to_string()),
        ("@LIBRARIES@", libraries(release, scratch)?),
    ];
    let mut control = release.source(&format!("{SOURCES}/control"))?;
    for (name, value) in fields {
        control = control.replace(name, &value);
    }
    put(&top.join("DEBIAN/md5sums"), checksums(&top)?)?;
    put(&top.join("DEBIAN/control"), control)?;
    let conffiles = conffiles.map(|(path, _)| format!("/{path}\n"));
    put(&top.join("DEBIAN/conffiles"), conffiles.concat())?;
    for name in ["postinst", "prerm", "postrm"] {
        let path = top.join("DEBIAN").join(name);
        put(&path, release.source(&format!("{SOURCES}/{name}"))?)?;
        set_mode(&path, 0o755)?;
    }
    normalize(&top, release.time_seconds)?;
    let file = scratch.join(format!(
        "holdfast_{}_{}.deb",
        version(),
        architecture.trim()
    ));
    let mut build = Command::new("dpkg-deb");
    build
        .args(["--root-owner-group", "-Zgzip", "-z6", "--build"])
        .args([&top, &file])
        .env("SOURCE_DATE_EPOCH", release.time_seconds.to_string());
    output(&mut build)?;
    Ok(file)
}

/// In Debian, `~` marks a prerelease.
fn version() -> String {
    Release::VERSION.replace('-', "~")
}

/// From the variables that Debian's own tools read.
fn maintainer() -> String {
    let variable = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let name = variable("DEBFULLNAME", "The Holdfast contributors");
    format!("{name} <{}>", variable("DEBEMAIL", "holdfast@example.org"))
}

/// Adds the changelog, and replaces the licence files by the `copyright` file.
fn documents(release: &Release, directory: &Path) -> io::Result<()> {
    for name in ["LICENSE-MIT", "LICENSE-APACHE"] {
        let path = directory.join(name);
        fs::remove_file(&path).map_err(at(&path))?;
    }
    let copyright = release.source(&format!("{SOURCES}/copyright"))?;
    let mit = release.source("LICENSE-MIT")?;
    put(&directory.join("copyright"), format!("{copyright}\n{mit}"))?;
    let date = output(Command::new("date").args(["-uRd", &format!("@{}", release.time_seconds)]))?;
    let (version, maintainer) = (version(), maintainer());
    let changelog = format!(
        "holdfast ({version}) unstable; urgency=medium\n\n  * Holdfast {version}.\n\n -- {maintainer}  {date}"
    );
    let path = directory.join("changelog");
    put(&path, changelog)?;
    compress(&path)
}

/// The packages of the shared libraries that the binaries need, with their lowest versions.
fn libraries(release: &Release, scratch: &Path) -> io::Result<String> {
    // dpkg-shlibdeps insists on the layout of a source package.
    put(&scratch.join("debian/control"), "")?;
    let mut find = Command::new("dpkg-shlibdeps");
    find.arg("-O")
        .args(release.binaries().map(|(_, path)| path))
        .current_dir(scratch);
    let found = output(&mut find)?.replace("shlibs:Depends=", "");
    // It takes the functions that glibc 2.34 moved from libpthread to libc for new ones.
    let binaries = release.binaries();
    let is_portable = binaries.iter().all(|(_, path)| glibc::check(path).is_ok());
    let corrected = |library: &str| match is_portable && library.starts_with("libc6 ") {
        true => format!("libc6 (>= {GLIBC_VERSION})"),
        false => library.to_owned(),
    };
    Ok(Vec::from_iter(found.trim().split(", ").map(corrected)).join(", "))
}

fn size_kibibytes(top: &Path) -> io::Result<u64> {
    let size = |path: &PathBuf| -> io::Result<u64> {
        let metadata = fs::metadata(path).map_err(at(path))?;
        Ok(match metadata.is_dir() {
            true => 1,
            false => metadata.len().div_ceil(1024),
        })
    };
    walk(top)?.iter().map(size).sum()
}

/// For `dpkg --verify`. dpkg keeps the checksums of conffiles itself.
fn checksums(top: &Path) -> io::Result<String> {
    let paths = walk(&top.join("usr"))?;
    let files = paths.iter().filter(|path| path.is_file());
    let mut sum = Command::new("md5sum");
    sum.args(files.filter_map(|path| path.strip_prefix(top).ok()))
        .current_dir(top);
    output(&mut sum)
}
