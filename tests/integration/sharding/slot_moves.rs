//! What clients see when slots move between two shards. All keys have the hash tag `{a}`.

mod large_keys;
mod maxmemory;

use holdfast_engine::level::FormatLevel;

use crate::atomic::{FAIL, transact};
use crate::commands::streams;
use crate::harness::{Client, Group, Host, await_blocked, cluster, eventually, expect};

/// The slot of `{a}`.
const SLOT: u16 = 15_495;

/// Group `number`, of one node, and the SHARD ADD that adds it.
fn group(number: usize, options: &[&str]) -> (Host, String) {
    // A stalled target neither aborts a move nor fails the commands that wait for it.
    let patient = ["--holdfast-move-freeze-max-ms", "50000"];
    let mut group = Group::start(number, 1, &[&patient, options].concat());
    let add = format!("SHARD ADD {} NOREBALANCE", group.addresses[0]);
    (group.hosts.remove(0), add)
}

/// Makes `source` shard 1, with all slots, and a new group shard 2.
fn with_target(source: Host, options: &[&str]) -> [Host; 2] {
    let (target, add) = group(2, options);
    let mut client = source.client();
    for (line, reply) in [
        ("SHARD INIT", "OK"),
        ("SHARD MODE STRICT", "OK"),
        (&*add, "[2]"),
    ] {
        eventually(line, || client.ask(line) == reply);
    }
    let hosts = [source, target];
    for host in &hosts {
        await_status(host, "[shard 2 state active");
    }
    hosts
}

fn two_shards(options: &[&str]) -> [Host; 2] {
    with_target(group(1, options).0, options)
}

fn start(host: &mut Host) {
    let mut client = host.start(&[]);
    eventually("it serves", || client.ask("DBSIZE").parse::<u64>().is_ok());
}

fn await_status(host: &Host, part: &str) {
    let mut client = host.client();
    eventually(part, || client.ask("SHARD STATUS").contains(part));
}

/// Starts to move the slot to `hosts[to]`.
fn begin_move(hosts: &[Host; 2], to: usize) {
    let line = format!("SHARD MOVE {SLOT} {SLOT} {}", to + 1);
    expect(&mut hosts[1 - to].client(), &[(&line, "OK")]);
}

fn await_move(hosts: &[Host; 2], to: usize) {
    let mut client = hosts[to].client();
    eventually("it serves the slot", || client.ask("EXISTS {a}none") == "0");
    await_status(&hosts[1 - to], "state stable");
}

fn move_to(hosts: &[Host; 2], to: usize) {
    begin_move(hosts, to);
    await_move(hosts, to);
}

fn run(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.ask(line);
        assert!(!reply.starts_with("ERR"), "{line}: {reply}");
    }
}

fn is_moved(reply: &str) -> bool {
    reply.starts_with(&format!("MOVED {SLOT} "))
}

/// Sends a command to the shard that serves the slot.
fn ask_owner(clients: &mut [Client; 2], line: &str) -> String {
    let mut reply = String::new();
    eventually(line, || {
        clients.iter_mut().any(|client| {
            reply = client.ask(line);
            !is_moved(&reply) && !reply.starts_with("CLUSTERDOWN")
        })
    });
    reply
}

/// Enough data for several pieces.
fn fill(client: &mut Client) {
    for number in 0..20 {
        let line = format!("SETRANGE {{a}}filler{number} 100000 x");
        expect(client, &[(&line, "100001")]);
    }
}

#[test]
fn a_scan_of_a_key_that_moves_omits_no_element() {
    let hosts = two_shards(&[]);
    let mut client = hosts[0].client();
    let fill = "EVAL \"for i = 1, 1000 do redis.call('HSET', KEYS[1], 'e' .. i, 1) \
                redis.call('SADD', KEYS[2], 'e' .. i) redis.call('ZADD', KEYS[3], 1, 'e' .. i) end\" \
                3 {a}h {a}s {a}z";
    run(&mut client, &[fill]);
    let words = |reply: &str| Vec::from_iter(reply.split([' ', '[', ']']).map(str::to_owned));
    let scans = ["HSCAN {a}h", "SSCAN {a}s", "ZSCAN {a}z"];
    let firsts = scans.map(|scan| words(&client.ask(&format!("{scan} 0 COUNT 500"))));
    move_to(&hosts, 1);
    for (scan, mut seen) in scans.into_iter().zip(firsts) {
        assert_ne!(seen[1], "0", "{scan}");
        let rest = hosts[1]
            .client()
            .ask(&format!("{scan} {} COUNT 10000", seen[1]));
        assert!(rest.starts_with("[0 "), "{scan}");
        seen.extend(words(&rest));
        seen.retain(|it| it.starts_with('e'));
        seen.sort();
        seen.dedup();
        assert_eq!(seen.len(), 1000, "{scan}");
    }
}

