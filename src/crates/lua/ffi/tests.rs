//! Tests of the conversion from replies to Lua values, and of its failures.

use std::cell::RefCell;

use holdfast_resp::Reply;
use mlua::{Function, Lua, Value};

use crate::{Argv, Entry, Host, with_calls};

/// Returns the same reply to every command and records the arguments.
#[derive(Default)]
struct Answers {
    reply: Vec<u8>,
    ends: Option<&'static str>,
    words: RefCell<Vec<Vec<u8>>>,
}

impl Answers {
    fn with(reply: impl Into<Vec<u8>>) -> Self {
        Self {
            reply: reply.into(),
            ..Self::default()
        }
    }
}

impl Host for Answers {
    fn execute(&self, words: &mut Argv, reply: &mut Reply) -> Result<(), &'static str> {
        *self.words.borrow_mut() = words.iter().map(<[u8]>::to_vec).collect();
        reply.truncate(0);
        reply.raw(&self.reply);
        self.ends.map_or(Ok(()), Err)
    }
}

/// Runs `code` with `redis.call` and `redis.pcall` as its arguments.
fn seen(host: &Answers, code: &str) -> mlua::Result<String> {
    let lua = Lua::new();
    let chunk: Function = lua.load(code).into_function()?;
    with_calls(&lua, host, |call, protected| chunk.call((call, protected)))
}

