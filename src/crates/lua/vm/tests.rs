//! Scripts in a VM whose server gives the same reply to every command.

use std::assert_matches;
use std::iter::repeat_n;

use super::*;

const MEMORY_BYTES_MAX: usize = 2 << 20;

struct Server {
    vm: Vm,
    reply: Vec<u8>,
    /// The last command.
    words: Vec<Vec<u8>>,
    /// Aborts the script at this kind of request.
    aborts_at: Option<Request>,
    /// How many of the three arguments are keys.
    keys_count: usize,
}

impl Server {
    fn new(reply: impl Into<Vec<u8>>) -> Self {
        let limits = Limits {
            memory_bytes_max: MEMORY_BYTES_MAX,
            steps_max: 0,
            load_time_max: Duration::MAX,
        };
        Self {
            vm: Vm::new(Kind::Eval, limits, "7.0.0").unwrap(),
            reply: reply.into(),
            words: Vec::new(),
            aborts_at: None,
            keys_count: 2,
        }
    }

    /// The string that the script returns, or its error. Its time slice is always used up.
    fn run(&mut self, code: &str) -> Result<String, String> {
        let sha = ScriptSha::of(code.as_bytes());
        let compiled = self.vm.perform(Job::Compile(sha, code.as_bytes().into()));
        assert_matches!(compiled, Outcome::Done);
        self.run_compiled(sha)
    }

    fn run_compiled(&mut self, sha: ScriptSha) -> Result<String, String> {
        let vm = &mut self.vm;
        let invocation = Invocation {
            name: "test",
            arguments: &[b"k1", b"k2", b"a1"],
            protocol: Protocol::Resp2,
            slice_ends: Instant::now(),
        };
        vm.start(Job::Run(sha, self.keys_count), invocation);
        loop {
            match vm.resume() {
                Request::Done => break,
                request if Some(request) == self.aborts_at => vm.abort("ERR the end"),
                Request::Call => {
                    self.words = vm.command().iter().map(<[u8]>::to_vec).collect();
                    vm.command_reply().raw(&self.reply);
                }
                _ => {}
            }
        }
        if let Outcome::Failed { text, .. } = vm.outcome() {
            return Err(text);
        }
        let mut reply = Reply::default();
        vm.take_result(&mut reply);
        let text = String::from_utf8_lossy(reply.joined());
        Ok(text.split("\r\n").nth(1).unwrap().to_owned())
    }

    #[track_caller]
    fn assert_fails(&mut self, code: &str, part: &str) {
        let error = self.run(code).unwrap_err();
        assert!(error.contains(part), "{code}: {error}");
    }
}

/// Formats a value recursively.
const SHOW: &str = "
    local function show(value)
        if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
        local parts = {}
        for key, element in pairs(value) do parts[#parts + 1] = tostring(key) .. '=' .. show(element) end
        table.sort(parts)
        return '{' .. table.concat(parts, ', ') .. '}'
    end
    return show(redis.call('a'))";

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
        let shown = Server::new(reply).run(SHOW).unwrap();
        assert_eq!(shown, value, "{}", reply.escape_ascii());
    }
}

#[test]
fn a_reply_that_ends_too_early_or_goes_too_deep_is_refused() {
    let whole = b"%1\r\n$1\r\nk\r\n*2\r\n=7\r\ntxt:abc\r\n~1\r\n:1\r\n";
    for end in 0..whole.len() {
        Server::new(&whole[..end]).assert_fails(SHOW, "cannot be read");
    }
    let deep = [b"*1\r\n".repeat(250), b":1\r\n".to_vec()].concat();
    let many = "return type(redis.call(unpack(cjson.decode('[' .. ('1,'):rep(7990) .. '1]'))))";
    assert_eq!(Server::new(deep).run(many).unwrap(), "table");
    Server::new(b"*1\r\n".repeat(10_000)).assert_fails(SHOW, "cannot be read");
    Server::new(b"*1000000000\r\n:1\r\n").assert_fails(SHOW, "cannot be read");
}

#[test]
fn arguments_must_be_strings_or_numbers() {
    let mut server = Server::new(b"+OK\r\n");
    server
        .run("redis.call('set', 1, 0.5, 'a\\0b', '') return ''")
        .unwrap();
    let words: Vec<&[u8]> = vec![b"set", b"1", b"0.5", b"a\0b", b""];
    assert_eq!(server.words, words);
    for (arguments, message) in [
        ("", "at least one argument"),
        ("'a', {}", "strings or integers"),
    ] {
        let text = server
            .run(&format!("return redis.pcall({arguments}).err"))
            .unwrap();
        assert!(text.contains(message), "{text}");
    }
}

