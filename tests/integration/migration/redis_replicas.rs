//! What Redis replicas are sent. The tests speak the replica's side of the protocol.

use std::io::{BufRead as _, Read as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use holdfast_formats::rdb::{self, Part, RdbReader, Record, Refused, ValueSink};
use holdfast_resp::read_command;

use crate::atomic::transact;
use crate::harness::{Client, Host, RespClient, eventually};

const FAR: &str = "4000000000000";
const LOSSY: [&str; 2] = ["--holdfast-replica-allow-loss", "yes"];

struct Replica(RespClient<UnixStream>);

impl Replica {
    /// Sends each of `options` with REPLCONF, and then PSYNC.
    fn attach(host: &Host, options: &[&str]) -> Self {
        let stream = UnixStream::connect(host.path("socket")).expect("the node listens");
        stream
            .set_read_timeout(Some(Duration::from_secs(60)))
            .expect("a socket");
        let mut replica = Self(RespClient::new(stream));
        for option in options {
            let words: Vec<_> = ["REPLCONF"].into_iter().chain(option.split(' ')).collect();
            let reply = replica.0.call(&words).expect("a reply");
            assert_eq!(reply, b"+OK\r\n", "{option}");
        }
        replica.0.send(&["PSYNC", "?", "-1"]).expect("sent");
        replica
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.0.stream.read_line(&mut line).expect("a line"), 0);
        line.trim_end().to_owned()
    }

    /// The RDB file. It is not a RESP reply: keepalives precede it, and no line end follows it.
    fn file(&mut self) -> Vec<u8> {
        let mut header = self.line();
        while header.is_empty() || header.starts_with("+FULLRESYNC") {
            header = self.line();
        }
        let size = header.strip_prefix('$').and_then(|size| size.parse().ok());
        let mut bytes = vec![0; size.expect(&header)];
        self.0.stream.read_exact(&mut bytes).expect("all of it");
        bytes
    }

    /// The snapshot's magic string, and then its keys in order.
    fn snapshot(&mut self) -> String {
        let file = self.file();
        let mut reader = RdbReader::new(&file[..], None).expect("an RDB file");
        let mut keys = Vec::new();
        while let Some(record) = reader.next_record().expect("a record") {
            if let Record::Key(record) = record {
                keys.push(String::from_utf8_lossy(&record.key).into_owned());
                reader.pass_over_value().expect("a value");
            }
        }
        keys.sort();
        format!("{} {}", String::from_utf8_lossy(&file[..9]), keys.join(" "))
    }

    fn command(&mut self) -> Vec<Vec<u8>> {
        let command = self.0.receive().expect("the stream continues");
        let mut words = Vec::new();
        read_command(&command, &mut words).expect("a command");
        words.into_iter().map(<[u8]>::to_vec).collect()
    }

    /// The writes before `SET end 1`.
    fn writes(&mut self) -> Vec<String> {
        let all = std::iter::repeat_with(|| {
            String::from_utf8_lossy(&self.command().join(&b' ')).into_owned()
        });
        let all = all.take_while(|line| line != "SET end 1");
        all.filter(|line| !["PING", "SELECT 0", "MULTI", "EXEC"].contains(&line.as_str()))
            .collect()
    }
}

fn run(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.ask(line);
        assert!(!reply.starts_with("ERR"), "{line}: {reply}");
    }
}

#[test]
fn a_replica_gets_the_changes_of_a_ledger_as_ordinary_commands() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    run(&mut client, &["LEDGER.OPEN w a EUR"]);
    let mut replica = Replica::attach(&host, &["capa eof"]);
    replica.snapshot();
    // The second call is refused, rolled back, and recorded again.
    let lines = [
        "LEDGER.OPEN w b EUR",
        "MULTI",
        "SET k v",
        "LEDGER.TRANSFER w t a b 1",
        "EXEC",
        "SET end 1",
    ];
    run(&mut client, &lines);
    let writes = replica.writes();
    let starts = writes
        .iter()
        .map(|it| Vec::from_iter(it.split(' ').take(2)).join(" "));
    let wanted = [
        "XADD hf-ledger:{w}:journal",
        "HSET hf-ledger:{w}:accounts",
        "SET w",
        "HSET hf-ledger:{w}:ids",
        "SET w",
    ];
    assert_eq!(Vec::from_iter(starts), wanted);
}

