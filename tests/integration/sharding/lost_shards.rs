//! A shard that has lost its disks: strangers at its address, restores, and slots without an owner.
//! The keys `a`, `b` and `c` are in the slots 15495, 3300 and 7365.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Command;

use crate::harness::{Client, Group, Host, deployment, eventually, expect, free_ports};

const STRANGER: &str = "CLUSTERDOWN this node stands in the place of shard";
const IMPORT: [&str; 2] = ["--import", "saved.rdb"];
const CLUSTER_MODE: [&str; 2] = ["--cluster-enabled", "yes"];
const LOSSY_IMPORT: [&str; 3] = ["--import", "saved.rdb", "--allow-loss"];
const AS_COPY: [&str; 2] = ["--holdfast-import-as-shard", "copy"];

fn move_slot(from: &Group, slot: u16, shard: u32) {
    let line = format!("SHARD MOVE {slot} {slot} {shard}");
    expect(&mut from.client(), &[(&line, "OK")]);
    from.await_reply("SHARD STATUS", "state stable");
    from.await_reply("SHARD STATUS", &format!("last {slot} shard {shard} "));
}

/// Shard 1 has `b`, and shard 2 has `a` and `c`.
fn two_shards() -> [Group; 2] {
    let [one, two] = deployment(&[]);
    for key in ["a", "b", "c"] {
        expect(&mut one.client(), &[(&format!("SET {key} 100"), "OK")]);
    }
    move_slot(&one, 15495, 2);
    move_slot(&one, 7365, 2);
    [one, two]
}

fn save(group: &Group, to: &Host) {
    expect(&mut group.client(), &[("SAVE", "OK")]);
    let snapshot = fs::read(group.hosts[0].path("data/dump.rdb")).expect("a snapshot");
    to.put("saved.rdb", "");
    fs::write(to.path("saved.rdb"), snapshot).expect("written");
}

fn wipe(host: &mut Host) {
    host.kill();
    fs::remove_dir_all(host.path("data")).expect("removed");
}

fn start_anew(group: &mut Group, options: &[&str]) {
    wipe(&mut group.hosts[0]);
    group.hosts[0].spawn(options);
    // An import creates the cluster without the command.
    eventually("it is in a cluster", || {
        group
            .client()
            .ask("RAFT INIT")
            .contains("this node is in cluster")
    });
}

fn stop_and_copy(host: &mut Host) {
    host.kill();
    let paths = [host.path("data"), host.path("old")];
    let copied = Command::new("cp").arg("-a").args(paths).status();
    assert!(copied.expect("cp runs").success());
}

fn start_copy(host: &mut Host) -> Client {
    wipe(host);
    fs::rename(host.path("old"), host.path("data")).expect("renamed");
    // Each listed node lengthens the wait for the other shards, so that it outlasts any delay of the test.
    let flag = host.options.iter().position(|it| it == "--cluster");
    let listed = &mut host.options[flag.expect("it is in a group") + 1];
    for (id, peer_port) in (100..).zip(free_ports::<40>()) {
        *listed += &format!(" {id}=127.0.0.1:{id}:{peer_port}");
    }
    host.start(&[])
}

fn await_value(group: &Group, key: &str, value: &str) {
    let line = format!("GET {key}");
    eventually(&line, || group.client().ask(&line) == value);
}

#[test]
fn an_empty_group_at_the_address_of_a_shard_serves_nothing_until_it_is_added() {
    let [mut one, mut two] = two_shards();
    start_anew(&mut two, &[]);
    one.await_reply("GET a", "CLUSTERDOWN shard 2 is missing");
    one.await_reply("SHARD STATUS", "another group has answered at");
    one.await_reply("CLUSTER INFO", "cluster_slots_fail:2\r");
    one.hosts[0].kill();
    let mut client = two.client();
    for line in [
        "INCRBY a 5",
        "GET b",
        "SCAN 0",
        "EVAL \"return 1\" 0",
        "ONCE id 1000 INCR a",
        "CLUSTER SLOTS",
    ] {
        assert!(client.ask(line).starts_with(STRANGER), "{line}");
    }
    expect(&mut client, &[("MULTI", "OK"), ("INCR a", "QUEUED")]);
    assert!(client.ask("EXEC").contains(STRANGER));

    one.hosts[0].start(&[]);
    one.await_reply("INFO cluster", "shards_down:1\r");
    let add = format!("SHARD ADD {} NOREBALANCE", two.addresses[0]);
    expect(
        &mut one.client(),
        &[("SHARD FORGET 2 DATALOSS", "2"), (&add, "[3]")],
    );
    move_slot(&one, 3300, 3);
    expect(&mut client, &[("GET b", "100")]);
}

