//! Imports of current and odd inputs, and what FLUSH must not erase.

use std::fs;

use holdfast_formats::crc64;
use tempfile::TempDir;

use crate::harness::{Client, Host, Node, eventually, expect};

const KEY: &[u8] = b"\x00\x01k\x01v";
const ARRAY: &[u8] = b"\x1c\x03arr\x01\x00\x00\x03\x01a";
/// A stream without entries, in the layout of Redis 8.8, with an idempotent id of the year 2286.
const IDEMPOTENT: &[u8] =
    b"\x1b\x01s\0\0\0\0\0\0\0\0\0\0\x05\x05\x01\x01p\x01\x01i\x81\0\0\x09\x18\x4e\x72\x9f\xff\0\x01\0";
const LIBRARY: &str =
    "#!lua name=lib\nserver.register_function('f',function()return(server.call('ECHO','hi'))end)";

fn rdb(records: &[&[u8]]) -> Vec<u8> {
    let mut file = [
        b"REDIS0014\xfa\x0aredis-bits\xc0\x40",
        &records.concat()[..],
        b"\xff",
    ]
    .concat();
    file.extend(crc64(0, &file).to_le_bytes());
    file
}

fn string(text: &str) -> Vec<u8> {
    let length = u16::try_from(text.len()).expect("short") | 0x4000;
    [&length.to_be_bytes(), text.as_bytes()].concat()
}

fn aux(name: &str, value: &str) -> Vec<u8> {
    [vec![0xfa], string(name), string(value)].concat()
}

fn function(code: &str) -> Vec<u8> {
    [vec![0xf5], string(code)].concat()
}

/// Commands whose words are separated by `separator`.
fn aof_split(lines: &[&str], separator: char) -> Vec<u8> {
    let mut bytes = bytes::BytesMut::new();
    for line in lines {
        holdfast_resp::encode_command(&line.split(separator).collect::<Vec<_>>(), &mut bytes);
    }
    bytes.to_vec()
}

fn aof(lines: &[&str]) -> Vec<u8> {
    aof_split(lines, ' ')
}

struct Importer {
    client: Client,
    files: TempDir,
    _node: Node,
}

impl Importer {
    fn start(options: &[&str]) -> Self {
        let files = tempfile::tempdir().expect("a folder");
        let dir = files.path().to_str().expect("text");
        let node = Node::start_with(&[&["--holdfast-files-dir", dir], options].concat());
        Self {
            client: node.client(),
            files,
            _node: node,
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) {
        let path = self.files.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, bytes).expect("a file");
    }

    /// Imports with FLUSH over the key `mine`. Returns the error, after which the key must be there.
    fn import_path(&mut self, path: &str) -> Result<(), String> {
        self.import_with(&format!("{path} FLUSH"))
    }

    fn import_with(&mut self, arguments: &str) -> Result<(), String> {
        let started = format!("HOLDFAST IMPORT {arguments}");
        expect(
            &mut self.client,
            &[
                ("SET mine 1", "OK"),
                (&started, "Background import started"),
            ],
        );
        let mut info = String::new();
        eventually("the import ends", || {
            info = self.client.ask("INFO persistence");
            info.contains("transfer_in_progress:0")
        });
        let error = info
            .lines()
            .find_map(|line| line.strip_prefix("import_last_error:"));
        let is_kept = self.client.ask("EXISTS mine") == "1";
        assert_eq!(is_kept, error.is_some(), "{info}");
        error.map_or(Ok(()), |error| Err(error.to_owned()))
    }

    fn import(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.put("input", bytes);
        self.import_path("input")
    }
}

/// The path of a file or directory that one of the newest servers has written.
fn newest(name: &str) -> String {
    let root = env!("CARGO_MANIFEST_DIR");
    format!("{root}/tests/fixtures/newest-servers/{name}")
}

#[test]
fn the_dumps_of_the_newest_servers_are_imported() {
    let mut importer = Importer::start(&[]);
    let read = |name| fs::read(newest(name)).expect("a fixture");
    for name in ["valkey-9.2-lz4.rdb", "valkey-9.2-zstd.rdb"] {
        let mut bytes = read(name);
        assert_eq!(importer.import(&bytes), Ok(()));
        expect(
            &mut importer.client,
            &[("DBSIZE", "400"), ("STRLEN user:7", "420")],
        );
        *bytes.last_mut().expect("a checksum") ^= 1;
        let error = importer.import(&bytes).expect_err("damaged");
        assert!(error.contains("truncated or damaged"), "{error}");
    }
    let error = importer
        .import(&read("valkey-9.2-paths.rdb"))
        .expect_err("no such type");
    assert!(error.contains("path hash"), "{error}");
    assert_eq!(importer.import(&read("redis-8.12.rdb")), Ok(()));
    expect(
        &mut importer.client,
        &[
            ("DBSIZE", "125"),
            ("TYPE seen:7", "string"),
            ("BITPOS seen:7 1", "1007"),
            ("BITCOUNT runs", "72000"),
            ("BITCOUNT dense", "8001"),
            ("SCARD large", "201"),
            ("HGET bob age", "40"),
        ],
    );
}

