//! What the program says about a history: its ranges, its gaps, its changes, and what is committed.

use std::fs;
use std::path::{Path, PathBuf};

use holdfast_wal::archive::{ArchivedSegment, Base, directory_of};
use holdfast_wal::{Wal, WalOptions};
use serde_json::Value;
use tempfile::TempDir;

use crate::program;
use crate::world::{LOG_ID, World};

/// A stopped node whose history is in its data directory.
struct Node {
    folder: TempDir,
    world: World,
    history: PathBuf,
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let world = World::copy_into(folder.path());
        let root = world.data.join("history");
        fs::rename(&world.archive, &root).expect("moved");
        Self {
            folder,
            history: directory_of(&root, &LOG_ID),
            world,
        }
    }

    /// The exit status, standard output and standard error of a command line.
    fn run(&self, line: &str) -> (i32, String, String) {
        let words: Vec<&str> = line.split(' ').collect();
        let output = program::doctor(&words, self.folder.path());
        let text = |bytes| String::from_utf8(bytes).expect("text");
        let status = output.status.code().expect("a status");
        (status, text(output.stdout), text(output.stderr))
    }

    fn json(&self, line: &str, status: i32) -> Value {
        let (found, out, error) = self.run(&format!("{line} --json"));
        assert_eq!(found, status, "{line}: {out}{error}");
        serde_json::from_str(&out).expect("JSON")
    }

    fn ranges(&self, input: &str, status: i32) -> Vec<(u64, u64)> {
        let report = self.json(&format!("check {input}"), status);
        let ranges = report["restorable"]["ranges"].as_array().expect("ranges");
        let index = |moment: &Value| moment["index"].as_u64().expect("an index");
        let ends = |range: &Value| (index(&range["earliest"]), index(&range["latest"]));
        ranges.iter().map(ends).collect()
    }

    /// The archived segments, oldest first.
    fn segments(&self) -> Vec<(ArchivedSegment, PathBuf)> {
        let files = fs::read_dir(&self.history).expect("a folder");
        let paths = files.map(|file| file.expect("a file").path());
        let named = |path: PathBuf| Some((ArchivedSegment::of_name(name_of(&path))?, path));
        let mut segments: Vec<_> = paths.filter_map(named).collect();
        segments.sort_by_key(|(segment, _)| segment.sequence);
        segments
    }

    /// Moves all snapshots but the newest into the history. Returns their indexes and paths.
    fn make_bases(&self) -> Vec<(u64, PathBuf)> {
        let mut snapshots = self.world.snapshots();
        snapshots.pop();
        let make = |snapshot: PathBuf| {
            let index = index_of(&snapshot);
            let log_time_ms = self.world.state(index).time_ms;
            let base = self.history.join(Base { index, log_time_ms }.file_name());
            fs::rename(snapshot, &base).expect("moved");
            (index, base)
        };
        snapshots.into_iter().map(make).collect()
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .expect("a name")
}

fn index_of(snapshot: &Path) -> u64 {
    let digits = name_of(snapshot).trim_matches(|one: char| !one.is_ascii_digit());
    digits.parse().expect("an index")
}

/// Flips a bit at or before this point. It passes over the few bits of a zstd frame that do not change its contents.
fn damaged(intact: &[u8], percent: usize) -> Vec<u8> {
    let contents = zstd::decode_all(intact).ok();
    let flipped = |at: usize| {
        let mut bytes = intact.to_vec();
        bytes[at] ^= 0x10;
        bytes
    };
    let differs =
        |bytes: &Vec<u8>| contents.is_none() || zstd::decode_all(&bytes[..]).ok() != contents;
    let last = (intact.len() - 1) * percent / 100;
    (0..=last).rev().map(flipped).find(differs).expect("a bit")
}

#[test]
fn exactly_the_stated_ranges_can_be_restored() {
    let node = Node::new();
    let last = node.world.last_index();
    let bases = node.make_bases();
    assert_eq!(node.ranges("data", 0), [(1, last)]);
    fs::remove_file(&node.segments()[1].1).expect("removed");
    let ranges = node.ranges("data", 0);
    let [(1, before), (after, end)] = ranges[..] else {
        panic!("{ranges:?}");
    };
    assert_eq!(end, last);
    assert!(bases.iter().any(|(index, _)| *index == after), "{after}");
    for index in [1, before, after, last] {
        let report = node.json(&format!("restore data --to-index {index}"), 0);
        assert_eq!(report["digest"], node.world.state(index).digest, "{index}");
    }
    let in_gap_ms = node.world.state(after).time_ms - 1;
    for target in [
        format!("--to-index {}", before + 1),
        format!("--to-index {}", after - 1),
        format!("--to-index {}", last + 1),
        format!("--to-time {in_gap_ms}"),
    ] {
        let (status, _, error) = node.run(&format!("restore data {target}"));
        assert_eq!(status, 4, "{target}");
        for index in [1, before, after, last] {
            assert!(error.contains(&format!("(index {index})")), "{error}");
        }
    }
    let (status, _, summary) = node.run("history data");
    assert_eq!(status, 1);
    let gap = format!("gap: entries {} to ", before + 1);
    assert!(summary.contains(&gap), "{summary}");
}

