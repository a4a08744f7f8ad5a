//! `Decoded`: a plain copy of a compressed or converted file, in a temporary directory in TMPDIR.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use holdfast_files::{Decoding, Envelope, Opened};
use holdfast_formats::crc64;
use tempfile::TempDir;

use super::rdb::END_WITHOUT_CHECKSUM;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;

const BUFFER_BYTES: usize = 256 * 1024;
/// The header of the first RDB version that Valkey compresses.
const VALKEY_HEADER: &[u8] = b"VALKEY081";

/// The copy. It lasts as long as `folder`, or a mapping of it.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) path: PathBuf,
    pub(crate) decodings: Vec<Decoding>,
    /// Why the copy ends early: the compressed data is truncated or damaged.
    pub(crate) error: Option<String>,
    /// Why any of its keys may be wrong, if so.
    pub(crate) doubt: Option<&'static str>,
    pub(crate) folder: TempDir,
}

impl Decoded {
    /// `None` unless Valkey has compressed the file.
    pub(crate) fn of_valkey(path: &Path) -> Result<Option<Self>, DoctorError> {
        if Envelope::of(&FileBytes::open(path)?).is_none() {
            return Ok(None);
        }
        let opened = Opened::decompressed(path).map_err(DoctorError::io("read", path))?;
        Self::of(path, opened).map(Some)
    }

    /// Copies what is `opened` of the file at `original`.
    pub(crate) fn of(original: &Path, mut opened: Opened) -> Result<Self, DoctorError> {
        let name = match opened.decodings.first() {
            Some(Decoding::Gzip | Decoding::Zstd) => original.file_stem(),
            _ => original.file_name(),
        };
        let (folder, path, mut file) = temporary_file(name.unwrap_or("input".as_ref()))?;
        let mut buffer = vec![0; BUFFER_BYTES];
        let error = loop {
            match opened.read(&mut buffer) {
                Ok(0) => break None,
                Ok(count) => file
                    .write_all(&buffer[..count])
                    .map_err(DoctorError::io("write to", &path))?,
                Err(error) if error.raw_os_error().is_none() => break Some(error),
                Err(error) => return Err(DoctorError::io("read", original)(error)),
            }
        };
        let mut doubt = None;
        if let Some(Decoding::Valkey(envelope)) = opened.decodings.last() {
            match &error {
                None if envelope.has_checksum => seal(&file, &FileBytes::open(&path)?),
                None => Ok(()),
                Some(_) => break_off(&file),
            }
            .map_err(DoctorError::io("write to", &path))?;
            let is_cut = |error: &io::Error| error.kind() == io::ErrorKind::UnexpectedEof;
            if error.as_ref().is_some_and(|it| !is_cut(it)) && !envelope.verifies_each_block() {
                doubt = Some("damage to the compressed data may have changed any of them");
            }
        }
        Ok(Self {
            path,
            decodings: opened.decodings,
            error: error.map(|it| it.to_string()),
            doubt,
            folder,
        })
    }
}

/// The plain contents of one of a server's files, and their copy if Valkey has compressed it.
pub(crate) fn plain_bytes(path: &Path) -> Result<(FileBytes, Option<Decoded>), DoctorError> {
    let decoded = Decoded::of_valkey(path)?;
    let bytes = FileBytes::open(decoded.as_ref().map_or(path, |it| &it.path))?;
    Ok((bytes, decoded))
}

/// Creates a file in a new temporary directory.
pub(super) fn temporary_file(name: &OsStr) -> Result<(TempDir, PathBuf, File), DoctorError> {
    let failed = DoctorError::io("create a directory in", &std::env::temp_dir());
    let folder = tempfile::tempdir().map_err(failed)?;
    let path = folder.path().join(name);
    let file = File::create(&path).map_err(DoctorError::io("create", &path))?;
    Ok((folder, path, file))
}

/// Gives RDB data that its frame has verified the checksum that Valkey left out.
fn seal(file: &File, bytes: &FileBytes) -> io::Result<()> {
    if !bytes.ends_with(END_WITHOUT_CHECKSUM) {
        return Ok(());
    }
    let end = bytes.len() - size_of::<u64>();
    let chunks = bytes[..end].chunks(BUFFER_BYTES).enumerate();
    let crc = chunks.fold(0, |crc, (number, chunk)| {
        bytes.passed(number * BUFFER_BYTES);
        crc64(crc, chunk)
    });
    file.write_all_at(&crc.to_le_bytes(), end as u64)
}

/// Makes what a faulty frame has yielded a truncated RDB file, so that no reader takes it for
/// intact: with a header, and without an end.
fn break_off(file: &File) -> io::Result<()> {
    let end = END_WITHOUT_CHECKSUM.len() as u64;
    let kept = file.metadata()?.len().saturating_sub(end);
    file.set_len(kept)?;
    match kept < VALKEY_HEADER.len() as u64 {
        true => file.write_all_at(VALKEY_HEADER, 0),
        false => Ok(()),
    }
}
