//! Runs the EVAL commands that servers before Redis 7.0 wrote to append-only files.
//!
//! A script can reach only the engine's commands, and its steps and memory are limited. The
//! server's extra libraries (cjson and the like), random numbers, `pcall` and pattern matching,
//! whose cost has no limit, are unavailable. A script that needs them counts as not executed.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_formats::parse_i64;
// Links the patched Lua interpreter that the server uses.
use holdfast_lua as _;
use mlua::{HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};

use super::replay::Ran;

const MEMORY_BYTES_MAX: usize = 64 << 20;
/// Lua instructions between hook calls. Small, because one instruction may touch all memory.
const STEPS_PER_CALL: u32 = 100;
const CALLS_MAX: u32 = 200_000;
/// Counting instructions does not bound the time, because those that touch much memory are slow.
const TIME_MAX: Duration = Duration::from_secs(10);
/// No command's reply is nested deeper than this.
const DEPTH_MAX: usize = 16;

/// Lua functions removed from the sandbox, by library.
const FORBIDDEN: &[(&str, &[&str])] = &[
    (
        "",
        &[
            "dofile",
            "loadfile",
            "load",
            "loadstring",
            "print",
            "collectgarbage",
            "newproxy",
            "getfenv",
            "setfenv",
            // These could catch the error that stops a script at its limits.
            "pcall",
            "xpcall",
        ],
    ),
    ("string", &["find", "match", "gmatch", "gsub", "dump"]),
    ("math", &["random", "randomseed"]),
];

/// Runs a command of a script; the reply is put into the buffer.
pub(super) type Call<'c> = dyn FnMut(&[&[u8]], &mut Vec<u8>) -> Ran + 'c;

/// The failures observed while a script ran.
#[derive(Default)]
struct ScriptStatus {
    /// The error from `redis.call`, which would also end the script on any server.
    command_failed: Option<String>,
    /// Only a server can execute one of the commands.
    not_executed: bool,
    /// The script exceeded its instruction or time limit.
    exhausted: bool,
}

/// How a script ended.
pub(super) enum ScriptEnd {
    /// It ended by itself.
    Itself(Ran),
    /// It was stopped, as it took too many steps or too much time.
    Stopped,
}

/// Runs `script`. `words` is the full command: `EVAL script numkeys key... arg...`.
pub(super) fn eval(script: &[u8], words: &[&[u8]], call: &mut Call<'_>) -> ScriptEnd {
    let seen = RefCell::new(ScriptStatus::default());
    let ended = run(script, words, call, &seen);
    let seen = seen.into_inner();
    ScriptEnd::Itself(match (ended, seen.command_failed) {
        _ if seen.exhausted => return ScriptEnd::Stopped,
        _ if seen.not_executed => Ran::NotExecuted,
        (Ok(()), _) => Ran::Done,
        (Err(_), Some(error)) => Ran::Failed(error),
        (Err(_), None) => Ran::NotExecuted,
    })
}

fn run(
    script: &[u8],
    words: &[&[u8]],
    call: &mut Call<'_>,
    seen: &RefCell<ScriptStatus>,
) -> mlua::Result<()> {
    let wrong = || mlua::Error::runtime("invalid number of keys");
    let keys_count = words.get(2).and_then(|word| parse_i64(word));
    let keys_count = keys_count.and_then(|count| usize::try_from(count).ok());
    let rest = words.get(3..).unwrap_or_default();
    let (keys, arguments) = keys_count
        .and_then(|count| rest.split_at_checked(count))
        .ok_or_else(wrong)?;
    let exhausted = Rc::new(Cell::new(false));
    let lua = bare(&exhausted)?;
    let globals = lua.globals();
    for (name, words) in [("KEYS", keys), ("ARGV", arguments)] {
        let table = lua.create_table()?;
        for word in words {
            table.raw_push(lua.create_string(word)?)?;
        }
        globals.raw_set(name, table)?;
    }
    let call = RefCell::new(call);
    let ended = lua.scope(|scope| {
        let redis = lua.create_table()?;
        let call_or_fail = scope.create_function(|lua: &Lua, words: MultiValue| {
            let reply = one(lua, &words, &call, seen)?;
            match error_of(&reply) {
                Some(error) => {
                    seen.borrow_mut().command_failed = Some(error.clone());
                    Err(mlua::Error::runtime(error))
                }
                None => Ok(reply),
            }
        })?;
        let protected =
            scope.create_function(|lua: &Lua, words: MultiValue| one(lua, &words, &call, seen))?;
        redis.raw_set("call", call_or_fail)?;
        redis.raw_set("pcall", protected)?;
        for (name, field) in [("error_reply", "err"), ("status_reply", "ok")] {
            let reply =
                lua.create_function(move |lua, text: mlua::String| tagged(lua, field, text))?;
            redis.raw_set(name, reply)?;
        }
        redis.raw_set("log", lua.create_function(|_, _: MultiValue| Ok(()))?)?;
        globals.raw_set("redis", redis)?;
        // There is no client to receive the return value.
        lua.load(script).set_name("=script").exec()
    });
    seen.borrow_mut().exhausted = exhausted.get();
    ended
}

