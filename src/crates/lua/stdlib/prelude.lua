-- Builds the environment that scripts see. Runs once per Lua state, with the table of natives as
-- its argument.
--
-- Stock Lua 5.1 has no read-only tables. A protected table is an empty proxy whose metatable reads
-- from the real table and refuses writes. Functions that bypass metatables (rawset, setmetatable,
-- table.insert and so on) are replaced by versions that know about proxies.

local native = ...
local READONLY = "Attempt to modify a readonly table"
local UNKNOWN = "Script attempted to access nonexistent global variable '"

local assert, error, getmetatable, ipairs, next, pairs, pcall = assert, error, getmetatable, ipairs, next, pairs, pcall
local rawequal, rawget, rawset, select, setmetatable, tonumber = rawequal, rawget, rawset, select, setmetatable, tonumber
local tostring, type, unpack, xpcall, collectgarbage, gcinfo = tostring, type, unpack, xpcall, collectgarbage, gcinfo
local concat, foreachi, insert, remove, sort = table.concat, table.foreachi, table.insert, table.remove, table.sort

-- Lua creates these messages where it cannot handle an allocation failure, and would exit the process.
-- Keeping them interned means that it allocates nothing there.
native.pinned_strings = { "C stack overflow", "cannot resume non-suspended coroutine", "error in error handling" }

-- Maps each proxy to its real table.
local real = {}
-- Maps a proxy to the metatable that getmetatable reports for it.
local shown = {}

local function refuse()
    error(READONLY, 2)
end

-- An argument error from a built-in function would name a line of this file. So wrappers check
-- arguments first, and raise the error at the script's line. `native::expect` defines the letters.
local function expect_table(letters, ...)
    if type((...)) ~= "table" then
        native.expect(letters, ...)
    end
end

local function protect(content)
    local proxy = setmetatable({}, { __index = content, __newindex = refuse })
    real[proxy] = content
    return proxy
end

-- The host rolls back a script that has reached a limit, even if the script catches the error.
local function noted(problem)
    if type(problem) == "string" then
        native.note_error(problem)
    end
    return problem
end

-- The hook and mlua's callbacks raise userdata, which must become a string before a script sees it.
local function caught(ok, ...)
    local problem = ...
    if not ok and type(problem) == "userdata" then
        return false, noted(native.unwrap(problem))
    elseif not ok then
        noted(problem)
    end
    return ok, ...
end

-- ---- built-in functions that must not bypass proxies -------------------------------------------

local globals = {}

globals.assert, globals.error, globals.ipairs = assert, error, ipairs

-- As in Redis, pcall returns the message of an error table instead of the table.
local function caught_text(ok, ...)
    if not ok then
        local problem = ...
        if type(problem) == "userdata" then
            problem = native.unwrap(problem)
        end
        if type(problem) == "table" then
            local text = problem.err
            if type(text) == "string" or type(text) == "number" then
                problem = text
            end
        end
        return false, noted(problem)
    end
    return ok, ...
end

globals.pcall = function(...)
    if select("#", ...) == 0 then
        native.expect("a", ...)
    end
    return caught_text(pcall(...))
end

globals.xpcall = function(...)
    if select("#", ...) < 2 then
        native.expect("aa", ...)
    end
    local run, handler = ...
    return caught(xpcall(run, function(problem)
        if type(problem) == "userdata" then
            problem = native.unwrap(problem)
        end
        return handler(noted(problem))
    end))
end
globals.rawequal, globals.select, globals.tonumber, globals.tostring, globals.type = rawequal, select, tonumber, tostring, type
globals.gcinfo, globals._VERSION = gcinfo, _VERSION

local string_metatable = getmetatable("")
local string_metatable_shown

globals.getmetatable = function(...)
    local value = ...
    if value == nil then
        native.expect("a", ...)
    end
    if value ~= nil and real[value] then
        return shown[value]
    end
    if type(value) == "string" then
        return string_metatable_shown
    end
    return getmetatable(...)
end

globals.setmetatable = function(...)
    local value, metatable = ...
    if type(value) ~= "table" or type(metatable) ~= "table" then
        native.expect("tT", ...)
    end
    if value ~= nil and real[value] then
        error(READONLY, 0)
    end
    if not pcall(setmetatable, value, metatable) then
        native.fail("cannot change a protected metatable")
    end
    return value
end

globals.rawset = function(...)
    local value = ...
    if type(value) ~= "table" or select("#", ...) < 3 then
        native.expect("taa", ...)
    end
    if value ~= nil and real[value] then
        error(READONLY, 0)
    end
    return rawset(...)
end

globals.rawget = function(...)
    local value, key = ...
    if type(value) ~= "table" or key == nil then
        native.expect("ta", ...)
    end
    return rawget(real[value] or value, key)
end

globals.next = function(...)
    expect_table("t", ...)
    local value, key = ...
    return next(real[value] or value, key)
end

globals.pairs = function(...)
    expect_table("t", ...)
    local value = ...
    return pairs(real[value] or value)
end

globals.unpack = unpack

-- Accepted and ignored: the host controls the collector.
local COLLECTOR_OPTIONS = { stop = true, restart = true, setpause = true, setstepmul = true }

globals.collectgarbage = function(what, argument)
    if what == nil or what == "collect" or what == "count" or what == "step" then
        return collectgarbage(what, argument)
    end
    if not COLLECTOR_OPTIONS[what] then
        native.fail("bad argument #1 to 'collectgarbage' (invalid option '" .. tostring(what) .. "')")
    end
    return 0
end

globals.loadstring = native.loadstring

