//! Replayed commands keep the meaning that they had at their source, and search data is never
//! dropped silently.

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;

use holdfast_formats::rdb::{ModuleWriter, module_id};

use super::json_documents::{put, transfer};
use crate::harness::{Client, Host, eventually, expect};

/// The source, a document with a TTL, a command, and the document afterwards or a part of the error.
/// The source is a field of the RDB data, or a value of `holdfast-import-json-module`.
const CASES: &str = r#"
redis-ver=7.4.1 | {"a":1} | DEL k $.a | {}
redis-ver=7.4.1 | [1,2] | FORGET k $[*] | []
redis-ver=8.0.0 | {"a":1} | DEL k $.a | gone
valkey-ver=9.1.0 | {"a":1} | DEL k .a | {}
auto | {"a":1} | DEL k $.a | error: holdfast-import-json-module
auto | {"a":1,"b":2} | DEL k $.a | {"b":2}
redis-ver=7.4.1 | {"a":5} | NUMINCRBY k $.a[?(@>0)] -1 | {"a":4}
redis-ver=7.4.1 | {"a":5} | NUMINCRBY k $[?(@>0)] -1 | {"a":4}
redis-ver=7.4.1 | [5] | NUMINCRBY k $..[?(@>0)] -1 | error: holdfast-import-json-module
2.8.17 | [5] | NUMINCRBY k $..[?(@>0)] -1 | [3]
2.8.18 | [5] | NUMINCRBY k $..[?(@>0)] -1 | [4]
2.8.3 | {"a":5} | NUMINCRBY k $[?(@>0)] -1 | error: would not have logged
redis-ver=7.4.1 | [4611686018427387904] | NUMMULTBY k $[0] 2 | [-9223372036854775808]
redis-ver=7.4.1 | [1,2] | ARRPOP k $ first | [1]
redis-ver=8.8.0 | [1,2] | ARRPOP k FORMAT EXPAND $ 0 | [2]
redis-ver=7.4.1 | [1,2] | CLEAR k $[0] $[1] | [0,2]
redis-ver=7.4.1 | 1 | SET k $ [2]x | [2]
2.8.9 | {"id":1,"id2":2} | DEL k $.* | {"id2":2}
2.8.9 | {"id":1,"id2":2} | MSET k $.* 0 | {"id":0,"id2":2}
2.8.14 | {"id":1,"id2":2} | DEL k $.* | {}
2.8.4 | [1,2,3] | DEL k $[0,0] | [3]
2.8.3 | [1,2,3] | DEL k $[0,0] | error: twice
2.8.3 | [[1],[1,2]] | DEL k $[?(@.*==1)] | [[1,2]]
2.8.3 | {} | SET k $["a\"b"] 1 | error: escaped
2.8.3 | {"a":[1]} | ARRPOP k $[?(@[0])] | {"a":[1]}
8.4.0 | [100] | NUMMULTBY k $[0] 100 | error: packed array
valkey | {"format":[1,2]} | ARRPOP k format 0 | {"format":[2]}
valkey | 1 | SET k $ 2 | 2 without TTL
valkey | 1 | MSET k $ {} k $.a 1 | {"a":1} without TTL
valkey | [true,"a",2] | CLEAR k $[*] | [false,"",0]
valkey | [1,2,3] | ARRTRIM k $ -1 1 | [1,2]
valkey | [1,2,3] | ARRTRIM k $ 0 -1 | []
valkey | [1.5] | NUMMULTBY k $[0,0] 2 | [3]
valkey | [{"a":1},{}] | SET k $[*].a 2 | error: this path
"#;

pub(super) fn commands(lines: &[&str]) -> Vec<u8> {
    let encode = |line: &&str| {
        let words = line
            .split(' ')
            .map(|word| format!("${}\r\n{word}\r\n", word.len()));
        let words: Vec<String> = words.collect();
        format!("*{}\r\n{}", words.len(), words.concat()).into_bytes()
    };
    lines.iter().flat_map(encode).collect()
}

pub(super) fn image(records: &[u8]) -> Vec<u8> {
    [b"REDIS0010", records, b"\xff", &[0; 8]].concat()
}

pub(super) fn image_with_field(name: &str, value: &str) -> Vec<u8> {
    let string =
        |text: &str| [&[u8::try_from(text.len()).expect("short")], text.as_bytes()].concat();
    image(&[vec![0xfa], string(name), string(value)].concat())
}

fn start() -> (Host, Client) {
    let mut host = Host::new("true");
    put(&host, "in", b"");
    let paths = [host.path("files"), host.path("server.log")];
    let [files, log] = paths.each_ref().map(|path| path.to_str().expect("text"));
    let client = host.start(&["--holdfast-files-dir", files, "--logfile", log]);
    (host, client)
}

