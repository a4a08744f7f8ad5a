//! Only the ledger's own commands change its keys.

use holdfast_engine::command::Flags;
use holdfast_engine::commands::CommandTable;

use super::{PROTECTED, await_entries, book, expect_parts, open_wallet, transact, wallet};
use crate::harness::{Client, Host, Node, await_blocked, cluster, eventually, expect};

const KEYS: [&str; 6] = [
    "wallet",
    "hf-ledger:{wallet}:journal",
    "hf-ledger:{wallet}:accounts",
    "hf-ledger:{wallet}:ids",
    "hf-ledger:{wallet}:deadlines",
    "hf-ledger:{wallet}:ids-3",
];

/// Arguments that most writes accept. `K` is a key of the ledger, and `s`, `l`, `z` and `t` hold other data.
const SHAPES: &str = "|ASYNC|0 1|K|K 1|K ann|K s|K card|K 1 1|K 0 x|K 0 1|K 0 -1|K ann 1|K 1 card|K 0 0 0|\
    K * f v|K MAXLEN 0|K MINID 99999999999999|K 99999999999999-0|K EX 1|K $ 1|K 1 1 1 1|K SET u8 0 1|\
    K 1 FIELDS 1 ann|K FIELDS 1 ann|K EX 1 FIELDS 1 ann|K FIELDS 1 ann 1|K 1 z|K z 0 -1|K t|K - +|K (0 +inf|\
    1 K MIN|0 1 K MIN|1 K 1|s K|s K REPLACE|l K|l K 0|l K LEFT LEFT|l K LEFT LEFT 0|t K 1|l STORE K|NOT K s|\
    TODENSE K|z 0 0 1 m STORE K|K z FROMLONLAT 0 0 BYRADIUS 1 m|GROUP g c STREAMS K >";

fn books(client: &mut Client) -> [String; 6] {
    KEYS.map(|key| {
        // The digest of the journal would include its consumer groups.
        let value = match key.ends_with("journal") {
            true => client.ask(&format!("XRANGE {key} - +")),
            false => client.ask(&format!("DEBUG DIGEST-VALUE {key}")),
        };
        value + &client.ask(&format!("PEXPIRETIME {key}"))
    })
}

#[test]
fn no_write_of_the_command_table_changes_a_ledger() {
    // Only mode 8 lets a script call BLPOP and the other blocking commands.
    let node = Node::start_with(&["--holdfast-compatibility", "8"]);
    let mut client = node.client();
    open_wallet(&mut client);
    book(&mut client, "LEDGER.HOLD wallet card ann bob 10 EX 9000");
    let (before, table) = (books(&mut client), CommandTable::default());
    let listed = client.ask("COMMAND LIST");
    let names = listed.trim_matches(['[', ']']).split(' ');
    let is_write = |name: &&str| match table.command(name.as_bytes()) {
        Some(command) => command.spec.flags.has(Flags::WRITE) && !name.starts_with("ledger."),
        None => name.starts_with("xgroup|") && !name.ends_with("help"),
    };
    let mut unrefused = Vec::new();
    for name in names.filter(is_write) {
        let shapes = SHAPES.split('|');
        let lines = shapes.flat_map(|shape| KEYS.map(|key| shape.replace('K', key)));
        // In a script nothing blocks, and all lines take one batch.
        let script = "local refused = 0 for _, line in ipairs(ARGV) do \
            redis.call('DEL','s','l','z','t') redis.call('SET','s','1') redis.call('RPUSH','l','1') \
            redis.call('ZADD','z','1','1') redis.call('SADD','t','1') \
            local words = {} for word in line:gmatch('%S+') do table.insert(words, word) end \
            local reply = redis.pcall(unpack(words)) \
            if type(reply) == 'table' and reply.err and reply.err:find('LEDGER.DROP') then refused = refused + 1 end \
            end return refused";
        let command = name.replace('|', " ");
        let lines = String::from_iter(lines.map(|it| format!(" '{command} {it}'")));
        let reply = client.ask(&format!("EVAL \"{script}\" 0{lines}"));
        if reply.parse::<usize>().expect(&reply) == 0 {
            unrefused.push(name);
        }
        assert_eq!(books(&mut client), before, "{name}");
    }
    // These name no key, only remove a TTL, or declare that they only read theirs.
    unrefused.retain(|name| !name.starts_with("ft."));
    unrefused.sort_unstable();
    assert_eq!(unrefused, ["hpersist", "persist", "pfdebug", "xreadgroup"]);
    book(&mut client, "LEDGER.CAPTURE wallet card");
}