#[test]
fn an_import_verifies_the_checksums_of_append_only_files() {
    let mut importer = Importer::start(&[]);
    for (old, new, is_intact) in [
        ("1000", "9000", false),
        ("a-value", "a-valve", false),
        ("len:35", "len:85", false),
        ("third", "thirt", false),
        ("", "", true),
    ] {
        for name in ["a.manifest", "a.2.base.aof", "a.2.incr.aof"] {
            let text = fs::read_to_string(newest(&format!("valkey-checksums/{name}")));
            let text = text.expect("a fixture").replace(old, new);
            importer.put(&format!("aof/{name}"), text.as_bytes());
        }
        let result = importer.import_path("aof");
        assert_eq!(result.is_ok(), is_intact, "{new}: {result:?}");
        assert!(result.err().is_none_or(|it| it.contains("checksum")));
    }
    expect(&mut importer.client, &[("GET wallet", "1005")]);
}

#[test]
fn an_import_lets_no_key_expire_during_a_pause() {
    let mut importer = Importer::start(&["--enable-debug-command", "yes"]);
    importer.put("a.rdb", &rdb(&[KEY]));
    let client = &mut importer.client;
    expect(
        client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("SET session v PX 1", "OK"),
        ],
    );
    // In one write, so that the pause begins before the import's task.
    client.tell("HOLDFAST IMPORT a.rdb REPLACE\r\nCLIENT PAUSE 600000 WRITE");
    client.next();
    assert_eq!(client.next(), "OK");
    eventually("the key is hidden", || client.ask("EXISTS session") == "0");
    assert_eq!(client.info("expired_keys"), 0);
    expect(client, &[("CLIENT UNPAUSE", "OK"), ("EXISTS session", "0")]);
    assert_eq!(client.info("expired_keys"), 1);
    eventually("the import has run", || client.ask("GET k") == "v");
}

#[test]
fn flush_erases_nothing_for_a_source_that_cannot_be_loaded() {
    let mut importer = Importer::start(&[]);
    let good = rdb(&[KEY]);
    let packed = zstd::encode_all(&good[..], 1).expect("memory");
    let twin = LIBRARY.replace("name=lib", "name=twin");
    for (bytes, reason) in [
        (Vec::new(), "is empty"),
        (vec![0; 3000], "only zeros"),
        (b"*3\r\n$3\r\nSE".to_vec(), "no complete command"),
        (
            aof(&["SELECT 0", "MULTI", "SET a 1"]),
            "no complete command",
        ),
        (good[..good.len() - 3].to_vec(), "unexpected end"),
        (packed[..packed.len() - 1].to_vec(), "truncated or damaged"),
        ([&good[..], &good].concat(), "second RDB file"),
        (b"REDIS0099".to_vec(), "newer server"),
        (b"REDIS0018\xff\0\0\0\0\0\0\0\0".to_vec(), "newer server"),
        (
            aof(&[
                "SELECT 0", "SET a 1", "MULTI", "DECR a", "SELECT 0", "SET b 1",
            ]),
            "without its EXEC",
        ),
        (
            [
                &aof(&["SET a 1"])[..],
                b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$90\r\n0123456789\r\n",
                &aof(&["SET c 1"]),
            ]
            .concat(),
            "over later commands",
        ),
        (rdb(&[b"\x30\x01k\x00"]), "newer server"),
        (b"REDIS0030\x63\x01k\x00".to_vec(), "newer server"),
        (b"VCS\x07\x07 a later codec".to_vec(), "newer server"),
        (rdb(&[KEY, KEY]), "BUSYKEY"),
        (rdb(&[KEY, ARRAY]), "an array"),
        (
            rdb(&[&function("#!lua name=bad\nnot lua")]),
            "library `bad`",
        ),
        (
            rdb(&[&function(LIBRARY), &function(&twin)]),
            "library `twin`",
        ),
        (
            aof_split(&["FUNCTION|LOAD|#!lua name=bad\nnot lua"], '|'),
            "library `bad`",
        ),
        (aof(&["SET a 1", "LATER a"]), "`LATER`"),
        (aof(&["SET a 1 LATER"]), "SET a 1 LATER"),
        (aof(&["INCR a LATER"]), "INCR a LATER"),
        (aof(&["vadd v VALUES 1 1 e"]), "`VADD`"),
        (aof(&["ACL SETUSER u reset on"]), "`ACL`"),
        (
            aof(&["EVALSHA 0123456789012345678901234567890123456789 0"]),
            "EVALSHA",
        ),
        ([good, aof(&["LPUSH k a"])].concat(), "WRONGTYPE"),
    ] {
        let error = importer.import(&bytes).expect_err(reason);
        assert!(error.contains(reason), "{reason}: {error}");
    }
    expect(
        &mut importer.client,
        &[("DBSIZE", "1"), ("FUNCTION LIST", "[]")],
    );
}

