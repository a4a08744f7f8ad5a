//! A data directory that also holds other people's files.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;

use crate::harness::{Host, eventually, free_ports, names_in, write_megabytes};

/// Files whose names resemble Holdfast's own.
const FOREIGN: [&str; 9] = [
    "data/holdfast.conf",
    "data/identity.bak",
    "data/incoming-mail.tmp",
    "data/notes.tmp",
    "data/snapshot-1.rdb",
    "data/snapshot-20250101.rdb",
    "data/backups/monday.rdb",
    "data/wal-notes/0000000000000001.tmp",
    "data/dump.rdb.kept-1",
];

/// Makes the data directory look like the top of an ext4 volume.
fn mount_volume(host: &Host) {
    host.put("data/holdfast.conf", "# foreign");
    for name in ["data/lost+found", "data/.private"] {
        fs::create_dir(host.path(name)).expect("created");
        fs::set_permissions(host.path(name), Permissions::from_mode(0o000)).expect("changed");
    }
}

fn put_foreign_files(host: &Host) {
    for name in FOREIGN {
        host.put(name, "# foreign");
    }
}

/// Also empties what `mount_volume` made, so that the folder can be removed.
fn expect_foreign_files(host: &Host) {
    for name in FOREIGN {
        let text = fs::read_to_string(host.path(name));
        assert_eq!(text.expect(name), "# foreign");
    }
    for name in ["data/lost+found", "data/.private"] {
        fs::remove_dir(host.path(name)).expect(name);
    }
}

/// Starts the server with `--rejoin`, as a member whose only peer never answers.
fn rejoin(host: &mut Host, peer: &TcpListener) {
    let ([own], other) = (free_ports(), peer.local_addr().expect("bound").port());
    let members = format!("1=127.0.0.1:1:{own} 2=127.0.0.1:2:{other}");
    let options = ["data/holdfast.conf", "--rejoin", "--bind", "127.0.0.1"];
    host.spawn(&[&options[..], &["--node-id", "1", "--cluster", &members]].concat());
    host.client().ask("PING");
}

fn set_aside_folders(host: &Host) -> Vec<String> {
    let mut names = names_in(&host.path("data"));
    names.retain(|name| name.starts_with("set-aside-"));
    names
}

#[test]
fn every_kind_of_start_works_at_the_top_of_a_volume_and_leaves_other_files_alone() {
    let mut source = Host::new("true");
    let mut client = source.start(&[]);
    assert_eq!(client.ask("SET k v"), "OK");
    assert_eq!(client.ask("SAVE"), "OK");
    let mut host = Host::new("true");
    mount_volume(&host);
    host.put("import.rdb", "");
    fs::copy(source.path("data/dump.rdb"), host.path("import.rdb")).expect("copied");
    host.options
        .extend(["--log-archive-dir", "."].map(String::from));
    let mut client = host.start(&["--import", "import.rdb"]);
    eventually("the import ends", || client.ask("SET other v") == "OK");
    put_foreign_files(&host);
    host.put("data/wal/notes.tmp", "");
    for option in [&[][..], &["--force-new-cluster"], &["--accept-data-loss"]] {
        let mut client = host.start(option);
        eventually("it serves", || client.ask("GET k") == "v");
        write_megabytes(&mut client, 1);
        assert_eq!(client.ask("SAVE"), "OK");
    }
    host.put("data/out.rdb.tmp", "# foreign");
    let log = host.refusal(&["--export", "data/out.rdb"]);
    assert!(log.contains("out.rdb.tmp exists already"), "{log}");
    assert!(host.path("data/out.rdb.tmp").exists());
    assert!(host.path("data/wal/notes.tmp").exists());
    expect_foreign_files(&host);
}

#[test]
fn a_new_node_starts_at_the_top_of_a_volume_and_rejoin_moves_only_its_files() {
    let peer = TcpListener::bind("127.0.0.1:0").expect("a port");
    // Each round is a crash after another number of moves.
    for moved_count in [None, Some(0), Some(1), Some(3), Some(usize::MAX)] {
        let mut host = Host::new("true");
        mount_volume(&host);
        let before = names_in(&host.path("data"));
        let mut client = host.start(&[]);
        for line in ["ACL SETUSER app on", "SET k v", "SAVE"] {
            assert_eq!(client.ask(line), "OK");
        }
        host.kill();
        host.put("data/incoming-00000000000000000009-0123abcd.tmp", "");
        let mut own = names_in(&host.path("data"));
        own.retain(|name| !before.contains(name));
        put_foreign_files(&host);
        if let Some(count) = moved_count {
            let staging = host.path("data/set-aside-unfinished");
            fs::create_dir(&staging).expect("created");
            std::os::unix::fs::chown(&staging, host.user, host.user).expect("given away");
            for name in own.iter().rev().take(count) {
                fs::rename(host.path("data").join(name), staging.join(name)).expect("moved");
            }
            if count > 0 {
                let log = host.refusal(&[]);
                assert!(log.contains("start with --rejoin again"), "{log}");
            }
        }
        // The second start must not set the new files aside.
        rejoin(&mut host, &peer);
        rejoin(&mut host, &peer);
        host.kill();
        let [aside] = set_aside_folders(&host).try_into().expect("one folder");
        assert_eq!(names_in(&host.path("data").join(&aside)), own);
        expect_foreign_files(&host);
        host.options
            .extend(["--dir".to_owned(), format!("data/{aside}")]);
        let mut client = host.start(&[]);
        eventually("the old data is whole", || client.ask("GET k") == "v");
    }
}

#[test]
fn a_missing_data_directory_is_an_error_until_it_is_made() {
    let mut host = Host::new("true");
    host.options.extend(["--dir", "a/b"].map(String::from));
    for flags in [
        &[][..],
        &["--check-config"],
        &["--cluster", "1=127.0.0.1:1"],
    ] {
        let log = host.refusal(flags);
        assert!(log.contains("a/b does not exist"), "{log}");
        assert!(!host.path("a").exists());
    }
    host.put("a/b/lost+found/file", "");
    assert_eq!(host.start(&[]).ask("SET k v"), "OK");
}

#[test]
fn the_flags_of_a_new_node_create_the_data_directory_and_its_parents() {
    let [peer_port, other_port] = free_ports();
    let list = format!("1=127.0.0.1:1:{peer_port} 2=127.0.0.1:2:{other_port}");
    let rejoin = [
        "--rejoin",
        "--node-id",
        "1",
        "--bind",
        "127.0.0.1",
        "--cluster",
        &list,
    ];
    for flags in [&["--init"][..], &["--import", "source.aof"], &rejoin] {
        let mut host = Host::new("true");
        host.put("source.aof", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n");
        host.options.extend(["--dir", "a/b/c"].map(String::from));
        host.spawn(flags);
        host.client();
        assert!(host.path("a/b/c/identity").exists(), "{flags:?}");
    }
}
