//! Backups in a directory, through the program. `tests/recovery/backup` has S3 and running clusters.

mod takeover;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::doctor;
use crate::world::{Dice, World};

const SEED: u64 = 0x5eed;
/// Enough for several snapshots.
const BATCHES: u64 = 130;
const SMALL_CHUNKS: [&str; 2] = ["--chunk-bytes", "2000"];

struct Scene(TempDir);

impl Scene {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn node(&self, name: &str, batches: u64) -> World {
        World::live(&self.path(name), SEED, batches)
    }

    /// Runs the doctor, expects the exit status, and returns all that it printed.
    fn run(&self, arguments: &[&str], status: i32) -> String {
        let output = doctor(arguments, self.0.path());
        assert_eq!(
            output.status.code(),
            Some(status),
            "{arguments:?}: {output:?}"
        );
        String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
    }

    fn json(&self, arguments: &[&str], status: i32) -> Value {
        let text = self.run(&[arguments, &["--json"]].concat(), status);
        serde_json::from_str(&text).expect("JSON")
    }

    fn backup(&self, node: &str, options: &[&str]) -> Value {
        let (data, archive) = (format!("{node}/data"), format!("{node}/archive"));
        let arguments = ["backup", &data, "--archive", &archive, "--to", "backup"];
        // The world's log is years old.
        let keep = ["--keep", "100y"];
        let keep = if options.contains(&"--keep") {
            &[][..]
        } else {
            &keep
        };
        self.json(&[&arguments, keep, options].concat(), 0)
    }

    fn refusal(&self, node: &str) -> String {
        let before = self.objects();
        let text = self.run(&["backup", &format!("{node}/data"), "--to", "backup"], 4);
        assert_eq!(self.objects(), before);
        text
    }

    fn objects(&self) -> Vec<PathBuf> {
        let list = |folder| fs::read_dir(self.path(folder)).into_iter().flatten();
        let entries = ["backup", "backup/bases", "backup/log"]
            .into_iter()
            .flat_map(list);
        let paths = entries.map(|entry| entry.expect("an entry").path());
        let mut files: Vec<_> = paths.filter(|path| path.is_file()).collect();
        files.sort();
        files
    }

    /// The first and last index of each range that `check` states.
    fn ranges(&self, status: i32) -> Vec<(u64, u64)> {
        let report = self.json(&["check", "backup"], status);
        let index = |moment: &Value| moment["index"].as_u64().expect("an index");
        let ranges = report["restorable"]["ranges"]
            .as_array()
            .expect("ranges")
            .iter();
        ranges
            .map(|range| (index(&range["earliest"]), index(&range["latest"])))
            .collect()
    }

    fn assert_restores(&self, world: &World, index: u64) {
        let restored = self.json(&["restore", "backup", "--to-index", &index.to_string()], 0);
        assert_eq!(
            restored["digest"],
            world.state(index).digest,
            "index {index}"
        );
    }
}

#[test]
fn a_backup_grows_by_what_is_new_and_restores_every_state() {
    let scene = Scene::new();
    let mut early = 0;
    let late = World::live_with_pause(&scene.path("node"), SEED, BATCHES, 60, &mut |index| {
        early = index;
        assert_eq!(
            scene.backup("node", &SMALL_CHUNKS)["entries_uploaded"],
            index
        );
        assert_eq!(scene.backup("node", &SMALL_CHUNKS)["bytes_uploaded"], 0);
    });
    let second = scene.backup("node", &SMALL_CHUNKS);
    assert_eq!(second["entries_uploaded"], late.last_index() - early);
    assert_eq!(scene.ranges(0), [(1, late.last_index())]);
    let mut dice = Dice::new(3);
    for _ in 0..12 {
        scene.assert_restores(&late, 1 + dice.below(late.last_index()));
    }
    for object in scene.objects() {
        assert_eq!(object.metadata().expect("there").mode() & 0o777, 0o600);
    }
    assert_eq!(
        scene.path("backup").metadata().expect("there").mode() & 0o077,
        0
    );
}

