//! The permissions of the files that the server creates.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::harness::{Client, Host, eventually, names_in, write_megabytes};

const ARCHIVE: [&str; 4] = [
    "--log-archive-dir",
    "old/archive",
    "--holdfast-snapshot-generations",
    "1",
];

fn mode_of(path: &Path) -> u32 {
    path.metadata().expect("a file").permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("changed");
}

/// A path and everything below it.
fn tree(path: PathBuf) -> Vec<PathBuf> {
    let entries = fs::read_dir(&path).into_iter().flatten().flatten();
    let below = entries.flat_map(|entry| tree(entry.path()));
    below.chain([path]).collect()
}

/// Each combination of "is a directory" and mode that occurs in a tree.
fn modes_in(path: PathBuf) -> Vec<(bool, u32)> {
    let found = tree(path).into_iter().filter_map(|it| it.metadata().ok());
    let modes = found.map(|it| (it.is_dir(), it.permissions().mode() & 0o777));
    modes.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Makes the server write markers, a snapshot and an archived segment.
fn create_files(host: &Host, client: &mut Client) {
    assert_eq!(client.ask("ACL SETUSER app on >secret"), "OK");
    write_megabytes(client, 3);
    assert_eq!(client.ask("SAVE"), "OK");
    eventually("a segment is archived", || {
        let is_archived = |path: &PathBuf| path.extension().is_some_and(|it| it == "zst");
        tree(host.path("data")).iter().any(is_archived)
    });
}

#[test]
fn data_files_follow_the_setting_and_other_files_follow_the_umask() {
    for (umask, setting, file, directory, pid_file, socket) in [
        ("umask 022", "0", 0o640, 0o750, 0o644, 0o755),
        ("umask 000", "0", 0o640, 0o750, 0o666, 0o777),
        ("umask 077", "0", 0o600, 0o700, 0o600, 0o700),
        ("umask 022", "600", 0o600, 0o700, 0o644, 0o755),
        ("umask 077", "660", 0o660, 0o770, 0o600, 0o700),
    ] {
        let mut host = Host::new(umask);
        let setting = ["--holdfast-file-mode", setting];
        let files = ["--pidfile", "pid", "--logfile", "log"];
        let mut client = host.start(&[&setting[..], &files, &ARCHIVE].concat());
        create_files(&host, &mut client);
        let expected = [(false, file), (true, directory)];
        assert_eq!(modes_in(host.path("data")), expected, "{umask} {setting:?}");
        fs::rename(host.path("log"), host.path("log.1")).expect("rotated");
        eventually("the server log is reopened", || {
            client.ask("SET k v");
            client.ask("SAVE");
            host.path("log").metadata().is_ok_and(|log| log.len() > 0)
        });
        let others = ["pid", "log.1", "log", "socket"].map(|name| mode_of(&host.path(name)));
        let log = pid_file & 0o640;
        assert_eq!(others, [pid_file, log, log, socket], "{umask}");
        host.kill();
        let export = [&setting[..], &["--export", "out.rdb"]].concat();
        let exported = host.command(&export).output().expect("the server starts");
        assert!(exported.status.success());
        assert_eq!(mode_of(&host.path("out.rdb")), file);
    }
}

#[test]
fn a_mode_that_locks_the_owner_out_is_refused() {
    for mode in ["440", "40", "750"] {
        let log = Host::new("true").refusal(&["--holdfast-file-mode", mode]);
        assert!(log.contains("holdfast-file-mode"), "{log}");
    }
}

#[test]
fn world_readable_files_of_an_earlier_start_become_private() {
    let mut host = Host::new("umask 022");
    let mut client = host.start(&[&["--holdfast-file-mode", "644"][..], &ARCHIVE].concat());
    create_files(&host, &mut client);
    host.put("data/notes.txt", "");
    set_mode(&host.path("data/notes.txt"), 0o644);
    host.start(&ARCHIVE);
    let mut open = tree(host.path("data"));
    open.retain(|path| {
        path.metadata()
            .is_ok_and(|it| it.permissions().mode() & 0o007 != 0)
    });
    open.sort();
    let not_its_own = ["data", "data/notes.txt", "data/old", "data/old/archive"];
    assert_eq!(open, not_its_own.map(|name| host.path(name)));
}

#[test]
fn a_rewritten_configuration_keeps_its_mode_and_an_acl_file_only_loses_permissions() {
    for (before, acl_file) in [(0o644, 0o640), (0o600, 0o600)] {
        let mut host = Host::new("umask 022");
        for name in ["holdfast.conf", "users.acl"] {
            host.put(name, "");
            set_mode(&host.path(name), before);
        }
        let mut client = host.start(&["holdfast.conf", "--aclfile", "users.acl"]);
        assert_eq!(client.ask("ACL SAVE"), "OK");
        assert_eq!(client.ask("CONFIG REWRITE"), "OK");
        assert_eq!(mode_of(&host.path("holdfast.conf")), before);
        assert_eq!(mode_of(&host.path("users.acl")), acl_file);
    }
}

#[test]
fn a_received_snapshot_is_private() {
    let options = [
        "--holdfast-snapshot-generations",
        "1",
        "--holdfast-lagging-log-bytes-max",
        "0",
        "--holdfast-election-timeout-ms",
        "2000",
    ];
    let [leader, _follower, mut lagging] = Host::cluster("umask 022", &options);
    let mut client = lagging.client();
    eventually("the follower serves", || client.ask("SET k v") == "OK");
    lagging.kill();
    let mut client = leader.client();
    write_megabytes(&mut client, 3);
    assert_eq!(client.ask("SAVE"), "OK");
    let oldest = leader.path("data/wal/0000000000000001.seg");
    eventually("the log is purged", || !oldest.exists());
    lagging.spawn(&[]);
    eventually("a snapshot arrives", || {
        let names = names_in(&lagging.path("data"));
        names.iter().any(|name| name.starts_with("snapshot-0"))
    });
    let expected = [(false, 0o640), (true, 0o750)];
    assert_eq!(modes_in(lagging.path("data")), expected);
}
