//! Plans, the migration commands, backups and imports, on shards of one node each.

use std::fs;

use holdfast_engine::hashing::hash_slot;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};

use crate::harness::{Group, Host, eventually, expect};

const KEYS_COUNT: usize = 60;

/// Shard 1 gets `keys_count` keys, and then the others are added with `option`.
fn deployment<const N: usize>(keys_count: usize, option: &str) -> [Host; N] {
    let options = [
        "--holdfast-files-dir",
        "../files",
        "--holdfast-backup-pause-max-ms",
        "50000",
    ];
    let groups: [Group; N] = std::array::from_fn(|at| Group::start(at + 1, 1, &options));
    let mut client = groups[0].client();
    for number in 0..keys_count {
        expect(&mut client, &[(&format!("SET k{number} {number}"), "OK")]);
    }
    expect(
        &mut client,
        &[("SHARD INIT", "OK"), ("SHARD MODE STRICT", "OK")],
    );
    for (id, group) in (1..).zip(&groups).skip(1) {
        let add = format!("SHARD ADD {} {option}", group.addresses[0]);
        expect(&mut client, &[(add.trim_end(), &format!("[{id}]"))]);
    }
    let hosts = groups.map(|mut group| group.hosts.remove(0));
    for host in &hosts {
        host.put("files/README", "");
        await_status(host, &format!("[shard {N} state active"));
        await_status(host, "state stable");
    }
    hosts
}

fn await_status(host: &Host, part: &str) -> String {
    let (mut client, mut status) = (host.client(), String::new());
    eventually(part, || {
        status = client.ask("SHARD STATUS");
        status.contains(part)
    });
    status
}

/// Waits for all plans, and checks how many slots each shard then has.
fn expect_slots(host: &Host, counts: &[(u32, u32)]) -> String {
    let status = await_status(host, "state stable");
    for (shard, count) in counts {
        let line = format!("[shard {shard} state active slots {count} ");
        assert!(status.contains(&line), "{line} in {status}");
    }
    status
}

/// Checks that exactly one shard serves each key, and that there are no others.
fn expect_keys(hosts: &[Host]) {
    let mut clients: Vec<_> = hosts.iter().map(Host::client).collect();
    for number in 0..KEYS_COUNT {
        let get = format!("GET k{number}");
        let replies = clients.iter_mut().map(|client| client.ask(&get));
        let served: Vec<_> = replies.filter(|it| !it.starts_with("MOVED")).collect();
        assert_eq!(served, [number.to_string()]);
    }
    let sizes = clients.iter_mut().map(|client| client.ask("DBSIZE"));
    let total: usize = sizes.map(|it| it.parse::<usize>().expect("a count")).sum();
    assert_eq!(total, KEYS_COUNT);
}

#[test]
fn a_deployment_grows_is_weighted_and_shrinks() {
    let hosts = deployment::<3>(KEYS_COUNT, "");
    expect_slots(&hosts[2], &[(1, 5462), (2, 5461), (3, 5461)]);
    expect_keys(&hosts);

    let mut client = hosts[1].client();
    expect(&mut client, &[("SHARD REBALANCE WEIGHT 3 2", "OK")]);
    expect_slots(&hosts[0], &[(1, 4096), (2, 4096), (3, 8192)]);
    expect(&mut client, &[("SHARD REMOVE 3", "OK")]);
    await_status(&hosts[2], "state retired shards");
    let status = expect_slots(&hosts[0], &[(1, 8192), (2, 8192)]);
    assert!(!status.contains("shard 3"), "{status}");

    expect(&mut client, &[("SHARD REMOVE 2", "OK")]);
    await_status(&hosts[1], "state retired shards");
    expect_slots(&hosts[0], &[(1, 16_384)]);
    expect_keys(&hosts);
    expect(
        &mut hosts[0].client(),
        &[("SHARD REMOVE 1", "ERR no other shard could take the slots")],
    );
}