#[test]
fn a_stream_moves_with_its_idempotent_ids_and_released_entries() {
    let hosts = two_shards(&[]);
    let mut client = hosts[0].client();
    let id = streams::fill(&mut client, "{a}s");
    let before = streams::described(&mut client, "{a}s");
    move_to(&hosts, 1);
    streams::expect_filled(&mut hosts[1].client(), "{a}s", &before, &id);
}

#[test]
fn slots_move_between_shards_whose_users_were_stored_by_different_releases() {
    let hosts = two_shards(&[]);
    let [mut newer, mut older] = hosts.each_ref().map(Host::client);
    let bloom = older.ask("ACL CAT bloom");
    let bloom = bloom.trim_matches(['[', ']']).replace("bf.", "-bf.");
    for (user, given, rewritten) in [
        ("a", "+@all -@bloom", &*format!("+@all {bloom}")),
        ("b", "+@all +get", "+@all"),
        ("c", "(-@admin +get)", "(+get)"),
    ] {
        run(&mut newer, &[&format!("ACL SETUSER {user} {given}")]);
        run(&mut older, &[&format!("ACL SETUSER {user} {rewritten}")]);
    }
    move_to(&hosts, 1);
    assert!(!newer.ask("SHARD STATUS").contains("users"));
    run(&mut older, &["ACL SETUSER a +bf.add"]);
    await_status(&hosts[0], "users");
}

#[test]
fn label_queries_fail_once_another_shard_owns_slots() {
    const OPTION: &str = "holdfast-series-queries-per-shard";
    let hosts = two_shards(&[]);
    let mut source = hosts[0].client();
    run(
        &mut source,
        &["TS.ADD {a} 1 1 LABELS k v", "TS.ADD b 1 1 LABELS k v"],
    );
    assert_eq!(source.ask("TS.QUERYINDEX k=v"), "[b {a}]");
    move_to(&hosts, 1);
    for mut client in hosts.iter().map(Host::client) {
        for line in [
            "TS.MGET FILTER k=v",
            "TS.MRANGE - + FILTER k=v",
            "TS.MREVRANGE - + FILTER k=v",
            "TS.QUERYINDEX k=v",
            "EVAL \"return redis.call('TS.QUERYINDEX', 'k=v')\" 0",
        ] {
            assert!(client.ask(line).contains(OPTION), "{line}");
            assert!(transact(&mut client, &[line]).contains(OPTION), "{line}");
        }
    }
    source.ask(&format!("SHARD EACH CONFIG SET {OPTION} yes"));
    let parts = hosts
        .each_ref()
        .map(|host| host.client().ask("TS.QUERYINDEX k=v"));
    assert_eq!(parts, ["[b]", "[{a}]"]);
}

const WRITES_OF_EVERY_KIND: &[&str] = &[
    "SET b stays",
    "SET {a}string text PXAT 4000000000000",
    "RPUSH {a}list x y",
    "SADD {a}set 1 2",
    "SADDEX {a}brief PXAT 4000000000000 MEMBERS 1 2",
    "BLESS SET {a}set NO-EVICT",
    r#"EVAL "for i = 1, 200 do redis.call('SADDEX', KEYS[1], 'EX', 9999, 'MEMBERS', 1, i) end" 1 {a}timed"#,
    "ZADD {a}sorted 1 x 2 y",
    "HSET {a}hash f 1 g 2",
    "HPEXPIREAT {a}hash 4000000000000 FIELDS 1 f",
    "PFADD {a}sketch x y z",
    "BF.ADD {a}filter x",
    "XADD {a}stream 1-1 f v",
    "XGROUP CREATE {a}stream group 0",
    "XREADGROUP GROUP group reader STREAMS {a}stream >",
    "TS.CREATE {a}series LABELS kind raw",
    "TS.CREATE {a}sums",
    "TS.CREATERULE {a}series {a}sums AGGREGATION sum 10",
    "TS.ADD {a}series 1 5",
];

