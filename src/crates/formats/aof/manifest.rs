//! The manifest of an append-only directory: its files and their replay order.
//!
//! Used by import and the doctor. A parsed manifest has at most one base file, incremental files
//! with increasing sequence numbers, and no file name with a slash.

use holdfast_resp::split_inline;

use crate::integer::{DecimalBuffer, parse_i64};

/// The maximum line length, excluding the newline.
const LINE_BYTES_MAX: usize = 1024;

const NAME_BYTES_MAX: usize = 255;

/// One file that a manifest names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestFile {
    /// Its name within the directory: at most 255 bytes, no slash, no control characters.
    pub name: Vec<u8>,
    /// The sequence number. Base and incremental files are numbered separately.
    pub sequence: u64,
    /// The replication offset at its start, if Redis 8 recorded it.
    pub start_offset: Option<u64>,
    /// The replication offset at its end, if Redis 8 recorded it.
    pub end_offset: Option<u64>,
    /// Whether Valkey has written it with checksums.
    pub has_integrity: bool,
    /// For a base, the checksum that the first incremental file continues.
    pub checksum: Option<u64>,
}

/// The files of a multi-part AOF, in replay order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The base file, which is loaded first. Absent until the first rewrite.
    pub base: Option<ManifestFile>,
    /// Files that were replaced and are yet to be deleted. Not to be read.
    pub history: Vec<ManifestFile>,
    /// The incremental files, oldest first.
    pub incremental: Vec<ManifestFile>,
}

/// A manifest parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("manifest line {line}: {what}")]
pub struct ManifestError {
    /// The line number, starting at 1.
    pub line: usize,
    /// What is wrong with it.
    pub what: &'static str,
}

impl ManifestError {
    /// The `what` of a line whose type a newer server may have.
    pub const UNKNOWN_TYPE: &str = "an unknown type";
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Base,
    History,
    Incremental,
}

impl Manifest {
    /// Reads a manifest.
    ///
    /// # Errors
    /// At the first line that Redis would refuse.
    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        let mut manifest = Self::default();
        if text.is_empty() {
            return Err(ManifestError {
                line: 1,
                what: "the manifest is empty",
            });
        }
        if [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\xfe\xff"]
            .iter()
            .any(|mark| text.starts_with(mark))
        {
            return Err(ManifestError {
                line: 1,
                what: "it starts with a byte order mark (BOM); save it as plain ASCII",
            });
        }
        for (index, line) in text.split_inclusive(|byte| *byte == b'\n').enumerate() {
            let number = index.saturating_add(1);
            let error = |what| ManifestError { line: number, what };
            let line = line
                .strip_suffix(b"\n")
                .ok_or(error("the line is truncated"))?;
            if line.len() > LINE_BYTES_MAX {
                return Err(error("the line is too long"));
            }
            if line.starts_with(b"#") {
                continue;
            }
            let (role, file) = parse_line(line).map_err(error)?;
            manifest.add(role, file).map_err(error)?;
        }
        Ok(manifest)
    }

    /// The text of the manifest.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut text = Vec::new();
        if let Some(file) = &self.base {
            put_line(&mut text, file, b'b');
        }
        for file in &self.history {
            put_line(&mut text, file, b'h');
        }
        for file in &self.incremental {
            put_line(&mut text, file, b'i');
        }
        text
    }

    fn add(&mut self, role: Role, file: ManifestFile) -> Result<(), &'static str> {
        match role {
            Role::Base if self.base.is_some() => return Err("more than one base file"),
            Role::Base => self.base = Some(file),
            Role::History => self.history.push(file),
            Role::Incremental => {
                let last = self.incremental.last();
                if last.is_some_and(|last| last.sequence >= file.sequence) {
                    return Err("the sequence numbers of the incremental files do not increase");
                }
                self.incremental.push(file);
            }
        }
        Ok(())
    }
}

