//! Pages that are older, repeated or zeroed make the right keys suspect, and the report says why.

use std::fs;

use crate::inputs::{commands, folder_of, image, keys_of, run};

const PAGE: usize = 4096;

fn numbered(count: usize, line: impl Fn(usize) -> String) -> Vec<u8> {
    (0..count).flat_map(|it| commands(&[&line(it)])).collect()
}

/// A log that pays 50 orders in its first page, and the log before it, in which they are unpaid.
fn logs(stamps: [&str; 2], older_end: &[&str]) -> [Vec<u8>; 2] {
    let orders = |state| numbered(50, |it| format!("SET order:{it} {state}"));
    let visits = numbered(400, |it| format!("SET visit:{it} {it}"));
    [
        [
            stamps[0].into(),
            commands(&["SELECT 0"]),
            orders("paid"),
            visits,
        ]
        .concat(),
        [stamps[1].into(), orders("unpaid"), commands(older_end)]
            .concat()
            .repeat(10),
    ]
}

#[test]
fn pages_with_older_timestamps_are_not_replayed() {
    let [newer, older] = logs(["#TS:1700000900\r\n", "#TS:1700000000\r\n"], &[]);
    for parts in [
        [&newer[..PAGE], &older[PAGE..3 * PAGE], &[]],
        [&newer[..PAGE], &[0; PAGE], &older[2 * PAGE..]],
        [&newer[..PAGE], &older[PAGE..2 * PAGE], &newer[2 * PAGE..]],
    ] {
        let folder = folder_of(&[("in", &parts.concat())]);
        let (status, said) = run(folder.path(), "repair in --past-damage --output out");
        assert!(status == 1 && said.contains("of an older file"), "{said}");
        let keys = keys_of(folder.path(), "out");
        assert_eq!(
            keys.values().filter(|it| it["value"] == "paid").count(),
            50,
            "{said}"
        );
    }
}

#[test]
fn without_timestamps_the_keys_behind_a_seam_are_suspect() {
    for (older_end, place_of_visits) in [(&[][..], "out"), (&["FLUSHALL"], "apart")] {
        let [newer, older] = logs(["", ""], older_end);
        let folder = folder_of(&[("in", &[&newer[..PAGE], &older[PAGE..]].concat())]);
        let (_, said) = run(
            folder.path(),
            "repair in --past-damage --output out --suspects apart",
        );
        assert!(
            said.contains("50 suspect keys: pages do not join"),
            "{said}"
        );
        assert!(
            !keys_of(folder.path(), "out")
                .keys()
                .any(|it| it.starts_with("order"))
        );
        assert!(
            keys_of(folder.path(), place_of_visits).contains_key("visit:0"),
            "{said}"
        );
    }
}

#[test]
fn a_repeated_block_runs_once() {
    let log = numbered(600, |it| format!("RPUSH payouts payout:{it}"));
    for (block, times) in [(PAGE..3 * PAGE, 1), (PAGE..2 * PAGE, 2), (5000..5700, 1)] {
        let copies = log[block.clone()].repeat(times);
        let input = [&log[..block.end], &copies, &log[block.end..]].concat();
        let folder = folder_of(&[("in", &input)]);
        let (_, said) = run(folder.path(), "repair in --output out");
        assert!(said.contains("is repeated"), "{block:?}: {said}");
        assert!(
            fs::read(folder.path().join("out")).expect("an output") == log,
            "{said}"
        );
    }
}

#[test]
fn a_page_that_is_missing_among_equal_commands_is_no_repetition() {
    for period in [1, 30] {
        let log = numbered(900, |it| format!("INCR counter:{}", it % period));
        let folder = folder_of(&[("in", &[&log[..2 * PAGE], &log[3 * PAGE..]].concat())]);
        let (_, said) = run(folder.path(), "repair in --past-damage");
        assert!(
            said.contains(&format!("0 good, {period} suspect")),
            "{said}"
        );
    }
}

#[test]
fn zeros_get_a_warning_only_in_text() {
    for (pattern, zeros, is_text) in [
        ("{\"cents\":7}", PAGE, true),
        ("商品", 512, true),
        ("\x01\x10a", PAGE, false),
        ("\0\0\0@", PAGE, false),
        ("padded", 1000, false),
    ] {
        let mut log = commands(&[&format!("HSET invoice lines {}", pattern.repeat(4000))]);
        log[PAGE..][..zeros].fill(0);
        let (status, said) = run(folder_of(&[("in", &log)]).path(), "check in");
        assert_eq!(
            (status, said.contains("key invoice")),
            (0, is_text),
            "{said}"
        );
    }
}

