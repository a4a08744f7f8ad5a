//! A request of the workload `commands`: some commands, and how they are wrapped. A script is a command that has others
//! in it, so it can stand wherever a command can.

use std::fmt;

use holdfast_engine::scripts::ScriptSha;

use super::table::items_of;
use crate::clients::arguments_in;

/// The start of the workload's keys.
pub(super) const PREFIX: &str = "{c}any:";
/// The start of its records of ONCE, which no request reads.
const RECORD_PREFIX: &str = "{c}any-record:";
const RECORD_MS: u64 = 2000;
/// Returns `version`, and the replies of the commands in `ARGV`. Its first word names the function that calls them, and
/// the number of its words precedes each.
const RUNNER: &str = "local r, i = {version}, 2 while ARGV[i] do \
    r[#r + 1] = redis[ARGV[1]](unpack(ARGV, i + 1, i + ARGV[i])) i = i + ARGV[i] + 1 end return r";

/// A command's name and arguments, and the script that they call.
#[derive(Clone, Debug)]
pub(super) struct Command(pub(super) Vec<Vec<u8>>, pub(super) Option<Script>);

#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) source: Source,
    pub(super) access: Access,
    /// Whether it fails at the first error, or catches all.
    pub(super) throws: bool,
    /// ATOMIC may be the first.
    pub(super) calls: Vec<Command>,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) wrapper: Wrapper,
    pub(super) commands: Vec<Command>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wrapper {
    Plain,
    /// With the number of its record.
    Once(u64),
    /// After CLIENT REPLY SKIP, and before a PING.
    Silent,
    /// After MULTI. Its last command ends it, and ATOMIC, ASSERT and ONCE are among the others.
    Transaction,
}

/// Where the server finds a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Text,
    Loaded,
    Library,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Reads,
    Writes,
}

impl Request {
    pub(super) fn plain(command: Command) -> Self {
        let (wrapper, commands) = (Wrapper::Plain, vec![command]);
        Self { wrapper, commands }
    }

    /// The commands that the client sends.
    pub(super) fn lines(&self) -> Vec<Command> {
        let after = |first| [vec![Command::parse(first)], self.commands.clone()].concat();
        match self.wrapper {
            Wrapper::Plain => self.commands.clone(),
            Wrapper::Once(number) => {
                vec![Command(
                    [once(number).0, self.commands[0].0.clone()].concat(),
                    None,
                )]
            }
            Wrapper::Silent => [after("CLIENT REPLY SKIP"), vec![Command::parse("PING")]].concat(),
            Wrapper::Transaction => after("MULTI"),
        }
    }

    pub(super) fn replies_count(&self) -> usize {
        match self.wrapper {
            Wrapper::Transaction => self.commands.len() + 1,
            _ => 1,
        }
    }

    /// The commands whose replies EXEC returns.
    pub(super) fn queued(&self) -> impl Iterator<Item = &Command> {
        let is_transaction = self.wrapper == Wrapper::Transaction;
        let all = self.commands.iter();
        all.filter(move |it| !(is_transaction && it.is("WATCH; EXEC")))
    }

    /// A quick test that rules out most requests as the cause of an effect: each that names keys must name one of these.
    pub(super) fn may_log(&self, effect: &[&[u8]]) -> bool {
        let mut keys = effect
            .iter()
            .filter(|it| it.starts_with(PREFIX.as_bytes()))
            .peekable();
        let names = |key: &&[u8]| {
            self.commands
                .iter()
                .flat_map(|it| &it.0)
                .any(|it| it == key)
        };
        keys.peek().is_none() || self.calls("FT.; TS.") || keys.any(names)
    }

    pub(super) fn has(&self, starts: &str) -> bool {
        self.commands.iter().any(|it| it.is(starts))
    }

    /// The same, also in its scripts.
    pub(super) fn calls(&self, starts: &str) -> bool {
        leaves_of(&self.commands).any(|it| it.is(starts))
    }
}