pub(super) fn import(host: &Host, client: &mut Client, bytes: &[u8]) -> String {
    put(host, "in", bytes);
    transfer(client, "HOLDFAST IMPORT in FLUSH")
}

#[test]
fn an_imported_json_command_has_the_meaning_of_its_source_or_fails() {
    let (host, mut client) = start();
    for case in CASES.trim().lines() {
        let [source, document, command, want] = case.split(" | ").collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        let (preamble, option) = match source.split_once('=') {
            Some((name, version)) => (image_with_field(name, version), "auto"),
            None => (Vec::new(), source),
        };
        let choose = format!("CONFIG SET holdfast-import-json-module {option}");
        expect(&mut client, &[(&choose, "OK")]);
        let (set, command) = (
            format!("JSON.SET k $ {document}"),
            format!("JSON.{command}"),
        );
        let lines = commands(&[&set, "PEXPIREAT k 9000000000000", &command]);
        let info = import(&host, &mut client, &[preamble, lines].concat());
        if let Some(error) = want.strip_prefix("error: ") {
            assert!(info.contains(error), "{case}: {info}");
            continue;
        }
        assert!(info.contains("import_last_status:ok"), "{case}: {info}");
        let found = match &*client.ask("PEXPIRETIME k") {
            "-2" => "gone".to_owned(),
            "-1" => client.ask("JSON.GET k") + " without TTL",
            _ => client.ask("JSON.GET k"),
        };
        assert_eq!(found, want, "{case}");
    }
}