#[test]
fn every_kind_of_value_moves_with_its_ttls_and_survives_a_restart() {
    let per_shard = "--holdfast-series-queries-per-shard";
    let mut hosts = two_shards(&["--databases", "1", per_shard, "yes"]);
    let once = "ONCE {a}record 1000000 INCR {a}counter";
    let reads = [
        "GET {a}string",
        "PEXPIRETIME {a}string",
        "LRANGE {a}list 0 -1",
        "SMEMBERS {a}set",
        "SPEXPIRETIME {a}brief MEMBERS 2 1 2",
        "BLESS GET {a}set",
        "SPEXPIRETIME {a}timed MEMBERS 1 7",
        "ZRANGE {a}sorted 0 -1 WITHSCORES",
        "HPEXPIRETIME {a}hash FIELDS 2 f g",
        "PFCOUNT {a}sketch",
        "BF.EXISTS {a}filter x",
        "XPENDING {a}stream group",
        "TS.QUERYINDEX kind=raw",
        once,
        "GET {a}counter",
    ];
    let mut source = hosts[0].client();
    run(&mut source, WRITES_OF_EVERY_KIND);
    run(&mut source, &[once]);
    let before = reads.map(|line| source.ask(line));
    assert_eq!(before.last().map(String::as_str), Some("1"));
    move_to(&hosts, 1);

    assert!(is_moved(&source.ask("GET {a}string")));
    expect(
        &mut source,
        &[("KEYS *", "[b]"), ("TS.QUERYINDEX kind=raw", "[]")],
    );
    assert_eq!(source.info("shard_moves_done"), 1);
    assert_eq!(source.info("shard_moved_keys"), 14);
    let sent_bytes = source.info("total_net_cluster_slot_export_bytes");
    let received = "total_net_cluster_slot_import_bytes";
    assert!((1..=hosts[1].client().info(received)).contains(&sent_bytes));
    for _ in 0..2 {
        let mut target = hosts[1].client();
        assert_eq!(reads.map(|line| target.ask(line)), before);
        assert!(
            target
                .ask("INFO keyspace")
                .contains("db0:keys=14,expires=2")
        );
        start(&mut hosts[1]);
    }
    let lines = [
        ("TS.ADD {a}series 11 1", "11"),
        ("TS.RANGE {a}sums - +", "[[0 5]]"),
    ];
    expect(&mut hosts[1].client(), &lines);
}

#[test]
fn transactions_and_scripts_that_fail_during_moves_leave_nothing() {
    let hosts = two_shards(&["--busy-reply-threshold", "1"]);
    fill(&mut hosts[0].client());
    let mut clients = hosts.each_ref().map(Host::client);
    // It is suspended after its write.
    let script = "EVAL \"redis.call('ATOMIC') redis.call('INCR', KEYS[1]) for i = 1, 1e6 do end \
                  return {err = 'OWN'}\" 1 {a}counter";
    let write = |clients: &mut [Client; 2], count: usize| {
        let passing = format!("ASSERT {{a}}counter GET EQ {count}");
        let (failed, done) = ("ROLLEDBACK 2 ASSERT failed", format!("[{count} OK]"));
        for (last, wanted) in [(FAIL, failed), (&passing, &done)] {
            let lines = format!("MULTI\r\nINCR {{a}}counter\r\n{last}\r\nEXEC");
            eventually("a shard runs it", || {
                clients.iter_mut().any(|client| {
                    client.tell(&lines);
                    let [.., reply] = [(); 4].map(|()| client.next());
                    let is_redirected = is_moved(&reply) || reply.starts_with("EXECABORT");
                    assert!(is_redirected || reply == wanted, "{reply}");
                    !is_redirected
                })
            });
        }
    };
    let mut count = 0;
    for to in [1, 0, 1] {
        begin_move(&hosts, to);
        // A move waits for scripts, so only its beginning has some.
        let mut scripts_left = 4;
        while is_moved(&clients[to].ask("EXISTS {a}none")) {
            count += 1;
            write(&mut clients, count);
            if scripts_left > 0 {
                scripts_left -= 1;
                assert_eq!(ask_owner(&mut clients, script), "OWN");
            }
        }
        await_move(&hosts, to);
    }
    count += 1;
    write(&mut clients, count);
    expect(&mut clients[1], &[("GET {a}counter", &count.to_string())]);
    let reply = transact(&mut clients[1], &["ATOMIC {a}", "ASSERT a EXISTS EQ 0"]);
    assert_eq!(reply, "[OK OK]");
    let elsewhere = [("MULTI", "OK"), ("ATOMIC {a}", "QUEUED")];
    expect(&mut clients[1], &elsewhere);
    assert!(clients[1].ask("ASSERT b GET EQ 1").starts_with("MOVED"));
}

