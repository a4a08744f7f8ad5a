//! Lists the crates of other projects that are linked into the binaries, and collects their
//! copyright notices and licence texts from their sources.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;

use serde_json::Value;

use super::Release;
use super::programs::{at, output, put, walk};
use crate::steps;

/// How the names of files with notices begin, in upper case.
const NOTICE_NAMES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
/// Lua's sources come in a build dependency, and its notice is the last comment of this header.
const LUA: (&str, &str) = ("lua-src", "lua-5.1.5/lua.h");

/// Writes `linked-crates.txt` and `third-party-notices.txt`.
pub(super) fn write(release: &Release, directory: &Path) -> io::Result<()> {
    let packages = packages(release)?;
    let mut list = Vec::new();
    // Many crates have the same text, which is printed once.
    let mut owners: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for name in linked_crates(release)? {
        let package = packages.iter().find(|it| title(it) == name);
        let package = package.ok_or_else(|| missing(&name))?;
        list.push(format!("{name}: {}\n", field(package, "license")));
        for text in notices(package)? {
            owners.entry(text).or_default().insert(name.clone());
        }
    }
    owners.insert(lua_notice(&packages)?, ["Lua 5.1".to_owned()].into());
    let rule = "=".repeat(79);
    let section = |(text, names): (String, BTreeSet<String>)| {
        let names = Vec::from_iter(names).join("\n");
        format!("{rule}\n{names}\n{rule}\n\n{text}\n")
    };
    let mut sections: Vec<_> = owners.into_iter().map(section).collect();
    sections.sort();
    put(&directory.join("linked-crates.txt"), list.concat())?;
    put(
        &directory.join("third-party-notices.txt"),
        sections.join("\n"),
    )
}

/// Their titles.
fn linked_crates(release: &Release) -> io::Result<BTreeSet<String>> {
    let mut tree = steps::cargo_command(&release.root);
    tree.args(["tree", "--locked", "--prefix", "none"])
        .args(["-p", "holdfast", "-p", "holdfast-doctor"])
        .args(["--edges", "normal,no-proc-macro"]);
    // A crate of the workspace is shown with its path, and a repeated one with a star.
    Ok(output(&mut tree)?
        .lines()
        .filter(|line| !line.is_empty() && !line.contains(" (/"))
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect())
}

/// Cargo's descriptions of all crates that the workspace uses.
fn packages(release: &Release) -> io::Result<Vec<Value>> {
    let mut metadata = steps::cargo_command(&release.root);
    metadata
        .args(["metadata", "--locked", "--format-version", "1"])
        .args(["--filter-platform", "host-tuple"]);
    let mut metadata: Value = serde_json::from_str(&output(&mut metadata)?)?;
    Ok(serde_json::from_value(metadata["packages"].take())?)
}

/// The notices anywhere in a crate, which includes those of bundled C libraries. For a crate that
/// was published without any, this is what its manifest says.
fn notices(package: &Value) -> io::Result<Vec<String>> {
    let mut texts = Vec::new();
    for path in walk(sources(package)?)? {
        let name = path.file_name().unwrap_or_default();
        let name = name.to_string_lossy().to_uppercase();
        if path.is_file() && NOTICE_NAMES.iter().any(|it| name.starts_with(it)) {
            let bytes = fs::read(&path).map_err(at(&path))?;
            texts.push(String::from_utf8_lossy(&bytes).trim().replace('\r', ""));
        }
    }
    if texts.is_empty() {
        let authors = package["authors"].as_array().into_iter().flatten();
        let authors: Vec<_> = authors.filter_map(Value::as_str).collect();
        texts.push(format!(
            "Published without a licence file.\nLicence: {}\nAuthors: {}\nSource: {}",
            field(package, "license"),
            authors.join(", "),
            field(package, "repository"),
        ));
    }
    Ok(texts)
}

fn lua_notice(packages: &[Value]) -> io::Result<String> {
    let (name, header) = LUA;
    let package = packages.iter().find(|it| field(it, "name") == name);
    let path = sources(package.ok_or_else(|| missing(name))?)?.join(header);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    let comment = text
        .rsplit_once("/*")
        .and_then(|(_, it)| it.split_once("*/"));
    let comment = comment.filter(|(it, _)| it.contains("Copyright"));
    let (comment, _) = comment.ok_or_else(|| missing(name))?;
    Ok(comment.replace('*', "").trim().to_owned())
}

fn sources(package: &Value) -> io::Result<&Path> {
    let manifest = Path::new(field(package, "manifest_path"));
    manifest.parent().ok_or_else(|| missing(&title(package)))
}

/// The name and the version, as `cargo tree` prints them.
fn title(package: &Value) -> String {
    format!("{} v{}", field(package, "name"), field(package, "version"))
}

fn field<'a>(package: &'a Value, name: &str) -> &'a str {
    package[name].as_str().unwrap_or_default()
}

fn missing(name: &str) -> io::Error {
    io::Error::other(format!("cannot find the copyright notice of {name}"))
}
