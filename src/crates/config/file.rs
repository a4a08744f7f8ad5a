//! Reads files in the redis.conf syntax: one directive per line, Redis's quoting, `#` comment lines, and `include` with a path
//! or a glob pattern.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use holdfast_net::without_byte_order_marks;
use holdfast_resp::split_inline;
use thiserror::Error;

/// The deepest nesting of `include`. Deeper nesting almost certainly is a cycle.
const INCLUDE_DEPTH_MAX: usize = 16;

/// One directive from a file or the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Its name and the words of its value.
    pub words: Vec<Vec<u8>>,
    /// Its origin, for error messages.
    pub place: String,
}

/// Why a file cannot be read.
#[derive(Debug, Error)]
pub enum FileError {
    /// The file cannot be opened or decoded.
    #[error("cannot read the configuration file {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A line has unbalanced quotes.
    #[error("{place}: unbalanced quotes")]
    Quotes {
        /// File and line.
        place: String,
    },
    /// Includes are nested too deeply.
    #[error(
        "{place}: `include` is nested more than {INCLUDE_DEPTH_MAX} levels deep; check for a cycle"
    )]
    Depth {
        /// File and line.
        place: String,
    },
    /// `include` has an invalid pattern.
    #[error("{place}: {source}")]
    Pattern {
        /// File and line.
        place: String,
        /// What is wrong with it.
        source: glob::PatternError,
    },
    /// `include` does not have exactly one argument.
    #[error("{place}: `include` takes exactly one path or pattern")]
    Include {
        /// File and line.
        place: String,
    },
}

/// Collects directives. It continues after an error, so that all errors can be reported at once.
#[derive(Debug, Default)]
pub(super) struct Reader {
    pub(super) lines: Vec<Line>,
    pub(super) errors: Vec<FileError>,
}

impl Reader {
    /// Adds the directives of a file that is `depth` includes deep.
    pub(super) fn read(&mut self, path: &Path, depth: usize) {
        self.read_text(path, text_of(path), depth);
    }

    /// Like [`Self::read`], for a file that has this text.
    pub(super) fn read_text(
        &mut self,
        path: &Path,
        text: io::Result<impl AsRef<[u8]>>,
        depth: usize,
    ) {
        if let Err(source) = text.and_then(|text| self.read_lines(path, text.as_ref(), depth)) {
            let path = path.to_owned();
            self.errors.push(FileError::Io { path, source });
        }
    }

    fn read_lines(&mut self, path: &Path, text: &[u8], depth: usize) -> io::Result<()> {
        for (number, line) in (1..).zip(lines(text)?) {
            let place = format!("{}:{number}", path.display());
            match split_line(line) {
                Some(words) => self.add(Line { words, place }, depth),
                None => self.errors.push(FileError::Quotes { place }),
            }
        }
        Ok(())
    }

    /// Adds one directive, or the files that it includes.
    pub(super) fn add(&mut self, line: Line, depth: usize) {
        match line.words.split_first() {
            None => {}
            Some((name, files)) if name.eq_ignore_ascii_case(b"include") => {
                if let Err(error) = self.include(files, line.place, depth) {
                    self.errors.push(error);
                }
            }
            Some(_) => self.lines.push(line),
        }
    }

    fn include(&mut self, files: &[Vec<u8>], place: String, depth: usize) -> Result<(), FileError> {
        let [name] = files else {
            return Err(FileError::Include { place });
        };
        // Following further includes of a cycle would take exponential time.
        let is_too_deep = |error: &FileError| matches!(error, FileError::Depth { .. });
        if self.errors.iter().any(is_too_deep) {
            return Ok(());
        }
        if depth >= INCLUDE_DEPTH_MAX {
            return Err(FileError::Depth { place });
        }
        for file in included(name).map_err(|source| FileError::Pattern { place, source })? {
            self.read(&file, depth + 1);
        }
        Ok(())
    }
}

/// The files of an `include`: the named one, or all that match the pattern, in alphabetical order. A pattern may match nothing.
fn included(name: &[u8]) -> Result<Vec<PathBuf>, glob::PatternError> {
    let name = String::from_utf8_lossy(name);
    if !name.contains(['*', '?', '[']) {
        return Ok(vec![PathBuf::from(name.as_ref())]);
    }
    // Unreadable directories are skipped.
    Ok(glob::glob(&name)?.filter_map(Result::ok).collect())
}

fn text_of(path: &Path) -> io::Result<Vec<u8>> {
    if path == Path::new("-") {
        let mut text = Vec::new();
        io::stdin().lock().read_to_end(&mut text)?;
        return Ok(text);
    }
    std::fs::read(path)
}