#[test]
fn writes_during_moves_count_exactly_once() {
    let hosts = two_shards(&[]);
    fill(&mut hosts[0].client());
    let mut clients = hosts.each_ref().map(Host::client);
    let write = |clients: &mut [Client; 2], count: usize| {
        for line in ["INCR {a}counter", "RPUSH {a}list x"] {
            assert_eq!(ask_owner(clients, line), count.to_string());
        }
        assert_eq!(
            ask_owner(clients, "COPY {a}counter {a}copy DB 0 REPLACE"),
            "1"
        );
        assert_eq!(ask_owner(clients, "GET {a}copy"), count.to_string());
        assert_eq!(
            ask_owner(clients, &format!("SET {{a}}brief{count} x PX 1")),
            "OK"
        );
    };
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            [1, 0, 1, 0].into_iter().for_each(|to| move_to(&hosts, to));
        });
        let mut count = 0;
        while !mover.is_finished() {
            count += 1;
            write(&mut clients, count);
        }
        write(&mut clients, count + 1);
    });
    expect(&mut clients[1], &[("DBSIZE", "0")]);
}

#[test]
fn a_move_ends_with_all_data_whichever_side_crashes() {
    let mut hosts = two_shards(&[]);
    fill(&mut hosts[0].client());
    for (round, (to, crashing)) in [(1, 0), (0, 0), (1, 1), (0, 1)].into_iter().enumerate() {
        let count = (round + 1).to_string();
        expect(&mut hosts[1 - to].client(), &[("INCR {a}counter", &count)]);
        begin_move(&hosts, to);
        start(&mut hosts[crashing]);
        await_move(&hosts, to);
        let lines = [("GET {a}counter", &*count), ("DBSIZE", "21")];
        expect(&mut hosts[to].client(), &lines);
        expect(&mut hosts[1 - to].client(), &[("DBSIZE", "0")]);
    }
}

#[test]
fn waiting_clients_learn_of_a_move() {
    let hosts = two_shards(&[]);
    let [
        mut popper,
        mut reader,
        mut watcher,
        mut subscriber,
        mut cacher,
    ] = [(); 5].map(|()| hosts[0].client());
    expect(
        &mut reader,
        &[("XGROUP CREATE {a}stream group $ MKSTREAM", "OK")],
    );
    popper.tell("BLPOP {a}list 0");
    reader.tell("XREADGROUP GROUP group reader BLOCK 0 STREAMS {a}stream >");
    await_blocked(&hosts[0], 2);
    expect(&mut watcher, &[("WATCH {a}absent", "OK")]);
    let tracking = format!(
        "CLIENT TRACKING ON REDIRECT {}",
        subscriber.ask("CLIENT ID")
    );
    let lines = [
        ("SSUBSCRIBE {a}news", "[ssubscribe {a}news 1]"),
        ("SSUBSCRIBE b", "[ssubscribe b 2]"),
    ];
    expect(&mut subscriber, &lines);
    expect(&mut cacher, &[(&*tracking, "OK"), ("GET {a}absent", "nil")]);
    move_to(&hosts, 1);

    assert!(is_moved(&popper.next()));
    assert!(is_moved(&reader.next()));
    assert_eq!(
        subscriber.next(),
        "[message __redis__:invalidate [{a}absent]]"
    );
    assert_eq!(subscriber.next(), "[sunsubscribe {a}news 1]");
    assert!(is_moved(&cacher.ask("SPUBLISH {a}news x")));
    move_to(&hosts, 0);
    let lines = [
        ("MULTI", "OK"),
        ("SET {a}absent 1", "QUEUED"),
        ("EXEC", "nil"),
    ];
    expect(&mut watcher, &lines);
    expect(
        &mut cacher,
        &[("SPUBLISH {a}news x", "0"), ("SPUBLISH b x", "1")],
    );
}

#[test]
fn the_clients_of_a_follower_learn_of_a_move() {
    let [leader, follower, _other] = cluster(&["--holdfast-election-timeout-ms", "2000"]);
    let (mut popper, mut subscriber) = (follower.client(), follower.client());
    popper.tell("BLPOP {a}list 0");
    await_blocked(&leader, 1);
    expect(
        &mut subscriber,
        &[("SSUBSCRIBE {a}news", "[ssubscribe {a}news 1]")],
    );
    let hosts = with_target(leader, &[]);
    move_to(&hosts, 1);

    assert!(is_moved(&popper.next()));
    assert_eq!(subscriber.next(), "[sunsubscribe {a}news 0]");
    expect(&mut subscriber, &[("ECHO unsubscribed", "unsubscribed")]);
}