#[test]
fn a_restored_shard_is_itself_again_and_reports_the_slots_that_it_lacks() {
    let [one, mut two] = two_shards();
    save(&two, &two.hosts[0]);
    move_slot(&one, 7365, 1);
    move_slot(&one, 3300, 2);
    start_anew(&mut two, &IMPORT);
    await_value(&two, "a", "100");
    expect(
        &mut two.client(),
        &[("GET c", "MOVED 7365 127.0.0.1:11"), ("DBSIZE", "1")],
    );
    one.await_reply("GET a", "MOVED 15495 127.0.0.1:21");

    let repair = "SHARD CLAIM 3300 3300 DATALOSS";
    for group in [&one, &two] {
        group.await_reply("GET b", repair);
        group.await_reply("SHARD STATUS", repair);
        group.await_reply("SHARD STATUS", "state degraded");
        group.await_reply("CLUSTER INFO", "cluster_slots_ok:16383\r");
        group.await_reply("INFO cluster", "shard_slots_without_owner:1\r");
    }
    expect(&mut one.client(), &[(repair, "1"), ("GET b", "nil")]);
    for group in [&one, &two] {
        group.await_reply("SHARD STATUS", "state stable");
        group.await_reply("CLUSTER INFO", "cluster_slots_ok:16384\r");
    }
}

#[test]
fn a_restore_elsewhere_replaces_only_a_stopped_shard_and_only_on_request() {
    let [one, mut two] = two_shards();
    let mut copy = Group::start(3, 1, &["--logfile", "server.log"]);
    save(&two, &copy.hosts[0]);
    wipe(&mut copy.hosts[0]);
    copy.hosts[0].spawn(&IMPORT);
    copy.hosts[0].await_log("this is the data of shard 2 alone");
    start_anew(&mut copy, &LOSSY_IMPORT);
    await_value(&copy, "a", "100");
    copy.await_reply("INFO cluster", "cluster_enabled:0\r");

    let as_shard = [IMPORT, ["--holdfast-import-as-shard", "yes"]].concat();
    start_anew(&mut copy, &as_shard);
    copy.hosts[0].await_log("shard 2 still has a node at");

    two.hosts[0].kill();
    copy.hosts[0].spawn(&as_shard);
    await_value(&copy, "a", "100");
    one.await_reply("GET a", "MOVED 15495 127.0.0.1:31");
    two.hosts[0].start(&[]);
    two.await_reply("GET a", STRANGER);
    expect(&mut one.client(), &[("GET a", "MOVED 15495 127.0.0.1:31")]);
    expect(&mut copy.client(), &[("GET a", "100")]);
}

/// A new group that has imported a snapshot of `shard`.
fn restore_elsewhere(shard: &Group, number: usize, options: [&str; 2]) -> Group {
    let mut copy = Group::start(number, 1, &[]);
    save(shard, &copy.hosts[0]);
    start_anew(&mut copy, &[&LOSSY_IMPORT[..], &options].concat());
    copy.await_reply("INFO cluster", "shard_fenced:1\r");
    copy
}

fn add(to: &Group, group: &Group) -> String {
    to.client()
        .ask(&format!("SHARD ADD {}", group.addresses[0]))
}

