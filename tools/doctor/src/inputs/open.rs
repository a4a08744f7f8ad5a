//! `Input`: what a path on the command line stands for, as a plain file or a directory.
//!
//! The readers seek and map their files, so a compressed or CRLF-converted file is first decoded into
//! a temporary directory in TMPDIR, which lasts as long as the `Input`. So is a file of commands with blank lines.

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use holdfast_files::{Cause, Decoding, FilesError, OnlyPart};
use tempfile::TempDir;

use super::aof::blank_lines;
use super::aof::sections::Expected;
use super::decoded::{Decoded, temporary_file};
use super::detect::{InputKind, kind_of, place_of, recognise};
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::report::{Finding, Report, Severity, without_controls};
use crate::base::stdio::note;

/// An input that is ready to be read.
#[derive(Debug)]
pub(crate) struct Input {
    /// The path to read.
    pub(crate) path: PathBuf,
    /// The path to show. It differs from `path` if that is a decoded copy.
    pub(crate) shown: PathBuf,
    pub(crate) kind: InputKind,
    /// How the copy was decoded.
    pub(crate) decodings: Vec<Decoding>,
    /// What has damaged the file as a whole, if that is known.
    pub(crate) cause: Option<Cause>,
    /// Why the copy ends early: the compressed data is truncated or damaged.
    pub(crate) decoding_error: Option<String>,
    /// Why that makes all its keys suspect, if it does.
    pub(crate) doubt: Option<&'static str>,
    /// Set if it is one file of a multi-part AOF whose other files hold data too.
    pub(crate) part: Option<OnlyPart>,
    /// Whether the copy lacks blank lines that were between the commands.
    pub(crate) has_blank_lines: bool,
    copy: Option<TempDir>,
}

impl Input {
    /// Finds, decodes and recognises an input.
    ///
    /// # Errors
    /// It cannot be read, is an archive, or is a directory with several data sets.
    pub(crate) fn open(given: &Path) -> Result<Self, DoctorError> {
        let path = place_of(given)?;
        let mut input = Self {
            kind: recognise(&path)?,
            shown: path.clone(),
            part: OnlyPart::of(&path),
            path,
            decodings: Vec::new(),
            cause: None,
            decoding_error: None,
            doubt: None,
            has_blank_lines: false,
            copy: None,
        };
        // Segments of an archive are compressed too, but only their directory can be read.
        let is_of_archive = input.path.to_string_lossy().ends_with(".seg.zst");
        let is_file = input.path.is_file() && !is_of_archive;
        if is_file && let Some(decoded) = Decoded::of_valkey(&input.path)? {
            input.take(decoded)?;
        } else if is_file && !matches!(input.kind, InputKind::AofDirectory | InputKind::JsonLines) {
            match holdfast_files::open(&input.path) {
                Ok(opened) if opened.decodings.is_empty() => {}
                Ok(opened) => input.take(Decoded::of(&input.path, opened)?)?,
                Err(FilesError::Unreadable { .. }) if input.kind == InputKind::Empty => {}
                // A page may have overwritten the beginning of a server's file.
                Err(FilesError::Unreadable {
                    cause: Cause::Page, ..
                }) if input.kind != InputKind::Unknown => {}
                Err(FilesError::Unreadable { cause, .. }) if is_damage(cause) => {
                    input.cause = Some(cause);
                }
                Err(error) => return Err(error.into()),
            }
            input.leave_out_blank_lines()?;
        }
        input.kind = kind_of(&input.path, input.kind)?;
        Ok(input)
    }

    /// In a file that is named like a server's, they are damage.
    fn leave_out_blank_lines(&mut self) -> Result<(), DoctorError> {
        let bytes = FileBytes::open(&self.path)?;
        if Expected::by_name(&self.shown) != Expected::Anything
            || !blank_lines::are_between_commands(&bytes)
        {
            return Ok(());
        }
        let (dir, path, file) = temporary_file(self.path.file_name().unwrap_or_default())?;
        blank_lines::leave_out(&bytes, &mut BufWriter::new(file))
            .map_err(DoctorError::io("write to", &path))?;
        (self.path, self.copy) = (path, Some(dir));
        (self.kind, self.has_blank_lines) = (InputKind::Aof, true);
        Ok(())
    }

    fn take(&mut self, decoded: Decoded) -> Result<(), DoctorError> {
        self.kind = recognise(&decoded.path)?;
        (self.path, self.copy) = (decoded.path, Some(decoded.folder));
        (self.decodings, self.decoding_error) = (decoded.decodings, decoded.error);
        self.doubt = decoded.doubt;
        Ok(())
    }