#[test]
fn check_notices_any_object_that_is_missing_truncated_or_corrupt() {
    let scene = Scene::new();
    scene.node("node", BATCHES);
    scene.backup("node", &["--chunk-bytes", "6000"]);
    assert!(scene.objects().len() >= 5, "{:?}", scene.objects());
    for object in scene.objects() {
        let intact = fs::read(&object).expect("there");
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 4;
        for damaged in [&flipped[..], &intact[..intact.len() - 1], &[]] {
            fs::write(&object, damaged).expect("written");
            let name = object.file_name().expect("a name").to_string_lossy();
            assert!(
                scene.run(&["check", "backup"], 1).contains(&*name),
                "{name}"
            );
        }
        fs::remove_file(&object).expect("removed");
        assert!(scene.run(&["check", "backup"], 1).contains("missing"));
        fs::write(&object, intact).expect("written");
    }
    scene.run(&["check", "backup"], 0);
}

#[test]
fn a_restore_stops_at_lost_entries_and_the_next_run_replaces_them() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    scene.backup("node", &SMALL_CHUNKS);
    let objects = scene.objects();
    fs::remove_file(objects.last().expect("the newest chunk")).expect("removed");
    let error = scene.run(&["restore", "backup", "--output", "out.rdb"], 4);
    assert!(error.contains("lost entries"), "{error}");
    for object in &objects[..objects.len() - 1] {
        if !object.ends_with("holdfast-backup") && !object.ends_with("holdfast-manifest") {
            fs::remove_file(object).expect("removed");
        }
    }
    scene.backup("node", &SMALL_CHUNKS);
    assert_eq!(scene.ranges(0), [(1, world.last_index())]);
    assert_eq!(scene.objects(), objects);
}

#[test]
fn a_restore_does_without_a_damaged_base_root_and_manifest() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    assert_eq!(scene.backup("node", &[])["bases_uploaded"], 1);
    for object in scene.objects() {
        if !object.starts_with(scene.path("backup/log")) {
            fs::write(object, "rot").expect("written");
        }
    }
    scene.assert_restores(&world, world.last_index());
    assert!(scene.refusal("node").contains("holdfast-backup"));
}

#[test]
fn retention_deletes_base_by_base_and_only_its_own_objects() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    scene.backup("node", &["--chunk-bytes", "2000", "--base-interval", "1ms"]);
    let foreign = ["notes.txt", "bases/base-1-1.rdb.zst", "log/1-2-3-4.log.zst"];
    let foreign = foreign.map(|name| scene.path("backup").join(name));
    for path in &foreign {
        fs::write(path, "not of the backup").expect("written");
    }
    let report = scene.backup("node", &["--keep", "1ms"]);
    assert!(report["objects_expired"].as_u64() > Some(3), "{report}");
    assert!(foreign.iter().all(|path| path.exists()));
    let [(first, last)] = scene.ranges(0)[..] else {
        panic!("several ranges");
    };
    assert!(first > 1 && last == world.last_index(), "{first} to {last}");
    scene.assert_restores(&world, first);
    scene.assert_restores(&world, last);
    let error = scene.run(&["restore", "backup", "--to-index", "1"], 4);
    assert!(error.contains(&format!("index {first}")), "{error}");
    // The node still has the expired entries, but they must not be uploaded again.
    assert_eq!(scene.backup("node", &[])["bytes_uploaded"], 0);
}

#[test]
fn retention_keeps_the_log_before_a_damaged_base() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    scene.backup("node", &["--chunk-bytes", "2000", "--base-interval", "1ms"]);
    for base in fs::read_dir(scene.path("backup/bases")).expect("a folder") {
        fs::write(base.expect("an entry").path(), "rot").expect("written");
    }
    let report = scene.json(
        &["backup", "node/data", "--to", "backup", "--keep", "1ms"],
        1,
    );
    assert_eq!(report["objects_expired"], 0);
    assert_eq!(scene.ranges(1), [(1, world.last_index())]);
}

