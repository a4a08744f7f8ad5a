//! The history: what a node keeps, what it prunes, and what INFO says about it.

mod archive;
mod purge;

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use holdfast_wal::GroupId;
use holdfast_wal::Record;
use holdfast_wal::archive::{self as names, ArchivedSegment, Base, FrameCursor, History, Step};

use crate::harness::{Client, Host, eventually, names_in, write_megabytes};

const GROUP: GroupId = GroupId(0);

/// The files of a node's history.
struct Kept {
    archive: PathBuf,
    log_id: [u8; 16],
    wal: PathBuf,
}

impl Kept {
    fn of(host: &Host) -> Self {
        let identity = fs::read_to_string(host.path("data/identity")).expect("an identity");
        let id = identity.lines().find_map(|it| it.strip_prefix("log-id "));
        let id = u128::from_str_radix(id.expect("a log id"), 16).expect("hex digits");
        let log_id = id.to_be_bytes();
        let mut archive = None;
        eventually("the history has a folder", || {
            archive = names::of_data_directory(&host.path("data"), &log_id).expect("readable");
            archive.is_some()
        });
        Self {
            archive: archive.expect("found"),
            log_id,
            wal: host.path("data/wal"),
        }
    }

    fn folder(&self) -> PathBuf {
        names::directory_of(&self.archive, &self.log_id)
    }

    fn bases(&self) -> Vec<Base> {
        names::bases(&self.archive, &self.log_id).expect("listed")
    }

    fn segments(&self) -> Vec<ArchivedSegment> {
        let names = names_in(&self.folder()).into_iter();
        names
            .filter_map(|it| ArchivedSegment::of_name(&it))
            .collect()
    }

    fn bytes(&self) -> u64 {
        let files = fs::read_dir(self.folder()).expect("listed").flatten();
        files.filter_map(|it| Some(it.metadata().ok()?.len())).sum()
    }

    /// Whether the first segment is the one in which the log continues from the first base.
    fn begins_with_base(&self) -> bool {
        let (bases, segments) = (self.bases(), self.segments());
        let first = segments.first().and_then(|it| it.indexes.as_ref());
        bases
            .first()
            .is_some_and(|base| first.is_none_or(|it| it.contains(&(base.index + 1))))
    }

    /// Reads these entries. The node must be stopped.
    fn expect_entries(&self, indexes: RangeInclusive<u64>) {
        let history = History::open(Some(&self.archive), self.log_id, Some(&self.wal));
        let read = history
            .expect("listed")
            .for_each_entry(GROUP, indexes.clone(), |_| Ok(()));
        assert_eq!(read.expect("no gap").last_index, Some(*indexes.end()));
    }

    /// The highest index that a commit hint on disk covers.
    fn hinted_index(&self) -> u64 {
        let cursor = FrameCursor::open(&[], self.log_id, Some(&self.wal), (GROUP, 0));
        let (mut cursor, mut index) = (cursor.expect("listed"), 0);
        while let Step::Frame(frame) = cursor.next_step().expect("readable") {
            for record in frame.records() {
                if let (_, Record::CommittedHint(hint)) = record.expect("intact") {
                    index =
                        u64::from_le_bytes(hint[8..16].try_into().expect("a term and an index"));
                }
            }
        }
        index
    }
}

/// The indexes of a node's snapshots, oldest first.
fn snapshots(host: &Host) -> Vec<u64> {
    let index = |name: &String| name.strip_circumfix("snapshot-", ".rdb")?.parse().ok();
    names_in(&host.path("data"))
        .iter()
        .filter_map(index)
        .collect()
}

fn field(client: &mut Client, name: &str) -> String {
    let info = client.ask("INFO persistence");
    let value = info
        .lines()
        .find_map(|it| it.strip_prefix(&format!("history_{name}:")));
    value.expect("INFO has it").to_owned()
}

fn number(client: &mut Client, name: &str) -> u64 {
    field(client, name).parse().expect("a number")
}

fn await_field(client: &mut Client, name: &str, value: &str) {
    eventually(&format!("history_{name} is {value}"), || {
        field(client, name) == value
    });
}

