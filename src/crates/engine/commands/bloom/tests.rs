//! Bloom filters as clients see them.

use holdfast_resp::Protocol;

use crate::commands::testing::Harness;

#[test]
fn items_are_added_and_found() {
    let mut harness = Harness::new();
    for (line, reply, logged) in [
        ("BF.EXISTS b x", ":0", ""),
        ("BF.ADD b x", ":1", "BF.ADD b x"),
        ("BF.ADD b x", ":0", ""),
        ("BF.MADD b x y z", "*3|:0|:1|:1", "BF.MADD b x y z"),
        ("BF.MEXISTS b x y q", "*3|:1|:1|:0", ""),
        ("BF.CARD b", ":3", ""),
        ("BF.CARD none", ":0", ""),
        (
            "BF.INSERT c CAPACITY 2 ERROR 0.001 EXPANSION 1 ITEMS a b c",
            "*3|:1|:1|:1",
            "BF.INSERT c CAPACITY 2 ERROR 0.001 EXPANSION 1 ITEMS a b c",
        ),
        ("BF.INFO c FILTERS", "*1|:2", ""),
        ("BF.INSERT d NOCREATE ITEMS a", "-ERR not found", ""),
        ("BF.RESERVE e 0.01 1000", "+OK", "BF.RESERVE e 0.01 1000"),
        ("BF.RESERVE e 0.01 1000", "-ERR item exists", ""),
        ("TYPE b", "+MBbloom--", ""),
        ("OBJECT ENCODING b", "$3|raw", ""),
    ] {
        assert_eq!(harness.run(line), reply, "{line}");
        assert_eq!(harness.logged, logged, "{line}");
    }
}

#[test]
fn a_full_nonscaling_filter_refuses_items() {
    let mut harness = Harness::new();
    harness.run("BF.RESERVE b 0.001 2 NONSCALING");
    assert_eq!(
        harness.run("BF.MADD b a b c d"),
        "*3|:1|:1|-ERR non scaling filter is full"
    );
    assert_eq!(harness.run("BF.ADD b e"), "-ERR non scaling filter is full");
    assert_eq!(harness.logged, "");
}

#[test]
fn bf_info_and_bf_debug_match_redisbloom() {
    let mut harness = Harness::new();
    harness.run("BF.RESERVE b 0.01 100");
    let facts = "+Capacity|:100|+Size|:240|+Number of filters|:1|+Number of items inserted|:0|\
                 +Expansion rate|:2";
    assert_eq!(harness.run("BF.INFO b"), format!("*10|{facts}"));
    harness.protocol = Protocol::Resp3;
    assert_eq!(harness.run("BF.INFO b"), format!("%5|{facts}"));
    assert_eq!(harness.run("BF.INFO b SIZE"), "%1|+Size|:240");
    assert_eq!(
        harness.run("BF.DEBUG b"),
        "*2|$6|size:0|$73|bytes:144 bits:1152 hashes:8 hashwidth:64 capacity:100 size:0 ratio:0.005"
    );
    assert_eq!(harness.run("BF.ADD b x"), "#t");
    assert_eq!(harness.run("BF.MEXISTS b x y"), "*2|#t|#f");
    harness.run("BF.RESERVE fixed 0.01 100 NONSCALING");
    assert_eq!(
        harness.run("BF.INFO fixed EXPANSION"),
        "%1|+Expansion rate|_"
    );
}