#[test]
fn slots_move_to_a_lower_format_level_only_after_its_upgrade() {
    let mut old = Host::at_level(9);
    expect(&mut old.start(&[]), &[("SET {a}key kept", "OK")]);
    let old = Group::start_on(1, vec![old], &[]).hosts.remove(0);
    let hosts = with_target(old, &[]);
    let levels = hosts
        .each_ref()
        .map(|it| it.client().info("raft_format_level"));
    let newest = FormatLevel::NEWEST;
    assert_eq!(levels, [9, newest.0 as usize]);
    move_to(&hosts, 1);

    begin_move(&hosts, 0);
    let reason = format!("source is at format level {newest}, and shard 1 is not");
    await_status(&hosts[1], &reason);
    expect(&mut hosts[1].client(), &[("GET {a}key", "kept")]);
    expect(&mut hosts[0].client(), &[("RAFT UPGRADE", "OK")]);
    let line = format!("SHARD MOVE {SLOT} {SLOT} 1");
    eventually(&line, || hosts[1].client().ask(&line) == "OK");
    await_move(&hosts, 0);
    expect(&mut hosts[0].client(), &[("GET {a}key", "kept")]);
}

#[test]
fn a_group_at_a_lower_format_level_is_added_only_after_its_upgrade() {
    let (source, _) = group(1, &[]);
    let old = Group::start_on(2, vec![Host::used_at_level(9)], &[]);
    let add = format!("SHARD ADD {} NOREBALANCE", old.addresses[0]);
    let mut client = source.client();
    for line in ["SHARD INIT", "SHARD MODE STRICT"] {
        eventually(line, || client.ask(line) == "OK");
    }
    let refusal = format!(
        "it is at format level 9, and this shard is at {}; upgrade its nodes, then run RAFT UPGRADE there",
        FormatLevel::NEWEST
    );
    eventually(&refusal, || client.ask(&add).ends_with(&refusal));
    let status = client.ask("SHARD STATUS");
    assert!(!status.contains("[shard 2 "), "{status}");
    eventually("the upgrade", || old.client().ask("RAFT UPGRADE") == "OK");
    eventually(&add, || client.ask(&add) == "[2]");
}

#[test]
fn clusterscan_returns_the_keys_of_all_shards_although_a_slot_moves_meanwhile() {
    let hosts = two_shards(&[]);
    let mut clients = hosts.each_ref().map(Host::client);
    // `b` is in a slot before the one that moves, and `x` in one after it.
    let mut missing: Vec<_> = (0..30).map(|number| format!("{{a}}{number}")).collect();
    missing.extend(["b", "x"].map(String::from));
    for key in &missing {
        expect(&mut clients[0], &[(&format!("SET {key} 1"), "OK")]);
    }
    let (mut cursor, mut has_moved) = ("0".to_owned(), false);
    loop {
        let line = format!("CLUSTERSCAN {cursor} COUNT 5");
        let mut reply = String::new();
        eventually(&line, || {
            clients.iter_mut().any(|client| {
                reply = client.ask(&line);
                reply.starts_with('[')
            })
        });
        let words: Vec<_> = reply.split(['[', ']', ' ']).collect();
        missing.retain(|key| !words.contains(&key.as_str()));
        cursor = words[1].to_owned();
        if cursor == "0" {
            break;
        }
        if !has_moved && cursor.contains("{a}") {
            move_to(&hosts, 1);
            has_moved = true;
        }
    }
    assert!(has_moved);
    assert_eq!(missing, [""; 0]);

    let flush = format!("CLUSTER FLUSHSLOT {SLOT}");
    assert!(is_moved(&clients[0].ask(&flush)));
    assert_eq!(ask_owner(&mut clients, &flush), "OK");
    expect(&mut clients[1], &[("DBSIZE", "0")]);
    expect(&mut clients[0], &[("GET b", "1")]);
}