#[test]
fn a_function_on_one_shard_stops_moves_and_the_status_names_the_remedy() {
    let hosts = deployment::<2>(KEYS_COUNT, "NOREBALANCE");
    let mut client = hosts[0].client();
    let load =
        "FUNCTION LOAD REPLACE \"#!lua name=l\\nredis.register_function('f', function() end)\"";
    let move_half = ("SHARD MOVE 8192 16383 2", "OK");
    expect(&mut client, &[(load, "l"), move_half]);
    let status = await_status(&hosts[1], "move state failed");
    for advice in [
        "as the warnings of SHARD STATUS say",
        "1 and 2 have different functions, so no slot can move between them",
        "SHARD EACH FUNCTION LOAD REPLACE",
    ] {
        assert!(status.contains(advice), "{status}");
    }
    let load_everywhere = format!("SHARD EACH {load}");
    expect(&mut client, &[(&load_everywhere, "[1 l 2 l]"), move_half]);
    expect_slots(&hosts[1], &[(1, 8192), (2, 8192)]);
}

#[test]
fn a_plan_says_why_it_waits_survives_a_restart_and_can_be_cancelled_elsewhere() {
    let mut hosts = deployment::<2>(KEYS_COUNT, "NOREBALANCE");
    let running = "ERR a plan is running; see SHARD STATUS, or stop it with SHARD CANCEL";
    expect(
        &mut hosts[0].client(),
        &[
            ("ACL SETUSER app", "OK"),
            ("SHARD REBALANCE", "OK"),
            ("SHARD MOVE 0 9 2", running),
        ],
    );
    let status = await_status(&hosts[1], "note cannot move slot 8192 from shard 1 to 2");
    assert!(status.contains("1 and 2 have different users"), "{status}");
    expect(
        &mut hosts[1].client(),
        &[("SHARD CANCEL", "1"), ("SHARD CANCEL", "0")],
    );
    let status = expect_slots(&hosts[1], &[(1, 16_384), (2, 0)]);
    assert!(status.contains("rebalance state cancelled"), "{status}");

    expect(&mut hosts[0].client(), &[("SHARD REBALANCE", "OK")]);
    hosts[0].spawn(&[]);
    expect(&mut hosts[1].client(), &[("ACL SETUSER app", "OK")]);
    let status = expect_slots(&hosts[1], &[(1, 8192), (2, 8192)]);
    let done = "state done slots-total 8192 slots-moved 8192";
    assert!(status.contains(done), "{status}");
    expect_keys(&hosts);
}

#[test]
fn the_commands_of_redis_and_valkey_move_slots() {
    let hosts = deployment::<2>(KEYS_COUNT, "NOREBALANCE");
    let [mut one, mut two] = hosts.each_ref().map(Host::client);
    let id = two.ask("CLUSTER MYID");
    let migrate = |ranges| format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {id}");
    expect(
        &mut one,
        &[
            ("SHARD MOVE 0 16384 2", "ERR Invalid or out of range slot"),
            (
                "SHARD MOVE 0 9 7",
                "ERR there is no active shard 7; see SHARD STATUS",
            ),
            (
                &migrate("1 5 3 9"),
                "ERR Slot range 3-9 overlaps with previous range 1-5.",
            ),
            ("CLUSTER CANCELSLOTMIGRATIONS", "ERR No migrations ongoing"),
            ("CLUSTER MIGRATION CANCEL ALL", "0"),
            // As valkey-cli sends it.
            (
                &migrate("5000 9999 0 99").replace("SLOTSRANGE", "\"SLOTSRANGE\\x00\""),
                "OK",
            ),
        ],
    );
    expect_slots(&hosts[1], &[(2, 5100)]);
    let jobs = two.ask("CLUSTER GETSLOTMIGRATIONS");
    let job = format!("operation IMPORT slot_ranges 5000-9999 0-99 target_node {id}");
    assert!(jobs.contains(&job), "{jobs}");
    assert!(jobs.contains("state success"), "{jobs}");

    let task = one.ask("CLUSTER MIGRATION IMPORT 5000 5999");
    expect_slots(&hosts[0], &[(2, 4100)]);
    let tasks = two.ask(&format!("CLUSTER MIGRATION STATUS ID {task}"));
    assert!(tasks.contains("migrate state completed"), "{tasks}");
    expect(&mut two, &[("SHARD MOVE 0 16383 2", "OK")]);
    expect_slots(&hosts[0], &[(1, 0), (2, 16_384)]);
    expect_keys(&hosts);
}

