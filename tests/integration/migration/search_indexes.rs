//! The indexes of RediSearch are imported exactly, or named.

use std::io::Write as _;
use std::net::TcpListener;

use holdfast_formats::rdb::{ModuleWriter, module_id};

use super::json_documents::{put, transfer};
use super::replayed_commands::{commands, image, image_with_field, import};
use crate::harness::{Client, Group, Host, eventually, expect};

/// An encoding, the saved values of an index after its name, and the arguments of an equal FT.CREATE
/// or the reason to skip it. `~` is a string's terminator.
const SAVED: &str = "
17 | 83 1 t~ 8 0 0 0 ; HASH~ 2 a~ b~ 0 0 0 0 1.0 0 0 0 | PREFIX 2 a b SCHEMA t TAG SEPARATOR ;
18 | 91 1 t~ 1 f~ 1 3 0 0 0.5 HASH~ 1 ~ 0 0 0 0 1.0 0 1 no 0 0 | STOPWORDS 1 no SCHEMA f AS t TEXT WEIGHT 0.5 NOSTEM SORTABLE
20 | 83 1 v~ 0 16 0 0 8 0 0 2 1 9 9 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 | SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP
21 | 83 1 v~ 0 16 0 0 8 1 0 2 0 0 9 4 200 10 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 | SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4
23 | 83 1 t~ 1 $.t~ 8 768 0 7 ~ JSON~ 1 ~ 0 0 0 0 1.0 0 0 0 | ON JSON SCHEMA $.t AS t TAG CASESENSITIVE INDEXEMPTY INDEXMISSING
24 | 83 1 n~ 0 2 37 0 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | SCHEMA n NUMERIC SORTABLE UNF NOINDEX
25 | 83 1 v~ 0 16 0 0 8 0 0 2 2 0 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE
27 | 83 1 v~ 0 16 0 0 8 2 1 0 0 2 0 0 4 200 10 0.01 1 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4
23 | 83 1 g~ 0 32 0 0 1 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 | the field type GEOSHAPE
23 | 67 1 n~ 0 2 0 0 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 | NOFREQS
23 | 83 1 n~ 0 2 0 0 HASH~ 1 ~ 1 @n>1~ 0 0 0 1.0 0 0 0 | FILTER
23 | 83 1 n~ 0 2 0 0 HASH~ 1 ~ 0 0 0 0 0.5 0 0 0 | a SCORE
23 | 83 1 n~ 0 2 0 0 HASH~ 1 ~ 0 0 0 0 1.0 8 0 0 | a LANGUAGE
23 | 83 1 n~ 0 2 1024 0 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 | it has an unknown option
23 | 339 1 n~ 0 2 0 0 HASH~ 1 ~ 0 0 0 0 1.0 0 1 a~ 1 b~ 0 0 | synonyms
25 | 83 1 v~ 0 16 0 0 16 0 1 2 0 0 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | TYPE FLOAT64
25 | 83 1 $.v[*]~ 0 16 0 0 8 0 0 2 0 1 JSON~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | several vectors
25 | 83 1 v~ 0 16 0 0 8 2 3 9 0 2 0 0 0 9 9 0 9 0.01 HASH~ 1 ~ 0 0 0 0 1.0 0 0 0 0 | VECTOR SVS-VAMANA
";

/// The index `i` of the tag `t`, with the alias `other`.
const TAGS: &str = "1 i~ 83 1 t~ 0 8 0 0 6 , HASH~ 1 ~ 0 0 0 0 1.0 0 0 1 other~";
const FIND: (&str, &str) = ("FT.SEARCH i @t:{x} NOCONTENT", "[1 k]");

/// RDB data with these values of RediSearch, and the hash `k` whose field `t` is `x`.
fn saved(version: u16, values: &str) -> Vec<u8> {
    let mut payload = ModuleWriter::default();
    for value in values.split(' ') {
        match (value.parse(), value.parse()) {
            (Ok(number), _) => payload.unsigned(number),
            (_, Ok(number)) => payload.double(number),
            _ => payload.string(value.replace('~', "\0").as_bytes()),
        }
    }
    let id = module_id(*b"ft_index0", version).to_be_bytes();
    let hash = b"\x04\x01k\x01\x01t\x01x";
    image(&[&b"\xf7\x81"[..], &id, b"\x02\x01", &payload.finish(), hash].concat())
}

