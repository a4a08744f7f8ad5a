//! Everything that a script makes the server allocate counts against a limit.

use super::{assert_fails, eval};
use crate::harness::Node;

const MEMORY_MAX: &str = "holdfast-script-memory-max";
const GROWTH_MAX: &str = "holdfast-script-growth-max";

/// `t` expands to 8 GB and `tree` to 2^100 tables, but together they take about 1 MB in Lua.
const SHARED: &str = "local s, t = ('x'):rep(2^20), {} for i = 1, 7990 do t[i] = s end \
    local tree = {} for i = 1, 100 do tree = {tree, tree} end";

fn start() -> Node {
    Node::start_with(&[
        "--holdfast-script-memory-max",
        "16mb",
        "--holdfast-script-growth-max",
        "32mb",
    ])
}

#[test]
fn copies_of_shared_values_are_limited() {
    let node = start();
    let mut client = node.client();
    for body in [
        "return t",
        "return {map = t}",
        "return tree",
        "for i = 1, #t do t[i] = {ok = s} end return t",
        "for i = 1, #t do t[i] = {err = s} end return t",
        "for i = 1, #t do t[i] = {big_number = s} end return t",
        "return cmsgpack.pack(t)",
        "return cmsgpack.pack(unpack(t))",
        "for i = 1, 100 do t[i] = t end return cmsgpack.pack(t)",
        "return cjson.encode(t)",
        "return cjson.encode(tree)",
        "return cjson.encode(('\\1'):rep(2^22))",
        "return struct.pack(('s'):rep(#t), unpack(t))",
        "return s:gsub('.+', ('%0'):rep(8000))",
        "return (('y'):rep(8000):gsub('.', {y = s}))",
        "return s:rep(8000)",
        "return redis.call('exists', unpack(t))",
        "return redis.acl_check_cmd('exists', unpack(t))",
        "return redis.log(redis.LOG_DEBUG, unpack(t))",
    ] {
        assert_fails(&mut client, &format!("{SHARED} {body}"), MEMORY_MAX);
    }
    for body in [
        "return table.concat(t)",
        "return string.format(('%s'):rep(#t), unpack(t))",
    ] {
        assert_fails(
            &mut client,
            &format!("{SHARED} {body}"),
            "not enough memory",
        );
    }
    assert_eq!(eval(&mut client, &format!("{SHARED} return #s")), "1048576");
}

#[test]
fn shared_tables_below_the_limit_are_encoded_in_full() {
    let node = start();
    let mut client = node.client();
    let tree = "local tree = {7} for i = 1, 15 do tree = {tree, i, tree} end";
    let expected = (1..=15).fold("[7]".to_owned(), |tree, i| format!("[{tree} {i} {tree}]"));
    for value in [
        "tree",
        "cjson.decode(cjson.encode(tree))",
        "cmsgpack.unpack(cmsgpack.pack(tree))",
    ] {
        let reply = eval(&mut client, &format!("{tree} return {value}"));
        assert!(reply == expected, "{value}");
    }
}

#[test]
fn replies_of_called_commands_are_limited() {
    let node = start();
    let mut client = node.client();
    for index in 0..20 {
        let fill = format!(
            "local s = ('x'):rep(2^20) redis.call('set', 'k', s) redis.call('sadd', 'set', s) \
             redis.call('hset', 'hash', {index}, s) return redis.call('rpush', 'list', s)"
        );
        assert_eq!(eval(&mut client, &fill), (index + 1).to_string());
    }
    let fill = "for i = 1, 30000 do redis.call('xadd', 'stream', '*', 'field', ('x'):rep(200)) end";
    assert_eq!(eval(&mut client, fill), "nil");
    // The repeats stay below `holdfast-command-output-max`, which would refuse them first.
    for command in [
        "'xread', 'streams', unpack(streams)",
        "'mget', unpack(keys)",
        "'lrange', 'list', 0, -1",
        "'hgetall', 'hash'",
        "'srandmember', 'set', -100000000",
    ] {
        let keys = "local keys, streams = {}, {} \
            for i = 1, 200 do keys[i], streams[i] = 'k', i <= 100 and 'stream' or '0' end";
        let script = format!("{keys} return redis.call({command})");
        assert_fails(&mut client, &script, MEMORY_MAX);
        let script = format!("{keys} redis.pcall({command}) return #redis.call('get', 'k')");
        assert_eq!(eval(&mut client, &script), "1048576", "{command}");
    }
}

