//! The files that the tarball and the Debian package share, laid out as below `/usr`.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use super::programs::{at, compress, copy, output, put, set_mode, walk};
use super::{Release, notices};

/// The lines of the sample configuration that the service needs changed, and their replacements.
const CHANGED_LINES: [(&str, &str); 2] = [
    ("\n#dir data\n", "\ndir /var/lib/holdfast\n"),
    (
        "\n#holdfast-shutdown-drain-ms 0\n",
        "\nholdfast-shutdown-drain-ms 3000\n",
    ),
];

/// Writes the files into `top`. `prefix` is where they will be installed.
pub(super) fn write(release: &Release, top: &Path, prefix: &str) -> io::Result<()> {
    for (name, built) in release.binaries() {
        let path = top.join("bin").join(name);
        put(&path, fs::read(built).map_err(at(built))?)?;
        output(
            Command::new("strip")
                .arg("--remove-section=.comment")
                .arg(&path),
        )?;
        set_mode(&path, 0o755)?;
    }
    for name in [
        "holdfast.service",
        "holdfast-backup.service",
        "holdfast-journal.service",
        "holdfast-journal.timer",
        "holdfast-trial.service",
        "holdfast-trial.timer",
    ] {
        let unit = release.source(&format!("tools/package/{name}"))?;
        let unit = unit.replace("=/usr/bin/", &format!("={prefix}/bin/"));
        put(&top.join("lib/systemd/system").join(name), unit)?;
    }
    let user = release.source("tools/package/holdfast.sysusers")?;
    put(&top.join("lib/sysusers.d/holdfast.conf"), user)?;
    man_pages(release, &top.join("share/man/man1"))?;
    completions(release, &top.join("share"), prefix)?;
    documents(release, &top.join("share/doc/holdfast"))
}

/// The sample configuration, with the service's settings.
pub(super) fn configuration(release: &Release) -> io::Result<String> {
    let mut sample = generated(release, "config")?;
    for (default, packaged) in CHANGED_LINES {
        if !sample.contains(default) {
            let reason = format!("the sample configuration lacks the line {default:?}");
            return Err(io::Error::other(reason));
        }
        sample = sample.replace(default, packaged);
    }
    Ok(sample)
}

fn generated(release: &Release, kind: &str) -> io::Result<String> {
    output(Command::new(&release.server).args(["--generate", kind]))
}

fn man_pages(release: &Release, directory: &Path) -> io::Result<()> {
    put(&directory.join("holdfast.1"), generated(release, "man")?)?;
    output(Command::new(&release.doctor).arg("man").arg(directory))?;
    let paths = walk(directory)?;
    let mut pages = paths.iter().filter(|path| path.is_file());
    pages.try_for_each(|page| compress(page))
}

fn completions(release: &Release, share: &Path, prefix: &str) -> io::Result<()> {
    // Debian's zsh reads `site-functions` only below `/usr/local`.
    let zsh = match prefix {
        "/usr" => "zsh/vendor-completions/_{}",
        _ => "zsh/site-functions/_{}",
    };
    for (shell, place) in [
        ("bash", "bash-completion/completions/{}"),
        ("zsh", zsh),
        ("fish", "fish/vendor_completions.d/{}.fish"),
    ] {
        let path = |name: &str| share.join(place.replace("{}", name));
        put(&path("holdfast"), generated(release, shell)?)?;
        let script = output(Command::new(&release.doctor).args(["completions", shell]))?;
        put(&path("holdfast-doctor"), script)?;
    }
    Ok(())
}

fn documents(release: &Release, directory: &Path) -> io::Result<()> {
    copy(&release.root.join("docs"), &directory.join("docs"))?;
    for name in ["README.md", "LICENSE-MIT", "LICENSE-APACHE"] {
        put(&directory.join(name), release.source(name)?)?;
    }
    notices::write(release, directory)
}
