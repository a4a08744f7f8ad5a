//! Lost and suspect data shows in the reports and in the exit status.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Output;

use holdfast_formats::rdb::{Compression, DumpWriter, KeyAttributes, RdbWriter};

use crate::program::doctor;

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// An RDB file of strings in one database. `names` may contain duplicates.
fn image(names: &[&str]) -> Vec<u8> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    for (number, name) in names.iter().enumerate() {
        // Selecting a database again is odd, and allowed.
        writer.select_db(0).expect("memory");
        let mut value = writer
            .key(name.as_bytes(), KeyAttributes::default())
            .expect("memory");
        value
            .string(format!("value {number}").as_bytes())
            .expect("memory");
        value.finish();
    }
    writer.finish().expect("memory")
}

fn command(words: &[&str]) -> String {
    let word = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
    format!(
        "*{}\r\n{}",
        words.len(),
        words.iter().map(word).collect::<String>()
    )
}

/// Writes a multi-part AOF: a base with the keys a to e, and an incremental file.
fn append_only(folder: &Path) {
    let files = folder.join("appendonlydir");
    fs::create_dir(&files).expect("a folder");
    let manifest = "file a.2.base.rdb seq 2 type b\nfile a.2.incr.aof seq 2 type i\n";
    fs::write(files.join("a.manifest"), manifest).expect("a file");
    fs::write(
        files.join("a.2.base.rdb"),
        image(&["a", "b", "c", "d", "e"]),
    )
    .expect("a file");
    let commands = [
        &["SELECT", "0"][..],
        &["APPEND", "a", "!"],
        &["SET", "f", "1"],
    ];
    let commands: String = commands.iter().map(|words| command(words)).collect();
    fs::write(files.join("a.2.incr.aof"), commands).expect("a file");
}

#[test]
fn inspect_reports_aof_damage_and_exits_with_1() {
    let folder = tempfile::tempdir().expect("a folder");
    append_only(folder.path());
    let summed_up = || {
        let output = doctor(&["inspect", "."], folder.path());
        (output.status.code(), text(&output))
    };
    let whole = summed_up();
    assert_eq!(whole.0, Some(0), "{}", whole.1);
    assert!(!whole.1.contains("damaged"), "{}", whole.1);

    let increments = folder.path().join("appendonlydir/a.2.incr.aof");
    let commands = fs::read_to_string(&increments).expect("a file");
    fs::write(&increments, commands.replacen("$6", "$7", 1)).expect("a file");
    for damage in ["a changed byte", "no base"] {
        if damage == "no base" {
            fs::write(&increments, &commands).expect("a file");
            fs::remove_file(folder.path().join("appendonlydir/a.2.base.rdb")).expect("a file");
        }
        let (status, said) = summed_up();
        assert_eq!(status, Some(1), "{damage}: {said}");
        assert!(said.contains("1 damaged ranges"), "{damage}: {said}");
    }
}

#[test]
fn convert_rejects_an_empty_or_unlisted_base() {
    for damage in ["an empty base", "a base that no line names"] {
        let folder = tempfile::tempdir().expect("a folder");
        append_only(folder.path());
        let files = folder.path().join("appendonlydir");
        match damage {
            "an empty base" => fs::write(files.join("a.2.base.rdb"), b"").expect("a file"),
            _ => {
                let line = "file a.2.incr.aof seq 2 type i\n";
                fs::write(files.join("a.manifest"), line).expect("a file");
            }
        }
        let converted = doctor(
            &["convert", ".", "--to", "json", "--output", "x"],
            folder.path(),
        );
        assert_eq!(converted.status.code(), Some(4), "{damage}: {converted:?}");
        assert!(!folder.path().join("x").exists(), "{damage}");
    }
}

#[test]
fn keys_that_depend_on_a_lost_base_are_suspect() {
    let folder = tempfile::tempdir().expect("a folder");
    append_only(folder.path());
    fs::write(folder.path().join("appendonlydir/a.2.base.rdb"), b"").expect("a file");
    let repaired = doctor(&["repair", "."], folder.path());
    let said = text(&repaired);
    assert!(said.contains("keys: 1 good, 1 suspect"), "{said}");
    assert!(said.contains("suspect: key a of database 0"), "{said}");
}

#[test]
fn an_empty_first_aof_base_is_valid() {
    let folder = tempfile::tempdir().expect("a folder");
    let manifest = "file a.1.base.aof seq 1 type b\nfile a.1.incr.aof seq 1 type i\n";
    fs::write(folder.path().join("a.manifest"), manifest).expect("a file");
    fs::write(folder.path().join("a.1.base.aof"), b"").expect("a file");
    fs::write(
        folder.path().join("a.1.incr.aof"),
        command(&["SET", "a", "1"]),
    )
    .expect("a file");
    // Users of redis-check-aof pass the manifest's path.
    let checked = doctor(&["check", "a.manifest"], folder.path());
    assert_eq!(checked.status.code(), Some(0), "{checked:?}");
}

