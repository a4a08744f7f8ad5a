//! Random scripts against a server that misbehaves at random. `tests/scripts/test_lua_memory.py`
//! runs them under valgrind, which sees each of Lua's blocks because this program uses `malloc`.

mod grammar;

use std::collections::BTreeSet;

use mlua::Lua;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::native::{self, Value};
use grammar::Grammar;

const SCRIPTS_PER_SESSION: usize = 20;
/// `try` reports each error to the server. `fill` fills the heap but for some tables, and `release`
/// frees more of them.
const HELPERS: &str = "local kept, ballast = {} \
    local function try(...) \
        local ok, error = pcall(...) \
        if not ok and type(error) == 'string' then redis.pcall('CAUGHT', error) end \
    end \
    local function release(count) \
        for i = 1, count do ballast = ballast and ballast[1] end pcall(collectgarbage) \
    end \
    local function grow() while true do ballast = {ballast, ballast, ballast, ballast} end end \
    local function fill(spare) pcall(grow) release(spare) end";
const REPLIES: &[&str] = &[
    "+OK\r\n",
    "-WRONGTYPE no\r\n",
    "$5\r\nva\0ue\r\n",
    "*4\r\n:1\r\n$-1\r\n_\r\n*2\r\n-ERR inner\r\n#t\r\n",
    "%2\r\n$1\r\nk\r\n~2\r\n,1.5\r\n(12\r\n_\r\n=7\r\ntxt:abc\r\n",
    "|1\r\n+key\r\n:1\r\n:5\r\n",
    "*1000000000\r\n:1\r\n",
];
/// Parts of the errors that the scripts must reach.
const ERRORS: &[&str] = &[
    "not enough memory",
    "holdfast-script-memory-max",
    "holdfast-script-steps-max",
    "FUNCTION LOAD timeout",
    "aborted",
    "stack overflow",
    "too many results",
    "nested data structures",
    "bad argument",
    "WRONGTYPE",
    "cannot be read",
    "readonly table",
];

#[test]
fn random_scripts_leave_the_vm_intact() {
    let setting =
        |name, default: u64| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, count) = (
        setting("HOLDFAST_LUA_SEED", 1),
        setting("HOLDFAST_LUA_SESSIONS", 10),
    );
    for seed in first..first + count {
        run_session(seed);
    }
}

#[test]
fn the_scripts_reach_every_kind_of_error() {
    let mut missing = ERRORS.to_vec();
    let has_reached_all = (0..500).any(|seed| {
        let errors = run_session(seed);
        missing.retain(|part| !errors.iter().any(|error| error.contains(part)));
        missing.is_empty()
    });
    assert!(has_reached_all, "{missing:?}");
}

#[test]
fn the_grammar_names_every_function_of_the_sandbox() {
    // `math` is Lua's own, but for its random numbers.
    let code = "for name, value in pairs(_G) do
        if type(value) == 'function' then redis.call('CAUGHT', name) end
        if type(value) == 'table' and name ~= '_G' and name ~= 'server' then
            for field, inner in pairs(value) do
                if type(inner) == 'function' and (name ~= 'math' or field:find('random')) then
                    redis.call('CAUGHT', name .. '.' .. field)
                end
            end
        end
    end";
    let mut session = Session::new(Kind::Eval);
    session.evaluate(code, None).unwrap();
    assert!(session.errors.contains("cmsgpack.unpack_one"));
    let words = grammar::TEXT.split(|it: char| !it.is_alphanumeric() && !"._".contains(it));
    for word in words {
        session.errors.remove(word);
    }
    assert_eq!(session.errors, BTreeSet::new());
}

#[test]
#[ignore = "reads freed memory on purpose, to show that the memory checker notices"]
fn a_function_that_uses_a_freed_string() {
    let length = corosensei::on_stack(DefaultStack::new(STACK_BYTES).unwrap(), || {
        let lua = Lua::new();
        native::install(&lua, &Rc::new(Mailbox::new(AMPLE)))?;
        let faulty = native::function(&lua, |frame| {
            let text = frame.string(1)?;
            frame.lose_first_argument()?;
            frame.push(frame.value(2))?;
            frame.call(0)?;
            frame.push(Value::String(text))
        })?;
        let code = "return #select(2, (...)(('x'):rep(100), collectgarbage))";
        lua.load(code).call::<usize>(faulty)
    });
    assert_eq!(length.unwrap(), 100);
}

const AMPLE: Limits = Limits {
    memory_bytes_max: 64 << 20,
    steps_max: 300_000,
    load_time_max: Duration::MAX,
};