fn importing(mut host: Host) -> Host {
    put(&host, "in", &saved(23, TAGS));
    for (option, name) in [
        ("--holdfast-files-dir", "files"),
        ("--logfile", "server.log"),
    ] {
        let path = host.path(name).display().to_string();
        host.options.extend([option.to_owned(), path]);
    }
    host.options
        .extend(["--holdfast-import-search-indexes", "yes"].map(String::from));
    host
}

fn start() -> (Host, Client) {
    let mut host = importing(Host::new("true"));
    let client = host.start(&[]);
    (host, client)
}

#[track_caller]
fn assert_skipped(info: &str, count: usize) {
    assert!(info.contains("import_last_status:ok"), "{info}");
    assert!(
        info.contains(&format!("import_last_skipped:{count}\r")),
        "{info}"
    );
}

#[test]
fn a_saved_index_is_created_exactly_or_named_with_its_reason() {
    let (host, mut client) = start();
    for case in SAVED.trim().lines() {
        let [version, values, want] = case.split(" | ").collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        let file = saved(
            version.parse().expect("a number"),
            &format!("1 i~ {values}"),
        );
        let info = import(&host, &mut client, &file);
        if want.contains("SCHEMA") {
            assert_skipped(&info, 0);
            let create = format!("FT.CREATE i {want}");
            expect(&mut client, &[("FT.DROPINDEX i", "OK"), (&create, "OK")]);
            // The source's index would be skipped if it differed from this one.
            assert_skipped(&transfer(&mut client, "HOLDFAST IMPORT in REPLACE"), 0);
        } else {
            assert_skipped(&info, 1);
            host.await_log(&format!("skipped the search index \"i\": {want}"));
            expect(&mut client, &[("FT._LIST", "[]"), ("HGET k t", "x")]);
        }
    }
}

#[test]
fn what_cannot_be_followed_fails_the_dry_run() {
    let (host, mut client) = start();
    assert_skipped(&transfer(&mut client, "HOLDFAST IMPORT in"), 1);
    let create = commands(&["FT.CREATE v SCHEMA t TAG"]);
    for (file, error) in [
        (saved(28, TAGS), "\"i\" in an unknown layout (encoding 28)"),
        (saved(23, &format!("{TAGS} 0")), "unknown layout"),
        (commands(&["FT.DROP i"]), "changes the indexed keys"),
        (
            [image_with_field("valkey-ver", "9.0.0"), create].concat(),
            "index \"v\"",
        ),
    ] {
        let info = import(&host, &mut client, &file);
        assert!(info.contains(error), "{info}");
        expect(&mut client, &[FIND]);
    }
}

#[test]
fn logged_commands_change_the_index_or_drop_it() {
    let (host, mut client) = start();
    for (lines, list, skipped) in [
        ("FT.CREATE j SCHEMA n NUMERIC", "[i j]", 0),
        (
            "FT._CREATEIFNX j SCHEMA g GEO;FT.ALTER j SCHEMA ADD t TAG;FT.DROPINDEX j",
            "[i]",
            1,
        ),
        ("SELECT 1;FT.CREATE j SCHEMA t TAG", "[i]", 1),
        ("_FT._DROPINDEXIFX other _FORCEKEEPDOCS", "[]", 0),
        ("FT._DROPIFX i KEEPDOCS", "[]", 0),
        ("FT._ALIASDELIFX other;FT._DROPINDEXIFX other", "[i]", 0),
        (
            "FT.CREATE j SCHEMA t TAG;FT.ALIASUPDATE other j;FT.DROPINDEX other",
            "[i]",
            1,
        ),
        ("FT._ALTERIFNX i SCHEMA ADD g GEO", "[]", 1),
        ("FT._ALTERIFNX i SKIPINITIALSCAN SCHEMA ADD u TAG", "[]", 1),
        ("FT.SYNUPDATE other group a b", "[]", 1),
    ] {
        let tail = commands(&lines.split(';').collect::<Vec<_>>());
        let info = import(&host, &mut client, &[saved(23, TAGS), tail].concat());
        assert_skipped(&info, 1 + skipped);
        assert_eq!(client.ask("FT._LIST"), list, "{lines}");
        expect(&mut client, &[("HGET k t", "x")]);
    }
}

