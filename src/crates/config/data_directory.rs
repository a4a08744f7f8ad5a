//! Finds a node's data directory in its configuration, for the programs that run beside it.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use crate::Config;
use crate::environment::Environment;
use crate::file::{FileError, Reader};

/// The `dir` of a node that starts with this file and these environment variables. Mistakes in other
/// options do not matter: the node may have started before they were made.
///
/// Also returns the error of the first included file that cannot be read. That is no failure, because
/// only the server may have access to it.
///
/// # Errors
/// A file cannot be read, and nothing else sets `dir`.
pub fn data_directory(
    file: &Path,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<(PathBuf, Option<FileError>), FileError> {
    let mut reader = Reader::default();
    reader.read(file, 0);
    let is_unreadable = |error: &FileError| matches!(error, FileError::Io { .. });
    let unreadable = reader.errors.into_iter().find(is_unreadable);
    reader.lines.extend(Environment::read(variables).lines);
    let last = reader
        .lines
        .iter()
        .rev()
        .find_map(|line| match &line.words[..] {
            [name, path] if name.eq_ignore_ascii_case(b"dir") => Some(path.clone()),
            _ => None,
        });
    match (last, unreadable) {
        (Some(path), unreadable) => Ok((OsString::from_vec(path).into(), unreadable)),
        (None, Some(error)) => Err(error),
        (None, None) => Ok((Config::default().dir, None)),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn the_directory_is_the_one_that_a_start_would_use() {
        let folder = tempfile::tempdir().expect("a folder");
        let [file, included] = ["node.conf", "more.conf"].map(|it| folder.path().join(it));
        std::fs::write(&included, "DIR \"/srv/my data\"\n").expect("written");
        let include = format!("dir /old\ninclude {}\n", included.display());
        for (text, variable, expected) in [
            ("port 1\n", "", "data"),
            ("dir /old\nmaxmemroy '1\ndir /new\n# dir /no\n", "", "/new"),
            (include.as_str(), "", "/srv/my data"),
            ("dir /old\n", "/new", "/new"),
        ] {
            std::fs::write(&file, text).expect("written");
            let found = data_directory(&file, [("HOLDFAST_DIR".into(), variable.into())]);
            assert_eq!(found.expect("readable").0, Path::new(expected), "{text}");
        }
        std::fs::write(&file, &include).expect("written");
        std::fs::remove_file(included).expect("removed");
        assert_matches!(data_directory(&file, []), Ok((dir, Some(_))) if dir == Path::new("/old"));
        std::fs::write(&file, include.replace("dir /old", "")).expect("written");
        assert!(data_directory(&file, []).is_err());
    }
}