/// Creates a sandboxed Lua state with instruction, time and memory limits.
fn bare(exhausted: &Rc<Cell<bool>>) -> mlua::Result<Lua> {
    let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
    let lua = Lua::new_with(libraries, LuaOptions::default())?;
    for (library, names) in FORBIDDEN {
        let table = match *library {
            "" => lua.globals(),
            library => lua.globals().raw_get(library)?,
        };
        for name in *names {
            table.raw_remove(*name)?;
        }
    }
    let (calls, began) = (Cell::new(0u32), Instant::now());
    let is_exhausted = Rc::clone(exhausted);
    let triggers = HookTriggers::new().every_nth_instruction(STEPS_PER_CALL);
    lua.set_hook(triggers, move |_, _| {
        calls.set(calls.get().saturating_add(1));
        if calls.get() < CALLS_MAX && began.elapsed() < TIME_MAX {
            return Ok(VmState::Continue);
        }
        is_exhausted.set(true);
        Err(mlua::Error::runtime("the script exceeded its time limit"))
    })?;
    lua.set_memory_limit(MEMORY_BYTES_MAX)?;
    Ok(lua)
}

/// Executes one command from a script and converts its reply to a Lua value.
fn one(
    lua: &Lua,
    words: &MultiValue,
    call: &RefCell<&mut Call<'_>>,
    seen: &RefCell<ScriptStatus>,
) -> mlua::Result<Value> {
    let mut texts = Vec::new();
    for word in words {
        let text = lua.coerce_string(word.clone())?;
        let text =
            text.ok_or_else(|| mlua::Error::runtime("arguments must be strings or numbers"))?;
        texts.push(text.as_bytes().to_vec());
    }
    let words: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
    let mut reply = Vec::new();
    let ran = (call.borrow_mut())(&words, &mut reply);
    match ran {
        Ran::Done => {
            let mut rest = reply.as_slice();
            value_of(lua, &mut rest, 0)?.ok_or_else(|| mlua::Error::runtime("truncated reply"))
        }
        Ran::Failed(error) => Ok(Value::Table(tagged(lua, "err", lua.create_string(error)?)?)),
        Ran::NotExecuted => {
            seen.borrow_mut().not_executed = true;
            Err(mlua::Error::runtime("only a server can execute this"))
        }
    }
}

fn tagged(lua: &Lua, field: &str, text: mlua::String) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set(field, text)?;
    Ok(table)
}

fn error_of(reply: &Value) -> Option<String> {
    let error = reply.as_table()?.raw_get::<mlua::String>("err").ok()?;
    Some(error.to_string_lossy())
}

/// Converts the first reply in `rest` to Lua as servers do. `None` if it is malformed.
fn value_of(lua: &Lua, rest: &mut &[u8], depth: usize) -> mlua::Result<Option<Value>> {
    let Some((line, behind)) = line_of(rest) else {
        return Ok(None);
    };
    *rest = behind;
    let Some((mark, text)) = line.split_first() else {
        return Ok(None);
    };
    let count = || parse_i64(text);
    Ok(match mark {
        b'+' => Some(Value::Table(tagged(lua, "ok", lua.create_string(text)?)?)),
        b'-' => Some(Value::Table(tagged(lua, "err", lua.create_string(text)?)?)),
        // Lua numbers are doubles, as on servers.
        b':' => count().map(|number| Value::Number(number as f64)),
        b'$' => match count().map(usize::try_from) {
            Some(Ok(length)) => {
                let text = rest.get(..length);
                let end = length.saturating_add(2);
                *rest = rest.get(end..).unwrap_or_default();
                match text {
                    Some(text) => Some(Value::String(lua.create_string(text)?)),
                    None => None,
                }
            }
            Some(Err(_)) => Some(Value::Boolean(false)),
            None => None,
        },
        b'*' if depth < DEPTH_MAX => match count().map(usize::try_from) {
            Some(Ok(length)) => {
                let table = lua.create_table()?;
                for _ in 0..length {
                    let Some(value) = value_of(lua, rest, depth + 1)? else {
                        return Ok(None);
                    };
                    table.raw_push(value)?;
                }
                Some(Value::Table(table))
            }
            Some(Err(_)) => Some(Value::Boolean(false)),
            None => None,
        },
        _ => None,
    })
}

