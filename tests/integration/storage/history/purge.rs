//! HOLDFAST HISTORY PURGE: afterwards no file holds deleted data.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Kept, await_field, expect_info_to_be_true, field, write_and_save_times};
use crate::harness::{Client, Host, eventually};

const SECRET: &str = "card-4929-1842-7705-3316";
const PURGE: &str = "HOLDFAST HISTORY PURGE";
/// A compressed snapshot could hide the secret.
const PLAIN: [&str; 2] = ["--rdbcompression", "no"];

/// The files below `path` that hold the secret.
fn leaks(path: &Path) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().flat_map(|it| leaks(&it.path())).collect();
    }
    let bytes = fs::read(path).unwrap_or_default();
    let bytes = zstd::decode_all(&bytes[..]).unwrap_or(bytes);
    let is_leak = String::from_utf8_lossy(&bytes).contains(SECRET);
    is_leak.then(|| path.to_owned()).into_iter().collect()
}

/// Puts the secret into snapshots, bases, and archived, recycled and live segments. Then deletes it.
fn spread_secret(client: &mut Client) {
    eventually("the node serves", || client.ask("SET kept value") == "OK");
    for _ in 0..3 {
        assert_eq!(client.ask(&format!("SET card {SECRET}")), "OK");
        write_and_save_times(client, 1);
    }
    assert_eq!(client.ask(&format!("SET card {SECRET}")), "OK");
    assert_eq!(client.ask("DEL card"), "1");
}

#[test]
fn a_purge_erases_deleted_data_and_keeps_the_rest() {
    for options in [&[][..], &["--log-archive-dir", "archive"]] {
        let mut host = Host::new("true");
        let options = [&PLAIN[..], options].concat();
        let mut client = host.start(&options);
        spread_secret(&mut client);
        assert!(leaks(&host.path("data")).len() > 4);
        // The second one finds nothing new in the log.
        for _ in 0..2 {
            assert_eq!(client.ask(PURGE), "OK");
            assert_eq!(leaks(&host.path("data")), [""; 0].map(PathBuf::from));
        }
        assert_eq!(field(&mut client, "purge_in_progress"), "0");
        let bases = Kept::of(&host).bases();
        assert_eq!(
            field(&mut client, "earliest_index"),
            bases[0].index.to_string()
        );
        expect_info_to_be_true(&mut host, &mut client);
        let mut client = host.start(&options);
        assert_eq!(client.ask("GET kept"), "value");
        assert_eq!(field(&mut client, "purge_in_progress"), "0");
        assert_eq!(Kept::of(&host).bases(), bases);
    }
}

#[test]
fn one_purge_reaches_every_node_even_one_that_is_down() {
    let options = [PLAIN, ["--holdfast-election-timeout-ms", "2000"]].concat();
    let [leader, follower, mut absent] = Host::cluster("true", &options);
    let mut client = follower.client();
    spread_secret(&mut client);
    eventually("it has the secret", || {
        !leaks(&absent.path("data")).is_empty()
    });
    absent.kill();
    assert_eq!(client.ask(PURGE), "OK");
    absent.start(&[]);
    let mut time = String::new();
    eventually("the leader is done", || {
        time = field(&mut leader.client(), "last_purge_time_ms");
        time != "-1"
    });
    for host in [&leader, &follower, &absent] {
        await_field(&mut host.client(), "last_purge_time_ms", &time);
        assert_eq!(leaks(&host.path("data")), [""; 0].map(PathBuf::from));
    }
    assert_eq!(client.ask("GET kept"), "value");
}

#[test]
fn a_purge_needs_its_confirmation_and_the_permission() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    assert!(
        client
            .ask("HOLDFAST HISTORY CLEAR")
            .contains("syntax error")
    );
    for category in ["admin", "dangerous"] {
        let rules = format!("ACL SETUSER app reset on nopass +@all -@{category}");
        assert_eq!(client.ask(&rules), "OK");
        let mut app = host.client();
        assert_eq!(app.ask("AUTH app any"), "OK");
        assert!(app.ask(PURGE).contains("NOPERM"));
    }
}