#[test]
fn later_commands_confirm_the_database_of_a_base_without_its_first_page() {
    let manifest = b"file a.2.base.aof seq 2 type b\nfile a.2.incr.aof seq 2 type i\n";
    let mut base = numbered(500, |it| format!("SET wallet:{it} 10"));
    base[..PAGE].fill(0);
    let later = ["SELECT 3", "INCR wallet:0", "INCR wallet:400", "SELECT 5"];
    for (last, want) in [
        ("SET other 1", "387 good, 1 suspect"),
        ("DEL wallet:300", "0 good"),
    ] {
        let log = [commands(&later), commands(&[last])].concat();
        let files = [
            ("a.2.base.aof", &base[..]),
            ("a.2.incr.aof", &log),
            ("a.manifest", manifest),
        ];
        let folder = folder_of(&files);
        let (_, said) = run(folder.path(), "repair . --past-damage --output out");
        assert!(said.contains(&format!("keys: {want}")), "{said}");
        let keys = keys_of(folder.path(), "out");
        assert!(keys["wallet:400"]["db"] == 3 && keys["wallet:400"]["value"] == "11");
    }
}

/// A dump with 1,000 keys of 16 bytes in each database. A name's first digit is its database.
fn dump(databases: &[u8]) -> Vec<u8> {
    let records = |database: &u8| {
        let keys: String = (0..1000)
            .map(|it| format!("\0\x09user:{database}{it:03}\x04anna"))
            .collect();
        [&[0xfe, *database, 0xfb, 0x43, 0xe8, 0], keys.as_bytes()].concat()
    };
    image(
        "REDIS0010",
        &Vec::from_iter(databases.iter().flat_map(records)),
    )
}

#[test]
fn zeroed_pages_make_only_their_neighbors_suspect() {
    let mut bytes = dump(&[0, 1, 2]);
    for page in [1, 5, 9] {
        bytes[page * PAGE..][..PAGE].fill(0);
    }
    let folder = folder_of(&[("in", &bytes)]);
    let (_, said) = run(folder.path(), "repair in --output out");
    assert!(
        said.contains("suspect keys: they border on damage"),
        "{said}"
    );
    let keys = keys_of(folder.path(), "out");
    assert!(keys.len() >= 3000 - 3 * 259, "{said}");
    assert!(keys.values().all(|key| key["value"] == "anna"), "{said}");
}

#[test]
fn keys_behind_a_lost_selector_go_to_the_database_that_is_missing() {
    for (databases, pages) in [
        (&[0, 1, 2][..], &[3][..]),
        (&[0, 1, 2], &[1, 3, 5]),
        (&[4, 5, 9], &[3]),
    ] {
        let mut bytes = dump(databases);
        for page in pages {
            bytes[page * PAGE..][..PAGE].fill(0);
        }
        let folder = folder_of(&[("in", &bytes)]);
        let (_, said) = run(folder.path(), "repair in --output out --keep-suspects");
        assert!(said.contains("another database"), "{said}");
        for (name, key) in keys_of(folder.path(), "out")
            .iter()
            .filter(|it| !it.0.contains('\0'))
        {
            assert_eq!(name[5..6], key["db"].to_string(), "{name}: {said}");
        }
    }
}

#[test]
fn the_same_names_behind_a_lost_selector_are_no_duplicates() {
    let mut bytes = dump(&[0, 0, 2]);
    bytes[3 * PAGE..][..PAGE].fill(0);
    let folder = folder_of(&[("in", &bytes)]);
    run(folder.path(), "repair in --output out --keep-suspects");
    let (_, listed) = run(folder.path(), "inspect out --keys --json --db 1");
    assert_eq!(listed.lines().count(), 977);
}

#[test]
fn a_zeroed_page_inside_a_value_of_a_damaged_dump_is_not_good() {
    let mut bytes = dump(&[0]);
    let letter = [&b"\0\x06letter\x70\0"[..], &b"text".repeat(3072)].concat();
    bytes.splice(15..31, letter);
    for page in [1, 4] {
        bytes[page * PAGE..][..PAGE].fill(0);
    }
    let (_, said) = run(folder_of(&[("in", &bytes)]).path(), "repair in");
    assert!(
        said.contains("do not fit the rest\n    key letter "),
        "{said}"
    );
}

#[test]
fn the_keys_behind_a_long_run_of_one_byte_are_found() {
    let key = |number| format!("\0\x07key:{number:03}\x01v").into_bytes();
    let keys = |first: usize| Vec::from_iter((first..first + 100).flat_map(key));
    for run_of in [vec![0; 24_575], vec![0; 300_001], vec![255; 300_001]] {
        let (head, end) = (b"REDIS0009\xfe\0".to_vec(), b"\xff12345678".to_vec());
        let file = [head, keys(0), run_of, keys(100), end].concat();
        let (status, said) = run(folder_of(&[("in", &file)]).path(), "check in");
        assert!(
            status == 1 && said.contains("199 good, 1 suspect"),
            "{said}"
        );
    }
}
