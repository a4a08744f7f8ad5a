//! What `holdfast-compatibility` changes, and what newer servers added to scripts. The replies are
//! those of Redis 7.0.15, Redis 8.8.0 and Valkey 9.1.0.

use crate::harness::{Client, Host, Node, eventually, expect, expect_silence};

const EIGHT: [&str; 2] = ["--holdfast-compatibility", "8"];
const LUA_VERSION: &str = "EVAL 'return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}' 0";

/// Sends each line to a new server of each mode, and compares the replies of mode 7 and mode 8.
fn expect_by_mode(before: &[&str], cases: &[(&str, &str, &str)]) {
    for (mode, options) in [(7, &[][..]), (8, &EIGHT)] {
        let node = Node::start_with(options);
        let mut client = node.client();
        for line in before {
            client.ask(line);
        }
        for (line, seven, eight) in cases {
            let want = if mode == 7 { seven } else { eight };
            assert_eq!(client.ask(line), *want, "mode {mode}: {line}");
        }
    }
}

fn versions(client: &mut Client) -> [String; 3] {
    let after = |text: String, start: &str| {
        let (_, rest) = text.split_once(start).expect("it names the version");
        rest.split_whitespace()
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    [
        after(client.ask("INFO server"), "redis_version:"),
        after(client.ask("HELLO"), "version "),
        after(client.ask("LOLWUT"), "Redis ver. "),
    ]
}

#[test]
fn the_version_follows_the_mode_and_cached_scripts_stay() {
    let node = Node::start();
    let mut client = node.client();
    let library = r##""#!lua name=lib\nredis.register_function('v',function() return redis.REDIS_VERSION end)""##;
    assert_eq!(client.ask(&format!("FUNCTION LOAD {library}")), "lib");
    assert_eq!(client.ask("EVAL 'return 1' 0"), "1");
    for (mode, version, number) in [(8, "8.8.0", 0x08_0800), (7, "7.0.15", 0x07_000f)] {
        assert_eq!(
            client.ask(&format!("CONFIG SET holdfast-compatibility {mode}")),
            "OK"
        );
        assert_eq!(versions(&mut client), [version; 3]);
        expect(
            &mut client,
            &[
                (LUA_VERSION, &format!("[{version} {number}]")),
                ("FCALL v 0", version),
                ("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", "1"),
            ],
        );
    }
}

#[test]
fn the_mode_that_is_set_at_one_node_applies_on_all() {
    let hosts = Host::cluster("true", &[]);
    for host in &hosts {
        eventually("the node serves", || host.client().ask("GET k") == "nil");
    }
    eventually("all nodes are in mode 8", || {
        hosts[1].client().ask("CONFIG SET holdfast-compatibility 8");
        hosts
            .iter()
            .all(|host| versions(&mut host.client()) == ["8.8.0"; 3])
    });
    eventually("a script pops without blocking", || {
        hosts[2]
            .client()
            .ask(r#"EVAL "return redis.call('blpop','l',0)" 0"#)
            == "nil"
    });
}

#[test]
fn a_log_of_mode_7_is_replayed_in_mode_8() {
    let mut host = Host::new("true");
    expect(
        &mut host.start(&[]),
        &[
            ("RPUSH l a b a", "3"),
            ("LREM l -9223372036854775808 a", "2"),
        ],
    );
    host.kill();
    expect(&mut host.start(&EIGHT), &[("LRANGE l 0 -1", "[b]")]);
}

#[test]
fn a_library_loads_alike_in_both_modes() {
    let library = r##""#!lua name=lib\nredis.register_function('v'..redis.REDIS_VERSION_NUM,function() return redis.REDIS_VERSION end)""##;
    let (load, call) = (
        format!("FUNCTION LOAD REPLACE {library}"),
        "FCALL v458767 0",
    );
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[(&load, "lib"), (call, "7.0.15")]);
    host.kill();
    expect(
        &mut host.start(&EIGHT),
        &[(call, "8.8.0"), (&load, "lib"), (call, "8.8.0")],
    );
}

#[test]
fn corrected_results_do_not_depend_on_the_mode() {
    let beyond = "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
    let bad_name = "ERR Client names cannot contain spaces, newlines or special characters.";
    let wrong_password = "WRONGPASS invalid username-password pair or user is disabled.";
    let cases = [
        ("ZADD z 0.1 a 1e17 b 1e-7 c", "3"),
        ("ZMSCORE z a b c", "[0.1 100000000000000000 1e-7]"),
        ("ZINCRBY z 0.2 a", "0.30000000000000004"),
        ("EVAL 'return {double=2.1}' 0", "2.1"),
        ("GEOADD g 13.361389 38.115556 p", "1"),
        ("GEOPOS g p", "[[13.361389338970184 38.1155563954963]]"),
        ("LPOS l a RANK -9223372036854775808", beyond),
        ("HELLO 2 SETNAME b SETNAME 'c d'", bad_name),
        ("HELLO 2 SETNAME b AUTH nobody secret", wrong_password),
        ("CLIENT GETNAME", "nil"),
    ];
    expect_by_mode(&[], &cases.map(|(line, reply)| (line, reply, reply)));
}

#[test]
fn numbers_that_a_script_passes_to_a_command_have_the_text_of_the_mode() {
    let echo = r#"EVAL "return redis.call('echo',tonumber(ARGV[1]))" 0"#;
    let lookup = r#"EVAL "return redis.call('sismember','prices',19.99)" 0"#;
    expect_by_mode(
        &["SADD prices 19.989999999999998"],
        &[
            (lookup, "1", "0"),
            (&format!("{echo} 19.99"), "19.989999999999998", "19.99"),
            (&format!("{echo} -0.0"), "-0", "0"),
            (&format!("{echo} 1e17"), "1e+17", "100000000000000000"),
            (&format!("{echo} -12"), "-12", "-12"),
        ],
    );
}

#[test]
fn errors_have_the_texts_of_the_mode() {
    let before = ["ACL SETUSER u on nopass +@all -set ~a* &a*", "AUTH u any"];
    let in_script = |command: &str| format!(r#"EVAL "return redis.pcall({command})" 0"#);
    expect_by_mode(
        &before,
        &[
            (
                "GET b",
                "NOPERM this user has no permissions to access one of the keys used as arguments",
                "NOPERM No permissions to access a key",
            ),
            (
                "PUBLISH b c",
                "NOPERM this user has no permissions to access one of the channels used as arguments",
                "NOPERM No permissions to access a channel",
            ),
            (
                "SET a b",
                "NOPERM this user has no permissions to run the 'set' command",
                "NOPERM User u has no permissions to run the 'set' command",
            ),
            (
                &in_script("'set','a','b'"),
                "ERR The user executing the script can't run this command or subcommand",
                "ERR ACL failure in script: User u has no permissions to run the 'set' command",
            ),
            (
                "ACL DRYRUN u GET b",
                "This user has no permissions to access the 'b' key",
                "User u has no permissions to access the 'b' key",
            ),
            (
                "nope",
                "ERR unknown command 'nope', with args beginning with:",
                "ERR unknown command 'nope'",
            ),
            (
                "WAITAOF 2 0 0",
                "ERR value is out of range, must be between 0 and 1",
                "ERR value is out of range, value must between 0 and 1",
            ),
            (
                "COMMAND GETKEYS ping",
                "ERR wrong number of arguments for 'command|getkeys' command",
                "ERR The command has no key arguments",
            ),
            (
                "WAIT 0 9223372036854775807",
                "0",
                "ERR timeout is out of range",
            ),
            ("SCAN -1", "[0 []]", "ERR invalid cursor"),
            ("HSCAN a ''", "[0 []]", "ERR invalid cursor"),
            (
                r#"EVAL "return {pcall(redis.acl_check_cmd,'get')}" 0"#,
                "[1 1]",
                "[nil ERR Wrong number of args for redis.acl_check_cmd()]",
            ),
            (
                r#"EVAL "return {pcall(redis.log,9,'x')}" 0"#,
                "[nil ERR Invalid debug level.]",
                "[nil ERR Invalid log level.]",
            ),
        ],
    );
}

#[test]
fn encodings_have_the_names_of_the_mode() {
    let string = format!("SET k {}", "x".repeat(41));
    let before = [
        "CONFIG SET set-max-listpack-entries 3 set-max-listpack-value 4 list-max-listpack-size 4",
        "RPUSH l a b c d",
        "SADD s a b c",
        "SADD long abcde",
        "SET n 5",
        &string,
    ];
    expect_by_mode(
        &before,
        &[
            ("OBJECT ENCODING l", "quicklist", "listpack"),
            ("RPUSH l e", "5", "5"),
            ("OBJECT ENCODING l", "quicklist", "quicklist"),
            ("LTRIM l 0 1", "OK", "OK"),
            ("OBJECT ENCODING l", "quicklist", "listpack"),
            ("OBJECT ENCODING long", "hashtable", "hashtable"),
            ("OBJECT ENCODING s", "hashtable", "listpack"),
            ("SADD s d", "1", "1"),
            ("SREM s a b c", "3", "3"),
            ("OBJECT ENCODING s", "hashtable", "hashtable"),
            ("OBJECT ENCODING k", "embstr", "raw"),
            ("OBJECT REFCOUNT n", "2147483647", "1"),
        ],
    );
}

#[test]
fn replies_have_the_details_of_the_mode() {
    let members: String = (0..100).map(|number| format!(" m{number}")).collect();
    let before = ["ZADD z 0.1 a", &format!("SADD s{members}")];
    expect_by_mode(
        &before,
        &[
            ("ZSCAN z 0", "[0 [a 0.10000000000000001]]", "[0 [a 0.1]]"),
            (
                r#"EVAL "return redis.call('sscan','s',0,'count',1)[1] == '0'" 0"#,
                "nil",
                "1",
            ),
            (
                "ACL LIST",
                "[user default on nopass ~* &* +@all]",
                "[user default on nopass sanitize-payload ~* &* +@all]",
            ),
        ],
    );
}

#[test]
fn set_with_a_past_expiry_time_deletes_the_key_in_mode_8() {
    let node = Node::start_with(&EIGHT);
    let [mut client, mut listener] = [node.client(), node.client()];
    listener.ask("SUBSCRIBE __keyspace@0__:k");
    expect(
        &mut client,
        &[
            ("CONFIG SET notify-keyspace-events KA", "OK"),
            ("SET k a EXAT 1", "OK"),
            ("SET k b", "OK"),
            ("SET k c NX EXAT 1", "nil"),
            ("SET k d GET PXAT 1", "b"),
            ("DBSIZE", "0"),
        ],
    );
    for event in ["set", "del"] {
        assert_eq!(
            listener.next(),
            format!("[message __keyspace@0__:k {event}]")
        );
    }
    expect_silence(&mut listener);
}

#[test]
fn blocking_commands_run_in_scripts_of_mode_8() {
    let refused = "ERR This Redis command is not allowed from script";
    let cases = [
        ("'blpop','l',0", "[l a]"),
        ("'brpop','l',0", "nil"),
        ("'blmove','l','m','left','left',0", "nil"),
        ("'brpoplpush','l','m',0", "nil"),
        ("'bzpopmin','z',0", "nil"),
        ("'bzpopmax','z',0", "nil"),
        ("'wait',1,0", "0"),
        ("'waitaof',1,1,0", "[1 0]"),
    ];
    let lines =
        cases.map(|(call, reply)| (format!(r#"EVAL "return redis.pcall({call})" 0"#), reply));
    let cases: Vec<_> = lines
        .iter()
        .map(|(line, reply)| (line.as_str(), refused, *reply))
        .collect();
    expect_by_mode(&["RPUSH l a"], &cases);
    let xread = r#"EVAL "return redis.pcall('xread','block',0,'streams','s','$')" 0"#;
    let refused = "ERR xread command is not allowed with BLOCK option from scripts";
    expect_by_mode(&[], &[(xread, refused, "nil")]);
}

#[test]
fn command_info_has_the_flags_of_the_mode() {
    let field = |name: &str, at: usize| {
        format!(r#"EVAL "return redis.call('command','info','{name}')[1][{at}]" 0"#)
    };
    expect_by_mode(
        &[],
        &[
            (
                &field("blpop", 3),
                "[write noscript blocking]",
                "[write blocking]",
            ),
            (&field("hexpire", 3), "[write denyoom fast]", "[write fast]"),
            (&field("wait", 3), "[noscript]", "[blocking]"),
            (
                &field("wait", 7),
                "[@slow @connection]",
                "[@slow @blocking @connection]",
            ),
            (&field("readonly", 2), "-1", "1"),
            (&field("command|getkeys", 2), "-4", "-3"),
        ],
    );
}

#[test]
fn time_stands_still_in_a_script_or_transaction_of_mode_8() {
    let node = Node::start_with(&EIGHT);
    let mut client = node.client();
    let script = "local function now() return table.concat(redis.call('time'), '.') end \
        local first, start = now(), os.clock() repeat until os.clock() > start + 0.002 return {first, now()}";
    let mut seen = Vec::new();
    for _ in 0..2 {
        let reply = client.ask(&format!(r#"EVAL "{script}" 0"#));
        let (first, second) = reply
            .trim_matches(['[', ']'])
            .split_once(' ')
            .expect("two times");
        assert_eq!(first, second);
        seen.push(first.to_owned());
    }
    assert_ne!(seen[0], seen[1]);
}

#[test]
fn a_script_of_mode_8_tracks_only_the_keys_that_it_reads() {
    for (options, first_invalidated) in [(&[][..], "b"), (&EIGHT, "a")] {
        let node = Node::start_with(options);
        let [mut reader, mut listener] = [node.client(), node.client()];
        let redirect = format!("CLIENT TRACKING ON REDIRECT {}", listener.ask("CLIENT ID"));
        listener.ask("SUBSCRIBE __redis__:invalidate");
        expect(
            &mut reader,
            &[
                (&redirect, "OK"),
                (r#"EVAL "return redis.call('get',KEYS[1])" 2 a b"#, "nil"),
                ("SET b 1", "OK"),
                ("SET a 1", "OK"),
            ],
        );
        let message = format!("[message __redis__:invalidate [{first_invalidated}]]");
        assert_eq!(listener.next(), message);
    }
}

#[test]
fn scripts_have_what_newer_servers_added() {
    let node = Node::start();
    let json = r#"EVAL "return cjson.encode(cjson.decode('[[],{}]'))" 0"#;
    let library = r##"FUNCTION LOAD "#!lua name=lib\nserver.register_function(server.SERVER_NAME,function() return 1 end)""##;
    let unknown = "NOSCRIPT No matching script.";
    expect(
        &mut node.client(),
        &[
            ("EVAL 'return type(os.clock())' 0", "number"),
            (
                "EVAL 'return {os.execute or 0, os.exit or 0, os.getenv or 0}' 0",
                "[0 0 0]",
            ),
            (
                "EVAL 'return {server.SERVER_NAME, server.VALKEY_VERSION, server.VALKEY_VERSION_NUM}' 0",
                "[valkey 9.1.0 590080]",
            ),
            (library, "lib"),
            ("FCALL valkey 0", "1"),
            (json, "[{},{}]"),
            (
                "EVAL 'return cjson.decode_array_with_array_mt(true)' 0",
                "1",
            ),
            (json, "[[],{}]"),
            (
                "SCRIPT SHOW e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
                unknown,
            ),
            ("SCRIPT SHOW x", unknown),
            ("EVAL 'return 1' 0", "1"),
            (
                "SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB",
                "return 1",
            ),
            ("SCRIPT FLUSH", "OK"),
            (
                "SCRIPT SHOW e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
                unknown,
            ),
            (
                "SCRIPT LOAD 'return 1'",
                "e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
            ),
            (
                "SCRIPT SHOW e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
                "return 1",
            ),
        ],
    );
}

#[test]
fn hello_lists_the_same_modules_as_module_list() {
    for (options, count) in [(&[][..], 0), (&EIGHT, 4)] {
        let node = Node::start_with(options);
        let modules = node.client().ask("MODULE LIST");
        assert_eq!(modules.matches("name").count(), count);
        assert!(
            node.client()
                .ask("HELLO")
                .ends_with(&format!("modules {modules}]"))
        );
    }
}

#[test]
fn a_write_with_a_past_expiry_time_counts_as_expired() {
    let node = Node::start_with(&EIGHT);
    let mut client = node.client();
    for (line, counts) in [
        ("HSET h a 1 b 1 c 1", [0, 0]),
        ("SET k 1 PXAT 1", [1, 0]),
        ("HPEXPIREAT h 1 FIELDS 2 a absent", [1, 1]),
        ("HGETEX h PXAT 1 FIELDS 2 b absent", [1, 2]),
        ("HSETEX h PXAT 1 FIELDS 1 c 1", [1, 3]),
    ] {
        client.ask(line);
        assert_eq!(
            ["expired_keys", "expired_subkeys"].map(|name| client.info(name)),
            counts,
            "{line}"
        );
    }
}

#[test]
fn xadd_refuses_a_limit_of_zero_without_a_trim() {
    let error = "ERR syntax error, LIMIT cannot be used without the special ~ option";
    expect_by_mode(&[], &[("XADD s LIMIT 0 1-1 f v", error, error)]);
}

#[test]
fn the_metatable_of_decoded_arrays_is_read_only() {
    let node = Node::start();
    let run = |code: &str| {
        let start =
            "cjson.decode_array_with_array_mt(true) local m = getmetatable(cjson.decode('[]'))";
        node.client().ask(&format!("EVAL \"{start} {code}\" 0"))
    };
    for code in ["m.x = 1", "m.__is_cjson_array = nil", "rawset(m, 'x', 1)"] {
        assert!(run(code).contains("readonly table"), "{code}");
    }
    assert_eq!(
        run("return {m.__is_cjson_array, cjson.encode(setmetatable({}, m))}"),
        "[1 []]"
    );
}