#[test]
fn a_replica_gets_newer_stream_commands_as_old_ones() {
    let mut host = Host::new("true");
    let mut client = host.start(&LOSSY);
    crate::commands::streams::fill(&mut client, "s");
    let mut replica = Replica::attach(&host, &["capa eof"]);
    assert_eq!(replica.snapshot(), "REDIS0010 s");
    run(
        &mut client,
        &[
            "XNACK s g SILENT IDS 1 2",
            "XACK s g 2",
            "XTRIM s MAXLEN 0 ACKED",
            "XADD s IDMP p i * f v",
            "XIDMPRECORD s p j 1",
            "RENAME s t",
            "SET end 1",
        ],
    );
    let release = "XCLAIM s g  0 2-0 TIME 0 RETRYCOUNT 0 FORCE JUSTID";
    assert_eq!(
        replica.writes(),
        [release, "XACK s g 2", "XDEL s 2-0", "RENAME s t"]
    );
}

#[test]
fn a_replica_gets_nothing_of_a_script_that_is_rolled_back_after_its_suspension() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--busy-reply-threshold", "1"]);
    let mut replica = Replica::attach(&host, &["capa eof"]);
    assert_eq!(replica.snapshot(), "REDIS0010 ");
    let script = |key: &str, end: &str| {
        format!(
            "EVAL \"redis.call('ATOMIC') redis.call('INCR', '{key}') redis.call('PUBLISH', 'c', '{key}') \
             for i = 1, 3e6 do end {end}\" 0"
        )
    };
    let (failing, succeeding) = (script("b", "return {err = 'OWN'}"), script("c", ""));
    let reply = transact(&mut client, &["INCR a", &failing, &succeeding]);
    assert_eq!(reply, "[1 OWN nil]");
    run(&mut client, &["SET end 1"]);
    assert_eq!(replica.writes(), ["INCR a", "INCR c", "PUBLISH c c"]);
}

#[test]
fn a_replica_of_redis_8_8_gets_the_stream_state() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--holdfast-replica-format", "8.8"]);
    crate::commands::streams::fill(&mut client, "s");
    let mut replica = Replica::attach(&host, &[]);
    assert_eq!(replica.snapshot(), "REDIS0014 s");
    let kept = [
        "XNACK s g FAIL IDS 1 2-0 RETRYCOUNT 3 FORCE",
        "XCFGSET s IDMP-DURATION 7 IDMP-MAXSIZE 8",
        "XIDMPRECORD s p j 1-0",
    ];
    run(&mut client, &kept);
    run(&mut client, &["XCFGSET s IDMP-DUPLICATES 5", "SET end 1"]);
    assert_eq!(replica.writes(), kept);
}

#[test]
fn only_a_replica_with_the_module_is_sent_documents() {
    let mut host = Host::new("true");
    let mut client = host.start(&LOSSY);
    let (set, rename) = ("JSON.SET new $ [1]", "RENAME new plain");
    for (format, snapshot, writes) in [
        ("7.0", "REDIS0010 plain", [rename, "DEL plain"]),
        ("valkey9", "VALKEY080 plain", [rename, "DEL plain"]),
        ("8", "REDIS0012 old plain", [set, rename]),
    ] {
        let choose = format!("CONFIG SET holdfast-replica-format {format}");
        let before = ["FLUSHALL", "JSON.SET old $ {}", "SET plain 1", &choose];
        run(&mut client, &before);
        let mut replica = Replica::attach(&host, &[]);
        assert_eq!(replica.snapshot(), snapshot);
        run(&mut client, &[set, rename, "SET end 1"]);
        assert_eq!(replica.writes(), writes, "{format}");
    }
}

