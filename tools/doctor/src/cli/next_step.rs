//! Suggests the next commands to run, ready to paste.
//!
//! Each is on its own line after `run: `. None of them deletes or overwrites anything.

use std::path::Path;

use crate::base::error::DoctorError;
use clap::ValueEnum as _;

use crate::base::report::{Report, Severity};
use crate::base::shell::quoted;
use crate::encode::format::Form;
use crate::inputs::aof;
use crate::inputs::detect::InputKind;
use crate::inputs::open::Input;

/// The prefix of each suggested command.
const RUN: &str = "run: ";

/// The command that imports a rebuilt file into a new data directory.
pub(super) fn after_rebuild(output: &Path) -> String {
    let output = quoted(output, "");
    format!(
        "to import it into a new data directory:\n{RUN}holdfast --import {output} --dir NEW-DIRECTORY\n"
    )
}

/// The command that repairs a damaged input.
pub(super) fn after_check(input: &Input, report: &Report) -> Result<String, DoctorError> {
    let (path, kind) = (input.shown.as_path(), input.kind);
    if report.has(Severity::Unsupported) {
        return Ok("it also has parts that this version of the doctor does not understand; keep it as it is\n".to_owned());
    }
    if kind == InputKind::Empty {
        return Ok("nothing can be recovered from it; restore a backup\n".to_owned());
    }
    let is_aof = kind.is_append_only();
    let (place, option) = match is_aof {
        true if input.is_copy() => (path.to_path_buf(), " --past-damage"),
        true => (aof::place_of(path)?, " --past-damage"),
        false => (path.to_path_buf(), ""),
    };
    // Holdfast's own files are rebuilt as an RDB file.
    let is_of_kind = is_aof || matches!(kind, InputKind::Rdb | InputKind::RdbWithoutHeader);
    let ending = if is_of_kind { ".repaired" } else { ".rdb" };
    if is_of_kind && !is_aof && report.keys.good == 0 && report.keys.suspect > 0 {
        return Ok(with_suspects(path, None, None));
    }
    let (input, output) = (quoted(&place, ""), quoted(&place, ending));
    let mut text = String::from("to write the recoverable data to a new path:\n");
    text += &format!("{RUN}holdfast-doctor repair {input} --output {output}{option}");
    // An AOF's suspect keys stay in the main output, because most of them are intact.
    if is_of_kind && !is_aof {
        text += &format!(" --suspects {}", quoted(&place, ".suspects"));
    }
    text += "\n";
    if is_aof {
        text += "(without --past-damage, everything after the first damage is omitted; with --suspects PATH,\nkeys whose values may be wrong are written there instead)\n";
    }
    Ok(text)
}

/// The command that writes a loadable file of keys that are all suspect, and its risk.
pub(super) fn with_suspects(place: &Path, output: Option<&Path>, form: Option<Form>) -> String {
    let input = quoted(place, "");
    let output = output.map_or_else(|| quoted(place, ".repaired"), |output| quoted(output, ""));
    let form = form.and_then(|form| form.to_possible_value());
    let form = form.map_or_else(String::new, |form| format!(" --to {}", form.get_name()));
    format!(
        "every key is suspect. Most are probably right. The risk is that some names, values or TTLs are wrong,\n\
         and nothing shows which, so prefer a backup. To write a loadable file with all of them anyway:\n\
         {RUN}holdfast-doctor repair {input} --output {output} --keep-suspects{form}\n"
    )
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