#[test]
fn shards_that_are_restored_elsewhere_serve_only_together_and_never_call_the_originals() {
    let mut originals = two_shards();
    let mut copies = [3, 4].map(|number| Group::start(number, 1, &[]));
    for (original, copy) in originals.iter().zip(&copies) {
        save(original, &copy.hosts[0]);
    }
    originals.iter_mut().for_each(|it| it.hosts[0].kill());
    let listeners = originals.each_ref().map(|it| {
        let (_, port) = it.addresses[0].rsplit_once(':').expect("a peer port");
        TcpListener::bind(format!("127.0.0.1:{port}")).expect("the port is free")
    });
    for (copy, options) in copies.iter_mut().zip([CLUSTER_MODE, AS_COPY]) {
        start_anew(copy, &[&LOSSY_IMPORT[..], &options].concat());
        copy.await_reply("SHARD STATUS", "name it with SHARD ADD");
        for line in ["GET a", "GET b", "INCRBY a 1", "INCRBY b 1"] {
            assert!(copy.client().ask(line).starts_with("CLUSTERDOWN"), "{line}");
        }
    }
    let [one, two] = &mut copies;
    one.hosts[0].kill();
    one.hosts[0].start(&[]);
    assert_eq!(add(one, two), "[2]");
    await_value(one, "b", "100");
    await_value(two, "a", "100");
    one.await_reply("GET a", "MOVED 15495 127.0.0.1:41");
    two.await_reply("SHARD STATUS", "state stable");
    one.await_reply("SHARD STATUS", "shard 2 state active slots 2 keys 2");
    for listener in listeners {
        listener.set_nonblocking(true).expect("a socket");
        let called = listener.accept().map(drop).map_err(|error| error.kind());
        assert_eq!(called, Err(ErrorKind::WouldBlock));
    }
}

#[test]
fn a_shard_that_is_restored_elsewhere_accepts_only_its_missing_siblings() {
    let [one, two] = two_shards();
    let [first, twin] = [3, 4].map(|number| restore_elsewhere(&one, number, AS_COPY));
    let second = restore_elsewhere(&two, 5, AS_COPY);
    let empty = Group::start(6, 1, &[]);
    for (to, group, error) in [
        (&first, &two, "another deployment"),
        (&one, &second, "another deployment"),
        (&first, &twin, "like this group"),
        (&first, &empty, "it is empty"),
    ] {
        let reply = add(to, group);
        assert!(reply.contains(error), "{reply}");
    }
    assert_eq!(add(&first, &second), "[2]");
    await_value(&second, "a", "100");
    for reply in [add(&second, &twin), add(&twin, &second)] {
        assert!(reply.contains("shard 1 still has a node at"), "{reply}");
    }
    expect(&mut two.client(), &[("INCRBY a 1", "101")]);
    expect(&mut second.client(), &[("GET a", "100")]);

    let forget = || twin.client().ask("SHARD FORGET 2 DATALOSS") == "2";
    eventually("the missing shard is given up", forget);
    await_value(&twin, "b", "100");
}

#[test]
fn in_cluster_mode_one_shard_takes_all_slots_only_on_request() {
    let [_one, two] = two_shards();
    let as_whole = ["--holdfast-import-as-shard", "no"];
    let mut single = Host::new("true");
    save(&two, &single);
    single.spawn(&[IMPORT, CLUSTER_MODE, ["--logfile", "server.log"]].concat());
    single.await_log("this is the data of shard 2 alone");

    let mut whole = Group::start(
        3,
        1,
        &["--cluster-enabled", "yes", "--holdfast-files-dir", ".."],
    );
    save(&two, &whole.hosts[0]);
    let reply = whole.client().ask("SHARD IMPORT saved.rdb");
    assert!(reply.contains("the data of shard 2 alone"), "{reply}");
    whole.client().ask("HOLDFAST IMPORT saved.rdb FLUSH");
    whole.await_reply("INFO", "the data of shard 2 alone");
    start_anew(&mut whole, &[IMPORT, as_whole].concat());
    await_value(&whole, "a", "100");
    expect(&mut whole.client(), &[("GET b", "nil")]);

    let mut copy = Group::start(4, 1, &[]);
    save(&whole, &copy.hosts[0]);
    start_anew(&mut copy, &[IMPORT, CLUSTER_MODE, AS_COPY].concat());
    await_value(&copy, "a", "100");
}

