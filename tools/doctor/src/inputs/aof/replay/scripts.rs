//! Runs the script calls that servers before Redis 7.0 logged, in the server's sandbox.
//!
//! A script that calls a command which only a server has, or runs too long, counts as not executed.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_engine::Caller;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::scripts::ScriptSha;
use holdfast_formats::parse_i64;
use holdfast_lua::{FunctionRegistry, Invocation, Job, Kind, Limits, Outcome, Request, Vm};
use holdfast_resp::Protocol;

use super::{DATABASES, Ran, Replay};
use crate::inputs::aof::command_names;

const TIME_MAX: Duration = Duration::from_secs(10);
/// Memory and steps are limited as on a server with default settings.
pub(crate) const LIMITS: Limits = Limits {
    memory_bytes_max: 256 << 20,
    steps_max: 0,
    load_time_max: TIME_MAX,
};
/// How many scripts EVAL caches for EVALSHA, as on a server.
const EVALUATED_MAX: usize = 500;

thread_local! {
    /// The VM for EVAL, which is slow to create. It keeps nothing of a script, and is not a part of
    /// `Replay` because it cannot move to another thread.
    static IDLE_VM: Cell<Option<Vm>> = const { Cell::new(None) };
}

/// What a replay keeps between script calls.
#[derive(Debug)]
pub(super) struct Scripts {
    /// The scripts of the last EVAL commands, oldest first.
    evaluated: VecDeque<(ScriptSha, Arc<[u8]>)>,
    /// The time limit of a script. `None` once one has exceeded it: later ones are then skipped, to
    /// bound the total time.
    time_max: Option<Duration>,
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            evaluated: VecDeque::new(),
            time_max: Some(TIME_MAX),
        }
    }
}

impl Scripts {
    fn cached(&self, sha: ScriptSha) -> Option<&Arc<[u8]>> {
        let found = self.evaluated.iter().find(|(known, _)| *known == sha);
        found.map(|(_, body)| body)
    }

    fn cache(&mut self, body: &[u8]) -> ScriptSha {
        let sha = ScriptSha::of(body);
        if self.cached(sha).is_none() {
            if self.evaluated.len() == EVALUATED_MAX {
                self.evaluated.pop_front();
            }
            self.evaluated.push_back((sha, body.into()));
        }
        sha
    }
}

impl Replay {
    /// Executes EVAL, EVALSHA or FCALL.
    pub(super) fn run_script(&mut self, words: &[&[u8]]) -> Ran {
        let database = self.database;
        let ran = self.try_script(words);
        // A SELECT inside a script does not affect later commands.
        self.database = database;
        ran.unwrap_or(Ran::NotExecuted)
    }

    fn try_script(&mut self, words: &[&[u8]]) -> Option<Ran> {
        let (&[name, script, keys_count], arguments) = words.split_first_chunk::<3>()?;
        let keys_count = usize::try_from(parse_i64(keys_count)?).ok();
        let keys_count = keys_count.filter(|count| *count <= arguments.len())?;
        let invocation = Invocation {
            name: "replayed",
            arguments,
            protocol: Protocol::Resp2,
            slice_ends: Instant::now() + self.scripts.time_max?,
        };
        if name.eq_ignore_ascii_case(b"fcall") {
            let mut vm = self.new_vm(Kind::Function)?;
            FunctionRegistry::default().sync(&self.keyspace.scripts, &mut vm);
            let job = Job::CallFunction(script.to_ascii_lowercase().into(), keys_count);
            let ran = self.run_job(&mut vm, job, invocation);
            vm.quit();
            return Some(ran);
        }
        let sha = match name.eq_ignore_ascii_case(b"eval") {
            true => self.scripts.cache(script),
            false => ScriptSha::read(script)?,
        };
        let loaded = self.keyspace.scripts.script(&sha);
        let body = Arc::clone(loaded.or_else(|| self.scripts.cached(sha))?);
        let mut vm = IDLE_VM.take().or_else(|| self.new_vm(Kind::Eval))?;
        let ran = match vm.perform(Job::Compile(sha, body)) {
            Outcome::Failed { text, .. } => Ran::Failed(text),
            _ => self.run_job(&mut vm, Job::Run(sha, keys_count), invocation),
        };
        vm.perform(Job::Forget(sha));
        IDLE_VM.set(Some(vm));
        Some(ran)
    }

