//! Suggests the next commands to run, ready to paste.
//!
//! Each is on its own line, after `run: ` unless it is optional. None of them overwrites anything.
//! `free_path` chooses the paths that they create.

use std::path::Path;

use clap::ValueEnum as _;
use holdfast_files::{FilesError, Names, OnlyPart, RDB_NAME, Rival, locate, unfinished_logs};
use holdfast_formats::parse_i64;

use super::cluster_file;
use super::free_path::{Destination, room_for, unused};
use super::replacement::Place;
use super::server_folder::{AOF, Server};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::output_file::folder_of;
use crate::base::report::{
    Finding, KeyCounts, Report, Severity, printable, shown_path, without_controls,
};
use crate::base::shell::quoted;
use crate::base::target::{Action, Target, Verdict};
use crate::encode::format::Form;
use crate::inputs::aof::layout::Layout;
use crate::inputs::detect::{InputKind, recognise};
use crate::inputs::open::Input;
use crate::inputs::{aof, rdb, shards};

/// The prefix of each suggested command.
pub(super) const RUN: &str = "run: ";

/// The command that imports a rebuilt file into a new data directory.
pub(super) fn after_rebuild(output: &Path) -> String {
    format!(
        "to import it into a new data directory:\n{RUN}{}",
        import(output)
    )
}

/// A directory that has data already would not import the file.
fn import(file: &Path) -> String {
    let (file, folder) = (quoted(file, ""), quoted(&unused(file, ".holdfast"), ""));
    format!("holdfast --import {file} --dir {folder}\n")
}

/// The command that starts a server on the directory that was written for it from `input`.
pub(super) fn start(server: Server, input: &Path, folder: &Path, last_database: u64) -> String {
    let cluster = cluster_file::options_for(folder);
    let (program, folder) = (server.program(), quoted(folder, ""));
    let layout = Layout::of(input).ok().filter(Layout::is_multi_part);
    let own = match layout.filter(|it| it.prefix != AOF.as_bytes()) {
        Some(layout) => format!(", such as the input's `{}`", printable(&layout.prefix)),
        None => String::new(),
    };
    let databases = match last_database < rdb::DATABASES {
        true => String::new(),
        false => format!(" --databases {}", last_database.saturating_add(1)),
    };
    format!(
        "the files have the default names, so a server starts empty with another dbfilename, \
         appenddirname or appendfilename{own}\n\
         to start the server, as the directory's owner:\n{RUN}{program} --dir {folder} --appendonly yes{databases}{cluster}\n"
    )
}

/// A warning if the dump beside the append-only files at `place` may be the current data. Their repair is
/// newer than the dump, and would win without a doubt.
pub(super) fn about_rival_dump(place: &Path) -> String {
    let folder = folder_of(place);
    let dump = folder.join(RDB_NAME);
    match dump.exists().then(|| locate(folder, &Names::default())) {
        Some(Err(FilesError::Ambiguous { reason, .. })) => format!(
            "warning: {} may have the data that you want, so check it too; in its directory, {}\n",
            shown_path(&dump),
            without_controls(&reason)
        ),
        _ => String::new(),
    }
}

/// The command that gets a server running on the repair of `dump`, which `append_only` would override.
pub(super) fn instead_of_dump(append_only: &Path, dump: &Path, output: &Path) -> String {
    format!(
        "do not put it in the input's place: with `appendonly yes`, a server loads {} and ignores the dump. \
         Check which of the two has your data.\n{}",
        shown_path(append_only),
        folder_from(dump, output, RUN)
    )
}

/// The optional command for a server that would ignore the repair of `dump`.
pub(super) fn if_append_only(dump: &Path, output: &Path) -> String {
    format!(
        "warning: with `appendonly yes`, a server ignores a dump, starts empty and overwrites it. In that case,\n{}",
        folder_from(dump, output, "  ")
    )
}

/// The command, after `prefix`, that writes a server's directory from the repair of `dump`.
fn folder_from(dump: &Path, output: &Path, prefix: &str) -> String {
    let server = Server::of_file(output).or_else(|| Server::of_file(dump));
    let to = Destination::near(output, 2 * room_for(output));
    format!(
        "{}to write a directory that the server can start from, with or without appendonly (--for also takes other versions):\n\
         {prefix}{}{}",
        to.note,
        to.setup,
        convert_for(server.unwrap_or(Server::Redis7_0), &quoted(output, ""), &to)
    )
}

/// The command that writes a directory for `server` from the quoted `input`.
pub(super) fn convert_for(server: Server, input: &str, to: &Destination) -> String {
    let (server, output) = (server_option(server), to.path(".server"));
    format!("holdfast-doctor convert {input}{server} --output {output}\n")
}

pub(super) fn server_option(server: Server) -> String {
    let server = server.to_possible_value().expect("every server has a name");
    format!(" --for {}", server.get_name())
}