#[test]
fn a_group_at_the_address_of_one_shard_refuses_the_data_of_another() {
    let [mut one, mut two] = two_shards();
    save(&one, &two.hosts[0]);
    save(&two, &one.hosts[0]);
    two.hosts[0].kill();
    start_anew(&mut one, &[IMPORT, ["--logfile", "server.log"]].concat());
    one.hosts[0].await_log("the data of shard 2, and lists this group's address as shard 1");

    let right = fs::read(two.hosts[0].path("saved.rdb")).expect("a snapshot");
    fs::write(one.hosts[0].path("saved.rdb"), right).expect("written");
    two.hosts[0].start(&[]);
    one.hosts[0].spawn(&IMPORT);
    await_value(&one, "b", "100");
}

#[test]
fn a_copy_from_before_the_first_add_takes_no_write_for_a_slot_that_has_moved() {
    let [mut one, two] = [1, 2].map(|number| Group::start(number, 1, &[]));
    expect(
        &mut one.client(),
        &[("MSET a 100 b 100", "OK"), ("SHARD INIT", "OK")],
    );
    let host = &mut one.hosts[0];
    stop_and_copy(host);
    let add = format!("SHARD ADD {} NOREBALANCE", two.addresses[0]);
    expect(
        &mut host.start(&[]),
        &[("SHARD MODE STRICT", "OK"), (&add, "[2]")],
    );
    move_slot(&one, 15495, 2);

    let host = &mut one.hosts[0];
    start_copy(host);
    eventually("it redirects", || {
        let reply = host.client().ask("INCRBY a 5");
        assert_ne!(reply, "105");
        reply == "MOVED 15495 127.0.0.1:21"
    });
    expect(&mut host.client(), &[("DBSIZE", "1")]);
    host.options.truncate(host.options.len() - 2);
    host.start(&[]);
    await_value(&one, "b", "100");
    one.await_reply("INFO cluster", "shard_mode:strict\r");
}

#[test]
fn an_index_from_before_the_first_add_is_dropped_once_other_shards_are_known() {
    let [mut one, two] = [1, 2].map(|number| Group::start(number, 1, &[]));
    expect(
        &mut one.client(),
        &[
            ("HSET b kind x", "1"),
            ("FT.CREATE all SCHEMA kind TAG", "OK"),
            ("SHARD INIT", "OK"),
            ("SHARD MODE STRICT", "OK"),
        ],
    );
    save(&one, &one.hosts[0]);
    let add = format!("SHARD ADD {} NOREBALANCE", two.addresses[0]);
    expect(
        &mut one.client(),
        &[("FT.DROPINDEX all", "OK"), (&add, "[2]")],
    );
    move_slot(&one, 15495, 2);
    start_anew(&mut one, &IMPORT);
    one.await_reply("GET a", "MOVED 15495 127.0.0.1:21");
    one.await_reply("HGET b kind", "x");
    expect(&mut one.client(), &[("FT._LIST", "[]")]);
    one.hosts[0].kill();
    one.hosts[0].start(&[]);
    one.await_reply("HGET b kind", "x");
    expect(&mut one.client(), &[("FT._LIST", "[]")]);
}

#[test]
fn an_old_copy_of_a_shard_takes_no_write_for_a_slot_that_has_moved() {
    let [one, mut two] = two_shards();
    stop_and_copy(&mut two.hosts[0]);
    two.hosts[0].start(&[]);
    move_slot(&one, 15495, 1);
    expect(
        &mut start_copy(&mut two.hosts[0]),
        &[("INCRBY a 5", "MOVED 15495 127.0.0.1:11"), ("GET c", "100")],
    );
}

#[test]
fn a_member_is_a_stranger_only_if_its_leader_knows_no_other_shard() {
    let mut one = Group::start(1, 1, &[]);
    let mut two = Group::start(2, 3, &["--cluster-enabled", "yes"]);
    let add = format!("SHARD ADD {} NOREBALANCE", two.addresses[0]);
    expect(&mut one.client(), &[(&add, "[2]")]);
    one.hosts[0].kill();
    two.hosts.iter_mut().for_each(Host::kill);
    // Without a leader, the member cannot apply the entry with which it joined.
    two.hosts[0].spawn(&[]);
    let mut member = two.client();
    one.hosts[0].start(&[]);
    one.await_reply("INFO cluster", "shards_down:1\r");
    assert_eq!(member.info("shard_fenced"), 0);

    two.hosts.iter_mut().for_each(wipe);
    for host in &mut two.hosts {
        // Drops `cluster-enabled`.
        host.options.truncate(host.options.len() - 2);
        host.spawn(&["--init"]);
    }
    for host in &two.hosts {
        let refuses = || host.client().ask("CLUSTER SLOTS").starts_with(STRANGER);
        eventually("each member refuses", refuses);
    }
}