#[test]
fn each_replica_is_sent_what_its_format_can_load() {
    let mut host = Host::new("true");
    let mut client = host.start(&[&LOSSY[..], &["--logfile", "server.log"]].concat());
    let hash = format!("HSETEX hash PXAT {FAR} FIELDS 1 f v");
    run(&mut client, &[&hash, "BF.ADD bloom x"]);
    let (timed, kept) = (
        format!("HSETEX h PXAT {FAR} FIELDS 1 f v"),
        "HSETEX h KEEPTTL FIELDS 1 f w",
    );
    let expiry = format!("HPEXPIREAT h {FAR} FIELDS 1 f");
    let (delete, rename) = ("HDEL h f", "RENAME b c");
    let for_7_0 = vec!["HSET h f v", "HSET h f w", delete, rename, "DEL c"];
    let for_7_4 = vec![
        "HSET h f v",
        &expiry,
        "HSET h f w",
        &expiry,
        delete,
        rename,
        "DEL c",
    ];
    let for_valkey = vec![&timed, kept, delete, rename, "DEL c"];
    let whole = vec![&timed, kept, delete, "BF.ADD b x", rename];
    let cases = [
        ("7.0", "capa eof", "REDIS0010 hash", &for_7_0),
        ("7.4", "capa eof", "REDIS0012 hash", &for_7_4),
        ("8", "capa eof", "REDIS0012 bloom hash", &whole),
        ("8", "version 8.1.0", "REDIS0010 hash", &for_7_0),
        ("7.0", "version 9.1.0", "VALKEY080 hash", &for_valkey),
        ("7.0", "capa holdfast", "REDIS0010 bloom hash", &whole),
        ("7.0", "rdb-only 1", "REDIS0010 bloom hash", &whole),
    ];
    let replicas = cases.map(|(format, option, snapshot, _)| {
        assert_eq!(
            client.ask(&format!("CONFIG SET holdfast-replica-format {format}")),
            "OK"
        );
        let mut replica = Replica::attach(&host, &[option]);
        assert_eq!(replica.snapshot(), snapshot, "{format}, {option}");
        replica
    });
    run(
        &mut client,
        &[
            &timed,
            kept,
            "HGETDEL h FIELDS 1 f",
            "BF.ADD b x",
            rename,
            "SET end 1",
        ],
    );
    for (mut replica, (format, option, _, writes)) in replicas.into_iter().zip(cases) {
        assert_eq!(&replica.writes(), writes, "{format}, {option}");
    }
    eventually("the losses are logged", || {
        let log =
            ["server.log", "data/server.log"].map(|name| std::fs::read_to_string(host.path(name)));
        let log: String = log.into_iter().flatten().collect();
        [
            "Bloom filters=1 bloom",
            "hash fields=1 hash",
            "hash fields=1 h\"",
        ]
        .iter()
        .all(|it| log.contains(it))
    });
}