globals.load = function(read, name)
    if type(read) ~= "function" then
        error("bad argument #1 to 'load' (function expected)", 2)
    end
    local pieces = {}
    while true do
        local piece = read()
        if piece == nil or piece == "" then
            break
        end
        if type(piece) ~= "string" then
            return nil, "reader function must return a string"
        end
        pieces[#pieces + 1] = piece
    end
    return native.loadstring(concat(pieces), name or "=(load)")
end

-- ---- libraries ---------------------------------------------------------------------------------

local function copy(from)
    local result = {}
    for name, value in pairs(from) do
        result[name] = value
    end
    return result
end

local function guard(letters, ...)
    native.expect(letters, ...)
    if real[(...)] then
        error(READONLY, 0)
    end
end

local tables = copy(table)

-- Lua's table functions loop over a range of indexes in C, where nothing can interrupt them. A position
-- such as -2^31, or a sparse table whose length is 2^29, would block the server for minutes. So a range
-- may exceed the number of elements that fit in the heap only by this much.
local SPAN_SLACK = 2 ^ 20
local ELEMENTS_PER_KB = 64

local function check_span(span, message)
    if span > SPAN_SLACK and span > SPAN_SLACK + gcinfo() * ELEMENTS_PER_KB then
        native.fail(message)
    end
end

-- The integer that C code gets for an argument. Guards must check this value, not the original.
local function to_int(number)
    if type(number) == "number" and number % 1 == 0 and number > -2 ^ 31 and number < 2 ^ 31 then
        return number
    end
    return native.int(tonumber(number))
end

tables.insert = function(...)
    local count, list, position, value = select("#", ...), ...
    if type(list) ~= "table" or count ~= 2 or real[list] then
        guard(count == 3 and "tn" or "t", ...)
        if count ~= 3 then
            native.fail("wrong number of arguments to 'insert'")
        end
        position = to_int(position)
        check_span(#list - position, "bad argument #2 to 'insert' (position out of bounds)")
        return insert(list, position, value)
    end
    return insert(...)
end

tables.remove = function(...)
    guard("tN", ...)
    local list, position = ...
    if position ~= nil then
        position = to_int(position)
        if position >= 1 then
            check_span(#list - position, "bad argument #1 to 'remove' (array too sparse)")
        end
    end
    return remove(list, position)
end

tables.sort = function(...)
    guard("tF", ...)
    check_span(#(...), "bad argument #1 to 'sort' (array too sparse)")
    return sort(...)
end

tables.foreachi = function(...)
    native.expect("tf", ...)
    check_span(#(...), "bad argument #1 to 'foreachi' (array too sparse)")
    return foreachi(...)
end

local strings = copy(string)
strings.find, strings.match, strings.rep = native.find, native.match, native.rep
strings.gsub, strings.gmatch, strings.gfind = native.gsub, native.gmatch, native.gmatch

-- Bytecode can be neither dumped nor loaded.
strings.dump = function()
    return "\27"
end

local maths = copy(math)
maths.random, maths.randomseed = native.random, native.randomseed

local string_proxy = protect(strings)
string_metatable.__index = string_proxy
string_metatable_shown = protect({ __index = string_proxy })

globals.string, globals.table, globals.math = string_proxy, protect(tables), protect(maths)

local coroutines = copy(coroutine)
local resume = coroutine.resume
coroutines.resume = function(...)
    if type((...)) ~= "thread" then
        native.expect("c", ...)
    end
    return caught(resume(...))
end
globals.coroutine = protect(coroutines)
globals.bit, globals.struct, globals.cmsgpack = protect(native.bit), protect(native.struct), protect(native.cmsgpack)

local function json()
    local functions = native.cjson()
    functions.new = function()
        return json()
    end
    return functions
end
globals.cjson = protect(json())
globals.os = protect({ clock = native.clock })

-- ---- redis -------------------------------------------------------------------------------------

local constants = native.constants

local redis = copy(constants)

for _, name in ipairs({ "call", "pcall", "log", "sha1hex", "setresp", "set_repl", "acl_check_cmd" }) do
    redis[name] = native[name]
end

redis.replicate_commands = function()
    return true
end
redis.breakpoint = function()
    return false
end
redis.debug = function() end

local function single(field, ...)
    local text = ...
    if select("#", ...) ~= 1 or type(text) ~= "string" then
        return { err = "ERR wrong number or type of arguments" }
    end
    if field == "err" then
        text = native.error_text(text)
    end
    return { [field] = text }
end

redis.error_reply = function(...)
    return single("err", ...)
end

redis.status_reply = function(...)
    return single("ok", ...)
end

-- Valkey's constants can be read, but `pairs` lists only what Redis has.
globals.redis = protect(setmetatable(redis, { __index = native.valkey_constants }))
-- Valkey's name for the same table.
globals.server = globals.redis

-- ---- global environment ------------------------------------------------------------------------

local function unknown(_, name)
    error(UNKNOWN .. tostring(name) .. "'", 2)
end

setmetatable(globals, { __index = unknown })

local environment_metatable = { __index = globals, __newindex = refuse }
local environment = setmetatable({}, environment_metatable)
real[environment] = globals
shown[environment] = protect({ __index = unknown })
globals._G = environment

-- ---- for the host ------------------------------------------------------------------------------

return {
    array_metatable = protect({ __is_cjson_array = true }),
    environment = environment,
    environment_metatable = environment_metatable,
    globals = globals,
    redis = redis,
    constants = constants,
    copy = copy,
    log = redis.log,
    protect = protect,
    unknown = unknown,
    UNKNOWN = UNKNOWN,
}