#[test]
fn the_last_shard_is_restored_in_open_mode_with_all_its_databases() {
    let [mut one, two] = deployment(&[]);
    expect(&mut two.client(), &[("SHARD REMOVE 2", "OK")]);
    one.await_reply("SHARD MODE OPEN", "OK");
    expect(
        &mut one.client(),
        &[("SET a 1", "OK"), ("SELECT 1", "OK"), ("SET a 2", "OK")],
    );
    save(&one, &one.hosts[0]);
    start_anew(&mut one, &IMPORT);
    await_value(&one, "a", "1");
    expect(&mut one.client(), &[("SELECT 1", "OK"), ("GET a", "2")]);
}

#[test]
fn a_recorded_restore_of_a_shard_gives_its_deployment_and_its_mode() {
    let mut group = Group::start(1, 1, &[]);
    let recorded = include_bytes!("../../fixtures/restored-shard.rdb");
    group.hosts[0].put("saved.rdb", "");
    fs::write(group.hosts[0].path("saved.rdb"), recorded).expect("written");
    start_anew(
        &mut group,
        &[&LOSSY_IMPORT[..], &["--holdfast-import-as-shard", "yes"]].concat(),
    );
    await_value(&group, "a", "100");
    group.await_reply(
        "SHARD STATUS",
        "deployment 0fe82ea3f00ada2d01bd0d5e93e5156f shard 1 mode strict",
    );
}

#[test]
fn shards_come_back_at_different_moments_only_on_request_and_say_so_even_after_a_restart() {
    let mut shards = two_shards();
    save(&shards[0], &shards[0].hosts[0]);
    expect(&mut shards[1].client(), &[("INCRBY a 30", "130")]);
    save(&shards[1], &shards[1].hosts[0]);
    shards[1].hosts[0].kill();
    wipe(&mut shards[0].hosts[0]);
    let refusal = shards[0].hosts[0].refusal(&IMPORT);
    assert!(refusal.contains("shard 2 does not answer"), "{refusal}");
    start_anew(&mut shards[0], &LOSSY_IMPORT);
    shards[0].await_reply("INFO cluster", "shard_fenced:1");
    wipe(&mut shards[1].hosts[0]);
    let refusal = shards[1].hosts[0].refusal(&IMPORT);
    assert!(refusal.contains("shard 1 was recovered to"), "{refusal}");
    start_anew(&mut shards[1], &LOSSY_IMPORT);
    await_value(&shards[0], "b", "100");
    shards[0].hosts[0].kill();
    shards[0].hosts[0].start(&[]);
    shards[0].await_reply(
        "SHARD STATUS",
        "recovered to different moments (shard 1 to ",
    );
}

#[test]
fn a_shard_that_has_missed_a_removal_and_a_new_add_raises_no_alarm() {
    let [one, two, mut three] = deployment(&["--logfile", "server.log"]);
    three.await_reply("SHARD STATUS", "state stable");
    stop_and_copy(&mut three.hosts[0]);
    three.hosts[0].start(&[]);
    expect(&mut two.client(), &[("SHARD REMOVE 2", "OK")]);
    two.await_reply("SHARD STATUS", "state retired");
    one.await_reply(
        &format!("SHARD ADD {} NOREBALANCE", two.addresses[0]),
        "[4]",
    );

    // The pause keeps the others from telling the copy before it has polled them.
    for group in [&one, &two] {
        expect(&mut group.client(), &[("CLIENT PAUSE 600000 WRITE", "OK")]);
    }
    let host = &mut three.hosts[0];
    wipe(host);
    fs::rename(host.path("old"), host.path("data")).expect("renamed");
    host.start(&[]);
    host.await_log("another shard has no reachable leader");
    let log = fs::read_to_string(host.path("server.log")).expect("a log");
    assert!(!log.contains("is missing"), "{log}");
}