#[test]
fn a_damaged_snapshot_is_not_uploaded() {
    let scene = Scene::new();
    for snapshot in scene.node("node", BATCHES).snapshots() {
        let mut bytes = fs::read(&snapshot).expect("there");
        let at = bytes.len() - 100;
        bytes[at] ^= 1;
        fs::write(snapshot, bytes).expect("written");
    }
    let arguments = [
        "backup",
        "node/data",
        "--archive",
        "node/archive",
        "--to",
        "backup",
    ];
    let report = scene.json(&[&arguments[..], &["--keep", "100y"]].concat(), 1);
    assert_eq!(report["bases_uploaded"], 0);
    scene.run(&["check", "backup"], 0);
}

#[test]
fn a_gap_is_reported_and_begins_a_new_range() {
    let scene = Scene::new();
    let mut early = 0;
    let late = World::live_with_pause(&scene.path("late"), SEED, 240, 20, &mut |index| {
        early = index;
        scene.backup("late", &[]);
    });
    // Without its archive the node reaches back only to its last snapshots.
    let report = scene.json(
        &["backup", "late/data", "--to", "backup", "--keep", "100y"],
        1,
    );
    let [(1, end), (start, last)] = scene.ranges(0)[..] else {
        panic!("not two ranges: {report}");
    };
    assert_eq!(
        report["gaps"],
        json!([{"after_index": end, "resumes_at_index": start}])
    );
    assert_eq!((end, last), (early, late.last_index()));
    scene.assert_restores(&late, end);
    scene.assert_restores(&late, last);
    scene.run(
        &["restore", "backup", "--to-index", &(end + 1).to_string()],
        4,
    );
}

#[test]
fn another_log_is_refused() {
    let scene = Scene::new();
    scene.node("node", 30);
    scene.backup("node", &[]);
    for (name, batches) in [("shorter", 15), ("longer", 45)] {
        World::live(&scene.path(name), SEED + 2, batches);
        assert!(scene.refusal(name).contains("diverged"), "{name}");
    }
    let body = "holdfast-backup 1\nlog-id 0123\n";
    let root = format!("{body}crc32 {:08x}\n", crc32fast::hash(body.as_bytes()));
    fs::write(scene.path("backup/holdfast-backup"), root).expect("written");
    assert!(scene.refusal("node").contains("another cluster"));
}

#[test]
fn a_refused_log_stays_refused_after_a_gap() {
    let scene = Scene::new();
    scene.node("node", 10);
    scene.backup("node", &[]);
    World::live_with_pause(&scene.path("copy"), SEED + 2, 240, 15, &mut |_| {
        assert!(scene.refusal("copy").contains("diverged"));
    });
    assert!(scene.refusal("copy").contains("an earlier run"));
    scene.backup("node", &[]);
}

#[test]
fn a_backup_remembers_its_retention() {
    let scene = Scene::new();
    scene.node("node", BATCHES);
    let first = scene.backup("node", &["--chunk-bytes", "2000", "--keep", "100y"]);
    assert_eq!(first["source_is_stopped"], true);
    let plain = ["backup", "node/data", "--to", "backup"];
    assert_eq!(scene.json(&plain, 0)["objects_expired"], 0);
    let manifest = fs::read_to_string(scene.path("backup/holdfast-manifest")).expect("there");
    assert!(manifest.contains("\"keep_ms\":3155760000000"), "{manifest}");
}

#[test]
fn concurrent_runs_leave_one_valid_backup() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    thread::scope(|scope| {
        for bytes in ["700", "1500", "30000"] {
            let scene = &scene;
            scope.spawn(move || scene.backup("node", &["--chunk-bytes", bytes]));
        }
    });
    assert_eq!(scene.ranges(0), [(1, world.last_index())]);
    scene.assert_restores(&world, world.last_index());
}

#[test]
fn the_next_run_clears_what_an_interrupted_one_left() {
    let scene = Scene::new();
    let world = scene.node("node", BATCHES);
    scene.backup("node", &["--chunk-bytes", "1"]);
    let read = |path: PathBuf| (fs::read(&path).expect("there"), path);
    let parts: Vec<_> = scene.objects().into_iter().map(read).collect();
    scene.backup("node", &[]);
    let merged = scene.objects();
    assert!(merged.len() < parts.len() - 30, "{merged:?}");

    // A merge that has not deleted its parts, a killed upload, and one that is still running.
    for (bytes, path) in parts {
        fs::write(path, bytes).expect("written");
    }
    fs::write(scene.path("backup/.holdfast-backup-a.unfinished"), "half").expect("written");
    let running = scene.path("backup/.holdfast-backup-b.unfinished");
    let file = File::create(&running).expect("created");
    file.lock().expect("locked");
    scene.assert_restores(&world, world.last_index());
    assert_eq!(scene.backup("node", &[])["leftovers_removed"], 1);
    fs::remove_file(running).expect("still there");
    assert_eq!(scene.objects(), merged);
}