#[test]
fn an_archive_without_a_base_needs_a_snapshot() {
    let node = Node::new();
    assert_eq!(node.ranges("data/history", 0)[0].0, 1);
    fs::remove_file(&node.segments()[0].1).expect("removed");
    let (status, text, _) = node.run("check data/history");
    assert_eq!(status, 1);
    assert!(
        text.contains("--snapshot") && !text.contains("repair"),
        "{text}"
    );
    let snapshot = node.world.snapshots().remove(1);
    let with_snapshot = format!("data/history --snapshot data/{}", name_of(&snapshot));
    assert_eq!(node.ranges(&with_snapshot, 0)[0].0, index_of(&snapshot));
}

#[test]
fn check_finds_damage_in_bases_and_archived_segments() {
    let node = Node::new();
    let (_, base) = node.make_bases().remove(0);
    let segment = node.segments().remove(0).1;
    for (file, percent) in [(&base, 50), (&segment, 50), (&segment, 100)] {
        let intact = fs::read(file).expect("a file");
        fs::write(file, damaged(&intact, percent)).expect("written");
        let (status, text, _) = node.run("check data");
        assert_eq!(status, 1, "{text}");
        assert!(text.contains(name_of(file)), "{text}");
        fs::write(file, intact).expect("written");
    }
    assert_eq!(node.run("check data").0, 0);
}

#[test]
fn history_lists_every_valid_effect_and_no_other() {
    let node = Node::new();
    let list = |options: &str| -> Vec<Value> {
        let (status, out, error) = node.run(&format!("history data {options}--json"));
        assert_eq!(status, 0, "{error}");
        let parse = |line| serde_json::from_str(line).expect("JSON");
        out.lines().map(parse).collect()
    };
    let all = list("");
    assert_eq!(list("never "), [] as [Value; 0]);
    // It is in a batch of several entries.
    let large = list("large --full ");
    assert_eq!(
        large[0]["command"][2].as_str().map(str::len),
        Some(1_200_000)
    );
    let time_of = |change: &Value| change["time_ms"].as_i64().expect("a time");
    let (since, until) = (time_of(&all[all.len() / 2]), time_of(&all[all.len() - 50]));
    let mut between = all.clone();
    between.retain(|change| (since..=until).contains(&time_of(change)));
    assert_eq!(list(&format!("--since {since} --until {until} ")), between);
    let mut lists = all.clone();
    let is_list = |key: &str| key.starts_with("list:");
    lists.retain(|it| it["database"] == 1 && it["keys"][0].as_str().is_some_and(is_list));
    assert!(!lists.is_empty());
    assert_eq!(list("--pattern list:* --db 1 "), lists);
    // Without snapshots, a restore executes the whole log.
    for snapshot in node.world.snapshots() {
        fs::remove_file(snapshot).expect("removed");
    }
    assert_eq!(node.json("restore data", 0)["effects"], all.len());
}

#[test]
fn the_uncommitted_tail_of_a_member_is_used_only_on_request_and_only_if_it_is_stopped() {
    let node = Node::new();
    let identity = node.world.data.join("identity");
    let text = fs::read_to_string(&identity).expect("text");
    fs::write(&identity, text + "cluster-id 0123\n").expect("written");
    // This log has no commit hints, so the newest snapshot is the last state that is certain.
    let committed = index_of(&node.world.snapshots().pop().expect("a snapshot"));
    let last = node.world.last_index();
    let to_last = format!("restore data --to-index {last}");
    assert_eq!(node.json("restore data", 0)["last_index"], committed);
    assert_eq!(node.json(&to_last, 0)["last_index"], last);
    let (_, repaired, _) = node.run("repair data");
    assert!(
        repaired.contains(&node.world.state(last).digest),
        "{repaired}"
    );

    let mut options = WalOptions::new(node.world.data.join("wal"), LOG_ID);
    options.segment_bytes = 1 << 15;
    let _running = Wal::open(options).expect("a log");
    assert_eq!(node.run(&to_last).0, 4);
    let (status, _, error) = node.run("repair data");
    assert_eq!(status, 4);
    assert!(error.contains("a server has this log open"), "{error}");
}
