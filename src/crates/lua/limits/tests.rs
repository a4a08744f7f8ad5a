//! Tests that lifting the memory limit changes no result, and lets nothing exceed the limit.

use mlua::{Function, Lua, String as LuaString, Table};

use super::*;
use crate::stdlib::{cjson, cmsgpack};

const WIDE_BYTES: usize = 64 << 20;

/// Has both libraries, and a heap so large that a limit just under twice its size leaves room.
fn state() -> Lua {
    let lua = Lua::new();
    let globals = lua.globals();
    globals.set("cjson", cjson::table(&lua).unwrap()).unwrap();
    let cmsgpack = cmsgpack::table(&lua).unwrap();
    globals.set("cmsgpack", cmsgpack).unwrap();
    let ballast = lua.create_string(vec![0; 4 << 20]).unwrap();
    globals.set("ballast", ballast).unwrap();
    lua
}

fn limit_of(lua: &Lua) -> usize {
    let limit = lua.set_memory_limit(0).unwrap();
    lua.set_memory_limit(limit).unwrap();
    limit
}

#[test]
fn the_limit_is_lifted_only_for_work_that_cannot_reach_it() {
    let lua = state();
    let room = WIDE_BYTES - 2 * lua.used_memory();
    for (limit, bytes_max, want) in [
        (WIDE_BYTES, room, 0),
        (WIDE_BYTES, room + 1, WIDE_BYTES),
        (WIDE_BYTES, usize::MAX, WIDE_BYTES),
        (1 << 40, PREPAID_BYTES_MAX + 1, 1 << 40),
        (0, 1, 0),
    ] {
        lua.set_memory_limit(limit).unwrap();
        let during = prepaid(&lua, bytes_max, || limit_of(&lua));
        assert_eq!((during, limit_of(&lua)), (want, limit), "{bytes_max}");
    }
}

#[test]
fn the_densest_inputs_stay_within_what_their_decoder_prepays() {
    let json = ("cjson", "decode", cjson::HEAP_BYTES_PER_BYTE_MAX);
    let packed = ("cmsgpack", "unpack", cmsgpack::HEAP_BYTES_PER_BYTE_MAX);
    for ((library, name, bytes_per_byte_max), input) in [
        (json, [b"[".repeat(100), b"]".repeat(100)].concat()),
        (json, [b"[".to_vec(), b"[0],".repeat(1025)].concat()),
        (json, [b"[".to_vec(), b"{\"\":0},".repeat(1025)].concat()),
        (packed, b"\x90".repeat(1000)),
        (packed, b"\x81\x90".repeat(100)),
        // Each of the nested arrays claims more elements than there are bytes.
        (
            packed,
            [b"\xdc\xff\xff".repeat(129), vec![0; 9999]].concat(),
        ),
    ] {
        let lua = state();
        let library: Table = lua.globals().get(library).unwrap();
        let decode: Function = library.get(name).unwrap();
        let text = lua.create_string(&input).unwrap();
        lua.gc_collect().unwrap();
        lua.gc_stop();
        let before = lua.used_memory();
        drop(decode.call::<()>(text));
        let grown = lua.used_memory() - before;
        let bounds = 16 * input.len()..=bytes_per_byte_max * input.len();
        assert!(bounds.contains(&grown), "{name}: {grown} in {bounds:?}");
    }
}

/// Decodes random documents, whole and cut short. Shows each table in the order of `pairs`.
const DECODE_RANDOM: &str = r#"
    local seed = 7
    local function below(bound)
        seed = seed * 16807 % 2147483647
        return seed % bound
    end
    local function draw(depth)
        local kind = below(depth < 3 and 6 or 4)
        if kind == 0 then return below(2) == 0 end
        if kind == 1 then return below(100000) / 8 end
        if kind < 4 then return ({ '', 'a', '"', 'a\nb/', '\\x' })[below(5) + 1] .. below(30) end
        local result = {}
        for index = 1, below(7) do result[kind == 4 and index or 'k' .. below(50)] = draw(depth + 1) end
        return result
    end
    local function show(value)
        if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
        local parts = {}
        for key, element in pairs(value) do parts[#parts + 1] = key .. '=' .. show(element) end
        return '{' .. table.concat(parts, ',') .. '}'
    end
    local lines = {}
    for _ = 1, 200 do
        local value = draw(0)
        for _, codec in ipairs({ { cjson.encode, cjson.decode }, { cmsgpack.pack, cmsgpack.unpack } }) do
            local text = codec[1](value)
            lines[#lines + 1] = show(codec[2](text))
            local _, cut = pcall(codec[2], text:sub(1, below(#text) + 1))
            lines[#lines + 1] = show(cut):match('[^\n]*')
        end
        collectgarbage()
    end
    return table.concat(lines, '\n')"#;

#[test]
fn decoding_gives_the_same_values_and_errors_with_and_without_the_limit() {
    let [lifted, enforced] = [WIDE_BYTES, 7 << 20].map(|limit| {
        let lua = state();
        lua.set_memory_limit(limit).unwrap();
        let lines: LuaString = lua.load(DECODE_RANDOM).eval().unwrap();
        let during = prepaid(&lua, 1, || limit_of(&lua));
        (during, lines.to_string_lossy())
    });
    assert_eq!((lifted.0, enforced.0), (0, 7 << 20));
    assert!(lifted.1.contains("Missing bytes") && lifted.1.contains("Expected"));
    assert_eq!(lifted.1, enforced.1);
}