impl Script {
    /// The command that calls it.
    pub(super) fn command(self) -> Command {
        let (name, script) = match self.source {
            Source::Text => ("EVAL", script(self.source, self.access)),
            Source::Loaded => ("EVALSHA", sha(self.access).as_str().to_owned()),
            Source::Library => ("FCALL", format!("{:?}", self.access)),
        };
        let end = if self.access == Access::Reads {
            "_RO"
        } else {
            ""
        };
        let words = [
            &format!("{name}{end}"),
            &script,
            "1",
            PREFIX,
            self.function(),
        ];
        let mut words = Vec::from(words.map(Vec::from));
        for Command(call, _) in &self.calls {
            words.push(call.len().to_string().into());
            words.extend(call.iter().cloned());
        }
        Command(words, Some(self))
    }

    const fn function(&self) -> &'static str {
        if self.throws { "call" } else { "pcall" }
    }
}

impl Command {
    pub(super) fn parse(line: &str) -> Self {
        Self(arguments_in(line), None)
    }

    pub(super) fn words(&self) -> Vec<&[u8]> {
        self.0.iter().map(Vec::as_slice).collect()
    }

    pub(super) fn keys_count(&self) -> usize {
        let is_key = |it: &&Vec<u8>| it.starts_with(PREFIX.as_bytes());
        self.0.iter().filter(is_key).count()
    }

    /// Whether it begins with the words of an item of this table. `FT.` stands for all such names.
    pub(super) fn is(&self, starts: &str) -> bool {
        let fits = |(wanted, word): (&str, &Vec<u8>)| {
            word == wanted.as_bytes()
                || wanted.ends_with('.') && word.starts_with(wanted.as_bytes())
        };
        items_of(starts).any(|start| start.split(' ').zip(&self.0).all(fits))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(script) = &self.1 {
            let calls = Vec::from_iter(script.calls.iter().map(Self::to_string)).join("; ");
            let (name, function) = (self.0[0].escape_ascii(), script.function());
            return write!(formatter, "{name} {function}({calls})");
        }
        let words = self
            .0
            .iter()
            .map(|it| format!("{:.50}", it.escape_ascii().to_string()));
        formatter.write_str(&Vec::from_iter(words).join(" "))
    }
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commands = Vec::from_iter(self.commands.iter().map(Command::to_string));
        write!(formatter, "`{}` ({:?})", commands.join("; "), self.wrapper)
    }
}

/// These commands, with the calls of each script in its place.
pub(super) fn leaves_of(commands: &[Command]) -> impl Iterator<Item = &Command> {
    commands.iter().flat_map(|it| {
        it.1.as_ref()
            .map_or(std::slice::from_ref(it), |script| &script.calls)
    })
}

/// ONCE without a command.
pub(super) fn once(number: u64) -> Command {
    Command::parse(&format!("ONCE {RECORD_PREFIX}{number} {RECORD_MS}"))
}

/// The text of a script, whose version is 0. With its shebang, it cannot stop halfway for lack of room.
pub(super) fn script(source: Source, access: Access) -> String {
    let flags = match access {
        Access::Reads => " flags=no-writes",
        Access::Writes => "",
    };
    format!("#!lua{flags}\nlocal version = 0 {RUNNER} -- {source:?}")
}

/// The hash of a script that only SCRIPT LOAD sends.
pub(super) fn sha(access: Access) -> ScriptSha {
    ScriptSha::of(script(Source::Loaded, access).as_bytes())
}

/// The library `any`.
pub(super) fn library(version: u64) -> String {
    format!(
        "#!lua name=any\nlocal version = {version}\nlocal function run(_, ARGV) {RUNNER} end\n\
        redis.register_function('Writes', run)\n\
        redis.register_function{{function_name = 'Reads', callback = run, flags = {{'no-writes'}}}}"
    )
}

pub(super) fn version_of(library: &[u8]) -> Option<i64> {
    let line = str::from_utf8(library).ok()?.lines().nth(1)?;
    line.strip_prefix("local version = ")?.parse().ok()
}
