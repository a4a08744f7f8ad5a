//! Tests of the time series commands' replies and effects.

use holdfast_resp::Protocol;

use crate::commands::testing::Harness;

fn with(lines: &[&str]) -> Harness {
    let mut harness = Harness::new();
    for line in lines {
        let reply = harness.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    harness
}

#[test]
fn samples_are_added_and_returned() {
    let mut harness = Harness::new();
    for (line, reply, logged) in [
        ("TS.CREATE t", "+OK", "TS.CREATE t"),
        ("TS.CREATE t", "-ERR TSDB: key already exists", ""),
        ("TS.GET t", "*0", ""),
        ("TS.ADD t 100 1.5", ":100", "TS.ADD t 100 1.5"),
        ("TS.ADD t * 2", ":1700000000000", "TS.ADD t 1700000000000 2"),
        ("TS.GET t", "*2|:1700000000000|+2", ""),
        ("TS.ADD t 50 3", ":50", "TS.ADD t 50 3"),
        (
            "TS.MADD t 60 1 t 50 4 none 1 1 t x 1",
            "*4|:60|-ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to \
             BLOCK mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM\
             |-ERR TSDB: the key is not a TSDB key|-ERR TSDB: invalid timestamp",
            "TS.MADD t 60 1",
        ),
        (
            "TS.ADD t 50 4 ON_DUPLICATE SUM",
            ":50",
            "TS.ADD t 50 4 ON_DUPLICATE SUM",
        ),
        (
            "TS.RANGE t - 100",
            "*3|*2|:50|+7|*2|:60|+1|*2|:100|+1.5",
            "",
        ),
        (
            "TS.REVRANGE t 50 100 COUNT 2",
            "*2|*2|:100|+1.5|*2|:60|+1",
            "",
        ),
        (
            "TS.RANGE t - + FILTER_BY_TS 60 100 FILTER_BY_VALUE 1 1.2",
            "*1|*2|:60|+1",
            "",
        ),
        ("TS.DEL t 60 100", ":2", "TS.DEL t 60 100"),
        ("TS.DEL t 60 100", ":0", ""),
        (
            "TS.INCRBY t 5",
            ":1700000000000",
            "TS.INCRBY t 5 TIMESTAMP 1700000000000",
        ),
        (
            "TS.DECRBY t 1.5 TIMESTAMP *",
            ":1700000000000",
            "TS.DECRBY t 1.5 TIMESTAMP 1700000000000 TIMESTAMP *",
        ),
        ("TS.GET t", "*2|:1700000000000|+5.5", ""),
        ("TYPE t", "+TSDB-TYPE", ""),
        (
            "TS.INCRBY new 3 TIMESTAMP 7 LABELS a b",
            ":7",
            "TS.INCRBY new 3 TIMESTAMP 7 LABELS a b",
        ),
    ] {
        assert_eq!(harness.run(line), reply, "{line}");
        assert_eq!(harness.logged, logged, "{line}");
    }
}

/// Some clients send options after LABELS. These also become labels, as in RedisTimeSeries.
#[test]
fn options_are_recognized_in_any_position() {
    let mut harness = Harness::new();
    for (line, reply, facts) in [
        (
            "TS.CREATE a unknown LABELS a b RETENTION 1000 odd",
            "+OK",
            "+retentionTime|:1000|+labels|*2|*2|$1|a|$1|b|*2|$9|RETENTION|$4|1000",
        ),
        (
            "TS.ALTER a LABELS c d RETENTION 70",
            "+OK",
            "+retentionTime|:70|+labels|*2|*2|$1|c|$1|d|*2|$9|RETENTION|$2|70",
        ),
        ("TS.ALTER a LABELS", "+OK", "+retentionTime|:70|+labels|*0"),
        (
            "TS.CREATE b UNCOMPRESSED LABELS a b IGNORE 5 1",
            "+OK",
            "+chunkType|+uncompressed|+labels|*2|*2|$1|a|$1|b|*2|$6|IGNORE|$1|5|+ignoreMaxTimeDiff|:5",
        ),
        (
            "TS.INCRBY i 1 LABELS a b TIMESTAMP 77",
            ":77",
            "+lastTimestamp|:77|+labels|*2|*2|$1|a|$1|b|*2|$9|TIMESTAMP|$2|77",
        ),
        (
            "TS.INCRBY j 1 LABELS a b TIMESTAMP *",
            ":1700000000000",
            "+lastTimestamp|:1700000000000|+labels|*2|*2|$1|a|$1|b|*2|$9|TIMESTAMP|$1|*",
        ),
    ] {
        assert_eq!(harness.run(line), reply, "{line}");
        let key = line.split(' ').nth(1).expect("every line has a key");
        let info = harness.run(&format!("TS.INFO {key}"));
        let facts = facts.split("|+").map(|fact| fact.trim_start_matches('+'));
        for fact in facts {
            assert!(info.contains(&format!("|+{fact}|")), "{fact} in {info}");
        }
    }
    harness.expect(&[
        ("TS.ADD k 1 2 LABELS a b ON_DUPLICATE LAST", ":1"),
        ("TS.ADD k 1 3 LABELS a b ON_DUPLICATE LAST", ":1"),
        ("TS.GET k", "*2|:1|+3"),
        // Creation options are not validated if the series exists.
        ("TS.ADD k 2 3 RETENTION none", ":2"),
    ]);
}

#[test]
fn close_samples_are_ignored_and_old_ones_refused() {
    let mut harness = with(&[
        "TS.CREATE t DUPLICATE_POLICY LAST IGNORE 10 0.5",
        "TS.ADD t 100 1",
        "TS.CREATE old RETENTION 50",
        "TS.ADD old 100 1",
    ]);
    harness.expect(&[
        ("TS.ADD t 105 1.4", ":100"),
        ("TS.ADD t 105 1.6", ":105"),
        ("TS.ADD t 120 1.6", ":120"),
        ("TS.RANGE t - +", "*3|*2|:100|+1|*2|:105|+1.6|*2|:120|+1.6"),
        (
            "TS.ADD old 49 1",
            "-ERR TSDB: Timestamp is older than retention",
        ),
        ("TS.ADD old 151 2", ":151"),
        ("TS.RANGE old - +", "*1|*2|:151|+2"),
    ]);
}

#[test]
fn buckets_are_aggregated() {
    let mut harness = with(&["TS.MADD none 1 1", "TS.CREATE t"]);
    for (ms, value) in [(10, 1), (15, 4), (19, 1), (21, 3), (45, 5), (48, 7)] {
        harness.run(&format!("TS.ADD t {ms} {value}"));
    }
    for (aggregator, values) in [
        ("avg", ["2", "3", "6"]),
        ("sum", ["6", "3", "12"]),
        ("min", ["1", "3", "5"]),
        ("max", ["4", "3", "7"]),
        ("range", ["3", "0", "2"]),
        ("count", ["3", "1", "2"]),
        ("first", ["1", "3", "5"]),
        ("last", ["1", "3", "7"]),
        ("var.p", ["2", "0", "1"]),
        ("std.s", ["1.7320508075688772", "0", "1.4142135623730951"]),
        ("var.s", ["3", "0", "2"]),
    ] {
        let [one, two, three] = values;
        assert_eq!(
            harness.run(&format!("TS.RANGE t - + AGGREGATION {aggregator} 10")),
            format!("*3|*2|:10|+{one}|*2|:20|+{two}|*2|:40|+{three}"),
            "{aggregator}"
        );
    }
    harness.expect(&[
        (
            "TS.RANGE t - + AGGREGATION sum 10 EMPTY",
            "*4|*2|:10|+6|*2|:20|+3|*2|:30|+0|*2|:40|+12",
        ),
        (
            "TS.RANGE t - + AGGREGATION last 10 EMPTY COUNT 3",
            "*3|*2|:10|+1|*2|:20|+3|*2|:30|+3",
        ),
        (
            "TS.REVRANGE t - + AGGREGATION max 10 EMPTY COUNT 2",
            "*2|*2|:40|+7|*2|:30|+NaN",
        ),
        (
            "TS.RANGE t 12 48 ALIGN start AGGREGATION count 10 BUCKETTIMESTAMP ~",
            "*2|*2|:17|+3|*2|:47|+2",
        ),
    ]);
}

#[test]
fn count_limits_the_buckets_that_are_generated() {
    let mut harness = Harness::new();
    harness.run("TS.ADD t 5 1");
    harness.run("TS.ADD t 86400000 2");
    harness.expect(&[
        (
            "TS.RANGE t - + COUNT 2 AGGREGATION last 2 EMPTY",
            "*2|*2|:4|+1|*2|:6|+1",
        ),
        (
            "TS.REVRANGE t - + COUNT 2 AGGREGATION last 2 EMPTY",
            "*2|*2|:86400000|+2|*2|:86399998|+1",
        ),
        (
            "TS.RANGE t - + AGGREGATION last 2 EMPTY",
            "-ERR TSDB: more than 10000000 buckets would be shown",
        ),
    ]);
}

#[test]
fn empty_buckets_appear_only_between_selected_samples() {
    let mut harness = with(&["TS.CREATE t", "TS.MADD t 0 1 t 50 2 t 100 3"]);
    harness.expect(&[
        (
            "TS.RANGE t - + FILTER_BY_TS 50 AGGREGATION sum 20 EMPTY",
            "*1|*2|:40|+2",
        ),
        (
            "TS.RANGE t - + FILTER_BY_VALUE 2 3 AGGREGATION last 20 EMPTY",
            "*4|*2|:40|+2|*2|:60|+2|*2|:80|+2|*2|:100|+3",
        ),
        ("TS.RANGE t 25 80 AGGREGATION sum 10 EMPTY", "*1|*2|:50|+2"),
    ]);
}

#[test]
fn time_weighted_averages_use_samples_next_to_the_range() {
    let mut harness = with(&[
        "TS.CREATE t",
        "TS.MADD t 10 1 t 20 2 t 30 3 t 45 4 t 100 5 t 205 6",
    ]);
    harness.expect(&[
        (
            "TS.RANGE t 15 110 AGGREGATION twa 50",
            "*2|*2|:0|+3.042207792207792|*2|:100|+5.0476190476190474",
        ),
        ("TS.RANGE t 50 90 AGGREGATION twa 50", "*0"),
        (
            "TS.RANGE t 50 90 AGGREGATION twa 25 EMPTY",
            "*2|*2|:50|+4.318181818181818|*2|:75|+4.681818181818182",
        ),
        ("TS.RANGE t 90 50 AGGREGATION twa 25 EMPTY", "*0"),
        // A sample that is filtered out does not count as a neighbour.
        (
            "TS.RANGE t 15 25 FILTER_BY_VALUE 2 3 AGGREGATION twa 50",
            "*1|*2|:0|+2.25",
        ),
    ]);
}

#[test]
fn an_empty_bucket_adds_nothing_to_a_group() {
    with(&[
        "TS.CREATE a LABELS g 1",
        "TS.CREATE b LABELS g 1",
        "TS.MADD a 0 1 a 10 2 a 40 3 b 0 5 b 30 7 b 40 1",
    ])
    .expect(&[
        (
            "TS.MRANGE - + AGGREGATION max 10 EMPTY FILTER g=1 GROUPBY g REDUCE sum",
            "*1|*3|$3|g=1|*0|*5|*2|:0|+6|*2|:10|+2|*2|:20|+NaN|*2|:30|+7|*2|:40|+4",
        ),
        (
            "TS.MRANGE - + AGGREGATION max 10 EMPTY FILTER g=1 GROUPBY g REDUCE count",
            "*1|*3|$3|g=1|*0|*5|*2|:0|+2|*2|:10|+1|*2|:20|+NaN|*2|:30|+1|*2|:40|+2",
        ),
    ]);
}

#[test]
fn compaction_rules_write_to_their_destinations() {
    let mut harness = with(&[
        "TS.CREATE t",
        "TS.CREATE sums",
        "TS.ADD t 5 100",
        "TS.CREATERULE t sums AGGREGATION sum 10",
    ]);
    harness.listen();
    harness.expect(&[
        ("TS.ADD t 7 1", ":7"),
        ("TS.ADD t 8 2", ":8"),
        ("TS.GET sums", "*0"),
        ("TS.GET sums LATEST", "*2|:0|+3"),
        ("TS.ADD t 12 4", ":12"),
        ("TS.GET sums", "*2|:0|+3"),
        ("TS.RANGE sums - + LATEST", "*2|*2|:0|+3|*2|:10|+4"),
        ("TS.REVRANGE sums - + LATEST COUNT 1", "*1|*2|:10|+4"),
        // A late sample recomputes its bucket, including samples that predate the rule.
        ("TS.ADD t 9 10", ":9"),
        ("TS.GET sums", "*2|:0|+113"),
        ("TS.DEL t 0 9", ":4"),
        ("TS.GET sums", "*0"),
    ]);
    assert!(harness.heard().contains("ts.add:dest sums"));
    harness.expect(&[
        (
            "TS.CREATERULE t t AGGREGATION sum 10",
            "-ERR TSDB: the source key and destination key should be different",
        ),
        ("TS.CREATE other", "+OK"),
        (
            "TS.CREATERULE other sums AGGREGATION sum 10",
            "-ERR TSDB: the destination key already has a src rule",
        ),
        (
            "TS.CREATERULE sums other AGGREGATION sum 10",
            "-ERR TSDB: the source key already has a source rule",
        ),
        (
            "TS.CREATERULE other t AGGREGATION sum 10",
            "-ERR TSDB: the destination key already has a dst rule",
        ),
        ("RENAME t renamed", "+OK"),
        ("TS.ADD renamed 25 1", ":25"),
        ("TS.GET sums", "*2|:10|+4"),
        ("TS.DELETERULE renamed sums", "+OK"),
        (
            "TS.DELETERULE renamed sums",
            "-ERR TSDB: compaction rule does not exist",
        ),
        ("TS.ADD renamed 35 1", ":35"),
        ("TS.GET sums", "*2|:10|+4"),
        ("TS.CREATERULE renamed sums AGGREGATION avg 10 3", "+OK"),
        ("DEL sums", ":1"),
        ("TS.ADD renamed 45 1", ":45"),
        ("TS.CREATE sums", "+OK"),
        ("TS.CREATERULE renamed sums AGGREGATION avg 10", "+OK"),
    ]);
}

#[test]
fn a_late_sample_counts_in_the_bucket_that_is_being_filled() {
    with(&[
        "TS.CREATE t",
        "TS.CREATE sums",
        "TS.CREATERULE t sums AGGREGATION sum 10",
        "TS.MADD t 17 1 t 13 2",
    ])
    .expect(&[
        ("TS.GET sums LATEST", "*2|:10|+3"),
        ("TS.ADD t 20 5", ":20"),
        ("TS.GET sums", "*2|:10|+3"),
    ]);
}

#[test]
fn deleting_either_series_ends_a_rule() {
    let mut harness = with(&[
        "TS.CREATE s RETENTION 50",
        "TS.CREATE d",
        "TS.CREATERULE s d AGGREGATION sum 100",
        "TS.MADD s 10 1 s 90 1",
    ]);
    let ties = |harness: &mut Harness, key: &str| {
        let facts = harness.run(&format!("TS.INFO {key}"));
        let from = facts
            .find("+sourceKey")
            .expect("each series has a source or none");
        let to = facts.find("|+ignoreMaxTimeDiff").expect("it comes next");
        facts[from..to].to_owned()
    };
    assert_eq!(
        ties(&mut harness, "s"),
        "+sourceKey|$-1|+rules|*1|*4|$1|d|:100|+SUM|:0"
    );
    harness.expect(&[(
        "TS.DEL s 60 90",
        "-ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond the series \
         retention period is not possible",
    )]);
    harness.run("SET d 5");
    assert_eq!(ties(&mut harness, "s"), "+sourceKey|$-1|+rules|*0");
    harness.expect(&[
        ("TS.DEL s 60 90", ":1"),
        (
            "TS.DELETERULE s d",
            "-ERR TSDB: compaction rule does not exist",
        ),
        ("DEL d", ":1"),
        ("TS.CREATE d", "+OK"),
        ("TS.CREATERULE s d AGGREGATION sum 100", "+OK"),
        ("DEL s", ":1"),
    ]);
    assert_eq!(ties(&mut harness, "d"), "+sourceKey|$-1|+rules|*0");
}

/// Both ends keep a stale link, and the rename would make them refer to each other.
#[test]
fn rename_does_not_revive_a_stale_rule() {
    let mut harness = with(&[
        "TS.CREATE s",
        "TS.CREATE old",
        "TS.CREATERULE s old AGGREGATION sum 10",
        "DEL s",
        "TS.CREATE s",
        "TS.CREATE d",
        "TS.CREATERULE s d AGGREGATION sum 10",
        "DEL d",
        "RENAME old d",
        "TS.MADD s 1 1 s 11 1",
    ]);
    assert_eq!(harness.run("TS.RANGE d - +"), "*0");
    // Renaming one destination over another keeps only the renamed series' rule.
    harness.expect(&[
        ("DEL d", ":1"),
        ("TS.CREATE d", "+OK"),
        ("TS.CREATE e", "+OK"),
        ("TS.CREATERULE s d AGGREGATION sum 10", "+OK"),
        ("TS.CREATERULE s e AGGREGATION count 10", "+OK"),
        ("RENAME e d", "+OK"),
        ("TS.MADD s 22 5 s 33 5", "*2|:22|:33"),
        ("TS.RANGE d - +", "*1|*2|:20|+1"),
        ("TS.DELETERULE s d", "+OK"),
        (
            "TS.DELETERULE s d",
            "-ERR TSDB: compaction rule does not exist",
        ),
    ]);
}

#[test]
fn ts_info_matches_redistimeseries() {
    let mut harness = with(&[
        "TS.CREATE t RETENTION 1000 DUPLICATE_POLICY MIN LABELS a 1",
        "TS.CREATE made",
        "TS.CREATERULE t made AGGREGATION std.p 10 3",
        "TS.ADD t 5 100",
    ]);
    let without_memory = |reply: &str| {
        let mut words: Vec<&str> = reply.split('|').collect();
        words.remove(4);
        words.join("|")
    };
    let reply = harness.run("TS.INFO t");
    assert_eq!(
        without_memory(&reply),
        "*28|+totalSamples|:1|+memoryUsage|+firstTimestamp|:5|+lastTimestamp|:5|+retentionTime|:1000|\
         +chunkCount|:1|+chunkSize|:4096|+chunkType|+compressed|+duplicatePolicy|+min|+labels|*1|*2|$1|a|$1|1|\
         +sourceKey|$-1|+rules|*1|*4|$4|made|:10|+STD.P|:3|+ignoreMaxTimeDiff|:0|+ignoreMaxValDiff|$1|0"
    );
    harness.protocol = Protocol::Resp3;
    let reply = harness.run("TS.INFO made");
    assert_eq!(
        without_memory(&reply),
        "%14|+totalSamples|:0|+memoryUsage|+firstTimestamp|:0|+lastTimestamp|:0|+retentionTime|:0|\
         +chunkCount|:1|+chunkSize|:4096|+chunkType|+compressed|+duplicatePolicy|+block|+labels|%0|\
         +sourceKey|$1|t|+rules|%0|+ignoreMaxTimeDiff|:0|+ignoreMaxValDiff|,0"
    );
    assert_eq!(harness.run("TS.GET t"), "*2|:5|,100");
    assert!(harness.run("TS.INFO t DEBUG").starts_with("%16|"));
}

#[test]
fn several_series_are_found_by_labels() {
    let mut harness = with(&[
        "TS.CREATE a LABELS kind x room 1",
        "TS.CREATE b LABELS kind x room 2",
        "TS.CREATE c LABELS kind y room 1",
        "TS.MADD a 10 1 a 20 2 b 10 5 c 10 9",
    ]);
    harness.expect(&[
        ("TS.QUERYINDEX kind=x", "*2|$1|a|$1|b"),
        ("TS.QUERYINDEX kind=(x,y) room!=2", "*2|$1|a|$1|c"),
        ("TS.QUERYINDEX kind!=x", "-ERR TSDB: please provide at least one matcher"),
        ("TS.MGET FILTER kind=x", "*2|*3|$1|a|*0|*2|:20|+2|*3|$1|b|*0|*2|:10|+5"),
        (
            "TS.MGET SELECTED_LABELS room none FILTER kind=y",
            "*1|*3|$1|c|*2|*2|$4|room|$1|1|*2|$4|none|$-1|*2|:10|+9",
        ),
        (
            "TS.MRANGE - + WITHLABELS COUNT 1 FILTER kind=y",
            "*1|*3|$1|c|*2|*2|$4|kind|$1|y|*2|$4|room|$1|1|*1|*2|:10|+9",
        ),
        (
            "TS.MREVRANGE - + FILTER kind=x room=1",
            "*1|*3|$1|a|*0|*2|*2|:20|+2|*2|:10|+1",
        ),
        (
            "TS.MRANGE - + WITHLABELS FILTER kind=(x,y) GROUPBY room REDUCE sum",
            "*2|*3|$6|room=1|*3|*2|$4|room|$1|1|*2|$11|__reducer__|$3|sum|*2|$10|__source__|$3|a,c|\
             *2|*2|:10|+10|*2|:20|+2|\
             *3|$6|room=2|*3|*2|$4|room|$1|2|*2|$11|__reducer__|$3|sum|*2|$10|__source__|$1|b|*1|*2|:10|+5",
        ),
    ]);
    harness.protocol = Protocol::Resp3;
    harness.expect(&[
        ("TS.QUERYINDEX kind=y", "~1|$1|c"),
        (
            "TS.MGET WITHLABELS FILTER kind=y",
            "%1|$1|c|*2|%2|$4|kind|$1|y|$4|room|$1|1|*2|:10|,9",
        ),
        (
            "TS.MRANGE - + AGGREGATION avg 10 FILTER kind=y",
            "%1|$1|c|*3|%0|%1|$11|aggregators|*1|$3|avg|*1|*2|:10|,9",
        ),
        (
            "TS.MRANGE - + FILTER kind=x GROUPBY kind REDUCE max",
            "%1|$6|kind=x|*4|%0|%1|$8|reducers|*1|$3|max|%1|$7|sources|*2|$1|a|$1|b|\
             *2|*2|:10|,5|*2|:20|,2",
        ),
    ]);
    harness.run("DEL a");
    harness.run("SET b 1");
    harness.run("RENAME c d");
    assert_eq!(harness.run("TS.QUERYINDEX kind=(x,y)"), "~1|$1|d");
    harness.run("COPY d e");
    harness.run("PEXPIRE e 10");
    harness.wait_ms(10);
    assert_eq!(harness.run("TS.QUERYINDEX kind=(x,y)"), "~1|$1|d");
    assert_eq!(harness.logged, "DEL e");
}

#[test]
fn arguments_are_checked_as_in_the_module() {
    with(&["TS.CREATE t", "SET s 1"]).expect(&[
        (
            "TS.CREATE n RETENTION -1",
            "-ERR TSDB: Couldn't parse RETENTION",
        ),
        (
            "TS.CREATE n CHUNK_SIZE 50",
            "-ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]",
        ),
        (
            "TS.CREATE n ENCODING x",
            "-ERR TSDB: unknown ENCODING parameter",
        ),
        (
            "TS.CREATE n DUPLICATE_POLICY x",
            "-ERR TSDB: Unknown DUPLICATE_POLICY",
        ),
        ("TS.CREATE n LABELS a (", "-ERR TSDB: Couldn't parse LABELS"),
        (
            "TS.CREATE n IGNORE 1 -1",
            "-ERR TSDB: IGNORE arguments cannot be negative",
        ),
        ("TS.ADD t x 1", "-ERR TSDB: invalid timestamp"),
        (
            "TS.ADD t -1 1",
            "-ERR TSDB: invalid timestamp, must be a nonnegative integer",
        ),
        ("TS.ADD t 1 x", "-ERR TSDB: invalid value"),
        ("TS.ADD s 1 1", "-ERR TSDB: the key is not a TSDB key"),
        ("TS.GET none", "-ERR TSDB: the key does not exist"),
        (
            "TS.GET s",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("TS.GET t x", "-ERR TSDB: wrong 3rd argument"),
        ("TS.RANGE t x +", "-ERR TSDB: wrong fromTimestamp"),
        ("TS.RANGE t - x", "-ERR TSDB: wrong toTimestamp"),
        ("TS.RANGE t - + COUNT x", "-ERR TSDB: Couldn't parse COUNT"),
        (
            "TS.RANGE t - + AGGREGATION x 1",
            "-ERR TSDB: Unknown aggregation type",
        ),
        (
            "TS.RANGE t - + AGGREGATION avg 0",
            "-ERR TSDB: bucketDuration must be greater than zero",
        ),
        (
            "TS.RANGE t - + ALIGN 5",
            "-ERR TSDB: ALIGN parameter can only be used with AGGREGATION",
        ),
        (
            "TS.RANGE t - + ALIGN - AGGREGATION avg 1",
            "-ERR TSDB: start alignment can only be used with explicit start timestamp",
        ),
        (
            "TS.MRANGE - + FILTER a=1 GROUPBY a REDUCE first",
            "-ERR TSDB: Invalid reducer type",
        ),
        (
            "TS.MGET WITHLABELS SELECTED_LABELS a FILTER a=1",
            "-ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together",
        ),
        (
            "TS.CREATERULE t t AGGREGATION avg x",
            "-ERR TSDB: Couldn't parse AGGREGATION",
        ),
    ]);
}

#[test]
fn non_finite_values_and_count_zero_are_refused_but_unknown_options_are_ignored() {
    with(&["TS.CREATE t"]).expect(&[
        ("TS.ADD t 1 nan", "-ERR TSDB: invalid value"),
        ("TS.MADD t 1 -inf", "*1|-ERR TSDB: invalid value"),
        ("TS.RANGE t 0 100 COUNT 0", "-ERR TSDB: Invalid COUNT value"),
        ("TS.RANGE t - + unknown FILTER_BY_TS 5 words COUNT 1", "*0"),
        (
            "TS.MRANGE - + COUNT 1 1",
            "-ERR TSDB: missing FILTER argument",
        ),
    ]);
}

#[test]
fn a_user_who_may_not_read_all_keys_sees_no_samples() {
    let mut harness = with(&["TS.CREATE a LABELS kind x", "TS.ADD a 1 1"]);
    harness.caller.is_confined = true;
    let refused = "-NOPERM TSDB: current user doesn't have read permission to one or more keys that \
                   match the specified filter";
    harness.expect(&[
        ("TS.MGET FILTER kind=x", refused),
        ("TS.MRANGE - + FILTER kind=x", refused),
        ("TS.MREVRANGE - + FILTER kind=x", refused),
        ("TS.MGET FILTER kind=y", "*0"),
        ("TS.GET a", "*2|:1|+1"),
    ]);
}

#[test]
fn too_many_empty_buckets_are_refused() {
    with(&["TS.CREATE t", "TS.ADD t 1 1", "TS.ADD t 100000000000 1"]).expect(&[(
        "TS.RANGE t - + AGGREGATION count 1 EMPTY",
        "-ERR TSDB: more than 10000000 buckets would be shown",
    )]);
}

/// Whatever happens to the keys, a query finds those that have the label now, and no other.
#[test]
fn label_queries_match_a_model() {
    use std::collections::BTreeMap;

    let mut harness = Harness::new();
    let mut model: BTreeMap<u64, u64> = BTreeMap::new();
    let mut state = 0x1abe_15ed_u64;
    let mut below = |bound: u64| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 11) % bound
    };
    for number in 0..600 {
        let (one, two, value) = (below(6), below(6), below(3));
        let line = match below(9) {
            0 | 1 => format!("TS.CREATE s{one} LABELS kind v{value} kind v9"),
            2 | 3 => format!("TS.ALTER s{one} LABELS kind v{value}"),
            4 => format!("DEL s{one}"),
            5 => format!("RENAME s{one} s{two}"),
            6 => format!("COPY s{one} s{two} REPLACE"),
            7 if number % 5 == 0 => "FLUSHDB".to_owned(),
            7 => format!("TS.ADD s{one} 5 1 ON_DUPLICATE LAST"),
            _ => format!("SET s{one} text"),
        };
        let worked = !harness.run(&line).starts_with('-');
        let words: Vec<&str> = line.split(' ').collect();
        match words[0] {
            "TS.CREATE" | "TS.ALTER" if worked => drop(model.insert(one, value)),
            "DEL" | "SET" => drop(model.remove(&one)),
            "RENAME" | "COPY" if worked && one != two => {
                // A key that is not in the model may be a string, or a series without labels.
                let moved = model.get(&one).copied();
                let is_there =
                    words[0] == "RENAME" || harness.run(&format!("EXISTS s{one}")) == ":1";
                match moved {
                    Some(value) => drop(model.insert(two, value)),
                    None if is_there => drop(model.remove(&two)),
                    None => {}
                }
                if words[0] == "RENAME" {
                    model.remove(&one);
                }
            }
            "FLUSHDB" => model.clear(),
            _ => {}
        }
        for value in 0..3 {
            let names = model.iter().filter(|(_, has)| **has == value);
            let names: Vec<String> = names.map(|(name, _)| format!("|$2|s{name}")).collect();
            let want = format!("*{}{}", names.len(), names.concat());
            let query = format!("TS.QUERYINDEX kind=v{value}");
            assert_eq!(harness.run(&query), want, "command {number}: {line}");
        }
    }
}

/// RedisTimeSeries uses the same payload format.
#[test]
fn a_payload_holds_a_series_without_its_rules() {
    let mut harness = with(&[
        "TS.CREATE s LABELS a b",
        "TS.CREATE d",
        "TS.CREATERULE s d AGGREGATION sum 10",
        "TS.ADD s 5 1.5",
        "TS.ADD s 7 2",
    ]);
    let mut writer = holdfast_formats::rdb::DumpWriter::new(Default::default());
    let key = harness.keyspace.key(b"s");
    let entry = harness.keyspace.stored(harness.database, key);
    let value = entry.expect("it was just made").value();
    crate::saved::write_dumped_value(b"s", value, writer.value()).expect("memory does not fail");
    let payload = writer.finish();
    assert_eq!(
        harness.run_words(&[b"RESTORE", b"r", b"0", &payload]),
        "+OK"
    );
    assert_eq!(harness.run("TS.RANGE r - +"), harness.run("TS.RANGE s - +"));
    let facts = harness.run("TS.INFO r");
    assert!(facts.contains("+rules|*0|"), "{facts}");
    assert_eq!(harness.run("TS.QUERYINDEX a=b"), "*2|$1|r|$1|s");
}
