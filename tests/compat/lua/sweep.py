"""Calls of every function with all kinds of arguments, many to a script. Caller: `__main__.py`."""

import itertools

VALUES = (
    "nil", "true", "0", "1", "-1", "2.5", "1e300", "0/0", "'a'", "'10'", "''", "{}", "{1, 2, 3}", "{a = 1}",
    "function() return 1 end", "'\\0x'", "string.rep('z', 20)",
)
CALLS_PER_SCRIPT = 40

# Functions whose answers are not to be compared: they name addresses, sizes of memory, chance or byte code, log, end
# the script, or call commands, which `cases.txt` has.
PASSED_OVER = {
    "tostring", "collectgarbage", "gcinfo", "error", "load", "pcall", "coroutine.running", "coroutine.create",
    "coroutine.wrap", "coroutine.yield", "string.dump", "math.random", "math.randomseed", "redis.call", "redis.pcall",
    "redis.log", "redis.breakpoint", "redis.debug", "__redis__err__handler", "os.clock",
}

# Known differences, by how a call begins or ends, each with its reason.
DIFFERENCES = (
    # C's conversion of what no int can hold is left to the machine.
    ("cmsgpack.unpack_limit(", "1e300)"), ("cmsgpack.unpack_limit(", "0/0)"), ("cmsgpack.unpack_one(", "1e300)"),
    ("cmsgpack.unpack_one(", "0/0)"), ("cjson.encode_sparse_array(", "1e300)"), ("cjson.encode_sparse_array(", "0/0)"),
    ("redis.set_repl(1e300", ")"), ("redis.set_repl(0/0", ")"), ("cjson.encode_max_depth(1e300", ")"), ("cjson.decode_max_depth(1e300", ")"),
    # The prelude looks at the first argument first, C at the last one.
    ("xpcall()", ""),
    # The rest of a text in C behind a zero byte is shown.
    ("cjson.decode_invalid_numbers('\\0x'", ")"), ("cjson.encode_invalid_numbers('\\0x'", ")"),
    ("cjson.encode_keep_buffer('\\0x'", ")"), ("cjson.encode_sparse_array('\\0x'", ")"),
    ("cjson.decode_array_with_array_mt('\\0x'", ")"),
    # Our copyright is ours, and an internal function is not shown.
    ("names", ""),
)

# What differs from one release only. The comparison with the other one covers it.
DIFFERENCES_BY_MODE = {
    # Additions are there in mode 7 too.
    "7": (
        ("cjson.new(", ")"), ("RESP", "return os"), ("RESP", "return os.time"), ("RESP", "return os.clock() >= 0"),
    ),
    # The sign of this NaN depends on the C library that the server was built with.
    "8": (("math.log(-1", ")"),),
}

NAMES = """
local found = {}
for name, value in pairs(_G) do
    if type(value) == 'function' then
        found[#found + 1] = name
    elseif type(value) == 'table' and value ~= _G and name ~= 'KEYS' and name ~= 'ARGV' then
        for field, inner in pairs(value) do
            local kind = type(inner)
            found[#found + 1] = name .. '.' .. field .. (kind == 'function' and '' or ' ' .. kind)
        end
    end
end
table.sort(found)
return table.concat(found, '\\n')
"""

SHOW = """
local function show(value, depth)
    local kind = type(value)
    if kind == 'table' then
        if depth > 4 then return '{...}' end
        local parts = {}
        for key, inner in pairs(value) do
            parts[#parts + 1] = show(key, depth + 1) .. '=' .. show(inner, depth + 1)
        end
        table.sort(parts)
        return '{' .. table.concat(parts, ',') .. '}'
    elseif kind == 'string' then
        return string.format('%q', value)
    elseif kind == 'number' then
        return string.format('%.17g', value)
    elseif kind == 'function' or kind == 'thread' or kind == 'userdata' then
        return kind
    end
    return tostring(value)
end
local function try(call)
    local results = {pcall(call)}
    for index = 1, #results do results[index] = show(results[index], 0) end
    return table.concat(results, ' ; ')
end
local all = {}
"""


def is_known(what, mode):
    """Whether a difference is listed."""
    return any(what.startswith(start) and what.endswith(end) for start, end in DIFFERENCES + DIFFERENCES_BY_MODE[mode])


def calls_of(function):
    """Every call of one function."""
    arguments = itertools.chain([()], ((value,) for value in VALUES), itertools.product(VALUES, VALUES))
    return [f"{function}({', '.join(these)})" for these in arguments]


def sweep(peer, ours, only):
    """Yields (call, peer's answer, our answer) of every call."""
    names = [link.raw("EVAL", NAMES, 0) for link in (peer, ours)]
    yield "names", *names
    functions = [name for name in names[0][1:].decode().split("\n") if " " not in name]
    for function in functions:
        if function in PASSED_OVER or only not in function:
            continue
        calls = calls_of(function)
        for start in range(0, len(calls), CALLS_PER_SCRIPT):
            part = calls[start : start + CALLS_PER_SCRIPT]
            # Not as tail calls: see `cases.txt`.
            tries = "\n".join(f"all[#all + 1] = try(function() local r = {{{call}}} return unpack(r) end)" for call in part)
            script = f"{SHOW}{tries}\nreturn table.concat(all, '\\n--\\n')"
            answers = [link.raw("EVAL", script, 0)[1:].split(b"\n--\n") for link in (peer, ours)]
            if len(answers[0]) != len(part) or len(answers[1]) != len(part):
                yield part[0] + " and what follows", answers[0][0], answers[1][0]
                continue
            yield from zip(part, *answers, strict=True)
