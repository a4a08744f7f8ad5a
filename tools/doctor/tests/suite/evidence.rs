//! What a file is follows from all the evidence, wherever it is damaged.

use std::fs;
use std::ops::Range;
use std::path::Path;

use holdfast_formats::rdb::put_length;
use serde_json::Value;

use crate::inputs::{commands, folder_of, image, keys_of, run};

const MANIFEST: &[u8] = b"file a.2.base.rdb seq 2 type b\nfile a.2.incr.aof seq 2 type i\n";
const PREAMBLE: &[u8] = b"\xfa\x0caof-preamble\xc0\x01";
const PAGE: usize = 4096;
const KEYS: usize = 1000;

fn length(number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_length(&mut bytes, number as u64);
    bytes
}

fn string(text: impl AsRef<[u8]>) -> Vec<u8> {
    [&length(text.as_ref().len()), text.as_ref()].concat()
}

fn strings(family: &str, numbers: Range<usize>, value: impl AsRef<[u8]>) -> Vec<u8> {
    let record = |number| {
        [
            vec![0],
            string(format!("{family}:{number}")),
            string(&value),
        ]
    };
    numbers.flat_map(record).flatten().collect()
}

fn database(number: u8, keys: usize) -> Vec<u8> {
    [vec![0xfe, number, 0xfb], length(keys), vec![0]].concat()
}

/// An image of wallets with a balance of 1000.
fn wallets(header: &str, fields: &[u8], number: u8) -> Vec<u8> {
    let records = strings("wallet", 0..KEYS, "1000");
    image(
        header,
        &[fields, &database(number, KEYS), &records].concat(),
    )
}

/// Commands that add 5 to each wallet, and write an order for it.
fn payments(database: u8) -> Vec<u8> {
    let pay = |it| {
        commands(&[
            &format!("INCRBY wallet:{it} 5"),
            &format!("SET order:{it} paid"),
        ])
    };
    let select = commands(&[&format!("SELECT {database}")]);
    [select, (0..KEYS).flat_map(pay).collect()].concat()
}

fn overwritten(bytes: &[u8], at: usize, with: &[u8]) -> Vec<u8> {
    [&bytes[..at], with, &bytes[at + with.len()..]].concat()
}

fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let (mut out, mut from) = (Vec::<u8>::new(), 0);
    for at in memchr::memmem::find_iter(bytes, old) {
        out.extend([&bytes[from..at], new].concat());
        from = at + old.len();
    }
    [&out, &bytes[from..]].concat()
}

/// What may have overwritten a page.
fn pages() -> Vec<Vec<u8>> {
    let fill = |text: &[u8]| text.iter().copied().cycle().take(PAGE).collect();
    let noise = (0..PAGE as u64).map(|it| holdfast_formats::crc64(it, b"noise") as u8);
    vec![
        fill(&[0]),
        fill(&[0xff]),
        fill(b"{\"log\":\"GET /basket 200\"}\n"),
        fill(b"<html><body>502 Bad Gateway</body></html>\n"),
        noise.collect(),
    ]
}

fn directory(base: &[u8], increment: &[u8]) -> tempfile::TempDir {
    let parts = [("a.2.base.rdb", base), ("a.2.incr.aof", increment)];
    folder_of(&[parts[0], parts[1], ("a.manifest", MANIFEST)])
}

/// Repairs an input, and counts the right wallets and orders in a database. No wrong key may be good.
fn repaired(folder: &Path, input: &str, database: u8) -> [usize; 2] {
    let line = format!("repair {input} --output out --past-damage --report report");
    let (status, said) = run(folder, &line);
    assert_eq!(status, 1, "{said}");
    let report = fs::read(folder.join("report")).expect("a report");
    let report: Value = serde_json::from_slice(&report).expect("JSON");
    let suspects = report["suspects"].as_array().expect("a list");
    let mut right = [0, 0];
    for (name, key) in keys_of(folder, "out") {
        let is_order = name.starts_with("order:");
        if key["db"] == database && key["value"] == ["1005", "paid"][usize::from(is_order)] {
            right[usize::from(is_order)] += 1;
        } else {
            let is_suspect = suspects.iter().any(|it| it["key"] == name);
            assert!(is_suspect, "{key} counts as good: {said}");
        }
    }
    right
}