/// Gives every host a file in `holdfast-files-dir`.
fn share(hosts: &[Host], name: &str, bytes: &[u8]) {
    for host in hosts {
        let name = format!("files/{name}");
        host.put(&name, "");
        fs::write(host.path(&name), bytes).expect("written");
    }
}

#[test]
fn a_backup_is_restored_into_another_number_of_shards_only_if_it_is_complete() {
    let old = deployment::<2>(KEYS_COUNT, "");
    let mut client = old[1].client();
    let files = client.ask("SHARD BACKUP night");
    assert!(files.starts_with("[[shard 1 node 1 path "), "{files}");
    let again = client.ask("SHARD BACKUP night");
    assert!(again.ends_with("exists already"), "{again}");
    for host in &old {
        expect(&mut host.client(), &[("FLUSHALL", "OK")]);
    }

    let new = deployment::<3>(0, "");
    let copy = |shard: usize| {
        let name = format!("night/shard-{shard}.rdb");
        let bytes = fs::read(old[shard - 1].path("files").join(&name));
        share(&new, &name, &bytes.expect("the shard's file"));
    };
    copy(1);
    let refusal = new[0].client().ask("SHARD IMPORT night");
    let missing = "no file with slots 8192-16383 of shard 2";
    assert!(refusal.ends_with(missing), "{refusal}");
    copy(2);
    let counts = new[0].client().ask("SHARD IMPORT night");
    assert!(counts.starts_with("[[shard 1 keys "), "{counts}");
    expect_keys(&new);
}

fn dump(database: u64, numbers: impl Iterator<Item = usize>) -> Vec<u8> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::None).expect("memory");
    writer.select_db(database).expect("memory");
    for number in numbers {
        let key = format!("k{number}");
        let value = writer.key(key.as_bytes(), KeyAttributes::default());
        let mut value = value.expect("memory");
        value.string(number.to_string().as_bytes()).expect("memory");
        value.finish();
    }
    writer.finish().expect("memory")
}

#[test]
fn an_import_of_two_dumps_of_three_names_the_missing_slots() {
    let hosts = deployment::<2>(0, "");
    let slot = |number: usize| hash_slot(format!("k{number}").as_bytes());
    let keys_of = |master| (0..600).filter(move |&it| slot(it) / 5462 == master);
    share(&hosts, "redis/0.rdb", &dump(0, keys_of(0)));
    share(&hosts, "redis/1.rdb", &dump(0, keys_of(1)));
    let mut client = hosts[0].client();
    let slots = format!("{}-16383", keys_of(1).map(slot).max().expect("a key") + 1);
    let refusal = client.ask("SHARD IMPORT redis");
    assert!(
        refusal.contains(&format!("no key in slots {slots};")),
        "{refusal}"
    );
    for host in &hosts {
        assert_eq!(host.client().ask("DBSIZE"), "0");
    }
    let reply = client.ask("SHARD IMPORT redis ALLOWLOSS");
    assert_eq!(
        reply.matches(&format!("missing-slots {slots}]")).count(),
        2,
        "{reply}"
    );
    assert!(
        client
            .ask("INFO")
            .contains(&format!("import_last_missing_slots:{slots}"))
    );

    share(&hosts, "redis/2.rdb", &dump(0, keys_of(2)));
    let reply = client.ask("SHARD IMPORT redis FLUSH");
    assert!(
        reply.contains("other-shards") && !reply.contains("missing"),
        "{reply}"
    );
}

