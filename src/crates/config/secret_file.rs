//! Reads a secret from a file of its own, for directives such as `requirepass-file`. A file that could be misread is refused,
//! because the mistake would show only as failed logins.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use holdfast_net::without_byte_order_marks;

use crate::options::{self, Definition};

/// Turns the name of a secret option into that of the directive which names its file.
pub(super) const SUFFIX: &str = "-file";

/// A longer file is not a secret, and may be endless.
const BYTES_MAX: usize = 64 << 10;

/// The secret option whose file this directive names.
pub(super) fn option_of(directive: &str) -> Option<&'static Definition> {
    let (_, definition) = options::find(directive.strip_suffix(SUFFIX)?.as_bytes())?;
    definition.is_secret().then_some(definition)
}

/// The secret in a file. The doctor's password files follow the same rules.
///
/// # Errors
/// What is wrong with the file. It omits the path, which may be the secret itself, given by mistake.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read the file: {error}"))?;
    if bytes.len() > BYTES_MAX {
        return Err(format!("the file is longer than {BYTES_MAX} bytes"));
    }
    let secret = only_line(&bytes).map_err(|problem| format!("the file {problem}"))?;
    Ok(secret.into())
}

fn only_line(bytes: &[u8]) -> Result<&str, &'static str> {
    const NOT_TEXT: &str = "is not plain UTF-8 text; save it as UTF-8, or encode it in base64";
    let text = str::from_utf8(without_byte_order_marks(bytes)).map_err(|_| NOT_TEXT)?;
    if text.contains(|it: char| it.is_control() && !it.is_whitespace()) {
        return Err(NOT_TEXT);
    }
    let lines = text.split(['\r', '\n']);
    let mut lines = lines.filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next()) {
        (None, _) => Err("is empty"),
        (Some(_), Some(_)) => Err("has several lines; it must hold only the secret"),
        (Some(line), None) if line.trim() != line => {
            Err("has a space before or after the secret; remove it")
        }
        (Some(line), None) => Ok(line),
    }
}
