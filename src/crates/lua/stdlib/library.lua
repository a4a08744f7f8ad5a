-- `redis.register_function`, and the restricted environment of FUNCTION LOAD. Runs once per Lua
-- state, with the table of natives and the prelude's result as its arguments.

local native, prelude = ...
local copy, constants, protect, unknown = prelude.copy, prelude.constants, prelude.protect, prelude.unknown
local environment, environment_metatable, globals = prelude.environment, prelude.environment_metatable, prelude.globals
local error, ipairs, next, select, setmetatable, type, xpcall = error, ipairs, next, select, setmetatable, type, xpcall
local tostring = tostring
-- Lua's own versions. The pattern used here cannot recurse or backtrack.
local find, lower = string.find, string.lower

local FUNCTIONS_PER_EXTENSION = 1000

-- During a load: name, callback, description and flags of each function, in one flat list. A missing
-- description or flags table is false.
local registered
-- During a load: the set of lower-case names, and their number.
local names, names_count

local FLAGS = {
    ["no-writes"] = true,
    ["allow-oom"] = true,
    ["allow-stale"] = true,
    ["no-cluster"] = true,
    ["allow-cross-slot-keys"] = true,
}

local FIELDS = {
    function_name = { "string", "function_name argument given to redis.register_function must be a string" },
    description = { "string", "description argument given to redis.register_function must be a string" },
    callback = { "function", "callback argument given to redis.register_function must be a function" },
    flags = { "table", "flags argument to redis.register_function must be a table representing function flags" },
}

-- Numbers are accepted as strings, as everywhere in Lua.
local function is_a(wanted, value)
    return type(value) == wanted or wanted == "string" and type(value) == "number"
end

local function named(arguments)
    if type(arguments) ~= "table" then
        return "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments)."
    end
    for name, value in next, arguments do
        if type(name) ~= "string" then
            return "named argument key given to redis.register_function is not a string"
        end
        local field = FIELDS[name]
        if not field then
            return "unknown argument given to redis.register_function"
        elseif not is_a(field[1], value) then
            return field[2]
        end
    end
    if not arguments.function_name then
        return "redis.register_function must get a function name argument"
    elseif not arguments.callback then
        return "redis.register_function must get a callback argument"
    end
    for _, flag in ipairs(arguments.flags or {}) do
        if not FLAGS[flag] then
            return "unknown flag given"
        end
    end
    return nil, arguments.function_name, arguments.callback, arguments.description, arguments.flags
end

local function positional(name, callback)
    if not is_a("string", name) then
        return "first argument to redis.register_function must be a string"
    elseif type(callback) ~= "function" then
        return "second argument to redis.register_function must be a function"
    end
    return nil, name, callback
end

local function parse(...)
    local count = select("#", ...)
    if not registered then
        return "redis.register_function can only be called on FUNCTION LOAD command"
    elseif count == 1 then
        return named(...)
    elseif count == 2 then
        return positional(...)
    end
    return "wrong number of arguments to redis.register_function"
end

local function claim(name)
    if name == "" or find(name, "[^%w_]") then
        return "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
    end
    local key = lower(name)
    if names[key] then
        return "Function already exists in the library"
    end
    names[key] = true
end

local function register(...)
    local problem, name, callback, description, flags = parse(...)
    if not problem then
        name = tostring(name)
        problem = claim(name)
    end
    if problem then
        error({ err = "ERR " .. problem }, 0)
    end
    local at = names_count * 4
    registered[at + 1] = name
    registered[at + 2] = callback
    registered[at + 3] = description and tostring(description) or false
    registered[at + 4] = flags and copy(flags) or false
    names_count = names_count + 1
    if names_count % FUNCTIONS_PER_EXTENSION == 0 then
        native.extend_timeout(FUNCTIONS_PER_EXTENSION)
    end
end

-- The version here never follows the mode: a stored library must load alike on every node.
local library_redis = copy(constants)
library_redis.log, library_redis.register_function = prelude.log, register

local function valkey_constant(_, name)
    local value = native.valkey_constants[name]
    if value == nil then
        error(prelude.UNKNOWN .. tostring(name) .. "'", 2)
    end
    return value
end
setmetatable(library_redis, { __index = valkey_constant })

local library_api = protect(library_redis)
local library_globals = setmetatable({ redis = library_api, server = library_api }, { __index = unknown })
library_globals._G = environment

local function end_load()
    environment_metatable.__index = globals
    registered, names = nil, nil
end

local function load_library(chunk)
    registered, names, names_count = {}, {}, 0
    environment_metatable.__index = library_globals
    local ok, problem = xpcall(chunk, native.describe)
    local functions = registered
    end_load()
    return ok, problem, functions
end

return load_library, end_load