#[test]
fn effects_that_repeat_names_are_refused_before_anything_changes() {
    let node = start();
    let mut client = node.client();
    let fill = "for i = 1, 2000 do redis.call('xadd', 's', i, 'f', 'v') end \
        redis.call('xgroup', 'create', 's', 'g', 0) \
        return #redis.call('xreadgroup', 'group', 'g', 'c', 'count', 1000, 'streams', 's', '>')[1][2]";
    assert_eq!(eval(&mut client, fill), "1000");
    let before = client.ask("DEBUG DIGEST");
    for command in [
        "'xreadgroup', 'group', 'g', 'c', 'streams', unpack(repeated)",
        "'xreadgroup', 'group', 'g', long_name, 'streams', 's', '>'",
        "'xclaim', 's', 'g', long_name, 0, unpack(ids)",
        "'xautoclaim', 's', 'g', long_name, 0, 0, 'count', 1000",
    ] {
        let script = format!(
            "local long_name, ids, repeated = ('x'):rep(2^20), {{}}, {{}} \
             for i = 1, 1000 do ids[i] = i end \
             for i = 1, 7000 do repeated[i] = i <= 3500 and 's' or '0' end \
             return redis.call({command})"
        );
        assert_fails(&mut client, &script, MEMORY_MAX);
        assert_eq!(client.ask("DEBUG DIGEST"), before, "{command}");
    }
}

#[test]
fn keyspace_growth_is_limited_and_rolled_back() {
    let node = start();
    let mut client = node.client();
    for command in [
        "'setrange', i, 2^23, 'x'",
        "'setbit', i, 2^26, 1",
        "'bitfield', i, 'set', 'u8', 2^26, 1",
        "'bitop', 'not', i, 'source'",
        "'copy', 'source', i",
        "'append', 'log', s",
        "'set', 'same', s",
    ] {
        assert_eq!(client.ask("FLUSHALL"), "OK");
        assert_eq!(client.ask("SETRANGE source 8388607 x"), "8388608");
        let script =
            format!("local s = ('x'):rep(2^20) for i = 1, 100 do redis.call({command}) end");
        assert_fails(&mut client, &script, GROWTH_MAX);
        assert_eq!(client.ask("KEYS *"), "[source]", "{command}");
    }
}

#[test]
fn messages_queued_by_a_script_are_limited() {
    let node = start();
    let [mut client, mut listener] = [node.client(), node.client()];
    let unlimited = "CONFIG SET client-output-buffer-limit \"pubsub 0 0 0\"";
    assert_eq!(client.ask(unlimited), "OK");
    assert_eq!(listener.ask("SUBSCRIBE news"), "[subscribe news 1]");
    let script = "local s = ('x'):rep(2^20) for i = 1, 200 do redis.call('publish', 'news', s) end";
    assert_fails(&mut client, script, GROWTH_MAX);
}

#[test]
fn long_error_messages_are_truncated() {
    let node = start();
    let mut client = node.client();
    for script in [
        "error(('x'):rep(2^22))",
        "return {err = ('x'):rep(2^22)}",
        "collectgarbage(('x'):rep(2^21))",
    ] {
        let bytes = eval(&mut client, script).len();
        assert!(
            (1000..(1 << 20) + 200).contains(&bytes),
            "{script}: {bytes}"
        );
    }
    assert!(client.ask("INFO errorstats").len() < 1000);
}

#[test]
fn a_full_heap_fails_the_script_and_not_the_server() {
    let node = Node::start_with(&["--holdfast-script-memory-max", "2mb"]);
    let mut client = node.client();
    for call in [
        "coroutine.resume(suspended, ...)",
        "cmsgpack.pack(...)",
        "redis.call('mget', ...)",
        "cjson.decode(nested)",
        "cjson.new()",
        "string.gmatch('a', 'a')()",
        "loadstring('return 1')",
    ] {
        // `select` grows this thread's stack first, so that the allocation fails inside `call`.
        let script = format!(
            "local t, nested, kept = {{}}, ('['):rep(900) .. (']'):rep(900) \
             for i = 1, 7000 do t[i] = 'k' end \
             local suspended = coroutine.create(function() end) \
             local function fill() while true do kept = {{kept}} end end \
             local function run(...) select('#', ...) pcall(fill) return {call} end \
             pcall(run, unpack(t)) kept = nil collectgarbage() return 'survived'"
        );
        let reply = eval(&mut client, &script);
        let is_expected = reply == "survived" || reply.contains("not enough memory");
        assert!(is_expected, "{call}: {reply}");
        assert_eq!(eval(&mut client, "return #('x'):rep(100000)"), "100000");
    }
}

#[test]
fn a_new_memory_limit_applies_to_the_next_script() {
    let node = start();
    let mut client = node.client();
    let script = "return #('x'):rep(2^22)";
    for (limit, fits) in [("16mb", true), ("2mb", false), ("16mb", true)] {
        assert_eq!(
            client.ask(&format!("CONFIG SET {MEMORY_MAX} {limit}")),
            "OK"
        );
        assert_eq!(eval(&mut client, script) == "4194304", fits, "{limit}");
    }
}
