//! New nodes start at the newest format level, and files of a newer format are never taken for damage.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_engine::level::FormatLevel;
use holdfast_formats::crc64;

use crate::harness::{Host, eventually, names_in};

const NEWEST: usize = FormatLevel::NEWEST.0 as usize;

fn expect_newest_level(host: &Host) {
    let mut client = host.client();
    eventually("the level is applied", || {
        client.info("raft_format_level") == NEWEST
    });
    let identity = fs::read_to_string(host.path("data/identity")).expect("an identity");
    let header = format!("holdfast-identity {NEWEST}\n");
    assert!(identity.starts_with(&header), "{identity}");
}

#[test]
fn a_new_single_node_is_at_the_newest_level_also_after_a_reload_and_a_restart() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--enable-debug-command", "yes"]);
    for line in ["SET a 1", "DEBUG RELOAD", "FLUSHALL", "SAVE"] {
        assert_eq!(client.ask(line), "OK");
        assert_eq!(client.info("raft_format_level"), NEWEST, "{line}");
    }
    let levels = format!("level {NEWEST}]] level {NEWEST}]");
    assert!(client.ask("RAFT STATUS").ends_with(&levels));
    host.start(&[]);
    expect_newest_level(&host);
}

#[test]
fn a_new_cluster_is_at_the_newest_level_on_every_node() {
    Host::bootstrap(&[]).iter().for_each(expect_newest_level);
}

#[test]
fn a_newer_file_stops_the_start_and_stays_where_it_is() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    for line in ["SET a 1", "SAVE", "SET a 2", "SAVE"] {
        assert_eq!(client.ask(line), "OK");
    }
    host.kill();
    let data = host.path("data");
    let mut names = names_in(&data).into_iter();
    let snapshot = names.rfind(|name| name.starts_with("snapshot-"));
    let cases: [(&str, Raise); 3] = [
        ("identity", raise_identity),
        (&snapshot.expect("a snapshot"), |file| raise_snapshot(file)),
        ("wal/0000000000000001.seg", |file| raise_segment(file)),
    ];
    for (name, raise) in cases {
        let original = fs::read(data.join(name)).expect("the file exists");
        let mut newer = original.clone();
        raise(&mut newer);
        fs::write(data.join(name), newer).expect("written");
        let before = contents(&data);
        let rejoin = ["--rejoin", "--cluster", "1=127.0.0.1:1 2=127.0.0.1:2"];
        for options in [&[][..], &["--accept-data-loss"], &rejoin] {
            let log = host.refusal(options);
            assert!(log.contains(name) && log.contains("is newer"), "{log}");
            assert!(
                !log.contains("damage") && !log.contains("accept-data-loss"),
                "{log}"
            );
            assert!(contents(&data) == before, "{name} {options:?}");
        }
        fs::write(data.join(name), original).expect("written");
    }
    assert_eq!(host.start(&[]).ask("GET a"), "2");
}

fn contents(data: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let folders = [data.to_owned(), data.join("wal")];
    let paths = folders.iter().flat_map(|folder| {
        let names = names_in(folder).into_iter();
        names.map(move |name| folder.join(name))
    });
    paths
        .map(|path| (path.clone(), fs::read(path).ok()))
        .collect()
}

fn raise_identity(file: &mut Vec<u8>) {
    let header = |level| format!("holdfast-identity {level}\n");
    let text = String::from_utf8_lossy(file).replace(&header(NEWEST), &header(NEWEST + 1));
    *file = text.into_bytes();
}

fn raise_snapshot(file: &mut [u8]) {
    let name = b"hf-format";
    let at = file.windows(name.len()).position(|bytes| bytes == name);
    // The value is one length or encoding byte, and one byte that holds the number.
    file[at.expect("the field exists") + name.len() + 1] += 1;
    let (body, checksum) = file.split_last_chunk_mut::<8>().expect("a checksum");
    *checksum = crc64(0, body).to_le_bytes();
}

/// Gives a file a newer version mark.
type Raise = fn(&mut Vec<u8>);

fn raise_segment(file: &mut [u8]) {
    for at in [0, 2048] {
        file[at + 7] += 1;
        let checksum = crc32fast::hash(&file[at..at + 88]);
        file[at + 88..at + 92].copy_from_slice(&checksum.to_le_bytes());
    }
}