#[test]
fn a_changed_header_costs_nothing_of_a_base_or_preamble() {
    for header in ["REDIS0008", "REDIS0011", "REDIS0014", "VALKEY080"] {
        for at in [0, 2, 4] {
            let base = overwritten(&wallets(header, PREAMBLE, 0), at, b"@");
            let folder = directory(&base, &payments(0));
            assert_eq!(repaired(folder.path(), ".", 0), [KEYS; 2], "{header}");
        }
        let base = overwritten(&wallets(header, PREAMBLE, 0), 0, b"@@");
        let folder = folder_of(&[("in", &[base, payments(0)].concat())]);
        assert_eq!(repaired(folder.path(), "in", 0), [KEYS; 2], "{header}");
    }
}

#[test]
fn a_number_that_ends_like_an_opcode_stays_a_number() {
    // SELECTDB, IDLE and FREQ.
    for opcode in [0xfe, 0xf8, 0xf9] {
        let counter = [&[0][..], &string("wallet:300"), &[0xc1, opcode, 4]].concat();
        let [before, after] = [0..300, 301..KEYS].map(|it| strings("wallet", it, "1000"));
        let records = [database(0, KEYS), before, counter, after].concat();
        // This length hides three keys, so that every value is searched for records.
        let damaged = replaced(&image("REDIS0009", &records), b":800\x04", b":800\x37");
        // The checksum could correct a single byte.
        let damaged = overwritten(&damaged, damaged.len() - 8, b"12345678");
        let folder = folder_of(&[("in", &damaged)]);
        let (status, said) = run(folder.path(), "repair in --output out --keep-suspects");
        assert_eq!(status, 1, "{said}");
        let keys = keys_of(folder.path(), "out");
        let number = i16::from_le_bytes([opcode, 4]).to_string();
        assert_eq!(keys["wallet:300"]["value"], number, "{said}");
        assert_eq!(keys["wallet:802"]["value"], "1000", "{said}");
        assert!(keys.values().all(|key| key["db"] == 0), "{said}");
    }
}

#[test]
fn the_end_of_a_lost_number_selects_no_database() {
    let [before, after] = [0..300, 301..KEYS].map(|it| strings("wallet", it, "1000"));
    let lost = [&[0][..], &string("wallet:300"), &[0xc1]].concat();
    let records = [
        database(0, KEYS),
        before,
        lost.clone(),
        vec![0xfe, 4],
        after,
    ]
    .concat();
    let damaged = replaced(&image("REDIS0009", &records), &lost, &[0; 13]);
    let folder = folder_of(&[("in", &damaged)]);
    let (status, said) = run(folder.path(), "repair in --output out --keep-suspects");
    let keys = keys_of(folder.path(), "out");
    assert_eq!((status, keys.len()), (1, KEYS - 1), "{said}");
    assert!(keys.values().all(|key| key["db"] == 0), "{said}");
}

#[test]
fn a_lost_page_at_any_boundary_costs_only_its_keys() {
    let (base, log) = (wallets("REDIS0009", PREAMBLE, 3), payments(3));
    let whole = [&base[..], &log].concat();
    let places = [
        0,
        base.len() - PAGE,
        base.len() - PAGE / 2,
        base.len(),
        base.len() + 9000,
    ];
    for (page, at) in pages().iter().zip(places) {
        let damaged = overwritten(&whole, at, page);
        let (base, log) = damaged.split_at(base.len());
        let single = folder_of(&[("appendonly.aof", &damaged)]);
        for folder in [single, directory(base, log)] {
            let [wallets, orders] = repaired(folder.path(), ".", 3);
            let case = format!("{} at {at}", page[..8].escape_ascii());
            assert!(
                wallets >= 750 && orders >= 945,
                "{case}: {wallets}, {orders}"
            );
        }
    }
}