#[test]
fn a_move_is_refused_with_its_reason() {
    for (at, obstacle, reason) in [
        (
            1,
            "ACL SETUSER other on nopass",
            "users or function libraries",
        ),
        (1, "CONFIG SET maxmemory 1", "below its maxmemory"),
        (0, "SYNC", "has a Redis replica"),
        (1, "SYNC", "has a Redis replica"),
    ] {
        let hosts = two_shards(&[]);
        let (mut source, mut other) = (hosts[0].client(), hosts[at].client());
        expect(&mut source, &[("SET {a}key 1", "OK")]);
        if obstacle == "SYNC" {
            other.tell(obstacle);
            eventually("it is attached", || {
                hosts[at].client().ask("CLIENT LIST").contains(" flags=S")
            });
        } else {
            expect(&mut other, &[(obstacle, "OK")]);
        }
        begin_move(&hosts, 1);
        await_status(&hosts[0], reason);
        expect(&mut source, &[("INCR {a}key", "2")]);
    }
}

/// Two shards that log why a plan has failed.
fn shards_that_give_up(options: &[&str]) -> [Host; 2] {
    let own = ["--logfile", "server.log"];
    two_shards(&[&own, options].concat())
}

/// Waits until the plan has given up, and checks its reason.
fn expect_given_up(host: &Host, reason: &str) {
    await_status(host, "state failed");
    let status = host.client().ask("SHARD STATUS");
    assert!(status.contains(reason), "{status}");
    assert!(status.contains("gave up after attempt 10"), "{status}");
    host.await_log("gave up after attempt 10");
}

#[test]
fn a_removal_gives_up_on_a_full_target_and_can_be_repeated() {
    let hosts = shards_that_give_up(&[]);
    let [mut source, mut target] = hosts.each_ref().map(Host::client);
    expect(&mut target, &[("CONFIG SET maxmemory 1", "OK")]);
    expect(
        &mut source,
        &[("SET {a}key 1", "OK"), ("SHARD REMOVE 1", "OK")],
    );
    expect_given_up(&hosts[0], "below its maxmemory");
    await_status(&hosts[0], "[shard 1 state active");
    expect(&mut target, &[("CONFIG SET maxmemory 0", "OK")]);
    expect(
        &mut source,
        &[("INCR {a}key", "2"), ("SHARD REMOVE 1", "OK")],
    );
    await_status(&hosts[0], "state retired shards");
    expect(&mut target, &[("GET {a}key", "2")]);
}

#[test]
fn a_move_gives_up_on_a_target_with_a_busy_script() {
    let hosts = shards_that_give_up(&["--busy-reply-threshold", "10"]);
    let (mut script, mut target) = (hosts[1].client(), hosts[1].client());
    script.tell("EVAL \"while true do end\" 0");
    eventually("it is busy", || target.ask("DBSIZE").starts_with("BUSY"));
    begin_move(&hosts, 1);
    expect_given_up(&hosts[0], "shard 2 replied: BUSY");
    expect(&mut target, &[("SCRIPT KILL", "OK")]);
    eventually("it is idle", || target.ask("DBSIZE") == "0");
    move_to(&hosts, 1);
}

#[test]
fn a_move_gives_up_on_writes_that_outrun_its_copy() {
    let hosts = shards_that_give_up(&["--holdfast-move-backlog-bytes-max", "1"]);
    let mut clients = hosts.each_ref().map(Host::client);
    fill(&mut clients[0]);
    let (mut from, mut count) = (0, 0);
    begin_move(&hosts, 1);
    let mut write = || {
        count += 1;
        assert_eq!(ask_owner(&mut clients, "INCR {a}key"), count.to_string());
        let status = clients[from].ask("SHARD STATUS");
        // A copy may fit between two writes. The slot then goes back.
        if status.contains("state stable") && !status.contains("state failed") {
            from = 1 - from;
            begin_move(&hosts, 1 - from);
        }
        status.contains("state failed")
    };
    // Ten copies in a row must meet a write, so the writes hardly pause.
    eventually("the plan fails", || (0..10_000).any(|_| write()));
    expect_given_up(
        &hosts[from],
        "holdfast-move-backlog-bytes-max (aborted at stage",
    );
}

#[test]
fn a_move_outlasts_more_failed_offers_than_it_may_have_aborts() {
    let mut hosts = two_shards(&[]);
    let mut source = hosts[0].client();
    hosts[1].kill();
    expect(
        &mut source,
        &[("CONFIG SET holdfast-shard-link-timeout-ms 100", "OK")],
    );
    begin_move(&hosts, 1);
    eventually("offers fail", || source.info("shard_moves_aborted") > 11);
    expect(
        &mut source,
        &[("CONFIG SET holdfast-shard-link-timeout-ms 20000", "OK")],
    );
    start(&mut hosts[1]);
    await_move(&hosts, 1);
}
