//! Checks what cargo resolves for ordinary builds. It unifies features across a workspace, so one
//! line in a test crate's manifest can change the server.

use std::collections::BTreeSet;
use std::path::Path;

use crate::steps::cargo_command;

/// The packages of a build, and the crates and features that it must not include.
const BUILDS: &[(&str, &[&str])] = &[
    (
        "--workspace",
        &["mutants", "simulation", "simulated-disk", "test-util"],
    ),
    ("--package=holdfast-doctor", &["openraft"]),
];

/// What each program compiles for itself: the doctor's HTTP/2 client would slow the server's build.
const UNSHARED: &[&str] = &["hyper", "hyper-util"];

/// Prints what is wrong. Returns true if there is nothing.
pub(crate) fn check(root: &Path) -> bool {
    nothing_is_forbidden(root) & programs_share_their_libraries(root)
}

fn nothing_is_forbidden(root: &Path) -> bool {
    let mut passed = true;
    for (packages, forbidden) in BUILDS {
        let found = resolve(root, packages, "{lib},{f}").map(|tree| included(&tree, forbidden));
        match found {
            Ok(found) if found.is_empty() => continue,
            Ok(found) => eprintln!("`cargo build {packages}` must not include {found:?}"),
            Err(error) => eprintln!("cannot run `cargo tree {packages}`: {error}"),
        }
        passed = false;
    }
    passed
}

fn programs_share_their_libraries(root: &Path) -> bool {
    let tree = |package| resolve(root, package, "{p}|{f}");
    let (server, doctor) = match (
        tree("--package=holdfast"),
        tree("--package=holdfast-doctor"),
    ) {
        (Ok(server), Ok(doctor)) => (server, doctor),
        (Err(error), _) | (_, Err(error)) => {
            eprintln!("cannot run `cargo tree`: {error}");
            return false;
        }
    };
    let differing = differing(&server, &doctor);
    for package in &differing {
        eprintln!(
            "the server and the doctor use {package} with different features: \
             turn them all on in src/crates/features/Cargo.toml"
        );
    }
    differing.is_empty()
}

/// The packages that both trees have, but never with the same features.
fn differing<'a>(server: &'a str, doctor: &'a str) -> BTreeSet<&'a str> {
    let builds = |tree: &'a str| -> BTreeSet<(&str, &str)> {
        let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
        lines.filter_map(|line| line.rsplit_once('|')).collect()
    };
    let (server, doctor) = (builds(server), builds(doctor));
    let shared: BTreeSet<&str> = server.intersection(&doctor).map(|one| one.0).collect();
    let packages = server.iter().map(|one| one.0);
    packages
        .filter(|package| !shared.contains(package))
        .filter(|package| doctor.iter().any(|one| one.0 == *package))
        .filter(|package| !UNSHARED.contains(&package.split(' ').next().unwrap_or_default()))
        .collect()
}

/// One line for each crate of the build.
fn resolve(root: &Path, packages: &str, format: &str) -> Result<String, String> {
    let output = cargo_command(root)
        .args(["tree", packages, "--edges=no-dev", "--prefix=none"])
        .arg(format!("--format={format}"))
        .output()
        .map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn included<'a>(tree: &str, names: &[&'a str]) -> Vec<&'a str> {
    let is_included = |name: &&str| tree.split([',', ' ', '\n']).any(|word| word == *name);
    names.iter().copied().filter(is_included).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_and_features_are_found_by_their_whole_names() {
        let tree = "holdfast_simulation,\nholdfast_wal,default,mutants (*)\nopenraft,tokio-rt\n";
        let names = ["mutants", "simulation", "openraft"];
        assert_eq!(included(tree, &names), ["mutants", "openraft"]);
    }

    #[test]
    fn only_a_shared_package_with_other_features_differs() {
        let server = "a v1|std\nb v1|std (*)\nc v1|\nd v1|\nhyper v1|server\n";
        let doctor = "a v1|io,std\nb v1|std\nc v2|std\nhyper v1|client\n";
        assert_eq!(differing(server, doctor), BTreeSet::from(["a v1"]));
    }
}