#[test]
fn without_a_base_and_a_manifest_only_overwritten_keys_are_good() {
    let folder = folder_of(&[("a.2.incr.aof", &payments(0))]);
    assert_eq!(repaired(folder.path(), ".", 0), [0, KEYS]);
}

#[test]
fn a_repaired_preamble_of_redis_4_keeps_its_version() {
    let whole = [wallets("REDIS0008", PREAMBLE, 0), payments(0)].concat();
    let folder = folder_of(&[("in", &overwritten(&whole, PAGE, &[0; 512]))]);
    repaired(folder.path(), "in", 0);
    let written = fs::read(folder.path().join("out")).expect("an output");
    assert!(written.starts_with(b"REDIS0008"));
}

#[test]
fn commands_without_their_first_page_are_found_under_any_name() {
    for (page, name) in pages().iter().zip(["appendonly.aof", "in"].iter().cycle()) {
        let folder = folder_of(&[(name, &overwritten(&payments(0), 0, page))]);
        let (status, said) = run(folder.path(), &format!("check {name}"));
        assert!(status == 1 && said.contains("--past-damage"), "{said}");
        assert!(repaired(folder.path(), name, 0)[1] >= 945);
    }
}

#[test]
fn a_dump_stays_a_dump_whatever_its_head_and_its_values_look_like() {
    let stored = commands(&["SELECT 0", "FLUSHALL", "SET ghost 1"]).repeat(9);
    let records = [
        strings("wallet", 0..KEYS, "1000"),
        strings("wallet", KEYS..KEYS + 3, stored),
    ];
    let dump = image(
        "REDIS0010",
        &[database(0, KEYS + 3), records.concat()].concat(),
    );
    let mut inputs: Vec<_> = pages()
        .iter()
        .map(|page| overwritten(&dump, 0, page))
        .collect();
    inputs.push(overwritten(&dump, 0, &payments(0)[..PAGE]));
    inputs.push(dump[..dump.len() - 9].to_vec());
    for (input, name) in inputs.iter().flat_map(|it| [(it, "dump.rdb"), (it, "in")]) {
        // Only a name can outweigh commands at the start.
        if input[0] == b'*' && name == "in" {
            continue;
        }
        let folder = folder_of(&[(name, input)]);
        let line = format!("repair {name} --output out --keep-suspects");
        let (status, said) = run(folder.path(), &line);
        assert_eq!(status, 1, "{said}");
        let keys = keys_of(folder.path(), "out");
        assert!(keys.len() >= 750 && !keys.contains_key("ghost"), "{said}");
    }
}

#[test]
fn converted_line_ends_are_restored_exactly() {
    let values = [
        "SET lf a\nb\n",
        "SET crlf a\r\n\r\n$1\r\nb\r\n",
        "SET binary \0\r\u{ff}\r",
    ];
    let log = [b"#TS:17\r\n".to_vec(), payments(0), commands(&values)].concat();
    let base = wallets("REDIS0009", PREAMBLE, 0);
    for converted in [
        replaced(&log, b"\r\n", b"\n"),
        replaced(&log, b"\n", b"\r\n"),
        replaced(&replaced(&log, b"\r\n", b"\n"), b"\n", b"\r\n"),
    ] {
        let with_preamble = [&base[..], &converted].concat();
        for (folder, output, want) in [
            (directory(&base, &converted), "out/a.2.incr.aof", &log),
            (folder_of(&[("a.aof", &converted)]), "out", &log),
            (
                folder_of(&[("a.aof", &with_preamble)]),
                "out",
                &[&base[..], &log].concat(),
            ),
        ] {
            let (status, said) = run(folder.path(), "check .");
            assert!(status == 1 && said.contains("line ends"), "{said}");
            let (_, said) = run(folder.path(), "repair . --output out");
            assert!(said.contains(" 0 suspect, 0 lost"), "{said}");
            assert!(fs::read(folder.path().join(output)).expect("an output") == *want);
        }
    }
}