/// Fills more than a segment, with about 300 kB that do not compress, and takes a snapshot.
fn write_and_save(client: &mut Client) {
    let mut state = u64::try_from(client.info("total_commands_processed")).expect("small") + 1;
    for _ in 0..24 {
        let noise = (0..1500).map(|_| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            format!("{:016x}", state ^ state >> 29)
        });
        let value = noise.collect::<String>() + &"x".repeat(24_000);
        assert_eq!(client.ask(&format!("SET filler {value}")), "OK");
    }
    assert_eq!(client.ask("SAVE"), "OK");
}

fn write_and_save_times(client: &mut Client, count: usize) {
    (0..count).for_each(|_| write_and_save(client));
}

/// Stops the node, and checks that the log is there from where INFO says that it has no gap.
fn expect_info_to_be_true(host: &mut Host, client: &mut Client) {
    assert_eq!(client.ask("SET last write"), "OK");
    let mut from = 0;
    eventually("the history has settled", || {
        from = number(client, "gapless_from_index");
        let kept = Kept::of(host);
        from == 1 || kept.bases().iter().any(|base| base.index == from)
    });
    let latest = u64::try_from(client.info("log_last_index")).expect("small");
    eventually("the last write counts", || {
        number(client, "latest_index") >= latest
    });
    assert_eq!(field(client, "last_error"), "");
    host.kill();
    Kept::of(host).expect_entries(from + 1..=latest);
}

#[test]
fn by_default_the_whole_log_outlives_its_snapshots_and_kills() {
    let mut host = Host::new("true");
    for _ in 0..3 {
        // Each start kills the node while it archives.
        write_and_save_times(&mut host.start(&[]), 2);
    }
    let mut client = host.start(&[]);
    await_field(&mut client, "state", "on");
    write_and_save(&mut client);
    eventually("segments are archived", || {
        number(&mut client, "segments") >= 5
    });
    assert_eq!(number(&mut client, "gapless_from_index"), 1);
    let first_base = Kept::of(&host).bases()[0].log_time_ms.cast_unsigned();
    assert!((1..=first_base).contains(&number(&mut client, "earliest_time_ms")));
    assert!(!client.ask("INFO persistence").contains("log_archive_"));
    expect_info_to_be_true(&mut host, &mut client);
}

#[test]
fn not_every_snapshot_becomes_a_base() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    for _ in 0..5 {
        client.ask("INCR n");
        assert_eq!(client.ask("SAVE"), "OK");
    }
    eventually("old snapshots are deleted", || snapshots(&host).len() == 2);
    assert_eq!(Kept::of(&host).bases().len(), 1);
}

#[test]
fn the_size_limit_prunes_base_by_base_and_says_so() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--logfile", "server.log"]);
    assert_eq!(
        client.ask("CONFIG SET holdfast-history-bytes-max 1200000"),
        "OK"
    );
    write_and_save_times(&mut client, 8);
    let kept = Kept::of(&host);
    eventually("it is pruned", || {
        let is_archived = kept.segments().last().is_some_and(|it| it.sequence >= 7);
        is_archived && kept.bytes() <= 1_200_000 && kept.begins_with_base()
    });
    host.await_log("the history window shrinks");
    let first = kept.bases()[0];
    await_field(
        &mut client,
        "earliest_time_ms",
        &first.log_time_ms.to_string(),
    );
    expect_info_to_be_true(&mut host, &mut client);
    let mut client = host.start(&["--holdfast-history-bytes-max", "1000"]);
    await_field(&mut client, "state", "too-large");
    eventually("nothing is kept", || !host.path("data/history").exists());
}

#[test]
fn an_idle_node_keeps_only_the_newest_base_before_the_window() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    write_and_save_times(&mut client, 4);
    let newest = snapshots(&host).pop().expect("a snapshot");
    assert_eq!(client.ask("CONFIG SET holdfast-history-seconds 1"), "OK");
    let kept = Kept::of(&host);
    eventually("it is pruned", || {
        let bases: Vec<_> = kept.bases().iter().map(|it| it.index).collect();
        bases == [newest] && kept.segments().is_empty()
    });
}