#[test]
fn bad_arguments_get_a_clear_error() {
    let scene = Scene::new();
    scene.node("node", 5);
    for (arguments, status, text) in [
        (&["--to", "b", "--keep", "0s"][..], 2, "positive duration"),
        (&["--to", "b", "--keep", "30"], 2, "with a unit"),
        (&["--to", "b", "--interval", "1s"], 2, "--follow"),
        (&["--to", "node/data"], 4, "data directory"),
        (&["--to", "node/data/identity"], 4, "identity"),
        (
            &["--to", "ftp://user:sesame@127.0.0.1/b"],
            3,
            "s3://bucket/prefix",
        ),
        (
            &["--to", "s3://user:sesame@bucket/b"],
            4,
            "s3://bucket/prefix",
        ),
    ] {
        let error = scene.run(&[&["backup", "node/data"], arguments].concat(), status);
        assert!(error.contains(text) && !error.contains("sesame"), "{error}");
    }
    scene.run(&["backup", "nowhere", "--to", "b", "--follow"], 4);
    assert!(!scene.path("b").exists());
}

#[test]
fn a_newer_format_is_reported_as_newer() {
    let scene = Scene::new();
    scene.node("node", 5);
    scene.backup("node", &[]);
    fs::write(scene.path("backup/holdfast-backup"), "holdfast-backup 4\n").expect("written");
    let backup = ["backup", "node/data", "--to", "backup", "--follow"];
    for arguments in [
        &["check", "backup"][..],
        &["restore", "backup"],
        &backup[..4],
        &backup,
    ] {
        assert!(scene.run(arguments, 3).contains("newer"), "{arguments:?}");
    }
}

#[test]
fn a_backup_of_format_1_restores() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/backup-1");
    let path = |name| fixture.join(name).to_string_lossy().into_owned();
    let scene = Scene::new();
    scene.run(&["check", &path("backup")], 0);
    let restored = scene.json(&["restore", &path("backup"), "--output", "out.rdb"], 0);
    assert!(restored["snapshot"].is_object() && restored["batches"].as_u64() > Some(0));
    scene.run(&["diff", "out.rdb", &path("expected.rdb")], 0);
}

#[test]
fn a_backup_of_format_3_restores_each_generation() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/backup-3");
    let (scene, backup) = (Scene::new(), fixture.to_string_lossy());
    scene.run(&["check", &backup], 0);
    let before_takeover = ["--to-time", "2026-12-31T09:07:17.339Z"];
    for (options, balance) in [(&before_takeover[..], "150"), (&[], "200")] {
        let restore = ["restore", &backup, "--to", "json", "--output", balance];
        scene.run(&[&restore, options].concat(), 0);
        let line = fs::read_to_string(scene.path(balance)).expect("written");
        assert!(line.contains(&format!(r#""value":"{balance}""#)), "{line}");
    }
}

#[test]
fn a_backup_of_format_2_restores_only_with_its_key() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/backup-2");
    let path = |name| fixture.join(name).to_string_lossy().into_owned();
    let (scene, backup, key) = (Scene::new(), path("backup"), path("test.key"));
    assert!(scene.run(&["check", &backup], 4).contains("is encrypted"));
    scene.run(&["check", &backup, "--key-file", &key], 0);
    let restored = scene.json(
        &[
            "restore",
            &backup,
            "--key-file",
            &key,
            "--output",
            "out.rdb",
        ],
        0,
    );
    assert!(restored["snapshot"].is_object() && restored["batches"].as_u64() > Some(0));
    scene.run(&["diff", "out.rdb", &path("expected.rdb")], 0);
}
