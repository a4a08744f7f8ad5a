//! Suggests the next commands to run, ready to paste.
//!
//! Each is on its own line after `run: `. None of them deletes or overwrites anything.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use crate::base::error::DoctorError;
use crate::inputs::aof;
use crate::inputs::detect::InputKind;
use crate::inputs::rdb::{RepairPaths, RepairReport};

/// What stands before a command.
const RUN: &str = "run: ";

/// The command that takes a rebuilt file into a new data directory.
pub(super) fn after_rebuild(output: &Path) -> String {
    let output = quoted(output, "");
    format!(
        "to import it into a new data directory:\n{RUN}holdfast --import {output} --dir NEW-DIRECTORY\n"
    )
}

/// The command that repairs a damaged input.
pub(super) fn after_check(path: &Path, kind: InputKind) -> Result<String, DoctorError> {
    if kind == InputKind::Empty {
        return Ok("nothing can be recovered from it; restore a backup\n".to_owned());
    }
    let is_aof = kind.is_append_only();
    let (place, option) = match is_aof {
        true => (aof::place_of(path)?, " --past-damage"),
        false => (path.to_path_buf(), ""),
    };
    // Holdfast's own files are rebuilt as an RDB file.
    let is_of_kind = is_aof || matches!(kind, InputKind::Rdb | InputKind::RdbWithoutHeader);
    let ending = if is_of_kind { ".repaired" } else { ".rdb" };
    let (input, output) = (quoted(&place, ""), quoted(&place, ending));
    let mut text = String::from("to write the recoverable data to a new path:\n");
    text += &format!("{RUN}holdfast-doctor repair {input} --output {output}{option}");
    // Suspects of an append-only file stay among the others, as most of them are whole.
    if is_of_kind && !is_aof {
        text += &format!(" --suspects {}", quoted(&place, ".suspects"));
    }
    text += "\n";
    if is_aof {
        text += "(without --past-damage, everything after the first damage is omitted; with --suspects PATH,\nkeys whose values may be wrong are written there instead)\n";
    }
    Ok(text)
}

/// The same of an RDB file, if there is anything better than what is there.
pub(super) fn after_rdb_repair(place: &Path, report: &RepairReport, paths: &RepairPaths) -> String {
    let keys = report.report.keys;
    match (&paths.output, &paths.suspects) {
        (Some(output), _) if keys.good > 0 => after_repair(place, output),
        (Some(_), Some(suspects)) if keys.suspect > 0 => {
            let inspected = quoted(suspects, "");
            format!(
                "all keys are suspect, so only the suspects were written; to list them:\n{RUN}holdfast-doctor inspect {inspected} --keys\nif you decide to use them:\n{}",
                after_repair(place, suspects)
            )
        }
        (Some(_), _) if keys.suspect > 0 => {
            "all keys are suspect, so nothing was written; --suspects PATH saves them\n".to_owned()
        }
        _ => String::new(),
    }
}

/// The commands that put a repaired file or folder in its place, with the server stopped.
pub(super) fn after_repair(place: &Path, output: &Path) -> String {
    let input = quoted(place, "");
    let kept = quoted(place, ".damaged");
    let output = quoted(output, "");
    format!(
        "to put it in place, stop the server first:\n{RUN}mv -n {input} {kept}\n{RUN}mv -n {output} {input}\n"
    )
}

/// A path with an ending as a shell takes it.
fn quoted(path: &Path, ending: &str) -> String {
    let bytes = path.as_os_str().as_bytes();
    let slashes = bytes.iter().rev().take_while(|byte| **byte == b'/').count();
    let mut bytes = bytes[..bytes.len() - slashes].to_vec();
    bytes.extend(ending.bytes());
    // What begins with a dash would be taken for an option.
    if bytes.starts_with(b"-") {
        bytes.splice(..0, *b"./");
    }
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    match String::from_utf8(bytes) {
        Ok(text) if text.bytes().all(|byte| is_plain(&byte)) => text,
        Ok(text) if !text.contains(char::is_control) => {
            format!("'{}'", text.replace('\'', "'\\''"))
        }
        // Names that a terminal cannot show, in the way that all larger shells read.
        other => {
            let bytes =
                other.map_or_else(std::string::FromUtf8Error::into_bytes, String::into_bytes);
            let shown = |byte: &u8| match is_plain(byte) {
                true => char::from(*byte).to_string(),
                false => format!("\\{byte:03o}"),
            };
            format!("$'{}'", bytes.iter().map(shown).collect::<String>())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::*;

    #[test]
    fn commands_are_safe_for_a_shell() {
        for (path, want) in [
            ("/var/lib/dump.rdb", "/var/lib/dump.rdb.x"),
            ("dir/", "dir.x"),
            ("my file", "'my file.x'"),
            ("it's", "'it'\\''s.x'"),
            ("a;b", "'a;b.x'"),
            ("-a", "./-a.x"),
            ("new\nline", "$'new\\012line.x'"),
        ] {
            assert_eq!(quoted(path.as_ref(), ".x"), want);
        }
        let odd = Path::new(OsStr::from_bytes(b"caf\xe9'"));
        assert_eq!(quoted(odd, ""), "$'caf\\351\\047'");
    }
}
