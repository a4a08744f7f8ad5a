//! The JSON commands as clients see them, and what they log.

use holdfast_resp::Protocol;

use crate::commands::testing::Harness;
use crate::digest;
use crate::value::ValueRef;
use crate::values::json::Document;

const DOCUMENT: &str = r#"{"z":1,"a":[1,2.0,[3]],"s":"é","b":true,"o":{"a":[],"z":2.5}}"#;

/// A keyspace with `document` in the key `j`.
pub(super) fn with(document: &str) -> Harness {
    let mut harness = Harness::new();
    assert_eq!(
        run(&mut harness, &format!("JSON.SET j $ {document}")),
        "+OK"
    );
    harness
}

/// Runs a line split at spaces. Bulk string headers are stripped from the reply.
pub(super) fn run(harness: &mut Harness, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let reply = harness.run_words(&words);
    let is_length = |part: &&str| {
        part.strip_prefix('$')
            .is_some_and(|it| it.parse::<u64>().is_ok())
    };
    let parts: Vec<_> = reply.split('|').filter(|part| !is_length(part)).collect();
    parts.join("|")
}

/// Runs lines of the form `command -> reply`.
pub(super) fn expect(harness: &mut Harness, script: &str) {
    for line in script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let (command, reply) = line.split_once(" -> ").unwrap();
        assert_eq!(run(harness, command), reply, "{command}");
        assert!(
            harness.outcome.error.is_none() || !harness.outcome.changed,
            "{command}"
        );
    }
}