#[test]
fn a_history_that_is_turned_on_later_begins_with_a_base() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    write_and_save_times(&mut client, 3);
    assert_eq!(client.ask("CONFIG SET holdfast-history-seconds 0"), "OK");
    eventually("it is deleted", || !host.path("data/history").exists());
    write_and_save_times(&mut client, 3);
    assert!(!host.path("data/history").exists());
    let newest = snapshots(&host).pop().expect("a snapshot");
    assert_eq!(client.ask("CONFIG SET holdfast-history-seconds 3600"), "OK");
    await_field(&mut client, "state", "on");
    write_and_save_times(&mut client, 3);
    let kept = Kept::of(&host);
    eventually("the snapshot is deleted", || snapshots(&host)[0] > newest);
    // The last SAVE's purge may have been under way. An older snapshot is then a base too, with or without its log.
    eventually("it has no gap since that snapshot", || {
        let from = number(&mut client, "gapless_from_index");
        let is_base = kept.bases().iter().any(|base| base.index == from);
        from <= newest && is_base && kept.segments().len() > 1
    });
    expect_info_to_be_true(&mut host, &mut client);
}

#[test]
fn a_history_that_cannot_be_written_holds_up_neither_writes_nor_the_log() {
    let mut host = Host::new("true");
    host.put("data/history", "not a folder");
    let mut client = host.start(&[]);
    write_and_save_times(&mut client, 3);
    let oldest = host.path("data/wal/0000000000000001.seg");
    eventually("the log is purged", || !oldest.exists());
    assert_ne!(field(&mut client, "last_error"), "");
    fs::remove_file(host.path("data/history")).expect("removed");
    await_field(&mut client, "last_error", "");
    expect_info_to_be_true(&mut host, &mut client);
}

#[test]
fn a_base_that_shares_the_damage_of_its_snapshot_is_removed() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    write_and_save(&mut client);
    await_field(&mut client, "bases", "1");
    host.kill();
    let kept = Kept::of(&host);
    let path = kept.folder().join(kept.bases()[0].file_name());
    let mut bytes = fs::read(&path).expect("a base");
    bytes[10_000] ^= 1;
    fs::write(path, bytes).expect("written");
    // The node closes its connections when it falls back, which is before it removes the base.
    host.spawn(&[]);
    eventually("the base is removed", || kept.bases().is_empty());
    await_field(&mut host.client(), "gapless_from_index", "1");
    assert_eq!(kept.bases(), []);
}

#[test]
fn a_log_that_was_given_up_leaves_its_history_behind() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    write_and_save_times(&mut client, 3);
    let kept = Kept::of(&host);
    eventually("a segment is archived", || !kept.segments().is_empty());
    host.kill();
    fs::remove_dir_all(&kept.wal).expect("removed");
    let mut client = host.start(&["--accept-data-loss"]);
    await_field(&mut client, "bases", "1");
    assert_eq!(kept.segments(), []);
    assert_eq!(
        names::logs(&kept.archive.join("lost-1")).expect("listed"),
        [kept.log_id]
    );
    expect_info_to_be_true(&mut host, &mut client);
}

#[test]
fn a_snapshot_from_the_leader_becomes_a_base_and_idle_nodes_log_their_last_commit() {
    let options = [
        "--holdfast-snapshot-generations",
        "1",
        "--holdfast-lagging-log-bytes-max",
        "0",
        "--holdfast-election-timeout-ms",
        "2000",
    ];
    let [leader, follower, mut lagging] = Host::cluster("true", &options);
    let mut client = lagging.client();
    eventually("the follower serves", || client.ask("SET k v") == "OK");
    let applied = u64::try_from(leader.client().info("raft_applied_index")).expect("small");
    for host in [&leader, &follower, &lagging] {
        let kept = Kept::of(host);
        eventually("the commit is on disk", || kept.hinted_index() >= applied);
    }
    assert_eq!(client.ask("SAVE"), "OK");
    await_field(&mut client, "bases", "1");
    // The install will purge this segment while the node is still loading.
    write_megabytes(&mut client, 2);
    let end = leader.client().info("raft_applied_index");
    eventually("it has caught up", || {
        client.info("raft_applied_index") >= end
    });
    lagging.kill();
    let mut client = leader.client();
    write_and_save(&mut client);
    let installed = snapshots(&leader).pop().expect("a snapshot").to_string();
    let purged = format!("log_purged_index:{installed}\r");
    eventually("the log is purged", || {
        client.ask("INFO persistence").contains(&purged)
    });
    for _ in 0..2 {
        let mut client = lagging.start(&[]);
        await_field(&mut client, "bases", "2");
        await_field(&mut client, "gapless_from_index", &installed);
        eventually("its old log is archived", || {
            !Kept::of(&lagging).segments().is_empty()
        });
        assert_eq!(field(&mut client, "earliest_index"), "1");
    }
}