#[test]
fn only_redis_8_12_is_sent_member_ttls_and_blessings() {
    let mut host = Host::new("true");
    let mut client = host.start(&LOSSY);
    run(
        &mut client,
        &["SADDEX old EX 9999 MEMBERS 1 a", "BLESS SET old NO-EVICT"],
    );
    let timed = format!("SADDEX s PXAT {FAR} MEMBERS 1 a");
    let whole = [&timed, "SPERSIST s MEMBERS 1 a", "BLESS SET s NO-EVICT"];
    let cases = [
        ("8.12", (35, true), &whole[..]),
        ("8.8", (2, false), &["SADD s a"][..]),
    ];
    let replicas = cases.map(|(format, expected, _)| {
        run(
            &mut client,
            &[&format!("CONFIG SET holdfast-replica-format {format}")],
        );
        let mut replica = Replica::attach(&host, &[]);
        let file = replica.file();
        let mut reader = RdbReader::new(&file[..], None).expect("an RDB file");
        let mut records = std::iter::from_fn(|| reader.next_record().expect("a record"));
        let key = records.find_map(|record| match record {
            Record::Key(key) => Some((key.type_code, key.is_blessed)),
            _ => None,
        });
        assert_eq!(key, Some(expected), "{format}");
        replica
    });
    run(&mut client, &[&whole[..], &["SET end 1"]].concat());
    for (mut replica, (format, _, writes)) in replicas.into_iter().zip(cases) {
        assert_eq!(replica.writes(), writes, "{format}");
    }
}

#[test]
fn a_replica_is_disconnected_before_it_would_miss_data() {
    let timed = format!("HSETEX h PXAT {FAR} FIELDS 1 f timed");
    for write in [timed.as_str(), "JSON.SET timed $ 1"] {
        for is_online in [true, false] {
            let mut host = Host::new("true");
            let mut client = host.start(&[]);
            let online = is_online.then(|| {
                let mut replica = Replica::attach(&host, &[]);
                assert_eq!(replica.snapshot(), "REDIS0010 ");
                replica
            });
            run(&mut client, &[write]);
            let mut replica = online.unwrap_or_else(|| Replica::attach(&host, &[]));
            let mut rest = String::new();
            replica
                .0
                .stream
                .read_to_string(&mut rest)
                .expect("no file, and then the end");
            assert!(!rest.contains("timed"), "{rest}");
            let refusal = Replica::attach(&host, &[]).line();
            assert!(refusal.contains("holdfast-replica-allow-loss"), "{refusal}");
            run(&mut client, &["CONFIG SET holdfast-replica-format 8"]);
            assert!(
                Replica::attach(&host, &[])
                    .snapshot()
                    .starts_with("REDIS0012")
            );
        }
    }
}

/// Fails at a listpack length in the form that crashes Redis.
struct Padded;

impl ValueSink for Padded {
    fn part(&mut self, _: Part<'_>) -> Result<(), Refused> {
        Ok(())
    }

    fn short_back_length(&mut self) {
        panic!("a back length has the withdrawn form");
    }
}

#[test]
fn no_replica_gets_a_stream_with_short_back_lengths() {
    for format in ["8.8", "valkey9"] {
        let mut host = Host::new("true");
        let mut client = host.start(&[&LOSSY[..], &["--holdfast-replica-format", format]].concat());
        run(
            &mut client,
            &[&format!("XADD s 1 f {}", "x".repeat(16_378))],
        );
        // With a Bloom filter, the snapshot is converted for every replica.
        run(&mut client, &["BF.ADD bloom x"]);
        let replicas = ["version 9.0.3", "version 9.2.2", "capa eof"].map(|option| {
            let mut replica = Replica::attach(&host, &[option]);
            let (file, mut keys) = (replica.file(), Vec::new());
            let mut reader = RdbReader::new(&file[..], None).expect("an RDB file");
            while let Some(record) = reader.next_record().expect("a record") {
                if let Record::Key(key) = record {
                    keys.push(key.key);
                    reader.read_value(&mut Padded).expect("a value");
                }
            }
            assert!(keys.iter().any(|key| key == b"s"), "{format}, {option}");
            replica
        });
        let restore = "redis.call('RESTORE', 's', 0, redis.call('DUMP', 's'), 'REPLACE')";
        run(&mut client, &[&format!("EVAL \"{restore}\" 0")]);
        for mut replica in replicas {
            let sent = std::iter::repeat_with(|| replica.command()).find(|it| it[0] == b"RESTORE");
            rdb::restore(&sent.expect("a command")[3], &mut Padded).expect("a payload");
        }
    }
}