#[test]
fn paths_select_what_redisjson_selects() {
    let mut harness = with(
        r#"{"l":[0,1,2,3,4],"u":[{"n":"Al","k":1,"t":[5,9]},{"n":"Éva","k":2.0},{"k":null}],"m":2,"a-1":{"k":7}}"#,
    );
    expect(
        &mut harness,
        r#"
        JSON.GET j $.l[1,-1,9,-9] -> [1,4,0]
        JSON.GET j $.l[1:-1] -> [1,2,3]
        JSON.GET j $.l[::2] -> [0,2,4]
        JSON.GET j $.l[-99999999999999999999:2:] -> [0,1]
        JSON.GET j $..k -> [1,2.0,null,7]
        JSON.GET j $.["m",'none',"m"] -> [2,2]
        JSON.GET j a-1.* -> 7
        JSON.GET j ["u"][0].n -> "Al"
        JSON.GET j $.u[?(@.k==$.m)].n -> ["Éva"]
        JSON.GET j $.u[?@.k==null] -> [{"k":null}]
        JSON.GET j $.u[?(@.n)].k -> [1,2.0]
        JSON.GET j $.u[?(@.n!='Al')].k -> [2.0,null]
        JSON.GET j $.u[?(@.t[*]>8)].n -> ["Al"]
        JSON.GET j $.u[?(@.n=~"(?i)^é\\w+$")].k -> [2.0]
        JSON.GET j $.u[?(@.n=~"(")] -> []
        JSON.GET j $.l[?(@==0||@>1.5&&@<3)] -> [0,2]
        JSON.GET j $.l[?((@==0||@>1.5)&&@>=3)] -> [3,4]
        JSON.GET j .none -> -ERR Path does not exist
        JSON.GET j $.l[ -> -Error occurred at position 4, Error at position 4: expected one of the following: '<string>[,<string>,...]', '<number>', ['start:end:steps'], '*', '[?(filter_expression)]'
    "#,
    );
}

#[test]
fn reads_differ_between_jsonpath_and_legacy_paths() {
    expect(
        &mut with(DOCUMENT),
        r#"
        JSON.GET j .z s .z -> {".z":1,"s":"é"}
        JSON.GET j .z $..z $.none -> {".z":[1],"$..z":[1,2.5],"$.none":[]}
        JSON.GET j INDENT _ NEWLINE / SPACE ~ NOESCAPE o -> {/_"a":~[],/_"z":~2.5/}
        JSON.GET j FORMAT EXPAND -> -ERR FORMAT argument is not supported on RESP2
        JSON.GET j INDENT -> -ERR wrong number of arguments for 'json.get' command
        JSON.GET none $[ -> $-1
        SET text 1 -> +OK
        JSON.GET text -> -Existing key has wrong Redis type
        JSON.MGET j none text $..z -> *3|[1,2.5]|$-1|$-1
        JSON.MGET j .none -> *1|$-1
        JSON.TYPE j $.* -> *5|integer|array|string|boolean|object
        JSON.TYPE j o.z -> number
        JSON.TYPE j .none -> $-1
        JSON.STRLEN j $["s","z"] -> *2|:2|$-1
        JSON.STRLEN j z -> -WRONGTYPE wrong type of path value - expected string
        JSON.STRLEN none -> $-1
        JSON.STRLEN none $ -> -ERR could not perform this operation on a key that doesn't exist
        JSON.ARRLEN j $..a -> *2|:3|:0
        JSON.ARRLEN j -> -ERR Path does not exist or not an array
        JSON.OBJLEN j -> :5
        JSON.OBJKEYS j $["o","z"] -> *2|*2|a|z|$-1
        JSON.ARRINDEX j $..a [3] -> *2|:2|:-1
        JSON.ARRINDEX j a 2 -> :-1
        JSON.ARRINDEX j a 2.0 -2 0 -> :1
        JSON.ARRINDEX j a 2.0 0 1 -> :-1
        JSON.RESP j o -> *5|+{|a|*1|+[|z|2.5
        JSON.DEBUG MEMORY j $.z -> *1|:16
        JSON.DEBUG MEMORY none -> :0
        TYPE j -> +ReJSON-RL
        OBJECT ENCODING j -> raw
        SCAN 0 COUNT 100000 TYPE ReJSON-RL -> *2|0|*1|j
    "#,
    );
}

#[test]
fn resp3_has_replies_of_its_own() {
    let mut harness = with(DOCUMENT);
    harness.protocol = Protocol::Resp3;
    expect(
        &mut harness,
        r#"
        JSON.GET j $..z -> [1,2.5]
        JSON.GET j FORMAT EXPAND o $.b -> *2|*1|%2|a|*0|z|,2.5|*1|#t
        JSON.GET j FORMAT EXPAND1 $["z","s","o"] -> *1|*3|:1|"é"|{"a":[],"z":2.5}
        JSON.GET j FORMAT STRINGS -> -ERR wrong reply format
        JSON.TYPE j $.z -> *1|*1|integer
        JSON.TYPE none -> *1|_
        JSON.NUMINCRBY j ..z 1 -> *2|:2|,3.5
        JSON.NUMINCRBY j s 1 -> *1|_
        JSON.ARRPOP j FORMAT EXPAND $..a -> *2|*1|:3|_
        JSON.ARRPOP j FORMAT EXPAND a -> -Legacy paths are supported only with FORMAT STRINGS
    "#,
    );
}

#[test]
fn set_adds_only_the_last_member_of_a_static_path() {
    expect(
        &mut with(r#"{"a":[1]}"#),
        r#"
        JSON.SET j $.b 2 XX -> $-1
        JSON.SET j $.b 2 NX -> +OK
        JSON.SET j $.b 3 NX -> $-1
        JSON.SET j $ 3 NX -> $-1
        JSON.SET j $.x.y 1 -> $-1
        JSON.SET j $.a[1] 1 -> -ERR array index out of range
        JSON.SET j $..x 1 -> -Err wrong static path
        JSON.SET j $.b 1 NX XX -> -ERR syntax error
        JSON.SET j $.b { -> -EOF while parsing an object at line 1 column 1
        JSON.SET new $.a 1 -> -ERR new objects must be created at the root
        JSON.MSET new $ 1 j $.a[5] 1 -> -ERR array index out of range
        JSON.MSET new $ 1 j $.b -> -ERR wrong number of arguments for 'json.mset' command
        EXISTS new -> :0
        JSON.SET j f [3.14159,1,70000] FPHA FP16 -> -value out of range for F16 at line 1 column 16
        JSON.SET j f [3.14159,1,"x",0.123456] FPHA fp16 -> +OK
        JSON.SET j g [0.123456789123] FPHA FP32 -> +OK
        JSON.GET j -> {"a":[1],"b":2,"f":[3.14,1.0,"x",0.123456],"g":[0.12345679]}
        EXPIRE j 100 -> :1
        JSON.SET j . [] -> +OK
        TTL j -> :100
    "#,
    );
}

#[test]
fn writes_log_their_changes_at_concrete_locations() {
    // Each case is `command -> reply -> effects -> document`, with `'` for the quotes in effects.
    let document = r#"{"a":[1,[2],3],"o":{"a":4,"s":"x"},"b":true}"#;
    for case in [
        r#"JSON.SET j $..a 0 -> +OK -> JSON.SET j $['o']['a'] 0; JSON.SET j $['a'] 0 -> {"a":0,"o":{"a":0,"s":"x"},"b":true}"#,
        r#"JSON.SET j $..* 0 -> +OK -> JSON.SET j $['o'] 0; JSON.SET j $['b'] 0; JSON.SET j $['a'] 0 -> {"a":0,"o":0,"b":0}"#,
        r#"JSON.MERGE j o {"a":null,"n":{"m":null}} -> +OK -> JSON.MERGE j $['o'] {'a':null,'n':{'m':null}} -> {"a":[1,[2],3],"o":{"s":"x","n":{}},"b":true}"#,
        r#"JSON.DEL j $.a -> :1 -> JSON.DEL j $['a'] -> {"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.DEL j $.a..[?(@>0)] -> :3 -> JSON.DEL j $['a'][1][0]; JSON.DEL j $['a'][0,2] -> {"a":[[]],"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.FORGET j $..* -> :3 -> DEL j -> $-1"#,
        r#"JSON.CLEAR j $.* -> :2 -> JSON.SET j $['a'] []; JSON.SET j $['o'] {} -> {"a":[],"o":{},"b":true}"#,
        r#"JSON.NUMMULTBY j $.a[2,1,2] 1.5 -> [4.5,null,6.75] -> JSON.SET j $['a'][2] 4.5; JSON.SET j $['a'][2] 6.75 -> {"a":[1,[2],6.75],"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.NUMPOWBY j o.a 2 -> 16 -> JSON.SET j $['o']['a'] 16 -> {"a":[1,[2],3],"o":{"a":16,"s":"x"},"b":true}"#,
        r#"JSON.TOGGLE j $.* -> *3|$-1|$-1|:0 -> JSON.SET j $['b'] false -> {"a":[1,[2],3],"o":{"a":4,"s":"x"},"b":false}"#,
        r#"JSON.STRAPPEND j ..s "y" -> :2 -> JSON.STRAPPEND j $['o']['s'] 'y' -> {"a":[1,[2],3],"o":{"a":4,"s":"xy"},"b":true}"#,
        r#"JSON.ARRAPPEND j $..a 8 9 -> *2|:5|$-1 -> JSON.ARRAPPEND j $['a'] 8 9 -> {"a":[1,[2],3,8,9],"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.ARRINSERT j $..[?(@[0])] 0 7 -> *2|:4|:2 -> JSON.ARRINSERT j $['a'][1] 0 7; JSON.ARRINSERT j $['a'] 0 7 -> {"a":[7,1,[7,2],3],"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.ARRPOP j a 99 -> 3 -> JSON.ARRPOP j $['a'] 99 -> {"a":[1,[2]],"o":{"a":4,"s":"x"},"b":true}"#,
        r#"JSON.ARRTRIM j a 1 -2 -> :1 -> JSON.ARRTRIM j $['a'] 1 -2 -> {"a":[[2]],"o":{"a":4,"s":"x"},"b":true}"#,
    ] {
        let [command, reply, effects, after] = case.split(" -> ").collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        let mut harness = with(document);
        harness.listen();
        assert_eq!(run(&mut harness, command), reply, "{command}");
        assert_eq!(harness.logged.replace('\\', "").replace('"', "'"), effects);
        let name = command.split(' ').next().unwrap().to_lowercase();
        assert_eq!(
            harness.heard(),
            format!("{} j", name.replace("forget", "del"))
        );
        assert_eq!(run(&mut harness, "JSON.GET j"), after, "{command}");
    }
}

#[test]
fn any_member_name_can_be_logged() {
    expect(
        &mut with(r#"{"":1,"\"\\'":2,"\n]":3,"0":4}"#),
        r#"
        JSON.NUMINCRBY j $.* 1 -> [2,3,4,5]
        JSON.DEL j $[?(@<5)] -> :3
    "#,
    );
}

#[test]
fn a_write_that_fails_for_one_match_changes_none() {
    let document = r#"{"n":[1,4611686018427387904,1e308],"l":[[1,2],[]]}"#;
    let mut harness = with(document);
    expect(
        &mut harness,
        r#"
        JSON.NUMMULTBY j $.n[0,1] 4 -> -ERR numeric overflow
        JSON.NUMINCRBY j $.n[0,0] 9223372036854775808 -> -ERR numeric overflow
        JSON.NUMMULTBY j $.n[0,2] 2 -> -ERR numeric overflow
        JSON.NUMINCRBY j $.n[0] true -> -bad input number
        JSON.NUMINCRBY j l 1 -> -ERR Path does not exist or does not contains a number
        JSON.ARRINSERT j $.l[*] 1 0 -> -ERR index out of bounds
        JSON.ARRAPPEND j $.l 1 x -> -expected value at line 1 column 1
        JSON.ARRPOP j $.l first -> -Couldn't parse as integer
        JSON.TOGGLE j n -> -ERR Path does not exist or not a bool
    "#,
    );
    assert_eq!(run(&mut harness, "JSON.GET j"), document);
}

#[test]
fn integers_stay_exact_or_overflow() {
    expect(
        &mut with(r#"{"n":9223372036854775807,"l":[9223372036854775807]}"#),
        r"
        JSON.NUMINCRBY j n 1 -> -ERR numeric overflow
        JSON.NUMMULTBY j n 1e300 -> -ERR result is not a number
        JSON.NUMPOWBY j n -1 -> -ERR numeric overflow
        JSON.NUMINCRBY j l[0] 2 -> 9223372036854775809
        JSON.NUMMULTBY j l[0] 2 -> -ERR numeric overflow
        JSON.NUMINCRBY j l[0] -10 -> 9223372036854775799
        JSON.NUMMULTBY j l[0] 0.0 -> 0.0
    ",
    );
}

#[test]
fn copies_and_dumps_are_equal_and_independent() {
    let mut harness = with(DOCUMENT);
    let payload = harness.dumped("j");
    assert_eq!(
        harness.run_words(&[b"RESTORE", b"restored", b"0", &payload]),
        "+OK"
    );
    expect(&mut harness, "COPY j copy -> :1\nJSON.CLEAR j $.a -> :1");
    for key in ["restored", "copy"] {
        assert_eq!(run(&mut harness, &format!("JSON.GET {key}")), DOCUMENT);
    }
}

#[test]
fn digests_tell_order_and_number_types_apart_and_never_change() {
    let digest = |text: &str| {
        let document = Document::from_text(text.as_bytes()).unwrap();
        digest::of_value(ValueRef::Json(&document)).to_string()
    };
    for (one, other) in [
        ("1", "1.0"),
        ("-1", "18446744073709551615"),
        ("[[1],2]", "[[1,2]]"),
        (r#"{"a":1,"b":1}"#, r#"{"b":1,"a":1}"#),
    ] {
        assert_ne!(digest(one), digest(other));
    }
    assert_eq!(digest(DOCUMENT), "0000000040aa97c9a714fdf4e3fb1893f853df36");
}