#[test]
fn call_raises_errors_and_pcall_returns_them() {
    let mut server = Server::new(b"-WRONGTYPE what\r\n");
    let returned =
        "local e = redis.pcall('a') return e.err .. tostring(e.ignore_error_stats_update)";
    assert_eq!(server.run(returned).unwrap(), "WRONGTYPE whattrue");
    let raised = "local ok, e = pcall(redis.call, 'a') return tostring(ok) .. e";
    assert_eq!(server.run(raised).unwrap(), "falseWRONGTYPE what");
}

#[test]
fn a_script_is_given_its_keys_and_its_arguments() {
    let code = "return table.concat(KEYS, ',') .. ';' .. table.concat(ARGV, ',')";
    assert_eq!(Server::new("").run(code).unwrap(), "k1,k2;a1");
}

#[test]
fn no_script_outlasts_an_abort() {
    let forever = "while true do pcall(function() while true do end end) end";
    for (request, first) in [
        (Request::Call, "pcall(redis.call, 'a')"),
        (Request::Call, "pcall(redis.pcall, 'a')"),
        (Request::Tick, "pcall(string.find, ('a'):rep(1e5), '%d')"),
        (
            Request::Tick,
            "pcall(coroutine.wrap(function() while true do end end))",
        ),
    ] {
        let mut server = Server::new(b"+OK\r\n");
        server.aborts_at = Some(request);
        server.assert_fails(&format!("{first} {forever}"), "the end");
    }
}

#[test]
fn a_long_library_call_yields() {
    for call in [
        "s:gsub('a', {})",
        "s:gsub('a', string.upper)",
        "s:gsub('%d', '')",
        "s:gmatch('%d')()",
        "cjson.decode('[' .. ('1,'):rep(#s) .. '1]')",
    ] {
        let mut server = Server::new("");
        server.aborts_at = Some(Request::Tick);
        server.vm.set_limits(Limits {
            memory_bytes_max: 64 << 20,
            ..server.vm.limits()
        });
        server.assert_fails(&format!("local s = ('a'):rep(1e5) {call}"), "the end");
    }
}

#[test]
fn running_out_of_memory_anywhere_in_a_function_does_not_affect_the_next_call() {
    let texts = (0..300).map(|it| format!("*1\r\n$8\r\n{it:08}\r\n"));
    let mut server = Server::new(format!("*300\r\n{}", String::from_iter(texts)));
    for call in [
        "redis.call('a')",
        "cjson.decode(json)",
        "cmsgpack.unpack(packed)",
        "struct.unpack(format, json)",
        "json:gsub('%w+', function(word) return #word / 7 end)",
        "json:gmatch(12.5)",
        "bit.band(json)",
    ] {
        // Each round frees one more table for the call.
        let script = format!(
            "local json = ('[1,\"a\",{{\"b\":'):rep(40) .. '0' .. ('}}]'):rep(40) \
             local packed, format = ('\\146\\161a'):rep(90) .. '\\0', ('c3'):rep(150) \
             local function run() return {call} end \
             local kept local function fill() while true do kept = {{kept}} end end \
             pcall(fill) for i = 1, 300 do kept = kept[1] if i % 20 == 0 then collectgarbage() end pcall(run) end \
             kept = nil return 'survived'"
        );
        let result = server.run(&script).unwrap_or_else(|error| error);
        assert!(
            result == "survived" || result.contains("not enough memory"),
            "{call}: {result}"
        );
        assert!(server.vm.has_reached_limit());
        assert_eq!(
            server.run("return redis.call('a')[300][1]").unwrap(),
            "00000299"
        );
    }
}

#[test]
fn nested_substitutions_share_the_memory_limit() {
    let nested = |depth| {
        format!(
            "local s = ('x'):rep(300000) .. 'y' \
             local function f(n) if n > 0 then s:gsub('y', function() f(n - 1) return ('z'):gsub('z', s) and '' end) end end \
             f({depth}) return 'done'"
        )
    };
    let mut server = Server::new("");
    assert_eq!(server.run(&nested(2)).unwrap(), "done");
    server.assert_fails(&nested(10), "holdfast-script-memory-max");
    assert_eq!(server.run(&nested(2)).unwrap(), "done");
}

#[test]
fn an_error_in_a_replacement_function_keeps_its_line_and_its_value() {
    let mut server = Server::new("");
    let code = "local function f()\n error('no')\n end\n string.gsub('a', 'a', f)";
    server.assert_fails(code, "user_script:2: no script: test, on @user_script:2.");
    let code =
        "local _, e = pcall(string.gsub, 'a', 'a', function() error({'own'}) end) return e[1]";
    assert_eq!(server.run(code).unwrap(), "own");
    server.assert_fails(
        "local function f() string.gsub('a', 'a', f) end f()",
        "stack overflow",
    );
}