/// Reads one line: pairs of a name and a value.
fn parse_line(line: &[u8]) -> Result<(Role, ManifestFile), &'static str> {
    let (mut text, mut spans) = (Vec::new(), Vec::new());
    split_inline(line, &mut text, |start, end| spans.push(start..end))
        .map_err(|_| "unbalanced quotes")?;
    let words: Vec<&[u8]> = spans
        .into_iter()
        .map(|span| text.get(span).unwrap_or(&[]))
        .collect();
    let (pairs, rest) = words.as_chunks::<2>();
    if pairs.len() < 3 || !rest.is_empty() {
        return Err("expected `file NAME seq NUMBER type TYPE`");
    }
    let mut file = ManifestFile::default();
    let (mut named, mut numbered, mut role) = (false, false, None);
    for &[name, value] in pairs {
        if name.eq_ignore_ascii_case(b"file") {
            if matches!(value, b"" | b"." | b"..") || value.contains(&b'/') {
                return Err("a file name that points outside the directory");
            }
            // File systems allow no longer names. The limit also keeps an escaped line below
            // `LINE_BYTES_MAX`.
            if value.len() > NAME_BYTES_MAX || value.iter().any(u8::is_ascii_control) {
                return Err("not a file name");
            }
            file.name = value.to_vec();
            named = true;
        } else if name.eq_ignore_ascii_case(b"seq") {
            file.sequence = parse_number(value)
                .filter(|n| *n > 0)
                .ok_or("an invalid sequence number")?;
            numbered = true;
        } else if name.eq_ignore_ascii_case(b"type") {
            role = Some(match value {
                b"b" => Role::Base,
                b"h" => Role::History,
                b"i" => Role::Incremental,
                _ => return Err(ManifestError::UNKNOWN_TYPE),
            });
        } else if name.eq_ignore_ascii_case(b"startoffset") {
            file.start_offset = Some(parse_number(value).ok_or("a bad offset")?);
        } else if name.eq_ignore_ascii_case(b"endoffset") {
            file.end_offset = Some(parse_number(value).ok_or("a bad offset")?);
        } else if name.eq_ignore_ascii_case(b"integrity") {
            file.has_integrity = value == b"1";
        } else if name.eq_ignore_ascii_case(b"checksum") {
            file.checksum = str::from_utf8(value).ok().and_then(|it| it.parse().ok());
        }
        // Unknown names are ignored, for compatibility with later versions.
    }
    match role {
        Some(role) if named && numbered => Ok((role, file)),
        _ => Err("`file`, `seq` or `type` is missing"),
    }
}

fn parse_number(text: &[u8]) -> Option<u64> {
    u64::try_from(parse_i64(text)?).ok()
}

fn put_line(text: &mut Vec<u8>, file: &ManifestFile, role: u8) {
    let number = |text: &mut Vec<u8>, name: &[u8], value: u64| {
        let mut buffer = DecimalBuffer::new();
        text.extend_from_slice(name);
        text.extend_from_slice(buffer.format(i64::try_from(value).unwrap_or(i64::MAX)));
    };
    text.extend_from_slice(b"file ");
    put_name(text, &file.name);
    number(text, b" seq ", file.sequence);
    text.extend_from_slice(b" type ");
    text.push(role);
    if let Some(offset) = file.start_offset {
        number(text, b" startoffset ", offset);
    }
    if let Some(offset) = file.end_offset {
        number(text, b" endoffset ", offset);
    }
    if file.has_integrity {
        number(text, b" integrity ", 1);
    }
    if let Some(checksum) = file.checksum {
        text.extend(format!(" checksum {checksum}").bytes());
    }
    text.push(b'\n');
}

/// Appends a name, quoted if it would not parse back as one word.
fn put_name(text: &mut Vec<u8>, name: &[u8]) {
    let plain = |byte: &u8| byte.is_ascii_graphic() && !br#"\"'"#.contains(byte);
    if !name.is_empty() && !name.starts_with(b"#") && name.iter().all(plain) {
        text.extend_from_slice(name);
        return;
    }
    text.push(b'"');
    for byte in name {
        match byte {
            b'\\' | b'"' => text.extend([b'\\', *byte]),
            byte => text.push(*byte),
        }
    }
    text.push(b'"');
}