#[test]
fn an_own_index_of_the_same_name_stays() {
    let (host, mut client) = start();
    expect(&mut client, &[("FT.CREATE i SCHEMA t AS own TAG", "OK")]);
    put(
        &host,
        "in",
        &[saved(23, TAGS), commands(&["FT.DROPINDEX i"])].concat(),
    );
    assert_skipped(&transfer(&mut client, "HOLDFAST IMPORT in"), 2);
    expect(&mut client, &[("FT.SEARCH i @own:{x} NOCONTENT", "[1 k]")]);
}

#[test]
fn a_new_cluster_imports_indexes_and_keeps_them_in_a_failover() {
    let mut hosts = Host::members("true", &[]).map(importing);
    for host in &mut hosts {
        let file = host.path("files/in");
        host.spawn(&["--import", file.to_str().expect("text")]);
    }
    eventually("the import", || hosts[0].client().ask(FIND.0) == FIND.1);
    hosts[0].kill();
    eventually("a failover", || hosts[1].client().ask(FIND.0) == FIND.1);
}

#[test]
fn a_replica_follows_the_definitions_through_a_second_full_sync() {
    let (mut host, mut client) = start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    expect(
        &mut client,
        &[(&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    // A complete copy also asks for INFO, and follows only the history that it has.
    for (name, info) in [("m", ""), ("n", "$0\r\n\r\n")] {
        let image = saved(23, TAGS);
        let replies = format!(
            "+OK\r\n+OK\r\n+OK\r\n*0\r\n{info}+FULLRESYNC id 0\r\n${}\r\n",
            image.len()
        );
        let stream = commands(&[
            "MULTI",
            "FT._CREATEIFNX shops SCHEMA g GEO",
            &format!("FT._CREATEIFNX {name} SCHEMA t TAG"),
            &format!("HSET k {name} 5"),
            "EXEC",
            &format!("FT._ALTERIFNX other SCHEMA ADD {name} NUMERIC"),
        ]);
        let (mut link, _) = listener.accept().expect("the replica");
        link.write_all(&[replies.into_bytes(), image, stream].concat())
            .expect("sent");
        let find = format!("FT.SEARCH i \"@{name}:[5 5]\" NOCONTENT");
        eventually("the stream", || client.ask(&find) == "[1 k]");
    }
    host.await_log("index \"shops\": the field type GEO is not supported");
    expect(&mut client, &[("REPLICAOF NO ONE", "OK")]);
    host.kill();
    expect(&mut host.start(&[]), &[("FT._LIST", "[i n]"), FIND]);
}

#[test]
fn one_of_several_shards_takes_the_keys_and_names_the_indexes() {
    let first = Group::start_on(1, vec![importing(Host::new("true"))], &[]);
    let second = Group::start(2, 1, &[]);
    let (host, mut client) = (&first.hosts[0], first.client());
    let add = format!("SHARD ADD {} NOREBALANCE", second.addresses[0]);
    expect(&mut client, &[(&add, "[2]")]);
    assert_skipped(&transfer(&mut client, "HOLDFAST IMPORT in FLUSH"), 2);
    host.await_log("\"i\": search indexes need a deployment with one shard");
    // An index of Holdfast's own snapshot fails the import, before anything is flushed.
    let own = String::from_utf8(commands(&["i SCHEMA t TAG"])).expect("text");
    let info = import(host, &mut client, &image_with_field("hf-index", &own));
    assert!(info.contains("one shard"), "{info}");
    expect(&mut client, &[("HGET k t", "x")]);
}