#[test]
fn a_replica_uses_the_version_that_its_primary_names_and_logs_the_result() {
    let (mut host, mut client) = start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let skip = "CONFIG SET holdfast-import-skips-modules yes";
    expect(
        &mut client,
        &[(skip, "OK"), (&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    let image = image_with_field("redis-ver", "7.4.1");
    let replies = format!(
        "+OK\r\n+OK\r\n+OK\r\n*2\r\n$7\r\nmodules\r\n*1\r\n*6\r\n$4\r\nname\r\n$6\r\nReJSON\r\n\
         $3\r\nver\r\n:20803\r\n$4\r\npath\r\n$0\r\n\r\n+FULLRESYNC id 0\r\n${}\r\n",
        image.len()
    );
    let stream = commands(&[
        "MULTI",
        "FT._CREATEIFNX people SCHEMA name TAG",
        "JSON.SET emptied $ [1]",
        "JSON.DEL emptied $[0]",
        "JSON.SET k $ [5]",
        "JSON.NUMINCRBY k $..[?(@>0)] -1",
        "EXEC",
    ]);
    let (mut link, _) = listener.accept().expect("the replica");
    link.write_all(&[replies.into_bytes(), image, stream].concat())
        .expect("sent");
    eventually("the stream", || client.ask("JSON.GET k") == "[3]");
    expect(&mut client, &[("REPLICAOF NO ONE", "OK")]);
    host.kill();
    expect(
        &mut host.start(&[]),
        &[("JSON.GET k", "[3]"), ("JSON.GET emptied", "[]")],
    );
}

#[test]
fn the_next_leader_has_the_translated_result() {
    let mut hosts = Host::cluster("true", &["--holdfast-files-dir", "files"]);
    let mut client = hosts[0].client();
    let dir = client.ask("CONFIG GET dir");
    let files = Path::new(&dir[dir.find('/').expect("a path")..dir.len() - 1]).join("files");
    let lines = commands(&["JSON.SET k $ [1]", "JSON.DEL k $[0]"]);
    fs::create_dir_all(&files).expect("created");
    fs::write(files.join("in"), lines).expect("written");
    let choose = "CONFIG SET holdfast-import-json-module 2.8.3";
    eventually("the option", || hosts[1].client().ask(choose) == "OK");
    let info = transfer(&mut client, "HOLDFAST IMPORT in");
    assert!(info.contains("import_last_status:ok"), "{info}");
    hosts[0].kill();
    eventually("a failover", || hosts[1].client().ask("JSON.GET k") == "[]");
}

#[test]
fn a_logged_script_fails_the_import_only_if_a_json_command_differs() {
    let (host, mut client) = start();
    expect(&mut client, &[("CONFIG SET busy-reply-threshold 1", "OK")]);
    let delete = "EVAL redis.pcall('JSON.DEL','k','$[0]') 0";
    let slow = delete.replace("redis", "for\tn=1,1e6\tdo\tend;redis");
    for (document, script, want) in [
        ("[1,2]", delete, "import_last_status:ok"),
        ("[]", delete, "import_last_status:ok"),
        ("[1]", delete, "this command in a script"),
        ("[1]", &slow, "this command in a script"),
    ] {
        let lines = commands(&[&format!("JSON.SET k $ {document}"), script]);
        let info = import(&host, &mut client, &lines);
        assert!(info.contains(want), "{document} {script}: {info}");
    }
}

#[test]
fn commands_that_a_client_would_be_refused_are_replayed() {
    let (host, mut client) = start();
    expect(
        &mut client,
        &[("CONFIG SET holdfast-compatibility 8", "OK")],
    );
    let lines = commands(&[
        "RPUSH list a b a",
        "LREM list -9223372036854775808 a",
        "BF.RESERVE full 0.0001 1 NONSCALING",
        "BF.ADD full a",
        "BF.ADD full b",
    ]);
    let info = import(&host, &mut client, &lines);
    assert!(info.contains("import_last_status:ok"), "{info}");
    expect(
        &mut client,
        &[("LRANGE list 0 -1", "[b]"), ("BF.CARD full", "1")],
    );
}

#[test]
fn an_increment_without_a_timestamp_is_never_before_the_last_sample() {
    let (host, mut client) = start();
    let lines = commands(&[
        "TS.INCRBY plain 1 LABELS a b",
        "TS.INCRBY star 1 TIMESTAMP *",
        "TS.ADD ahead 9000000000000 5",
        "TS.DECRBY ahead 1",
    ]);
    let info = import(&host, &mut client, &lines);
    assert!(info.contains("import_last_status:ok"), "{info}");
    host.await_log("the time of a sample");
    expect(
        &mut client,
        &[
            ("TS.DEL plain 1000000000000 8000000000000", "1"),
            ("TS.DEL star 1000000000000 8000000000000", "1"),
            ("EVAL \"return redis.call('TS.GET', 'ahead')[2]\" 0", "4"),
        ],
    );
}

fn image_with_indexes(names: &[&str]) -> Vec<u8> {
    let mut payload = ModuleWriter::default();
    payload.unsigned(names.len() as u64);
    for name in names {
        payload.string(format!("{name}\0").as_bytes());
        payload.unsigned(0x53);
        payload.unsigned(1);
        payload.string(b"field\0");
    }
    let id = module_id(*b"ft_index0", 23).to_be_bytes();
    image(&[&b"\xf7\x81"[..], &id, b"\x02\x01", &payload.finish()].concat())
}

#[test]
fn search_data_is_named_and_left_out_only_on_request() {
    let (host, mut client) = start();
    let info = import(&host, &mut client, &image_with_indexes(&[]));
    assert!(info.contains("import_last_status:ok"), "{info}");
    let inputs = [
        (
            image_with_indexes(&["a", "b"]),
            r#"search indexes "a", "b""#,
        ),
        (
            commands(&["FT._CREATEIFNX c SCHEMA f TAG"]),
            r#"search index "c""#,
        ),
        (commands(&["FT.DICTADD d word"]), r#"search dictionary "d""#),
    ];
    for (input, name) in &inputs {
        let info = import(&host, &mut client, input);
        assert!(
            info.contains(name) && info.contains("skips-modules"),
            "{info}"
        );
    }
    expect(
        &mut client,
        &[("CONFIG SET holdfast-import-skips-modules yes", "OK")],
    );
    for (input, name) in &inputs {
        let info = import(&host, &mut client, input);
        assert!(info.contains("import_last_skipped:1"), "{info}");
        host.await_log(&format!("skipped unsupported data: the {name}"));
    }
    let info = import(&host, &mut client, &commands(&["FT.DROPINDEX c DD"]));
    assert!(info.contains("changes the indexed keys"), "{info}");
}

#[test]
fn dump_writes_field_ttls_for_valkey_on_request() {
    let (_host, mut client) = start();
    let type_and_version = "EVAL \"local p = redis.call('DUMP', 'h') redis.call('RESTORE', 'h', 0, p, 'REPLACE') \
                            return p:byte(1) .. '/' .. p:byte(-10)\" 0";
    expect(
        &mut client,
        &[
            ("HSET h a 1 b 2", "2"),
            ("HPEXPIREAT h 9000000000000 FIELDS 1 a", "[1]"),
            (type_and_version, "24/12"),
            ("CONFIG SET holdfast-dump-format valkey", "OK"),
            (type_and_version, "22/80"),
            ("HPEXPIRETIME h FIELDS 1 a", "[9000000000000]"),
        ],
    );
}