/// Runs scripts or functions in one VM, which must work after each. Returns their errors.
fn run_session(seed: u64) -> BTreeSet<String> {
    println!("HOLDFAST_LUA_SEED={seed}");
    let (grammar, mut random) = (Grammar::new(), StdRng::seed_from_u64(seed));
    let kind = *[Kind::Eval, Kind::Function].choose(&mut random).unwrap();
    let mut session = Session::new(kind);
    for _ in 0..SCRIPTS_PER_SESSION {
        // How often a script yields depends on time, so its answers have their own generator.
        session.random = StdRng::seed_from_u64(random.random());
        let script = grammar.draw("Script", &mut random);
        let library = grammar.draw("Library", &mut random);
        let limits = Limits {
            memory_bytes_max: session.vm.used_bytes() + random.random_range(20_000..400_000),
            ..AMPLE
        };
        let aborts_at = random.random_ratio(1, 4).then(|| random.random_range(1..8));
        println!("{kind:?}, {limits:?}, aborted at {aborts_at:?}: {script}");
        session.vm.set_limits(limits);
        let modes = [Compatibility::Seven, Compatibility::Eight];
        session
            .vm
            .set_compatibility(*modes.choose(&mut random).unwrap());
        let mut results = vec![session.evaluate(&format!("{HELPERS} {script}"), aborts_at)];
        if kind == Kind::Function {
            println!("library: {library}");
            results.push(session.load(&library, Duration::from_millis(10)));
        }
        session
            .errors
            .extend(results.into_iter().filter_map(Result::err));
        session.vm.set_limits(AMPLE);
        let check = "assert(cmsgpack.unpack(cmsgpack.pack((('a'):gsub('a', ARGV)))) == 'a')";
        assert_eq!(session.evaluate(check, None), Ok(()));
        session.vm.perform(Job::Collect);
    }
    session.vm.quit();
    let is_malformed = |error: &&String| error.contains("compiling") && !error.contains("memory");
    assert_eq!(session.errors.iter().find(is_malformed), None);
    session.errors
}

/// A VM, and the server's side of it.
struct Session {
    vm: Vm,
    kind: Kind,
    random: StdRng,
    /// What scripts have caught or failed with.
    errors: BTreeSet<String>,
}

impl Session {
    fn new(kind: Kind) -> Self {
        let mut vm = Vm::new(kind, AMPLE, "7.0.0").unwrap();
        vm.perform(Job::Collect);
        Self {
            vm,
            kind,
            random: StdRng::seed_from_u64(0),
            errors: BTreeSet::new(),
        }
    }

    /// Runs code as a script or a function, and then removes it. It may be aborted at one of its requests.
    fn evaluate(&mut self, code: &str, aborts_at: Option<usize>) -> Result<(), String> {
        let (sha, name) = (ScriptSha::of(b""), || Box::from(*b"f"));
        let (job, removal) = match self.kind {
            Kind::Eval => {
                failure(self.vm.perform(Job::Compile(sha, code.as_bytes().into())))?;
                (Job::Run(sha, 1), Job::Forget(sha))
            }
            Kind::Function => {
                let code = format!("redis.register_function('f', function(KEYS, ARGV) {code} end)");
                self.load(&code, Duration::from_secs(3600))?;
                (Job::CallFunction(name(), 1), Job::Remove(vec![name()]))
            }
        };
        let result = self.call(job, aborts_at);
        self.vm.perform(removal);
        result
    }

    fn load(&mut self, code: &str, timeout: Duration) -> Result<(), String> {
        let code = format!("#!lua name=library\n{code}");
        failure(self.vm.perform(Job::Load(code.as_bytes().into(), timeout)))?;
        failure(self.vm.perform(Job::Install(Vec::new())))
    }

    fn call(&mut self, job: Job, aborts_at: Option<usize>) -> Result<(), String> {
        let protocols = [Protocol::Resp2, Protocol::Resp3];
        let invocation = Invocation {
            name: "random",
            arguments: &[b"key", b"first argument", &[b'x'; 500]],
            protocol: *protocols.choose(&mut self.random).unwrap(),
            // The script yields whenever it can.
            slice_ends: Instant::now(),
        };
        self.vm.start(job, invocation);
        for number in 1.. {
            match self.vm.resume() {
                Request::Done => break,
                _ if aborts_at.is_some_and(|at| number >= at) => self.vm.abort("ERR aborted"),
                Request::Call => self.answer(),
                Request::Check => {
                    let permissions = [None, Some(false), Some(true)];
                    self.vm
                        .set_permission(*permissions.choose(&mut self.random).unwrap());
                }
                Request::Tick => {}
            }
        }
        failure(self.vm.outcome())?;
        self.vm.take_result(&mut Reply::default());
        Ok(())
    }

    fn answer(&mut self) {
        let (command, mut reply) = (self.vm.command(), self.vm.command_reply());
        if let [b"CAUGHT", error] = command.iter().collect::<Vec<_>>()[..] {
            self.errors.insert(String::from_utf8_lossy(error).into());
            return reply.ok();
        }
        let usual = REPLIES.choose(&mut self.random).unwrap().as_bytes();
        match self.random.random_range(0..20) {
            0 => reply.raw(&usual[..self.random.random_range(0..usual.len())]),
            1 => reply.bulk(&vec![b'x'; self.vm.limits().memory_bytes_max]),
            2 => {
                (0..self.random.random_range(200..300)).for_each(|_: u32| reply.array(1));
                reply.raw(usual);
            }
            3 | 4 => {
                reply.array(1000);
                (0..1000).for_each(|it| reply.bulk(format!("element {it}").as_bytes()));
            }
            _ => reply.raw(usual),
        }
    }
}

fn failure(outcome: Outcome) -> Result<(), String> {
    match outcome {
        Outcome::Failed { text, .. } => Err(text),
        Outcome::Done | Outcome::Loaded(_) => Ok(()),
    }
}