/// Formats a value recursively.
const SHOW: &str = "
    local call = ...
    local function show(value)
        if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
        local parts = {}
        for key, element in pairs(value) do parts[#parts + 1] = tostring(key) .. '=' .. show(element) end
        table.sort(parts)
        return '{' .. table.concat(parts, ', ') .. '}'
    end
    return show(call('a'))";

#[test]
fn each_kind_of_reply_is_the_value_that_redis_documents() {
    for (reply, value) in [
        (&b"$3\r\na\0b\r\n"[..], "string a\0b"),
        (b"$0\r\n\r\n", "string "),
        (b"$-1\r\n", "boolean false"),
        (b"*-1\r\n", "boolean false"),
        (b":-12\r\n", "number -12"),
        (b"+OK\r\n", "{ok=string OK}"),
        (b"_\r\n", "nil nil"),
        (b"#t\r\n", "boolean true"),
        (b",1.5\r\n", "{double=number 1.5}"),
        (b"(12\r\n", "{big_number=string 12}"),
        (b"*0\r\n", "{}"),
        (
            b"*3\r\n:1\r\n$1\r\nx\r\n*1\r\n+in\r\n",
            "{1=number 1, 2=string x, 3={1={ok=string in}}}",
        ),
        (
            b"*2\r\n-ERR no\r\n$-1\r\n",
            "{1={err=string ERR no}, 2=boolean false}",
        ),
        (b"%1\r\n$1\r\nk\r\n:1\r\n", "{map={k=number 1}}"),
        (
            b"~2\r\n$1\r\na\r\n:7\r\n",
            "{set={7=boolean true, a=boolean true}}",
        ),
        (
            b"=7\r\ntxt:abc\r\n",
            "{verbatim_string={format=string txt, string=string abc}}",
        ),
        (b"|1\r\n+key\r\n:1\r\n:5\r\n", "number 5"),
    ] {
        let shown = seen(&Answers::with(reply), SHOW).expect("a reply");
        assert_eq!(shown, value, "{}", reply.escape_ascii());
    }
}

#[test]
fn a_reply_that_ends_too_early_or_goes_too_deep_is_refused() {
    let whole = b"%1\r\n$1\r\nk\r\n*2\r\n=7\r\ntxt:abc\r\n~1\r\n:1\r\n";
    for end in 0..whole.len() {
        let part = whole.get(..end).expect("a part");
        let error = seen(&Answers::with(part), SHOW).expect_err("half a reply");
        assert!(
            error.to_string().contains("cannot be read"),
            "{end}: {error}"
        );
    }
    let deep = [b"*1\r\n".repeat(250), b":1\r\n".to_vec()].concat();
    assert!(seen(&Answers::with(deep), SHOW).is_ok());
    let too_deep = b"*1\r\n".repeat(10_000);
    assert!(seen(&Answers::with(too_deep), SHOW).is_err());
    assert!(seen(&Answers::with(&b"*1000000000\r\n:1\r\n"[..]), SHOW).is_err());
}

#[test]
fn arguments_must_be_strings_or_numbers() {
    let host = Answers::with(&b"+OK\r\n"[..]);
    seen(&host, "(...)('set', 1, 0.5, 'a\\0b', '') return ''").expect("words");
    let words: Vec<&[u8]> = vec![b"set", b"1", b"0.5", b"a\0b", b""];
    assert_eq!(*host.words.borrow(), words);
    for (arguments, message) in [
        ("", "at least one argument"),
        ("'a', {}", "strings or integers"),
    ] {
        let code = format!("local _, call = ... return call({arguments}).err");
        let text = seen(&host, &code).expect("an error as a value");
        assert!(text.contains(message), "{text}");
    }
}

#[test]
fn call_raises_errors_and_pcall_returns_them() {
    let host = Answers::with(&b"-WRONGTYPE what\r\n"[..]);
    let returned = "local _, call = ... local e = call('a') return e.err .. tostring(e.ignore_error_stats_update)";
    assert_eq!(
        seen(&host, returned).expect("returned"),
        "WRONGTYPE whattrue"
    );
    let raised = "local ok, e = pcall((...), 'a') return tostring(ok) .. e.err";
    assert_eq!(seen(&host, raised).expect("raised"), "falseWRONGTYPE what");
    let host = Answers {
        ends: Some("the end"),
        ..Answers::default()
    };
    let both = "local a, b = ... local _, one = pcall(a, 'x') local _, other = pcall(b, 'x') return one .. other";
    assert_eq!(seen(&host, both).expect("both end"), "the endthe end");
}

#[test]
fn running_out_of_memory_does_not_affect_the_next_call() {
    let lua = Lua::new();
    // The strings must differ, because Lua interns them.
    let texts = ["x", "y"].map(|letter| format!("$400000\r\n{}\r\n", letter.repeat(400_000)));
    let host = Answers::with(format!("*2\r\n{}", texts.concat()));
    with_calls(&lua, &host, |call, _| {
        lua.gc_collect()?;
        lua.set_memory_limit(lua.used_memory() + 600_000)?;
        for _ in 0..3 {
            let error = call.call::<Value>("a").expect_err("more than there is");
            assert!(matches!(error, mlua::Error::MemoryError(_)), "{error}");
            lua.gc_collect()?;
        }
        lua.set_memory_limit(0)?;
        assert!(call.call::<Value>("a")?.is_table());
        Ok(())
    })
    .expect("functions");
}

#[test]
fn functions_that_outlive_their_host_fail() {
    let lua = Lua::new();
    let host = Answers::with(&b"+OK\r\n"[..]);
    let kept = with_calls(&lua, &host, |call, _| Ok(call.clone())).expect("functions");
    drop(host);
    let error = kept.call::<Value>("a").expect_err("nobody is there");
    assert!(
        error.to_string().contains("only be called from a running"),
        "{error}"
    );
}

#[test]
fn a_script_is_given_its_keys_and_its_arguments() {
    let lua = Lua::new();
    let mut words = Argv::default();
    for word in [&b"k1"[..], b"k2", b"a1"] {
        words.push(word);
    }
    let code = "return function(error) return 'described ' .. tostring(error) end";
    let describe: Function = lua.load(code).eval().expect("code");
    let arguments = "local k, a = ... return table.concat(k, ',') .. ';' .. table.concat(a, ',')";
    let globals = "return table.concat(KEYS, ',') .. ';' .. table.concat(ARGV, ',')";
    for (code, place) in [(arguments, None), (globals, Some(lua.globals()))] {
        let entry = Entry::new(&lua, &describe, place.as_ref()).expect("memory");
        let script = lua.load(code).into_function().expect("code");
        for (keys, expected) in [(2, "k1,k2;a1"), (0, ";k1,k2,a1"), (9, "k1,k2,a1;")] {
            let (ok, result) = entry.call(&script, &words, keys).expect("a result");
            assert!(ok);
            assert_eq!(result.to_string().expect("a text"), expected);
        }
        let failing = lua.load("error('no', 0)").into_function().expect("code");
        let (ok, result) = entry
            .call(&failing, &words, 1)
            .expect("an error's description");
        assert!(!ok);
        assert_eq!(result.to_string().expect("a text"), "described no");
    }
}
