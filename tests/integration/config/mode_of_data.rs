//! The compatibility mode belongs to the data. `tests/release` has the directories of earlier releases.

use std::fs;

use crate::harness::{Client, Host, await_service, eventually, expect};

/// The other tests configure mode 7.
const UNCONFIGURED: &str = "unset HOLDFAST_COMPATIBILITY";
const ADD_PRICE: &str = "EVAL \"return redis.call('sadd', KEYS[1], 19.99)\" 1 prices";
const SEVEN: &[&str] = &["--holdfast-compatibility", "7"];

fn mode(client: &mut Client) -> String {
    let info = client.ask("INFO server");
    let (_, version) = info.split_once("redis_version:").expect("a version");
    version[..1].to_owned()
}

#[test]
fn a_new_database_gets_8_and_any_database_keeps_its_mode() {
    for (options, expected) in [(&[][..], "8"), (SEVEN, "7")] {
        let mut host = Host::new(UNCONFIGURED);
        assert_eq!(host.start(options).ask(ADD_PRICE), "1");
        let mut client = host.start(&[]);
        assert_eq!(client.ask(ADD_PRICE), "0");
        assert_eq!(mode(&mut client), expected);
    }
}

#[test]
fn a_restart_keeps_the_mode_of_config_set() {
    let mut host = Host::new(UNCONFIGURED);
    let steps = [
        ("CONFIG SET holdfast-compatibility 7", "OK"),
        (ADD_PRICE, "1"),
    ];
    expect(&mut host.start(&[]), &steps);
    assert_eq!(host.start(&[]).ask(ADD_PRICE), "0");
}

#[test]
fn an_import_gets_the_mode_of_a_snapshot_or_an_export() {
    for (options, expected) in [(&[][..], "8"), (SEVEN, "7")] {
        let mut source = Host::new(UNCONFIGURED);
        expect(
            &mut source.start(options),
            &[(ADD_PRICE, "1"), ("SAVE", "OK")],
        );
        let snapshot = fs::read(source.path("data/dump.rdb")).expect("saved");
        source.kill();
        let export = source.command(&["--export", "out.rdb"]).output();
        assert!(export.expect("it runs").status.success());
        for file in [
            snapshot,
            fs::read(source.path("out.rdb")).expect("exported"),
        ] {
            let mut copy = Host::new(UNCONFIGURED);
            copy.put("source.rdb", "");
            fs::write(copy.path("source.rdb"), file).expect("written");
            assert_eq!(copy.start(&["--import", "source.rdb"]).ask(ADD_PRICE), "0");
            assert_eq!(mode(&mut copy.start(&[])), expected);
        }
    }
}

#[test]
fn members_without_the_option_have_the_mode_of_their_cluster() {
    let mut hosts = Host::cluster(UNCONFIGURED, &["--holdfast-leader-wait-ms", "50000"]);
    await_service(&hosts);
    for host in &hosts {
        eventually("it has mode 8", || mode(&mut host.client()) == "8");
    }
    let steps = [
        ("CONFIG SET holdfast-compatibility 7", "OK"),
        ("CONFIG UNSET holdfast-compatibility", "OK"),
        (ADD_PRICE, "1"),
    ];
    expect(&mut hosts[0].client(), &steps);
    for host in &mut hosts {
        host.spawn(&[]);
    }
    await_service(&hosts);
    for host in &hosts {
        assert_eq!(host.client().ask(ADD_PRICE), "0");
        eventually("it has mode 7", || mode(&mut host.client()) == "7");
    }
}