/// The optional command that gets a server running on an intact RDB file or append-only file.
pub(super) fn after_intact(input: &Input, report: &Report) -> Result<String, DoctorError> {
    if input.part.is_some() {
        return Ok(String::new());
    }
    let mut image = input.path.clone();
    if input.kind.is_append_only() {
        let layout = Layout::of(&input.path)?;
        image = layout
            .believed()
            .first()
            .map_or(image, |part| layout.path(part));
    }
    if let Some(shard) = shards::one_of_several(&image) {
        return Ok(format!(
            "this file has only the keys of shard {shard}. To restore that shard or all shards, \
             follow docs/runbooks/lost-shard.md\n"
        ));
    }
    let [own, saved] = holdfast_files::leading_fields(&image, [b"hf-format", b"ctime"]);
    let path = quoted(&input.shown, "");
    let server = Server::of_file(&image).filter(|_| own.is_none());
    let Some(server) = server else {
        let refuses = |it: &Verdict| {
            it.target == Target::Holdfast && matches!(it.action, Action::Refuses { .. })
        };
        if report.verdicts.iter().any(refuses) {
            return Ok("Holdfast does not start from it as it is, for the reason above; `convert --for SERVER` prepares it for another server\n".to_owned());
        }
        return Ok(format!(
            "to start Holdfast from this file (`convert --for SERVER` prepares it for another server):\n  \
             {}",
            import(&input.shown)
        ));
    };
    let mut text = String::new();
    let has_expired = |it: &Verdict| matches!(it.action, Action::Loads { expired: 1.., .. });
    if let Some(saved) = saved.and_then(|text| parse_i64(&text))
        && !input.kind.is_append_only()
        && report.verdicts.iter().any(has_expired)
    {
        let age = (now_ms() / 1000).saturating_sub(saved).max(0);
        text += &format!(
            "with --shift-ttls {age}s, `convert` gives each key the TTL that it had when it was saved\n"
        );
    }
    let place = Place::of(input)?;
    if let Some(other) = place.append_only_beside() {
        text += &format!(
            "warning: {} is a sign of `appendonly yes`. With that setting, a server ignores this dump and later overwrites it\n",
            shown_path(&other)
        );
    }
    // The directory has the data twice: as a dump, and as the base of an append-only file.
    let to = Destination::near(&input.shown, 2 * place.room());
    let (setup, convert) = (&to.setup, convert_for(server, &path, &to));
    text += &to.note;
    Ok(format!(
        "{text}to write a directory that the server can start from, with or without appendonly \
         (--for also takes other versions):\n  \
         {setup}{convert}"
    ))
}

/// The command that checks the whole data set, if the input is only one of its files.
pub(super) fn with_whole(input: &Path) -> Option<String> {
    let (part, file) = (OnlyPart::of(input)?, shown_path(input));
    Some(match part.folder {
        Some(folder) => format!(
            "{file} is only a part of the data, so do not start a server from it or its output. \
             For the whole directory:\n{RUN}holdfast-doctor check {}\n",
            quoted(&folder, "")
        ),
        None => format!(
            "by its name, {file} is only a part of the data. If it had a base file, keys are missing and \
             values may be wrong. For the whole directory that it came from:\n  holdfast-doctor check DIRECTORY\n"
        ),
    })
}

/// A warning for each unused data set of a server's directory that may be the better one.
pub(super) fn with_rivals(input: &Path) -> String {
    if !input.is_dir() || !recognise(input).is_ok_and(|kind| !kind.is_of_log()) {
        return String::new();
    }
    let warning = |rival: &Rival| {
        format!(
            "warning: {}. To look at it:\n  holdfast-doctor check {}\n",
            without_controls(&rival.to_string()),
            quoted(rival.path(), "")
        )
    };
    let rivals = Rival::all_in(input, &Names::default());
    let unfinished = unfinished_logs(input).map(|file| {
        format!(
            "warning: {} is not used, but has writes from while the server was turning appendonly on, \
             which the other files may lack. To list them:\n  holdfast-doctor inspect {} --commands\n",
            shown_path(&file),
            quoted(&file, "")
        )
    });
    rivals.iter().map(warning).chain(unfinished).collect()
}

/// The commands that separate two concatenated RDB files, if the report names such.
pub(super) fn with_second_image(input: &Input, report: &Report) -> Option<String> {
    let at = rdb::second_image_at(report).filter(|_| !input.is_copy())?;
    let to = Destination::near(&input.shown, 2 * room_for(&input.path));
    let [first, second, merged] = [".1", ".2", ".merged"].map(|ending| to.path(ending));
    let (path, Destination { note, setup, .. }) = (quoted(&input.shown, ""), &to);
    Some(format!(
        "{note}to keep the keys of both files:\n\
         {RUN}{setup}(set -C; head -c {at} {path} > {first} && tail -c +{} {path} > {second})\n\
         {RUN}holdfast-doctor merge {first} {second} --output {merged}{}\n",
        at + 1,
        form_option(Server::of_file(&input.path).map(Server::form))
    ))
}

pub(super) fn form_option(form: Option<Form>) -> String {
    let form = form.and_then(|form| form.to_possible_value());
    form.map_or_else(String::new, |form| format!(" --to {}", form.get_name()))
}