#[test]
fn a_value_that_grew_on_its_way_through_git_is_restored() {
    for value in ["a\nb", "\n", "a\n", "\n\n", "one\ntwo\nthree\n"] {
        let log = commands(&["SELECT 0", &format!("SET a {value}"), "SET b x\r\ny"]);
        let cloned = replaced(&replaced(&log, b"\r\n", b"\n"), b"\n", b"\r\n");
        let folder = folder_of(&[("a.aof", &cloned)]);
        let (_, said) = run(folder.path(), "repair a.aof --output out --past-damage");
        assert!(said.contains("line ends in values"), "{value:?}: {said}");
        let written = fs::read(folder.path().join("out")).expect("an output");
        assert!(written == log, "{value:?}: {said}");
    }
}

#[test]
fn a_converted_preamble_is_damaged_only_where_it_held_crlf() {
    let records = [
        strings("wallet", 0..KEYS / 2, "1000"),
        strings("text", 0..1, "one\r\ntwo"),
        strings("wallet", KEYS / 2..KEYS, "1000"),
    ];
    let records = [PREAMBLE, &database(0, KEYS + 1), &records.concat()].concat();
    let whole = [image("REDIS0009", &records), payments(0)].concat();
    let folder = folder_of(&[("in", &replaced(&whole, b"\r\n", b"\n"))]);
    let [wallets, orders] = repaired(folder.path(), "in", 0);
    assert!(wallets >= KEYS - 2 && orders == KEYS, "{wallets}, {orders}");
}

#[test]
fn a_value_with_both_line_ends_is_not_guessed() {
    let log = commands(&[
        "SET a 1",
        "SET mixed x\r\ny\nz",
        "SET b 1",
        "SET c 1",
        "SET torn 1",
    ]);
    let converted = replaced(&log, b"\r\n", b"\n");
    let folder = folder_of(&[("in", &converted[..converted.len() - 2])]);
    let (_, said) = run(folder.path(), "repair in --output out --past-damage");
    assert!(said.contains("key mixed of database 0"), "{said}");
    assert!(
        keys_of(folder.path(), "out").keys().eq(["a", "b", "c"]),
        "{said}"
    );
}

#[test]
fn an_output_that_saved_little_is_not_advised_as_a_replacement() {
    let (log, dump) = (payments(0), wallets("REDIS0010", b"", 0));
    let early = overwritten(&log, 200, &[0; 50]);
    for (input, options, is_advised) in [
        (&early, "", false),
        (&early, " --past-damage", true),
        (&[&log[..900], &[0; PAGE]].concat(), "", true),
        (&overwritten(&dump, 2000, &[0; 3 * PAGE]), "", false),
        (&overwritten(&dump, 2000, &[0; PAGE]), "", true),
    ] {
        let folder = folder_of(&[("in", input)]);
        let (_, said) = run(folder.path(), &format!("repair in --output out{options}"));
        assert_eq!(said.contains("doctor replace"), is_advised, "{said}");
    }
}

#[test]
fn an_output_without_most_keys_is_not_advised_as_a_replacement() {
    let (base, log) = (wallets("REDIS0010", b"", 0), payments(0));
    let debit = |it| commands(&[&format!("DECRBY wallet:{it} 30")]);
    let debits = [commands(&["SELECT 0"]), (0..400).flat_map(debit).collect()].concat();
    let gap = overwritten(&log, PAGE, &[0; PAGE]);
    let without_base = folder_of(&[("a.2.incr.aof", &debits), ("a.manifest", MANIFEST)]);
    for (folder, options, is_advised) in [
        (directory(&base, &gap), "", true),
        (directory(&base, &gap), " --suspects apart", false),
        (directory(&base[..300], &debits), "", false),
        (without_base, "", false),
    ] {
        let line = format!("repair . --past-damage --output out{options}");
        let (_, said) = run(folder.path(), &line);
        assert_eq!(said.contains("doctor replace"), is_advised, "{said}");
        assert_eq!(said.contains("do not replace"), !is_advised, "{said}");
    }
}

