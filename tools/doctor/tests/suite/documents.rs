//! JSON documents in RDB files, append-only files and every output format.

use std::fs;

use holdfast_formats::rdb::{JSON_TYPE, json_payload, module_id};

use crate::inputs::{commands, folder_of, image, run};

const TEXT: &str = r#"{"z":[1,2.0,null],"a":"é\""}"#;
const CBOR: &[u8] = b"\xa2\x61z\x83\x01\xf9\x40\x00\xf6\x61a\x63\xc3\xa9\"";

/// The record of the key `doc` in this encoding version.
fn record(version: u16, stored: &[u8]) -> Vec<u8> {
    let id = module_id(JSON_TYPE, version).to_be_bytes();
    [&b"\x07\x03doc\x81"[..], &id, &json_payload(stored)].concat()
}

fn rdb(version: u16, stored: &[u8]) -> Vec<u8> {
    image("REDIS0014", &record(version, stored))
}

#[test]
fn a_document_is_shown_as_its_text() {
    let folder = folder_of(&[("in", &rdb(4, CBOR))]);
    for (line, part) in [
        ("check in", "Holdfast: loads 1 keys"),
        ("memory in", "ReJSON-RL"),
        ("inspect in --key doc", r#"{"z":[1,2.0,null],"a":"é\\""}"#),
        (
            "convert in --to csv --output -",
            r#"0,doc,ReJSON-RL,,,"{""z"":[1,2.0,null],""a"":""é\""""}""#,
        ),
        (
            "convert in --to json --output -",
            &format!(r#"{{"db":0,"document":{TEXT},"key":"doc","#),
        ),
        (
            "convert in --to resp --output -",
            &format!("JSON.SET\r\n$3\r\ndoc\r\n$1\r\n$\r\n$29\r\n{TEXT}\r\n"),
        ),
    ] {
        let (status, said) = run(folder.path(), line);
        assert!(status == 0 && said.contains(part), "{line}: {said}");
    }
}

#[test]
fn a_document_survives_every_format_that_is_an_input_too() {
    let spaced = TEXT.replace(',', " , ").replace("2.0", "20e-1");
    let (cbor, text) = (rdb(4, CBOR), rdb(3, spaced.as_bytes()));
    let folder = folder_of(&[("cbor", &cbor), ("text", &text)]);
    let forms = ["rdb9", "rdb14", "valkey80", "aof", "json", "json --raw"];
    for (number, form) in forms.into_iter().enumerate() {
        let flag = form.find(' ').map_or("", |at| &form[at..]);
        for line in [
            format!("convert cbor --to {form} --output out{number}"),
            format!("diff text out{number}{flag}"),
        ] {
            let (status, said) = run(folder.path(), &line);
            assert_eq!(status, 0, "{line}: {said}");
        }
    }
    for (name, version) in [("out0", 3), ("out1", 4), ("out2", 3)] {
        let written = fs::read(folder.path().join(name)).expect("it was written");
        let id = module_id(JSON_TYPE, version).to_be_bytes();
        assert!(written.windows(8).any(|bytes| bytes == id), "{name}");
    }
}

#[test]
fn member_order_and_number_types_are_differences() {
    for other in [r#"{"b":2,"a":1}"#, r#"{"a":1.0,"b":2}"#] {
        let (one, other) = (rdb(3, br#"{"a":1,"b":2}"#), rdb(3, other.as_bytes()));
        let folder = folder_of(&[("one", &one), ("other", &other)]);
        assert_eq!(run(folder.path(), "diff one other").0, 1);
    }
}

#[test]
fn json_commands_are_replayed_on_the_documents_of_a_base() {
    let tail = commands(&[
        "JSON.ARRAPPEND doc $.z true",
        "JSON.NUMINCRBY doc $.z[0] 4",
        "JSON.DEL doc .a",
        r#"JSON.MERGE doc $ {"m":{}}"#,
        "JSON.MSET gone $ 1 doc $.m.n []",
        "JSON.FORGET gone",
    ]);
    let replayed = [rdb(4, CBOR), tail].concat();
    let torn = [&replayed, &b"*3\r\n$8\r\nJSON"[..]].concat();
    let expected = rdb(3, br#"{"z":[5,2.0,null,true],"m":{"n":[]}}"#);
    let folder = folder_of(&[("in", &replayed), ("torn", &torn), ("expected", &expected)]);
    run(folder.path(), "repair torn --output repaired");
    for line in [
        "check in",
        "diff in expected",
        "diff repaired expected",
        "merge in --output merged",
        "diff merged expected",
    ] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 0, "{line}: {said}");
    }
}

#[test]
fn a_typed_document_is_checked() {
    let line = |document: &str| {
        format!(r#"{{"db":0,"key":"doc","type":"ReJSON-RL","document":{document}}}"#) + "\n"
    };
    let (null, latin) = (line("null"), line(r#""\u00e9""#));
    let folder = folder_of(&[
        ("null", null.as_bytes()),
        ("latin", latin.as_bytes()),
        ("expected", &rdb(3, b"null")),
    ]);
    assert_eq!(run(folder.path(), "diff null expected").0, 0);
    let (status, said) = run(folder.path(), "convert latin --output out --raw");
    assert!(status != 0 && said.contains("not UTF-8"), "{said}");
}

#[test]
fn an_emptied_document_follows_the_server_that_wrote_the_file() {
    let lines = commands(&["JSON.SET doc $ [1]", "JSON.DEL doc $[0]"]);
    let of = |field: &[u8]| [image("REDIS0010", field), lines.clone()].concat();
    let (old, new) = (
        of(b"\xfa\x09redis-ver\x057.4.1"),
        of(b"\xfa\x09redis-ver\x058.0.0"),
    );
    let folder = folder_of(&[
        ("old", &old),
        ("new", &new),
        ("bare", &lines),
        ("kept", &rdb(3, b"[]")),
    ]);
    assert_eq!(run(folder.path(), "diff old kept").0, 0);
    assert_eq!(run(folder.path(), "diff new kept").0, 1);
    let (status, said) = run(folder.path(), "convert bare --to json --output out");
    assert!(
        status == 1 && said.contains("HOLDFAST_IMPORT_JSON_MODULE"),
        "{said}"
    );
}

#[test]
fn the_search_module_counts_as_a_loss_only_if_it_has_an_index() {
    let id = module_id(*b"ft_index0", 23).to_be_bytes();
    let of = |payload: &[u8]| {
        image(
            "REDIS0010",
            &[b"\xf7\x81", &id[..], b"\x02\x01", payload].concat(),
        )
    };
    let (none, one) = (of(b"\x02\0\0"), of(b"\x02\x01\x05\x07people\0\0"));
    let folder = folder_of(&[("none", &none), ("one", &one)]);
    assert_eq!(run(folder.path(), "convert none --to json --output a").0, 0);
    let (status, said) = run(folder.path(), "convert one --to json --output b");
    assert!(status == 1 && said.contains("people"), "{said}");
}

#[test]
fn commands_keep_their_meaning_when_keys_spill_to_disk() {
    let value = "v".repeat(1 << 20);
    let large: Vec<String> = (0..24).map(|it| format!("SET big{it} {value}")).collect();
    let large = commands(&large.iter().map(String::as_str).collect::<Vec<_>>());
    let file = [
        image("REDIS0010", b"\xfa\x09redis-ver\x057.4.1"),
        commands(&["JSON.SET doc $ [1]"]),
        large.clone(),
        commands(&["JSON.DEL doc $[0]"]),
    ];
    let want = [commands(&["JSON.SET doc $ []"]), large].concat();
    let folder = folder_of(&[("in", &file.concat()), ("want", &want)]);
    for line in [
        "convert in --to rdb14 --output out --memory 16M",
        "diff out want",
    ] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, 0, "{line}: {said}");
    }
}

#[test]
fn a_script_is_reported_if_its_json_command_differs_at_the_source() {
    for (set, want) in [("JSON.SET doc $ [1,2]", 0), ("JSON.SET doc $ [1]", 1)] {
        let lines = commands(&[set, "EVAL redis.pcall('JSON.DEL','doc','$[0]') 0"]);
        let folder = folder_of(&[("in", &lines)]);
        let (status, said) = run(folder.path(), "convert in --to json --output out");
        assert_eq!(status, want, "{set}: {said}");
    }
}