    fn new_vm(&self, kind: Kind) -> Option<Vm> {
        let vm = Vm::new(kind, LIMITS, self.keyspace.compatibility().redis_version()).ok()?;
        vm.set_compatibility(self.keyspace.compatibility());
        Some(vm)
    }

    fn run_job(&mut self, vm: &mut Vm, job: Job, invocation: Invocation<'_>) -> Ran {
        vm.reset_random();
        vm.start(job, invocation);
        loop {
            match vm.resume() {
                Request::Call => {
                    if self.answer(vm) == Ran::NotExecuted {
                        return stop(vm);
                    }
                }
                Request::Check => vm.set_permission(Some(true)),
                Request::Tick => {
                    self.scripts.time_max = None;
                    return stop(vm);
                }
                Request::Done => break,
            }
        }
        match vm.outcome() {
            Outcome::Failed { text, .. } if !vm.has_returned() => Ran::Failed(text),
            _ => Ran::Done,
        }
    }

    /// Executes the command that the script has called, and gives it the reply.
    fn answer(&mut self, vm: &Vm) -> Ran {
        let (command, mut reply) = (vm.command(), vm.command_reply());
        let words: Vec<&[u8]> = command.iter().collect();
        if let [name, number] = words[..]
            && name.eq_ignore_ascii_case(b"select")
        {
            let ran = self.select(number);
            match ran {
                Ran::Done => reply.ok(),
                _ => reply.error("ERR DB index is out of range"),
            }
            return ran;
        }
        let selected = DatabaseIndex(self.database);
        if !self
            .origin
            .agrees_in_script(&self.keyspace, selected, &words)
        {
            return Ran::NotExecuted;
        }
        if let Some(database) = command_names::database(&words, DATABASES) {
            self.make_database(database);
        }
        let caller = Caller {
            in_script: true,
            ..Caller::default()
        };
        std::mem::swap(&mut *reply, &mut self.reply);
        let ran = self.run_as(caller, &words);
        std::mem::swap(&mut *reply, &mut self.reply);
        ran
    }
}

/// Ends a script without executing any more of its commands.
fn stop(vm: &mut Vm) -> Ran {
    const STOPPED: &str = "ERR only a server can execute this script";
    vm.abort(STOPPED);
    loop {
        vm.command_reply().error(STOPPED);
        if vm.resume() == Request::Done {
            return Ran::NotExecuted;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn an_endless_script_is_stopped_and_later_ones_are_skipped() {
        for script in [
            "while true do end",
            "while true do pcall(function() while true do end end) end",
            "string.find(('a'):rep(40), ('a?'):rep(40) .. 'b')",
        ] {
            let mut replay = Replay::default();
            replay.scripts.time_max = Some(Duration::ZERO);
            for script in [script, "return 1"] {
                let ran = replay.execute(&[b"EVAL", script.as_bytes(), b"0"]);
                assert_eq!(ran, Ran::NotExecuted, "{script}");
            }
        }
    }

    #[test]
    fn only_a_script_that_returns_counts_as_done() {
        for (script, want) in [
            ("return cjson.encode({math.random()})", "Done"),
            ("return redis.call('publish', 'a', 'b')", "Done"),
            ("return redis.error_reply('no funds')", "Done"),
            ("pcall(redis.call, 'info')", "NotExecuted"),
            ("return string.rep('x', 2^30)", "Failed"),
            ("return io.open('file')", "Failed"),
            ("not Lua", "Failed"),
            (
                "redis.call('set', 'k', 1) redis.call('lpush', 'k', 2)",
                "Failed",
            ),
        ] {
            let ran = format!("{:?}", after(&[&["EVAL", script, "0"]]).1[0]);
            assert!(ran.starts_with(want), "{script}: {ran}");
        }
    }
}
