//! A node leaves the files alone that appear at the path of its data directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::{Host, expect, write_megabytes};

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in folder.read_dir().expect("a folder") {
        let path = entry.expect("an entry").path();
        match path.is_dir() {
            true => files.extend(contents(&path)),
            false => files.extend([(path.clone(), fs::read(path).expect("read"))]),
        }
    }
    files
}

#[test]
fn a_node_stops_when_a_disk_is_mounted_over_its_directory() {
    let mut host = Host::new("true");
    let rename =
        |host: &Host, from, to| fs::rename(host.path(from), host.path(to)).expect("renamed");
    expect(
        &mut host.start(&[]),
        &[("SET real 1", "OK"), ("SAVE", "OK")],
    );
    host.kill();
    let real = contents(&host.path("data"));
    rename(&host, "data", "disk");

    let mut client = host.start(&["--logfile", "server.log"]);
    rename(&host, "data", "hidden");
    // The log makes new segments, although its path leads nowhere.
    write_megabytes(&mut client, 8);
    assert_eq!(client.ask("SET stray 1"), "OK");
    rename(&host, "disk", "data");
    host.await_log("is no longer the directory that this node started on");
    host.await_status(1);
    assert!(contents(&host.path("data")) == real, "a file has changed");

    expect(&mut host.start(&[]), &[("KEYS *", "[real]")]);
    host.kill();
    rename(&host, "data", "disk");
    rename(&host, "hidden", "data");
    expect(&mut host.start(&[]), &[("GET stray", "1")]);
}