/// Splits a file into lines, which may end in LF, CRLF or (throughout the file) CR. Skips UTF-8 byte order marks.
///
/// # Errors
/// The file is UTF-16, or a stray CR would make a directive part of a comment.
pub fn lines(text: &[u8]) -> io::Result<Vec<&[u8]>> {
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] = text {
        return Err(invalid(
            "it is UTF-16 or binary; save it as UTF-8".to_owned(),
        ));
    }
    let end = match text.trim_ascii_end().contains(&b'\n') {
        false if text.trim_ascii_end().contains(&b'\r') => b'\r',
        _ => b'\n',
    };
    let text = text.trim_suffix(&[end]);
    // Any line may start with a mark, because files get concatenated.
    let lines: Vec<&[u8]> = text
        .split(|byte| *byte == end)
        .map(without_byte_order_marks)
        .collect();
    let is_directive = |part: &[u8]| part.trim_ascii().first().is_some_and(|byte| *byte != b'#');
    let hides_directive = |line: &&[u8]| {
        line.trim_ascii().starts_with(b"#") && line.split(|byte| *byte == b'\r').any(is_directive)
    };
    match lines.iter().position(hides_directive) {
        Some(index) => Err(invalid(format!(
            "the comment on line {} continues after a carriage return; end all lines with LF or CRLF",
            index + 1
        ))),
        None => Ok(lines),
    }
}

/// Splits a line into words. A comment or blank line has none. Returns `None` for unbalanced quotes.
pub(super) fn split_line(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let line = line.trim_ascii();
    if line.first() == Some(&b'#') {
        return Some(Vec::new());
    }
    split_words(line)
}

/// Splits at whitespace, with Redis's quoting.
pub(super) fn split_words(text: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut bytes = Vec::new();
    let mut places = Vec::new();
    split_inline(text, &mut bytes, |start, end| places.push(start..end)).ok()?;
    places
        .into_iter()
        .map(|place| bytes.get(place).map(<[u8]>::to_vec))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn read(path: &Path) -> Result<Vec<Line>, FileError> {
        let mut reader = Reader::default();
        reader.read(path, 0);
        let first_error = reader.errors.into_iter().next();
        first_error.map_or(Ok(reader.lines), Err)
    }

    #[test]
    fn a_file_includes_others_in_place_and_comments_are_skipped() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let inner = dir.path().join("inner.conf");
        let outer = dir.path().join("outer.conf");
        std::fs::write(&inner, "port 2\r\n").expect("written");
        let text = format!(
            "# comment\n\nport 1\n include {}\nrequirepass \"a b\\x41\"\nsave ''",
            inner.display()
        );
        std::fs::write(&outer, text).expect("written");
        let lines = read(&outer).expect("read");
        let words: Vec<Vec<&[u8]>> = lines
            .iter()
            .map(|line| line.words.iter().map(Vec::as_slice).collect())
            .collect();
        let want: [&[&[u8]]; 4] = [
            &[b"port", b"1"],
            &[b"port", b"2"],
            &[b"requirepass", b"a bA"],
            &[b"save", b""],
        ];
        assert_eq!(words, want);
        assert!(lines[2].place.ends_with("outer.conf:5"), "{:?}", lines[2]);
    }

    #[test]
    fn every_line_ending_gives_the_same_lines() {
        for text in [
            "# c\nport 1\nhz 2\n",
            "# c\r\nport 1\nhz 2\r\n",
            "# c\rport 1\rhz 2\r",
            "# c\rport 1\rhz 2\n",
            "\u{feff}# c\r\nport 1\r\nhz 2",
        ] {
            let lines = lines(text.as_bytes()).expect("valid");
            let lines: Vec<_> = lines.into_iter().map(<[u8]>::trim_ascii).collect();
            assert_eq!(lines, [&b"# c"[..], b"port 1", b"hz 2"], "{text:?}");
        }
    }

    #[test]
    fn a_file_that_would_be_misread_is_refused_with_the_cause() {
        for (text, cause) in [
            (
                &b"port 1\n# c\rrequirepass x\n"[..],
                "line 2 continues after a carriage return",
            ),
            (b"\xff\xfe#\0", "UTF-16"),
            (b"#\0 \0c\0", "UTF-16"),
        ] {
            let error = lines(text).expect_err("refused").to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn an_include_pattern_reads_matching_files_in_order() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in [
            ("b.conf", "port 2"),
            ("a.conf", "port 1"),
            ("c.txt", "port 3"),
        ] {
            std::fs::write(dir.path().join(name), text).expect("written");
        }
        let outer = dir.path().join("outer");
        for (pattern, want) in [("*.conf", &["a.conf:1", "b.conf:1"][..]), ("*.none", &[])] {
            let text = format!("include {}/{pattern}", dir.path().display());
            std::fs::write(&outer, text).expect("written");
            let lines = read(&outer).expect("read");
            let places: Vec<_> = lines.iter().map(|line| line.place.as_str()).collect();
            assert_eq!(places.len(), want.len(), "{places:?}");
            assert!(
                places
                    .iter()
                    .zip(want)
                    .all(|(place, want)| place.ends_with(want))
            );
        }
        std::fs::write(&outer, "include a[").expect("written");
        assert_matches!(read(&outer), Err(FileError::Pattern { .. }));
    }

    #[test]
    fn a_file_that_includes_itself_is_refused() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("a.conf");
        std::fs::write(&path, format!("include {}", path.display())).expect("written");
        assert_matches!(read(&path), Err(FileError::Depth { .. }));
    }
}
