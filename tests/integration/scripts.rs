//! Scripts that would crash, hang or exhaust an unprotected server.

mod functions;
mod limits;
mod memory;
mod slow_log;

use crate::harness::{Client, Node};

/// Numbers at which a conversion to `int` or `long long` truncates or overflows.
const EDGES: &str = "{0, 1, -1, 2, 0.5, -0.5, 7999, 8000, 2^31 - 2, 2^31 - 1, 2^31, 2^31 + 1, \
    -2^31 + 1, -2^31, -2^31 - 1, 2^32 - 1, 2^32, 2^32 + 1, -2^32, 2^53, 2^63, -2^63, 2^64, 1e308, \
    -1e308, 1/0, -1/0, 0/0, '2147483648'}";

/// Builds `sparse`, a table of 30 elements whose length is 2^29.
const SPARSE: &str = "local keys = {} for i = 0, 29 do keys[#keys + 1] = '[' .. 2^i .. ']=1' end \
    local sparse = loadstring('return {' .. table.concat(keys, ',') .. '}')()";

fn eval(client: &mut Client, script: &str) -> String {
    client.ask(&format!("EVAL {script:?} 0"))
}

#[track_caller]
fn assert_fails(client: &mut Client, script: &str, message: &str) {
    let reply = eval(client, script);
    let shown = reply.get(..300).unwrap_or(&reply);
    assert!(
        shown.starts_with("ERR") && shown.contains(message),
        "{script}: {shown}"
    );
}

#[test]
fn every_library_function_survives_every_pair_of_edge_numbers() {
    let node = Node::start_with(&[
        "--holdfast-script-memory-max",
        "8mb",
        "--busy-reply-threshold",
        "0",
    ]);
    let mut client = node.client();
    for library in [
        "_G",
        "bit",
        "cjson.new()",
        "cmsgpack",
        "coroutine",
        "math",
        "redis",
        "string",
        "struct",
        "table",
    ] {
        let list = format!(
            "local names = {{}} for name, value in pairs({library}) do \
             if type(value) == 'function' then names[#names + 1] = name end end \
             return table.concat(names, ' ')"
        );
        for name in eval(&mut client, &list).split(' ') {
            let script = format!(
                "local f, edges = {library}.{name}, {EDGES} \
                 for _, a in ipairs(edges) do for _, b in ipairs(edges) do \
                 pcall(f, a, b) pcall(f, 'abc', a, b) pcall(f, 'abc', 'b', a, b) \
                 pcall(f, {{1, 2, 3}}, a, b) pcall(f, {{1, 2, 3}}, ',', a, b) \
                 end end return 'survived'"
            );
            assert_eq!(eval(&mut client, &script), "survived", "{library}.{name}");
        }
    }
}

#[test]
fn numbers_are_truncated_as_in_redis() {
    let node = Node::start();
    let mut client = node.client();
    for (expression, reply) in [
        ("{unpack({1,2,3}, 2^32 + 2, 2^32 + 3)}", "[2 3]"),
        ("select('#', unpack({}, 2^31 - 1, 2^31 - 1))", "1"),
        ("select('#', unpack({}, 1, 2^31))", "0"),
        ("select('#', pcall(unpack, {}, 1, 2^31))", "1"),
        ("table.remove({1,2,3}, 2^32 + 2)", "2"),
        ("string.rep('ab', 2^32 + 2)", "abab"),
        ("{string.find('abc', 'b', 2^63)}", "[2 2]"),
        ("{string.gsub('aaa', 'a', 'b', 2^32 + 1)}", "[baa 1]"),
        ("{string.gsub('aaa', 'a', {a = 'b'}, 1.5)}", "[baa 1]"),
    ] {
        let script = format!("return {expression}");
        assert_eq!(eval(&mut client, &script), reply, "{expression}");
    }
    for range in ["2147483648, 2147483646", "2147483648, 0", "0, 2^31 - 1"] {
        let script = format!("return {{unpack({{1,2,3}}, {range})}}");
        assert_fails(&mut client, &script, "too many results to unpack");
    }
}

#[test]
fn table_functions_refuse_to_walk_millions_of_empty_positions() {
    let node = Node::start();
    let mut client = node.client();
    let length = eval(&mut client, &format!("{SPARSE} return #sparse"));
    assert_eq!(length, "536870912");
    for (call, message) in [
        ("insert({}, -2^31, 1)", "position out of bounds"),
        ("insert({}, 2^31, 1)", "position out of bounds"),
        ("insert(sparse, 1, 1)", "position out of bounds"),
        ("remove(sparse, 2^32 + 1)", "too sparse"),
        ("sort(sparse, rawequal)", "too sparse"),
        ("foreachi(sparse, math.randomseed)", "too sparse"),
    ] {
        assert_fails(&mut client, &format!("{SPARSE} table.{call}"), message);
    }
    let dense = "local t = {} for i = 1, 2e6 do t[i] = i end \
        table.insert(t, 1, 0) return table.remove(t, 2)";
    assert_eq!(eval(&mut client, dense), "1");
}

#[test]
fn library_functions_take_and_return_thousands_of_strings() {
    let node = Node::start();
    let mut client = node.client();
    let setup = "local t = {} for i = 1, 7990 do t[i] = 's' .. i end \
        local function more(n, ...) if n == 0 then return ... end return more(n - 1, 'x', ...) end";
    for (body, reply) in [
        (
            "return select('#', struct.unpack(('c1'):rep(7900), ('x'):rep(7900)))",
            "7901",
        ),
        ("return #redis.call('mget', more(8, unpack(t)))", "7998"),
        ("return #cmsgpack.pack(unpack(t))", "46833"),
        ("return #cmsgpack.pack(more(2000, unpack(t)))", "50833"),
        ("return string.find('ax', more(1, 1, unpack(t)))", "2"),
        (
            "return select('#', cmsgpack.unpack_limit(('\\144'):rep(7000), 7000, 0, unpack(t)))",
            "7001",
        ),
        (
            "local all = {} for i = 1, 20000 do all[i] = t[1]:gmatch('%d') end return all[20000]()",
            "1",
        ),
    ] {
        let script = format!("{setup} {body}");
        assert_eq!(eval(&mut client, &script), reply, "{body}");
    }
    let script = "return struct.unpack(('c1'):rep(20000), ('x'):rep(20000))";
    assert_fails(&mut client, script, "too many results");
}

#[test]
fn long_strings_are_hashed_in_full() {
    let node = Node::start();
    // Keys with the same hash are traversed in the same order, whichever byte tells them apart. So
    // if any byte is skipped, its order equals that of another skipped byte.
    let script = "local seen, distinct = {}, 0 \
        for at = 1, 300 do \
            local t, order = {}, {} \
            for id = 1, 64 do t[('x'):rep(at - 1) .. string.char(id) .. ('x'):rep(300 - at)] = id end \
            for _, id in pairs(t) do order[#order + 1] = id end \
            order = table.concat(order, ' ') \
            if not seen[order] then seen[order], distinct = true, distinct + 1 end \
        end return distinct";
    assert_eq!(eval(&mut node.client(), script), "300");
}

#[test]
fn the_reported_lua_heap_does_not_grow_with_garbage() {
    let node = Node::start();
    let mut client = node.client();
    for _ in 0..10 {
        client.flood(
            "EVAL \"return redis.call('SET', KEYS[1], 1)\" 1 k",
            130,
            "OK",
        );
        let bytes = client.info("used_memory_lua");
        assert!((1..100 << 10).contains(&bytes), "{bytes}");
    }
}