fn line_of(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = memchr::memmem::find(bytes, b"\r\n")?;
    Some((bytes.get(..end)?, bytes.get(end.checked_add(2)?..)?))
}

#[cfg(test)]
mod tests {
    use holdfast_engine::scripts::ScriptSha;

    use crate::inputs::aof::replay::{Ran, Replay};

    fn after(commands: &[&[&str]]) -> (Replay, Vec<Ran>) {
        let mut replay = Replay::default();
        let run = |words: &&[&str]| {
            let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            replay.execute(&words)
        };
        let ran = commands.iter().map(run).collect();
        (replay, ran)
    }

    fn digest_of(commands: &[&[&str]]) -> String {
        after(commands).0.digest().to_string()
    }

    #[test]
    fn scripts_do_what_their_commands_do() {
        for (scripts, commands) in [
            (
                &[&[
                    "EVAL",
                    "redis.call('SET',KEYS[1],ARGV[1]); return redis.call('LPUSH',KEYS[2],ARGV[1])",
                    "2",
                    "a",
                    "l",
                    "v",
                ][..]][..],
                &[&["SET", "a", "v"][..], &["LPUSH", "l", "v"]][..],
            ),
            (
                &[
                    &["SET", "n", "7"],
                    &[
                        "EVAL",
                        "local n = redis.call('get', 'n') for i = 1, n do redis.call('rpush', 'l', i) end return redis.call('lrange', 'l', 0, -1)[2]",
                        "0",
                    ],
                ],
                &[
                    &["SET", "n", "7"],
                    &["RPUSH", "l", "1", "2", "3", "4", "5", "6", "7"],
                ],
            ),
            (
                &[&[
                    "EVAL",
                    "if not redis.call('get', 'x') then redis.call('set', 'x', redis.call('incrby', 'y', 3) / 2) end",
                    "0",
                ]],
                &[&["SET", "x", "1.5"], &["INCRBY", "y", "3"]],
            ),
            (
                &[
                    &["SET", "s", "text"],
                    &[
                        "EVAL",
                        "local r = redis.pcall('lpush', 's', 'x') if r.err then redis.call('set', 'was', 'wrong') end",
                        "0",
                    ],
                ],
                &[&["SET", "s", "text"], &["SET", "was", "wrong"]],
            ),
        ] {
            assert_eq!(digest_of(scripts), digest_of(commands), "{scripts:?}");
        }
    }

    #[test]
    fn a_loaded_script_is_found_by_its_digest() {
        let body = "return redis.call('set', KEYS[1], 1)";
        let sha = ScriptSha::of(body.as_bytes());
        let loaded = after(&[
            &["SCRIPT", "LOAD", body],
            &["EVALSHA", &sha.as_str().to_ascii_uppercase(), "1", "k"],
        ]);
        assert_eq!(loaded.1[1], Ran::Done);
        assert!(loaded.0.has(0, b"k"));
        let unknown = after(&[&["EVALSHA", sha.as_str(), "1", "k"]]);
        assert_eq!(unknown.1, [Ran::NotExecuted]);
    }

    #[test]
    fn unsupported_and_endless_scripts_count_as_not_executed() {
        for (script, want) in [
            ("return cjson.encode({1})", Ran::NotExecuted),
            (
                "return string.find(string.rep('a', 30), string.rep('a?', 30))",
                Ran::NotExecuted,
            ),
            ("while true do end", Ran::NotExecuted),
            (
                "local x = 'x' while true do x = x .. x end",
                Ran::NotExecuted,
            ),
            ("return io.open('/etc/passwd')", Ran::NotExecuted),
            ("return math.random()", Ran::NotExecuted),
            (
                "while true do pcall(function() while true do end end) end",
                Ran::NotExecuted,
            ),
            ("return redis.call('publish', 'a', 'b')", Ran::NotExecuted),
            ("this is none", Ran::NotExecuted),
            (
                "redis.call('set', 'k', 1) redis.call('lpush', 'k', 2)",
                Ran::Failed(String::new()),
            ),
            ("return redis.status_reply('fine')", Ran::Done),
        ] {
            let ran = after(&[&["EVAL", script, "0"]]).1;
            let is_equal = match (&ran[0], &want) {
                (Ran::Failed(_), Ran::Failed(_)) => true,
                (found, want) => found == want,
            };
            assert!(is_equal, "{script}: {ran:?}");
        }
    }
}