#[test]
fn a_small_output_with_all_the_data_is_advised_as_a_replacement() {
    let (dump, log) = (wallets("REDIS0010", b"", 0), payments(0));
    let thrice = |it: &[u8]| [&it[..it.len() - 900], &it[..it.len() - 100], it].concat();
    for (input, has_caution) in [
        (thrice(&dump), false),
        (thrice(&log), false),
        ([&log[..], &vec![0; 200_000]].concat(), true),
    ] {
        let folder = folder_of(&[("in", &input)]);
        let (_, said) = run(folder.path(), "repair in --output out");
        assert!(said.contains("doctor replace"), "{said}");
        assert_eq!(said.contains("in 200000 zeros"), has_caution, "{said}");
    }
}

#[test]
fn a_value_that_looks_like_converted_commands_costs_nothing() {
    let records = [
        strings("script", 0..1, "*1\n$4\nPING\n"),
        strings("text", 0..300, "one\ntwo"),
    ];
    let records = [PREAMBLE, &database(0, 301), &records.concat()].concat();
    let base = image("REDIS0009", &records);
    let flipped = overwritten(&base, 3000, &[base[3000] ^ 1]);
    let log = commands(&["SELECT 0", "SET a 1", "SET b 1"]);
    let converted = replaced(&log, b"\r\n", b"\n");
    let whole = [&base[..], &log].concat();
    for (input, want, is_converted) in [
        ([&flipped[..], &log].concat(), &whole, false),
        (flipped.clone(), &base, false),
        ([&flipped[..], &converted].concat(), &whole, true),
    ] {
        let folder = folder_of(&[("a.aof", &input)]);
        let (_, said) = run(folder.path(), "repair a.aof --output out");
        assert_eq!(said.contains("line ends"), is_converted, "{said}");
        let written = fs::read(folder.path().join("out")).expect("an output");
        assert!(written == *want, "{said}");
    }
}

#[test]
fn the_report_says_that_a_gap_may_hide_writes_to_good_keys() {
    let folder = folder_of(&[("in", &overwritten(&payments(0), PAGE, &[0; PAGE]))]);
    for (line, has_gap) in [("repair in --past-damage", true), ("repair in", false)] {
        let (_, said) = run(folder.path(), line);
        assert_eq!(said.contains("even a good key"), has_gap, "{said}");
    }
}

#[test]
fn a_filler_at_the_start_is_no_copy_that_began_again() {
    let log = payments(0);
    let end = PAGE + memchr::memchr(b'*', &log[PAGE..]).expect("a command");
    for page in pages() {
        let folder = folder_of(&[("a.aof", &overwritten(&log, 0, &page))]);
        let (_, said) = run(folder.path(), "check a.aof");
        assert!(said.contains(&format!("byte 0..{end} ")), "{said}");
        assert!(!said.contains("began again"), "{said}");
    }
}

#[test]
fn a_few_zeros_at_the_start_are_no_copy_that_began_again() {
    for zeros in [9, 40, 64, 100] {
        let log = overwritten(&payments(0), 0, &vec![0; zeros]);
        let folder = directory(&wallets("REDIS0010", b"", 0), &log);
        for line in ["check .", "check a.2.incr.aof", "repair . --past-damage"] {
            let (status, said) = run(folder.path(), line);
            assert!(status == 1 && said.contains("byte 0.."), "{said}");
            assert!(!said.contains("began again"), "{said}");
        }
    }
}

#[test]
fn a_part_is_known_through_a_link_and_with_a_suffix() {
    let folder = directory(&wallets("REDIS0010", b"", 0), &payments(0));
    let (part, other) = (folder.path().join("a.2.incr.aof"), folder_of(&[]));
    for name in ["link", "link.aof", "b.7.incr.aof"] {
        std::os::unix::fs::symlink(&part, other.path().join(name)).expect("a link");
        let (status, said) = run(other.path(), &format!("convert {name} --output out"));
        assert!(status == 4 && said.contains("a.manifest"), "{name}: {said}");
    }
    fs::copy(&part, folder.path().join("a.2.incr.aof.bak")).expect("a copy");
    let (status, said) = run(folder.path(), "convert a.2.incr.aof.bak --output out");
    assert!(status == 4 && said.contains("named as one part"), "{said}");
}