/// The keys below `k{count}` in the first `slots_count` slots, and the empty slot after them.
fn dump_of_master(count: usize, slots_count: u16) -> (Vec<u8>, u16) {
    let slot = |number: usize| hash_slot(format!("k{number}").as_bytes());
    let keys = (0..count).filter(|&it| slot(it) < slots_count);
    (
        dump(0, keys.clone()),
        keys.map(slot).max().expect("a key") + 1,
    )
}

#[test]
fn an_import_of_one_masters_dump_into_a_plain_node_names_the_missing_slots() {
    // Redis's slot record, Valkey's, and none.
    let cases: [(&[u8], usize); 3] = [
        (b"\xf4\0\0\0", 600),
        (b"\xfa\x09slot-info\x050,0,0", 600),
        (b"", 3000),
    ];
    for (record, count) in cases {
        let (dump, first) = dump_of_master(count, 5461);
        let (header, body) = dump[..dump.len() - 8].split_at(9);
        let no_checksum = [0; 8];
        let mut hosts = [Host::new("true")];
        share(
            &hosts,
            "0.rdb",
            &[header, record, body, &no_checksum].concat(),
        );
        let path = hosts[0].path("files/0.rdb").display().to_string();
        let log = hosts[0].refusal(&["--import", &path]);
        assert!(
            log.contains(&format!("no key in slots {first}-16383;")),
            "{log}"
        );
    }
}

#[test]
fn an_import_into_one_shard_misses_only_its_own_slots() {
    let hosts = deployment::<2>(0, "");
    let mut client = hosts[0].client();
    for slots_count in [8192, 4096] {
        let (dump, first) = dump_of_master(3000, slots_count);
        let name = format!("{slots_count}.rdb");
        share(&hosts, &name, &dump);
        let reply = client.ask(&format!("HOLDFAST IMPORT {name} FLUSH ALLOWLOSS"));
        let mut info = String::new();
        eventually(&format!("the import ends after {reply}"), || {
            info = client.ask("INFO");
            info.contains(&format!("{name}\r\nimport_last_keys"))
        });
        let missing = info
            .lines()
            .find_map(|it| it.strip_prefix("import_last_missing_slots:"));
        let want = (slots_count < 8192).then(|| format!("{first}-8191"));
        assert_eq!(missing, want.as_deref());
    }
}

#[test]
fn a_replica_of_one_shard_names_the_missing_slots() {
    let hosts = deployment::<2>(0, "");
    let port = hosts[0].open_port("port");
    let mut replica = Host::new("true");
    let mut client = replica.start(&["--logfile", "server.log"]);
    expect(
        &mut client,
        &[(&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    replica.await_log("8192-16383");
    let field = "master_missing_slots:8192-16383\r\n";
    assert!(client.ask("INFO").contains(field));
    eventually("it is promoted", || client.ask("REPLICAOF NO ONE") == "OK");
    assert!(client.ask("INFO").contains(field));
}

#[test]
fn each_shard_imports_its_own_keys_from_all_dumps() {
    let hosts = deployment::<2>(0, "");
    share(&hosts, "redis/a.rdb", &dump(0, 0..25));
    share(&hosts, "redis/b.rdb", &dump(0, 25..KEYS_COUNT));
    share(&hosts, "other.rdb", &dump(3, 0..1));
    let mut client = hosts[1].client();
    let counts = client.ask("SHARD IMPORT redis");
    expect_keys(&hosts);
    let own: usize = client.ask("DBSIZE").parse().expect("a count");
    let rest = KEYS_COUNT - own;
    let want = format!(
        "[[shard 1 keys {rest} other-shards {own}] [shard 2 keys {own} other-shards {rest}]]"
    );
    assert_eq!(counts, want);
    assert_eq!(client.info("import_last_other_shards"), rest);

    let refusal = client.ask("SHARD IMPORT other.rdb FLUSH");
    assert!(refusal.contains("database 3 holds keys"), "{refusal}");
    assert_eq!(client.ask("SHARD IMPORT redis REPLACE"), want);
    expect_keys(&hosts);
}