#[test]
fn duplicate_keys_and_repeated_selectdb_make_no_key_suspect() {
    let folder = tempfile::tempdir().expect("a folder");
    let names = ["a", "b", "c", "b", "d"];
    fs::write(folder.path().join("in.rdb"), image(&names)).expect("a file");
    let repaired = doctor(&["repair", "in.rdb", "--output", "out.rdb"], folder.path());
    let said = text(&repaired);
    assert!(said.contains("keys: 4 good, 0 suspect, 0 lost"), "{said}");
    let checked = doctor(&["check", "out.rdb"], folder.path());
    assert_eq!(checked.status.code(), Some(0), "{checked:?}");
}

#[test]
fn repair_restores_a_damaged_dump_payload_exactly() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut writer = DumpWriter::new(Compression::None);
    let value = b"a value that is long enough to be damaged";
    writer.value().string(value).expect("memory");
    let payload = writer.finish();
    let mut damaged = payload.clone();
    damaged[9] ^= 0x21;
    fs::write(folder.path().join("in"), damaged).expect("a file");
    let checked = doctor(&["check", "in"], folder.path());
    assert_eq!(checked.status.code(), Some(1), "{checked:?}");
    let repaired = doctor(&["repair", "in", "--output", "out"], folder.path());
    assert_eq!(repaired.status.code(), Some(0), "{repaired:?}");
    let found = fs::read(folder.path().join("out")).expect("it was written");
    assert_eq!(found, payload);
}

#[test]
fn truncation_reports_an_unknown_number_of_lost_keys() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut bytes = image(&["a", "b", "c", "d", "e", "f", "g", "h"]);
    bytes.truncate(bytes.len() - 30);
    fs::write(folder.path().join("in.rdb"), bytes).expect("a file");
    let repaired = doctor(&["repair", "in.rdb"], folder.path());
    assert_eq!(repaired.status.code(), Some(1), "{repaired:?}");
    assert!(
        text(&repaired).contains("the number of lost keys is unknown"),
        "{repaired:?}"
    );
}

#[test]
fn options_that_do_not_fit_the_input_are_wrong_usage() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("in.rdb"), image(&["a"])).expect("a file");
    for options in [
        &["--past-damage"][..],
        &["--before-flush"],
        &["--until", "5"],
    ] {
        let arguments = [&["repair", "in.rdb"], options].concat();
        let refused = doctor(&arguments, folder.path());
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    }
}

#[test]
fn repair_keeps_the_owner_and_permissions_of_the_input() {
    let folder = tempfile::tempdir().expect("a folder");
    append_only(folder.path());
    let files = folder.path().join("appendonlydir");
    fs::write(files.join("a.manifest"), b"").expect("a file");
    let private = |path: &Path, mode| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("it is ours");
    };
    private(&files.join("a.2.incr.aof"), 0o640);
    private(&files, 0o750);
    let repaired = doctor(&["repair", ".", "--output", "repaired"], folder.path());
    assert_eq!(repaired.status.code(), Some(1), "{repaired:?}");
    for name in ["", "a.2.incr.aof"] {
        let model = files.join(name).metadata().expect("it is there");
        let found = folder.path().join("repaired").join(name);
        let found = found.metadata().expect("it was written");
        assert_eq!(found.mode(), model.mode(), "{name:?}");
        assert_eq!((found.uid(), found.gid()), (model.uid(), model.gid()));
    }
}

#[test]
fn an_empty_rdb_file_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("dump.rdb"), "").expect("a file");
    for command in [
        &["convert", "dump.rdb", "--output", "out.rdb"][..],
        &["memory", "dump.rdb"],
        &["repair", "dump.rdb"],
    ] {
        let answer = doctor(command, folder.path());
        assert_eq!(answer.status.code(), Some(4), "{command:?}: {answer:?}");
    }
    assert!(!folder.path().join("out.rdb").exists());
}

#[test]
fn one_file_for_two_outputs_is_wrong_usage() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("dump.rdb"), image(&["a", "b"])).expect("a file");
    let arguments = ["repair", "dump.rdb", "--output", "x", "--suspects", "x"];
    let answer = doctor(&arguments, folder.path());
    assert_eq!(answer.status.code(), Some(2), "{answer:?}");
    assert!(!folder.path().join("x").exists());
}

#[test]
fn control_characters_in_file_names_are_escaped() {
    let folder = tempfile::tempdir().expect("a folder");
    let name = "a\nrun: touch harmed\n\u{1b}[2J.rdb";
    let mut bytes = image(&["a", "b"]);
    bytes.truncate(bytes.len() - 12);
    fs::write(folder.path().join(name), bytes).expect("a file");
    for command in ["check", "repair", "inspect", "convert"] {
        let output = ["--output", "out"];
        let options = if command == "convert" {
            &output[..]
        } else {
            &[]
        };
        let answer = doctor(&[&[command, name], options].concat(), folder.path());
        let said = [answer.stdout, answer.stderr].concat();
        let said = String::from_utf8_lossy(&said).into_owned();
        assert!(!said.contains("\nrun: touch"), "{said}");
        assert!(!said.contains('\u{1b}'), "{said}");
    }
}

#[test]
fn an_unrelated_directory_is_unsupported() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("notes.txt"), "text").expect("a file");
    let answer = doctor(&["check", "."], folder.path());
    assert_eq!(answer.status.code(), Some(3), "{answer:?}");
    let said = String::from_utf8_lossy(&answer.stderr).into_owned();
    assert!(said.contains("contains no RDB file"), "{said}");
}