#[test]
fn flush_erases_nothing_for_a_source_above_maxmemory() {
    for policy in ["noeviction", "volatile-lru", "allkeys-lru"] {
        let mut importer = Importer::start(&["--maxmemory", "64mb", "--maxmemory-policy", policy]);
        let error = importer.import(&aof(&[
            "SETRANGE a 80000000 x",
            "PEXPIREAT a 9999999999999",
        ]));
        assert!(error.expect_err(policy).contains("maxmemory"));
    }
}

#[test]
fn an_import_that_would_evict_keys_fails() {
    let limit = ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"];
    let (small, large) = ("SET a 1", "SETRANGE b 80000000 x");
    for input in [aof(&[small, large]), aof(&[large, small])] {
        let mut host = Host::new("true");
        fs::write(host.path("input"), &input).expect("a file");
        let log = host.refusal(&[&limit[..], &["--import", "input"]].concat());
        assert!(log.contains("maxmemory is reached"), "{log}");

        let mut importer = Importer::start(&limit);
        importer.put("input", &input);
        expect(
            &mut importer.client,
            &[("HOLDFAST IMPORT input", "Background import started")],
        );
        eventually("the import fails", || {
            importer
                .client
                .ask("INFO persistence")
                .contains("import_last_error:maxmemory is reached")
        });
    }
}

#[test]
fn files_that_redis_loads_are_imported() {
    let mut importer = Importer::start(&[]);
    let good = rdb(&[KEY]);
    let ttl = [&[0xfc][..], &9_999_999_999_999_i64.to_le_bytes()].concat();
    let field_ttl = |field, at_ms| {
        [
            aux("keydb-subexpire-key", field),
            aux("keydb-subexpire-when", at_ms),
        ]
        .concat()
    };
    let hash = b"\x04\x01h\x02\x01a\x011\x01b\x012";
    for (bytes, question, want) in [
        (good.clone(), "GET k", "v"),
        (rdb(&[]), "DBSIZE", "0"),
        ([&good[..], &[0; 600]].concat(), "GET k", "v"),
        (
            [good.clone(), b"0123456789".repeat(4)].concat(),
            "GET k",
            "v",
        ),
        ([good.clone(), aof(&["APPEND k w"])].concat(), "GET k", "vw"),
        (
            [rdb(&[b"\xfc\x01\0\0\0\0\0\0\0", KEY]), aof(&["PERSIST k"])].concat(),
            "GET k",
            "v",
        ),
        (
            zstd::encode_all(&good[..], 1).expect("memory"),
            "GET k",
            "v",
        ),
        (
            good.split(|byte| *byte == b'\n')
                .collect::<Vec<_>>()
                .join(&b"\r\n"[..]),
            "GET k",
            "v",
        ),
        (
            rdb(&[&ttl, &aux("mvcc-tstamp", "1"), KEY]),
            "PEXPIRETIME k",
            "9999999999999",
        ),
        (
            rdb(&[hash, &field_ttl("a", "9999999999999"), &field_ttl("b", "5")]),
            "HPEXPIRETIME h FIELDS 2 a b",
            "[9999999999999 -2]",
        ),
        (rdb(&[&function(LIBRARY)]), "FCALL f 0", "hi"),
        (
            aof(&["SET k a", "set k b IFEQ a", "msetex 1 l c KEEPTTL"]),
            "MGET k l",
            "[b c]",
        ),
        (
            aof(&[
                "xadd s 1-0 f v",
                "xadd s KEEPREF MAXLEN = 1 LIMIT 5 2-0 f w",
            ]),
            "XRANGE s - +",
            "[[2-0 [f w]]]",
        ),
    ] {
        assert_eq!(importer.import(&bytes), Ok(()), "{question}");
        expect(&mut importer.client, &[(question, want)]);
    }
}