/// The command that repairs a damaged input.
pub(super) fn after_check(input: &Input, report: &Report) -> Result<String, DoctorError> {
    let (path, kind) = (input.shown.as_path(), input.kind);
    // A finding without a range is about commands that no known one resembles, or about arguments.
    let is_likely_new = |it: &Finding| it.severity == Severity::Unknown && it.end.is_none();
    if kind.is_append_only() && report.findings.iter().any(is_likely_new) {
        return Ok("`repair` keeps the unknown commands; only if they are damage, add --past-damage, which drops those of unknown names\n".to_owned());
    }
    if input.part.as_ref().is_some_and(|it| it.folder.is_some()) {
        return Ok(String::new());
    }
    if kind == InputKind::Empty {
        return Ok("nothing can be recovered from it; restore a backup\n".to_owned());
    }
    if let Some(text) = with_second_image(input, report) {
        return Ok(text);
    }
    let is_aof = kind.is_append_only();
    let option = if is_aof { " --past-damage" } else { "" };
    // Holdfast's own files are rebuilt as an RDB file.
    let is_of_kind = is_aof || matches!(kind, InputKind::Rdb | InputKind::RdbWithoutHeader);
    let ending = if is_of_kind { ".repaired" } else { ".rdb" };
    if is_of_kind && !is_aof && report.keys.good == 0 && report.keys.suspect > 0 {
        return Ok(with_suspects(input, None, None));
    }
    let to = match is_of_kind {
        true => Place::of(input).map(|it| Destination::near(it.stem(), it.room()))?,
        false => Destination::near(path, room_for(path)),
    };
    let data = match is_aof && path.is_dir() {
        true => aof::place_of(path)?,
        false => path.to_path_buf(),
    };
    let (input, output, setup) = (quoted(&data, ""), to.path(ending), &to.setup);
    let mut text = to.note.clone();
    if report.has(Severity::Unsupported) {
        text += "a repair keeps what is unsupported as it is\n";
    }
    text += "to write the recoverable data to a new path:\n";
    if is_aof {
        text += "(without --past-damage, everything after the first damage is omitted; with --suspects PATH,\nkeys whose values may be wrong are written there instead)\n";
    }
    text += &format!("{RUN}{setup}holdfast-doctor repair {input} --output {output}{option}");
    // An AOF's suspect keys stay in the main output, because most of them are intact.
    if is_of_kind && !is_aof {
        text += &format!(" --suspects {}", to.path(".suspects"));
    }
    text += "\n";
    Ok(text)
}

/// The command that writes a loadable file of keys that are all suspect, and its risk.
pub(super) fn with_suspects(input: &Input, output: Option<&Path>, form: Option<Form>) -> String {
    let to = Destination::near(&input.shown, room_for(&input.path));
    let (output, note, setup) = match output {
        Some(output) => (quoted(output, ""), "", ""),
        None => (to.path(".repaired"), &*to.note, &*to.setup),
    };
    let (input, form) = (quoted(&input.shown, ""), form_option(form));
    format!(
        "{note}every key is suspect. Most are probably right. The risk is that some names, values or TTLs are wrong,\n\
         and nothing shows which, so prefer a backup. To write a loadable file with all of them anyway:\n\
         {RUN}{setup}holdfast-doctor repair {input} --output {output} --keep-suspects{form}\n"
    )
}

/// Like `Place::put` for a repair with losses, unless the output has less than half of the input's
/// keys or bytes. `usable` counts the output's keys that are worth having.
pub(super) fn after_loss(
    place: &Place,
    output: &Path,
    keys: KeyCounts,
    usable: u64,
) -> Result<String, DoctorError> {
    let known = (keys.good + keys.suspect).saturating_add(keys.lost);
    let (had, zeros) = data_and_zeros(&place.layout)?;
    let (has, _) = data_and_zeros(&Layout::of(output)?)?;
    let little = if usable == 0 && known > 0 {
        "no good key".to_owned()
    } else if usable * 2 < known {
        format!("only {usable} of {known} keys")
    } else if has * 2 < had || has == 0 {
        format!("only {has} of the input's {} bytes", had + zeros)
    } else if has * 2 < had + zeros {
        return Ok(format!(
            "the input has {had} bytes of data and ends in {zeros} zeros; a crash can leave those, \
             but if they replaced data, prefer a backup\n{}",
            place.put(output)
        ));
    } else {
        return Ok(place.put(output));
    };
    Ok(format!(
        "the output has {little}, so do not replace the input with it; \
         see above for what is omitted or suspect, or restore a backup\n"
    ))
}

/// The sizes of the data in the files of a data set, and of the zeros at their ends.
fn data_and_zeros(layout: &Layout) -> Result<(u64, u64), DoctorError> {
    let (mut data, mut zeros) = (0, 0);
    for part in layout.believed() {
        if part.bytes.is_some() {
            let bytes = FileBytes::open(&layout.path(part))?;
            let end = bytes.iter().rev().take_while(|byte| **byte == 0).count();
            data += (bytes.len() - end) as u64;
            zeros += end as u64;
        }
    }
    Ok((data, zeros))
}