#[test]
fn every_path_of_a_client_is_guarded() {
    let [leader, follower, _other] = cluster(&["--enable-debug-command", "yes"]);
    let (mut client, mut waiter) = (follower.client(), leader.client());
    waiter.tell("BLMOVE list wallet LEFT LEFT 0");
    await_blocked(&leader, 1);
    open_wallet(&mut client);
    let before = books(&mut client);
    expect(&mut client, &[("RPUSH list x", "1")]);
    let reply = waiter.next();
    assert!(reply.starts_with(PROTECTED), "{reply}");
    let port = leader.open_port("port");
    let lines = [
        "DEL wallet",
        "FLUSHDB",
        "FLUSHALL",
        "SWAPDB 1 0",
        "ONCE record 9000 DEL wallet",
        "ONCE hf-ledger:{wallet}:holds 9000 SET a 1",
        "EVAL \"return redis.call('FLUSHALL')\" 0",
        &format!("MIGRATE 127.0.0.1 {port} wallet 1 1000"),
        "CHANGES CREATE wallet PREFIX a",
        "DEBUG POPULATE 1 hf-ledger:{wallet}",
        "DEBUG RELOAD NOSAVE",
    ];
    expect_parts(&mut client, &lines.map(|line| (line, PROTECTED)));
    for lines in [
        &["DEL wallet"][..],
        &["ONCE hf-ledger:{wallet}:holds 9000", "SET a 1"],
    ] {
        let reply = transact(&mut client, lines);
        assert!(reply.contains(PROTECTED), "{reply}");
    }
    expect(&mut client, &[("SELECT 1", "OK"), ("SET wallet x", "OK")]);
    let from_elsewhere = ["FLUSHALL", "COPY wallet wallet DB 0 REPLACE"];
    expect_parts(&mut client, &from_elsewhere.map(|line| (line, PROTECTED)));
    expect(&mut client, &[("FLUSHDB", "OK"), ("SELECT 0", "OK")]);
    assert_eq!(books(&mut client), before);
    let state = [
        ("EXISTS a hf-ledger:{wallet}:holds", "0"),
        ("LLEN list", "1"),
    ];
    expect(&mut client, &state);
    expect(
        &mut client,
        &[("LEDGER.DROP wallet", "1"), ("FLUSHALL", "OK")],
    );
}

#[test]
fn a_consumer_starts_before_the_ledger_and_learns_who_has_called() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    let start = [
        (
            "XGROUP CREATE hf-ledger:{wallet}:journal mail $ MKSTREAM",
            "OK",
        ),
        ("ACL SETUSER carol on nopass ~* +@all", "OK"),
    ];
    expect(&mut client, &start);
    let mut consumer = host.client();
    consumer.tell("XREADGROUP GROUP mail a BLOCK 0 STREAMS hf-ledger:{wallet}:journal >");
    await_blocked(&host, 1);
    let script = "EVAL \"return redis.call('LEDGER.OPEN','wallet','ann','EUR')\" 0";
    expect(&mut client, &[("AUTH carol x", "OK"), (script, "1")]);
    let entry = consumer.next();
    assert!(entry.contains(" user carol "), "{entry}");
    expect(&mut consumer, &[("LEDGER.OPEN wallet bob EUR", "1")]);
    let last = "XREVRANGE hf-ledger:{wallet}:journal + - COUNT 1";
    expect_parts(&mut consumer, &[(last, " user default ")]);
}

#[test]
fn indexes_change_streams_and_subscribers_see_no_table_of_a_ledger() {
    let (node, mut client) = wallet();
    let mut subscriber = node.client();
    let setup = [
        "FT.CREATE all SCHEMA ann TAG",
        "CHANGES CREATE log PREFIX \"\" VALUES NONE",
        "CONFIG SET notify-keyspace-events KA",
    ];
    expect(&mut client, &setup.map(|line| (line, "OK")));
    subscriber.ask("PSUBSCRIBE __keyspace@0__:*wallet*");
    book(&mut client, "LEDGER.TRANSFER wallet rent ann bob 1");
    for end in [":journal xadd]", ":wallet ledger.change]"] {
        let message = subscriber.next();
        assert!(message.ends_with(end), "{message}");
    }
    eventually("the index is built", || {
        client.ask("FT.SEARCH all *") == "[0]"
    });
    expect(
        &mut client,
        &[("XLEN log", "1"), ("FT.DROPINDEX all DD", "OK")],
    );
    expect_parts(&mut client, &[("XRANGE log - +", "key wallet")]);
    book(&mut client, "LEDGER.TRANSFER wallet food ann bob 1");
    await_entries(&mut client, 6);
}