#[test]
fn absent_types_are_skipped_on_request() {
    let mut importer = Importer::start(&["--holdfast-import-skips-modules", "yes"]);
    let bytes = [rdb(&[ARRAY, KEY, IDEMPOTENT]), aof(&["arset arr 1 b"])].concat();
    assert_eq!(importer.import(&bytes), Ok(()));
    expect(
        &mut importer.client,
        &[("EXISTS k s", "2"), ("DBSIZE", "2")],
    );
    assert_eq!(importer.client.info("import_last_skipped"), 2);
}

#[test]
fn idempotent_ids_are_imported() {
    let mut importer = Importer::start(&[]);
    assert_eq!(importer.import(&rdb(&[IDEMPOTENT])), Ok(()));
    expect(
        &mut importer.client,
        &[("XADD s IDMP p i * f v", "9999999999999-0")],
    );
}

#[test]
fn a_directory_is_imported_by_the_configured_names_or_refused() {
    for (options, want) in [(&[][..], None), (&["--appenddirname", "aof"], Some("new"))] {
        let mut importer = Importer::start(options);
        importer.put(
            "d/aof/appendonly.aof.manifest",
            b"file appendonly.aof.1.incr.aof seq 1 type i\n",
        );
        importer.put("d/aof/appendonly.aof.1.incr.aof", &aof(&["SET k new"]));
        importer.put("d/dump.rdb", &rdb(&[KEY]));
        let manifest = importer.files.path().join("d/aof/appendonly.aof.manifest");
        // The dump must not count as much newer on a slow machine.
        let dump = fs::File::open(importer.files.path().join("d/dump.rdb")).expect("a file");
        dump.set_modified(std::time::UNIX_EPOCH).expect("a time");
        match (importer.import_path("d"), want) {
            (Ok(()), Some(want)) => expect(&mut importer.client, &[("GET k", want)]),
            (Err(error), None) => {
                assert!(error.contains("d/aof/appendonly.aof.manifest, "), "{error}");
            }
            other => panic!("{other:?}"),
        }
        fs::remove_file(manifest).expect("removed");
        assert!(importer.import_path("d").is_err());
    }
}

#[test]
fn a_file_that_builds_on_others_of_its_directory_is_refused() {
    let mut importer = Importer::start(&[]);
    let manifest = b"file a.2.base.rdb seq 2 type b\nfile a.2.incr.aof seq 2 type i\n";
    importer.put("d/a.manifest", manifest);
    importer.put("d/a.2.base.rdb", &rdb(&[KEY]));
    importer.put("d/a.2.incr.aof", &aof(&["DECRBY wallet 30"]));
    let error = importer.import_path("d/a.2.incr.aof");
    let error = error.expect_err("a refusal");
    assert!(error.contains("only one part"), "{error}");
    assert!(error.contains("d/a.manifest"), "{error}");
    assert!(
        importer
            .import_with("d/a.2.incr.aof FLUSH ALLOWLOSS")
            .is_err()
    );
    let error = importer.import_path("d/a.2.base.rdb").expect_err("a loss");
    assert!(error.contains("lacks the later writes"), "{error}");
    importer
        .import_with("d/a.2.base.rdb FLUSH ALLOWLOSS")
        .expect("an earlier state");
    expect(&mut importer.client, &[("DBSIZE", "1")]);
}

#[test]
fn a_loss_at_the_end_of_the_source_is_refused_before_any_key_arrives() {
    let mut importer = Importer::start(&[]);
    let member_ttl = [
        aux("keydb-subexpire-key", "m"),
        aux("keydb-subexpire-when", "5"),
    ];
    let timed = rdb(&[KEY, b"\x02\x01s\x01\x01m", &member_ttl.concat()]);
    let torn = [rdb(&[KEY]), b"*3\r\n$3".to_vec()].concat();
    for (bytes, loss) in [(timed, "lose the TTLs"), (torn, "is truncated")] {
        importer.put("input", &bytes);
        for mode in ["FLUSH", "REPLACE"] {
            let error = importer.import_with(&format!("input {mode}"));
            assert!(
                error.as_ref().is_err_and(|it| it.contains(loss)),
                "{error:?}"
            );
            expect(&mut importer.client, &[("DBSIZE", "1")]);
        }
        assert_eq!(importer.import_with("input FLUSH ALLOWLOSS"), Ok(()));
        expect(&mut importer.client, &[("GET k", "v"), ("FLUSHALL", "OK")]);
    }
}

#[test]
fn a_snapshot_from_the_middle_of_an_import_is_refused() {
    let mut importer = Importer::start(&[]);
    let part = rdb(&[&aux("hf-source", "partial"), KEY]);
    let error = importer.import(&part).expect_err("a refusal");
    assert!(error.contains("only a part of the data"), "{error}");
}