#[test]
fn an_older_tail_whose_records_line_up_is_not_good() {
    let dump = |day| {
        let records = [database(0, KEYS), strings("token", 0..KEYS, day)];
        image("REDIS0010", &records.concat())
    };
    let joined = [&dump("friday")[..PAGE], &dump("monday")[PAGE..]].concat();
    let (_, said) = run(folder_of(&[("in", &joined)]).path(), "repair in");
    assert!(said.contains("0 good, 1000 suspect"), "{said}");
}

#[test]
fn one_file_of_a_directory_is_called_a_part() {
    let folder = directory(&wallets("REDIS0010", b"", 0), &payments(0));
    for (line, want) in [
        ("check a.2.incr.aof", 0),
        ("inspect a.2.incr.aof --keys", 0),
        ("repair a.2.incr.aof", 0),
        ("repair a.2.incr.aof --for redis-7.0 --output out", 4),
        ("convert a.2.incr.aof --output out", 4),
        ("diff a.2.incr.aof .", 4),
        ("check a.2.base.rdb", 0),
        ("convert a.2.base.rdb --output out", 4),
        ("merge a.2.base.rdb --output out", 4),
        ("split a.2.base.rdb --parts 2 --output-prefix out", 4),
        ("convert a.2.base.rdb --output earlier --allow-loss", 0),
    ] {
        let (status, said) = run(folder.path(), line);
        assert_eq!(status, want, "{line}: {said}");
        assert!(
            said.contains("whose manifest is ./a.manifest"),
            "{line}: {said}"
        );
        assert!(!folder.path().join("out").exists(), "{line}");
    }
}

#[test]
fn a_file_with_all_the_data_of_its_directory_is_no_part() {
    let (base, empty) = (wallets("REDIS0010", b"", 0), image("REDIS0010", b""));
    for (folder, name) in [
        (directory(&base, b""), "a.2.base.rdb"),
        (folder_of(&[("a.2.base.rdb", &base)]), "a.2.base.rdb"),
        (directory(&empty, &payments(0)), "a.2.incr.aof"),
    ] {
        let (status, said) = run(folder.path(), &format!("convert {name} --output out"));
        assert!(status == 0 && !said.contains("part"), "{name}: {said}");
    }
}

#[test]
fn a_copy_that_began_again_gives_the_whole_file() {
    let with_flags = |value| {
        let first = [database(0, KEYS), strings("wallet", 0..KEYS, value)];
        let second = [database(1, 50), strings("flag", 0..50, "on")];
        image("REDIS0010", &[first.concat(), second.concat()].concat())
    };
    let (dump, older, log) = (with_flags("1000"), with_flags("999"), payments(0));
    for (parts, want, status) in [
        (vec![&dump[..PAGE], &dump], &dump, 0),
        (vec![&dump[..30], &dump[..9000], &dump], &dump, 0),
        (vec![&dump[..dump.len() - 100], &dump], &dump, 0),
        (vec![&older[..PAGE], &dump], &dump, 1),
        (vec![&log[..PAGE], &log], &log, 1),
    ] {
        let folder = folder_of(&[("in", &parts.concat())]);
        let (found, said) = run(folder.path(), "repair in --output out");
        assert_eq!(found, status, "{said}");
        assert!(
            fs::read(folder.path().join("out")).expect("an output") == *want,
            "{said}"
        );
    }
    let folder = folder_of(&[("in", &[&dump[..PAGE], &dump[..3 * PAGE]].concat())]);
    run(folder.path(), "repair in --output out --keep-suspects");
    let keys = keys_of(folder.path(), "out");
    assert!(keys.len() > 700 && keys.values().all(|key| key["db"] == 0));
}

