//! Every public item of release 0.1.0 is still importable by its old path: this file compiles.

#![allow(unused_imports, reason = "the imports are the check")]

use clap::Parser as _;
use holdfast_doctor::cli::Cli;

#[test]
fn old_and_new_paths_name_the_same_types() {
    let cli = Cli::parse_from(["holdfast-doctor", "check", "no-such-file.rdb"]);
    let error: holdfast_doctor::error::DoctorError =
        holdfast_doctor::run(&cli).expect_err("the file is missing");
    let outcome: holdfast_doctor::cli::Outcome = error.outcome();
    assert_eq!(
        outcome,
        holdfast_doctor::base::outcome::Outcome::NothingDone
    );
}

mod root {
    use holdfast_doctor::run;
}

mod aof {
    use holdfast_doctor::aof::{
        AofRepair, AofSummary, check, kind_of, list_commands, place_of, repair, show_offset,
        summary,
    };
}

mod aof_build {
    use holdfast_doctor::aof::build::{Build, Built};
}

mod aof_doubt {
    use holdfast_doctor::aof::doubt::Doubt;
}

mod aof_item {
    use holdfast_doctor::aof::item::{Fault, FaultKind, Item, item_at};
}

mod aof_layout {
    use holdfast_doctor::aof::layout::{FOLDER_NAME, Layout, ManifestState, Part, Role};
}

mod aof_loader {
    use holdfast_doctor::aof::loader::{Started, start};
}

mod aof_plan {
    use holdfast_doctor::aof::plan::{Dropped, EXEC, Plan, Reason, cut_fault};
}

mod aof_replay {
    use holdfast_doctor::aof::replay::{Ran, Replay};
}

mod aof_salvage {
    use holdfast_doctor::aof::salvage::{
        ImageDamage, Mended, Salvage, Salvaged, Summary, Wish, salvage,
    };
}

mod aof_scan {
    use holdfast_doctor::aof::scan::{Damage, Piece, Scan};
}

mod aof_server {
    use holdfast_doctor::aof::server::{Answers, Question, takes, version_question};
}

mod bound {
    use holdfast_doctor::bound::{BYTES_DEFAULT, Bytes, MemoryBound};
}

mod bytes {
    use holdfast_doctor::bytes::{Counting, FileBytes, used_bytes};
}

mod cli {
    use holdfast_doctor::cli::{Cli, Command, Outcome, run};
}

mod contents {
    use holdfast_doctor::contents::{
        Beside, Consumer, Entry, Field, Group, Item, Key, Pending, Source, Stream, Value,
        ValueBuilder, digest, entries, name_digest,
    };
}

mod convert {
    use holdfast_doctor::convert::{
        Conversion, Converted, Division, json_of, score_text, split, write_key,
    };
}

mod convert_form {
    use holdfast_doctor::convert::form::{Form, FormWriter, Losses, Lost};
}

mod convert_selection {
    use holdfast_doctor::convert::selection::{
        Selection, Type, is_standard_output, slot_range, type_of,
    };
}

mod convert_write_value {
    use holdfast_doctor::convert::write_value::{Loss, native, write};
}

mod diff {
    use holdfast_doctor::diff::{Difference, Keys, diff};
}

mod error {
    use holdfast_doctor::error::DoctorError;
}

mod input {
    use holdfast_doctor::input::{InputKind, place_of, recognise};
}

mod keys {
    use holdfast_doctor::keys::{Expiry, Form, KeyFilter};
}

mod log {
    use holdfast_doctor::log::{
        End, LogSummary, check, check_archive, list_commands, summary, summary_of_archive,
    };
}

mod memory {
    use holdfast_doctor::memory::{
        MemoryReport, Settings, Sum, encoding_of, memory_of, tally, to_csv, to_html, to_text,
    };
}

mod output {
    use holdfast_doctor::output::{OutputFile, folder_of, refuse_existing, sync_folder};
}

mod output_folder {
    use holdfast_doctor::output_folder::OutputFolder;
}

mod payload {
    use holdfast_doctor::payload::{AsImage, Undone, check};
}

mod progress {
    use holdfast_doctor::progress::{Interrupt, Progress};
}

mod rdb {
    use holdfast_doctor::rdb::{
        Kind, Method, RepairPaths, RepairReport, Summary, check, contents, list_keys, repair,
        show_offset, summarise,
    };
}

mod report {
    use holdfast_doctor::report::{
        FINDINGS_MAX, Finding, KeyCounts, KeyName, NAMED_KEYS_MAX, Printable, Report, Severity,
        Trust, characters, printable, suspects_text, unprintable, words_text,
    };
}

mod restore {
    use holdfast_doctor::restore::{
        OnDamage, Origin, Restored, Snapshot, Until, Wish, parse_moment, restore,
    };
}

mod standard {
    use holdfast_doctor::standard::note;
}

mod target {
    use holdfast_doctor::target::{Action, Target, Verdict};
}
