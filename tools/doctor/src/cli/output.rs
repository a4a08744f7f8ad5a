//! Sends a result to standard output, and chooses the format of a file by its name.

use std::io::{BufWriter, Write, stdout};
use std::path::Path;

use crate::base::error::DoctorError;
use crate::base::report::shown_path;
use crate::base::stdio::{OUTPUT, has_reader_gone, note};
use crate::base::text_options::TextOptions;
use crate::encode::format::Form;
use crate::model::json_text::TextLines;

/// Calls `write` with standard output, and flushes it. Returns `None` if its reader has gone.
/// `json_lines` is given if that is what it writes.
pub(super) fn stream<T>(
    json_lines: Option<TextOptions>,
    write: impl FnOnce(&mut dyn Write) -> Result<T, DoctorError>,
) -> Result<Option<T>, DoctorError> {
    let out = BufWriter::new(stdout().lock());
    let mut out: Box<dyn Write> = match json_lines.is_some_and(|it| !it.raw) {
        true => Box::new(TextLines::new(out)),
        false => Box::new(out),
    };
    let written = write(&mut out).and_then(|result| {
        let flushed = out.flush();
        flushed.map_err(DoctorError::io("write to", OUTPUT.as_ref()))?;
        Ok(result)
    });
    match written {
        Err(error) if has_reader_gone(&error) => Ok(None),
        written => written.map(Some),
    }
}

/// The format for keys: that of `--to`, or else of the name. `rdb` is the default, and the version for `.rdb`.
pub(super) fn form_for(output: &Path, to: Option<Form>, rdb: Form) -> Result<Form, DoctorError> {
    let forms = [rdb, Form::Aof, Form::Resp, Form::Json, Form::Csv];
    choose(output, ("--to", to), &forms, Form::ending)
}

/// The format that a flag gives, or else the one of `formats` that the name promises, or else the first.
pub(super) fn choose<F: Copy>(
    output: &Path,
    (flag, given): (&str, Option<F>),
    formats: &[F],
    ending: impl Fn(F) -> &'static str,
) -> Result<F, DoctorError> {
    let (Some(named), shown) = (promised(output), shown_path(output)) else {
        return Ok(given.unwrap_or(formats[0]));
    };
    let Some(given) = given else {
        let format = formats.iter().copied().find(|it| ending(*it) == named);
        return format.ok_or_else(|| {
            DoctorError::Usage(format!(
                "{shown}: this command cannot write the format that this name promises; choose another name, or give {flag}"
            ))
        });
    };
    if !fits(output, ending(given)) {
        let format = ending(given).to_ascii_uppercase();
        note(&format!(
            "warning: {shown} is written as {format}, despite its name, as {flag} says"
        ));
    }
    Ok(given)
}

/// Whether a name promises no other format than that with this `ending`.
pub(super) fn fits(output: &Path, ending: &str) -> bool {
    let is_commands = |ending| matches!(ending, "aof" | "resp");
    promised(output)
        .is_none_or(|named| named == ending || is_commands(named) && is_commands(ending))
}

/// The usual ending of the format that a name promises.
pub(super) fn promised(path: &Path) -> Option<&'static str> {
    const ENDINGS: [&str; 17] = [
        "rdb", "aof", "resp", "json", "csv", "html", "tsv", "xls", "xlsx", "xml", "pdf", "gz",
        "zst", "xz", "bz2", "zip", "parquet",
    ];
    match path.extension()?.to_ascii_lowercase().to_str()? {
        "jsonl" | "ndjson" => Some("json"),
        "htm" => Some("html"),
        other => ENDINGS.into_iter().find(|it| *it == other),
    }
}