#[test]
fn the_tail_of_an_older_dump_is_not_good() {
    let dump = |field: &str, tokens: usize, day: &str| {
        let members = (0..12_000).flat_map(|it| string(format!("player:{it}")));
        let records = [
            [vec![0xfa], string("note"), string(field)].concat(),
            database(0, 101 + tokens),
            strings("token", 0..100, day),
            [
                vec![2],
                string("ranking"),
                length(12_000),
                members.collect(),
            ]
            .concat(),
            strings("token", 100..100 + tokens, day),
            database(1, 20),
            strings("flag", 0..20, day),
        ];
        image("REDIS0010", &records.concat())
    };
    let newer = dump("now", 500, "friday");
    for (older_tokens, at, field) in [
        (520, 10_001, ""),
        (480, 10_001, "written on an earlier day"),
        (500, 3 * PAGE, ""),
    ] {
        let older = dump(field, older_tokens, "monday");
        let folder = folder_of(&[("in", &[&newer[..at], &older[at..]].concat())]);
        let (_, said) = run(folder.path(), "repair in --output out");
        if folder.path().join("out").exists() {
            let keys = keys_of(folder.path(), "out");
            let stale = keys.values().filter(|key| key["value"] == "monday").count();
            assert_eq!(stale, 0, "{older_tokens} tokens, at {at}: {said}");
        } else {
            assert!(said.contains("every key is suspect"), "{said}");
        }
    }
}

#[test]
fn the_verdict_names_the_releases_of_redis_8_that_load_a_version() {
    for (header, needs) in [
        ("REDIS0012", None),
        ("REDIS0013", Some("8.6")),
        ("REDIS0014", Some("8.8")),
    ] {
        let base = wallets(header, b"", 0);
        for folder in [folder_of(&[("dump.rdb", &base)]), directory(&base, b"")] {
            let (status, said) = run(folder.path(), "check .");
            assert!(
                status == 0 && said.contains("Redis 8.12: loads 1000"),
                "{said}"
            );
            let named = said.split_once("needs Redis ").map(|(_, rest)| &rest[..3]);
            assert_eq!(named, needs, "{said}");
        }
    }
}

#[test]
fn a_key_whose_type_byte_may_be_damaged_is_not_good() {
    let intset = [&[2, 0, 0, 0, 3, 0, 0, 0][..], &[1, 0, 2, 0, 3, 0]].concat();
    let set = |it| [vec![11], string(format!("set:{it}")), string(&intset)].concat();
    let records = [database(0, KEYS), (0..KEYS).flat_map(set).collect()];
    let whole = image("REDIS0010", &records.concat());
    let name_at = memchr::memmem::find(&whole, b"\x07set:500").expect("a key");
    let noise = [&pages()[4][..39], &[0]].concat();
    for damage in [vec![0; 40], vec![0; 14], vec![0; 5], noise] {
        let at = name_at - damage.len();
        let folder = folder_of(&[("in", &overwritten(&whole, at, &damage))]);
        let (_, said) = run(folder.path(), "repair in --output out");
        let keys = keys_of(folder.path(), "out");
        assert!(keys.len() > KEYS - 6, "{said}");
        assert!(keys.values().all(|key| key["type"] == "set"), "{said}");
    }
}

#[test]
fn every_rdb_output_records_its_time() {
    let whole = wallets("REDIS0010", b"\xfa\x05ctime\x011", 0);
    let headless = overwritten(&whole, 9, &[0; 64]);
    let folder = folder_of(&[("in", &whole), ("cut", &whole[..PAGE]), ("bad", &headless)]);
    let lines = [
        "convert in",
        "merge in in",
        "repair cut",
        "repair bad --keep-suspects",
    ];
    for (number, line) in lines.iter().enumerate() {
        let (_, said) = run(folder.path(), &format!("{line} --output {number}"));
        let output = folder.path().join(number.to_string());
        let [time] = holdfast_files::leading_fields(&output, [b"ctime"]);
        assert!(time.is_some(), "{line}: {said}");
    }
}