    /// Whether no server reads the file in the form in which it is stored.
    pub(crate) fn needs_decoding(&self) -> bool {
        self.is_copy() && !matches!(self.decodings[..], [Decoding::Valkey(_)])
    }

    /// Whether `path` is a decoded copy.
    pub(crate) const fn is_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Whether nothing in the file can be trusted, so that no repair is to be tried.
    pub(crate) const fn is_beyond_repair(&self) -> bool {
        matches!(self.cause, Some(Cause::Zeros | Cause::Reencoded(_)))
    }

    /// Refuses a file that is damaged as a whole, or was decoded only in part.
    pub(crate) fn refuse_damage(&self) -> Result<(), DoctorError> {
        let what = self.cause.map(|cause| cause.to_string());
        match what.or_else(|| self.decoding_error.clone()) {
            None => Ok(()),
            Some(what) => Err(DoctorError::NothingDone {
                path: self.shown.clone(),
                what,
            }),
        }
    }

    /// Refuses a part whose commands give wrong values without the files before it.
    pub(crate) fn refuse_part(&self) -> Result<(), DoctorError> {
        match self.part.as_ref().filter(|part| part.builds_on_others) {
            None => Ok(()),
            Some(part) => Err(DoctorError::NothingDone {
                path: self.shown.clone(),
                what: without_controls(&part.to_string()),
            }),
        }
    }

    /// Says on standard error if it is only a part.
    pub(crate) fn warn_of_part(&self) {
        if let Some(part) = &self.part {
            note(&without_controls(&format!(
                "warning: {}: {part}",
                self.shown.display()
            )));
        }
    }

    /// Replaces the decoded copy's path in an error with the original path.
    pub(crate) fn rename(&self, mut error: DoctorError) -> DoctorError {
        if let DoctorError::Unsupported { path, .. }
        | DoctorError::Unknown { path, .. }
        | DoctorError::NothingDone { path, .. } = &mut error
            && *path == self.path
        {
            path.clone_from(&self.shown);
        }
        error
    }

    /// Replaces the decoded copy's path in a report with the original path, and prepends the
    /// findings from opening the input.
    pub(crate) fn complete(&self, report: &mut Report) {
        let files = report.findings.iter_mut().map(|finding| &mut finding.file);
        for path in files
            .chain([&mut report.input])
            .filter(|path| **path == self.path)
        {
            path.clone_from(&self.shown);
        }
        let decodings = self.decodings.iter().map(|decoding| match decoding {
            Decoding::CrlfUndone => (Severity::Damage, decoding.to_string()),
            Decoding::Valkey(_) => (
                Severity::Note,
                format!("{decoding}; offsets count in the decompressed data"),
            ),
            _ => (
                Severity::Note,
                format!("{decoding}; decompress it for Redis or Valkey"),
            ),
        });
        let blank_lines = "it has blank lines, which `redis-cli --pipe` takes, but no server in an append-only file";
        let decodings = decodings.chain(
            self.has_blank_lines
                .then(|| (Severity::Note, blank_lines.to_owned())),
        );
        // The reader of commands reports converted line ends itself.
        let is_told = |cause: &Cause| {
            self.kind == InputKind::Aof && matches!(cause, Cause::CrlfToLf | Cause::LfToCrlf)
        };
        let damage = self
            .cause
            .filter(|it| !is_told(it))
            .map(|it| it.to_string());
        let damage = damage.into_iter().chain(self.decoding_error.clone());
        let findings = decodings.chain(damage.map(|found| (Severity::Damage, found)));
        let finding = |expected, (severity, found): (Severity, String)| {
            Finding::damage(&self.shown, 0, expected, format!("that {found}")).rated(severity)
        };
        let part = self
            .part
            .iter()
            .map(|part| without_controls(&part.to_string()));
        let part = part.map(|found| finding("a whole data set", (Severity::Warning, found)));
        let expected = match self.decodings[..] {
            [Decoding::Valkey(_)] => "plain RDB data",
            _ => "the file as the server wrote it",
        };
        let findings = part.chain(findings.map(|it| finding(expected, it)));
        // The counts and the servers' verdicts would be those of wrong values.
        if self.part.as_ref().is_some_and(|part| part.builds_on_others) {
            report.counts_keys = false;
            report.verdicts.clear();
        }
        if self.doubt.is_some() {
            report.keys.suspect += std::mem::take(&mut report.keys.good);
        }
        report.findings.splice(..0, findings);
    }
}

/// Whether a server's file was damaged, as opposed to a file of another kind.
const fn is_damage(cause: Cause) -> bool {
    !matches!(
        cause,
        Cause::Zip | Cause::Tar | Cause::Compressed(_) | Cause::NewerCompression | Cause::Page
    )
}