#[test]
fn odd_captures_mean_what_they_do_in_redis() {
    for (expression, want) in [
        ("tostring(('a'):find('()%1'))", "nil"),
        ("('ab'):gsub('()(b', '%1')", "a2"),
        ("('ab'):gsub('(a)(b', {a = 'x'})", "x"),
    ] {
        let found = Server::new("").run(&format!("return ({expression})"));
        assert_eq!(found.unwrap(), want, "{expression}");
    }
}

#[test]
fn an_array_with_nils_has_the_length_that_it_has_in_redis() {
    // Each `x` is an element, and each `-` a nil. The lengths are those of Redis 7.0.15.
    for (shape, length) in [("xx-x-", "4"), ("x-x", "1"), ("--x", "0"), ("x--x", "1")] {
        let count = shape.len();
        let packed = shape.replace('x', "\\1").replace('-', "\\192");
        let elements = shape.replace('-', "_\r\n").replace('x', ":1\r\n");
        let mut server = Server::new(format!("*{count}\r\n{elements}"));
        for array in [
            format!("cmsgpack.unpack('\\{}{packed}')", 0x90 + count),
            "redis.call('a')".to_owned(),
        ] {
            let code = format!("redis.setresp(3) return tostring(select('#', unpack({array})))");
            assert_eq!(server.run(&code).unwrap(), length, "{array}: {shape}");
        }
    }
}

#[test]
fn a_nil_that_a_script_stores_shortens_an_array_as_in_redis() {
    let mut server = Server::new("*3\r\n:1\r\n:2\r\n:3\r\n");
    server.keys_count = 0;
    for array in ["redis.call('a')", "ARGV", "cjson.decode('[1,2,3]')"] {
        let code = format!("local array = {array} array[2] = nil return tostring(#array)");
        assert_eq!(server.run(&code).unwrap(), "1", "{array}");
    }
}

#[test]
fn a_pattern_ends_at_a_zero_byte_unless_the_search_is_plain() {
    let mut server = Server::new("");
    for (call, result) in [
        (r"find('a\0\0\0\7', '\0\0\0.')", "nil"),
        (r"find('a\0\0\0.', '\0\0\0.')", "2"),
        (r"find('xab', 'a.\0c')", "2"),
        (r"match('ba', 'a$\0c')", "a"),
        (r"gsub('aa', 'a$\0', 'x')", "ax"),
    ] {
        let code = format!("return tostring((string.{call}))");
        assert_eq!(server.run(&code).unwrap(), result, "{call}");
    }
    for (pattern, error) in [
        (r"[a\0]", "missing ']'"),
        (r"a%\0", "ends with '%'"),
        (r"%ba\0", "unbalanced pattern"),
    ] {
        server.assert_fails(&format!("string.match('a', '{pattern}')"), error);
    }
}

#[test]
fn a_long_bracket_ends_only_at_its_own_level() {
    let mut server = Server::new("");
    let code = "--[=[ ]] ]=] return [==[a]]]=]]===]b]==] .. [[c]] .. ({'d'})[1] --[= comment";
    assert_eq!(server.run(code).unwrap(), "a]]]=]]===]bcd");
    for (code, error) in [
        ("return [==a", "invalid long string delimiter"),
        ("return [==[a]=]", "unfinished long string"),
        ("--[==[a]===]", "unfinished long comment"),
    ] {
        server.assert_fails(&format!("assert(loadstring('{code}'))"), error);
    }
}

/// Compiles the bytes as a script, with no limit on memory.
fn compile_huge(code: impl Iterator<Item = u8>) -> (Server, ScriptSha, Outcome) {
    let (mut server, sha) = (Server::new(""), ScriptSha::of(b""));
    server.vm.set_limits(Limits {
        memory_bytes_max: usize::MAX,
        ..server.vm.limits()
    });
    let outcome = server.vm.perform(Job::Compile(sha, code.collect()));
    (server, sha, outcome)
}

/// CVE-2025-46819.
#[test]
#[ignore = "needs 5 GB of memory; a long check"]
fn huge_scripts_keep_the_lexer_within_its_buffers() {
    let level = || repeat_n(b'=', 1 << 30);
    let code = "return [".bytes().chain(level()).chain(*b"[text]");
    let (mut server, sha, compiled) = compile_huge(code.chain(level()).chain(*b"]"));
    assert_matches!(compiled, Outcome::Done);
    assert_eq!(server.run_compiled(sha).unwrap(), "text");
    server.vm.quit();

    let (_, _, compiled) = compile_huge(repeat_n(b'\n', 1 << 31));
    assert_matches!(compiled, Outcome::Failed { text, .. } if text.ends_with("too many lines"));
}