#[test]
fn arguments_are_checked_as_in_the_module() {
    Harness::new().expect(&[
        ("SET s 1", "+OK"),
        ("BF.RESERVE b x 100", "-ERR bad error rate"),
        (
            "BF.RESERVE b 1 100",
            "-ERR error rate must be in the range (0.000000, 1.000000)",
        ),
        ("BF.RESERVE b 0.1 x", "-ERR bad capacity"),
        (
            "BF.RESERVE b 0.1 0",
            "-ERR capacity must be in the range [1, 1073741824]",
        ),
        ("BF.RESERVE b 0.1 9 EXPANSION", "-ERR no expansion"),
        ("BF.RESERVE b 0.1 9 EXPANSION x", "-ERR bad expansion"),
        (
            "BF.RESERVE b 0.1 9 EXPANSION -1",
            "-ERR expansion must be in the range [0, 32768]",
        ),
        (
            "BF.RESERVE b 0.1 9 NONSCALING EXPANSION 2",
            "-Nonscaling filters cannot expand",
        ),
        (
            "BF.RESERVE b 0.000001 1073741824",
            "-ERR could not create filter: it would take more than 512 MiB",
        ),
        ("BF.RESERVE b 0.1 9 EXPANSION 0", "+OK"),
        ("BF.INSERT b ERROR 2 ITEMS a", "-Bad error rate"),
        ("BF.INSERT b CAPACITY 0 ITEMS a", "-Bad capacity"),
        ("BF.INSERT b EXPANSION -1 ITEMS a", "-Bad expansion"),
        ("BF.INSERT b WHAT ITEMS a", "-Unknown argument received"),
        (
            "BF.INSERT b ITEMS",
            "-ERR wrong number of arguments for 'bf.insert' command",
        ),
        ("BF.INFO none", "-ERR not found"),
        ("BF.INFO b WHAT", "-Invalid information value"),
        (
            "BF.ADD s x",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("BF.EXISTS s x", ":0"),
        ("BF.SCANDUMP none 0", "-ERR not found"),
        ("BF.SCANDUMP b x", "-Second argument must be numeric"),
        ("BF.LOADCHUNK new 1 x", "-ERR received bad data"),
        ("BF.LOADCHUNK new 5 x", "-ERR not found"),
        ("BF.LOADCHUNK b 100 x", "-ERR received bad data"),
        ("BF.LOADCHUNK b 1 xx", "-ERR received bad data"),
    ]);
}

#[test]
fn a_filter_is_copied_by_loadchunk_and_by_restore() {
    let mut harness = Harness::new();
    for number in 0..300 {
        harness.run(&format!("BF.ADD b item:{number}"));
    }
    let filter = {
        let key = harness.keyspace.key(b"b");
        let entry = harness.keyspace.stored(harness.database, key);
        match entry.expect("it was just made").value() {
            crate::value::ValueRef::Bloom(filter) => filter.clone(),
            other => panic!("{other:?}"),
        }
    };
    assert!(harness.run("BF.SCANDUMP b 0").starts_with("*2|:1|$"));
    assert_eq!(
        harness.run_words(&[b"BF.LOADCHUNK", b"copy", b"1", &filter.dump_head()]),
        "+OK"
    );
    let mut at = 0;
    while let Some(piece) = filter.dump_bits(at, usize::MAX) {
        let line = format!("BF.SCANDUMP b {}", at + 1);
        at += piece.len() as u64;
        let next = (at + 1).to_string();
        assert!(harness.run(&line).starts_with(&format!("*2|:{next}|$")));
        let words: [&[u8]; 4] = [b"BF.LOADCHUNK", b"copy", next.as_bytes(), &piece];
        assert_eq!(harness.run_words(&words), "+OK");
    }
    assert_eq!(
        harness.run(&format!("BF.SCANDUMP b {}", at + 1)),
        "*2|:0|$0|"
    );
    assert_eq!(harness.run("BF.MEXISTS copy item:0 item:299"), "*2|:1|:1");
    assert_eq!(harness.run("BF.INFO copy"), harness.run("BF.INFO b"));
    let mut writer = holdfast_formats::rdb::DumpWriter::new(Default::default());
    let value = crate::value::ValueRef::Bloom(&filter);
    crate::saved::write_value(value, writer.value()).expect("memory does not fail");
    let payload = writer.finish();
    assert_eq!(
        harness.run_words(&[b"RESTORE", b"r", b"0", &payload]),
        "+OK"
    );
    assert_eq!(harness.run("BF.INFO r"), harness.run("BF.INFO b"));
}
