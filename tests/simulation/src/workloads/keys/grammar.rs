//! Draws the requests of the workload `keys`: commands of many kinds, alone and within each other's wrappers.

use std::collections::BTreeSet;

use crate::chance::Chance;
use crate::model::{Body, Command, Part, Request, Script};
use RequestKind::*;

pub(super) const CHANNEL: &str = "announcements";
/// No step of a clock outlasts this TTL.
const LONG_TTL_MS: u64 = 30 * 86_400_000;

/// What a plan's requests can consist of, beside the commands on strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum RequestKind {
    Lists,
    Hashes,
    Groups,
    Ttls,
    Failing,
    Publish,
    Blocking,
    Pipelines,
    Multi,
    Watch,
    Atomic,
    Once,
    Scripts,
}

/// Each command, and the kinds that it needs. `:` begins a key, `?` is 0 or 1, `$` a unique value, `&` one that
/// may be long, `#` a small number, `%` a TTL, `^` a message, and `~` and `!` a timeout in seconds and milliseconds.
const COMMANDS: &[(&str, &[RequestKind])] = &[
    ("GET :text?", &[]),
    ("GET :count", &[]),
    ("MGET :text0 :text1 :count", &[]),
    ("EXISTS :text?", &[]),
    ("SET :text? &", &[]),
    ("SET :text? $ GET", &[]),
    ("SET :text? $ NX", &[]),
    ("SET :text? $ XX KEEPTTL", &[]),
    ("MSET :text0 $ :text1 $", &[]),
    ("APPEND :text? $", &[]),
    ("INCRBY :count #", &[]),
    ("INCRBY :count #", &[]),
    ("DEL :text?", &[]),
    ("GETDEL :text?", &[]),
    ("RENAME :text0 :text1", &[]),
    ("PTTL :text?", &[Ttls]),
    ("SET :text? $ PX %", &[Ttls]),
    ("SET :text? $ NX PX %", &[Ttls]),
    ("GETEX :text? PX %", &[Ttls]),
    ("PEXPIRE :count %", &[Ttls]),
    ("PEXPIRE :list? %", &[Ttls, Lists]),
    ("PEXPIRE :hash %", &[Ttls, Hashes]),
    ("PERSIST :text?", &[Ttls]),
    ("LLEN :list?", &[Lists]),
    ("LRANGE :list? 0 -1", &[Lists]),
    ("RPUSH :list? $", &[Lists]),
    ("RPUSH :list0 $", &[Lists]),
    ("RPUSH :list0 $", &[Lists]),
    ("LPOP :list?", &[Lists]),
    ("LMOVE :list0 :list1 LEFT RIGHT", &[Lists]),
    ("UNLINK :list1", &[Lists]),
    ("HGET :hash f?", &[Hashes]),
    ("HSET :hash f? $", &[Hashes]),
    ("HINCRBY :hash f0 #", &[Hashes]),
    ("HDEL :hash f?", &[Hashes]),
    ("XLEN :stream", &[Groups]),
    ("XPENDING :stream g - + 999", &[Groups]),
    ("XADD :stream 1-* f $", &[Groups]),
    ("XADD :stream 1-* f $", &[Groups]),
    ("XGROUP CREATE :stream g 0 MKSTREAM", &[Groups]),
    ("XREADGROUP GROUP g c? COUNT 1 STREAMS :stream >", &[Groups]),
    ("XACK :stream g 1-#", &[Groups]),
    ("LLEN :text?", &[Failing]),
    ("LPOP :count", &[Failing]),
    ("INCRBY :text? #", &[Failing]),
    ("GET :list?", &[Failing, Lists]),
    ("PUBLISH announcements ^", &[Publish]),
    ("PUBLISH announcements ^", &[Publish]),
    ("PUBLISH announcements ^", &[Publish]),
];
const BLOCKING_COMMANDS: &[(&str, &[RequestKind])] = &[
    ("BLPOP :list? ~", &[Blocking, Lists]),
    ("BLPOP :empty :list0 ~", &[Blocking, Lists]),
    ("BLMOVE :list0 :list1 LEFT RIGHT ~", &[Blocking, Lists]),
    (
        "XREADGROUP GROUP g c? COUNT 1 BLOCK ! STREAMS :stream >",
        &[Blocking, Groups],
    ),
];
/// What makes a transaction atomic.
const GUARDS: [&str; 4] = [
    "ATOMIC",
    "ATOMIC",
    "ASSERT :text? EXISTS LE 0",
    "ASSERT :list0 LLEN LE 1",
];
/// Together they show all of a cell.
const FULL_READS: [&str; 7] = [
    "MGET :text0 :text1 :count",
    "LRANGE :list0 0 -1",
    "LRANGE :list1 0 -1",
    "HGET :hash f0",
    "HGET :hash f1",
    "XLEN :stream",
    "XPENDING :stream g - + 999",
];

/// What a plan lets the grammar draw.
#[derive(Clone, Debug)]
pub(super) struct Vocabulary {
    pub(super) kinds: BTreeSet<RequestKind>,
    /// Whether memory or a disk may run out. A script could then stop halfway, which the model does not know.
    pub(super) may_lack_room: bool,
}

/// Draws requests on one cell.
pub(super) struct Grammar<'a> {
    pub(super) vocabulary: &'a Vocabulary,
    /// The hash tag and the number of the cell.
    pub(super) cell: (&'a str, usize),
    /// How many values the run has used.
    pub(super) values_count: &'a mut u64,
    pub(super) chance: &'a mut Chance,
}

impl Grammar<'_> {
    pub(super) fn has(&self, kind: RequestKind) -> bool {
        self.vocabulary.kinds.contains(&kind)
    }

    /// Whether to use a kind this time.
    pub(super) fn takes(&mut self, kind: RequestKind, percent: u64) -> bool {
        self.chance.percent(percent) && self.has(kind)
    }

    /// A command, a script or a transaction.
    pub(super) fn any(&mut self) -> Request {
        let body = match self.takes(Multi, 25) {
            true => self.transaction(),
            false => Body::Single(self.part(20)),
        };
        Request { once: None, body }
    }

    pub(super) fn transaction(&mut self) -> Body {
        let scripts_percent = if self.vocabulary.may_lack_room { 0 } else { 15 };
        let count = self.chance.between(1, 4);
        let mut parts = Vec::from_iter((0..count).map(|_| self.part(scripts_percent)));
        if self.chance.percent(10) {
            let blocking = self.one_of(BLOCKING_COMMANDS, |_| true);
            parts.extend(blocking.map(Part::Command));
        }
        if self.takes(Atomic, 45) {
            let guard = self.chance.any(&GUARDS);
            parts.push(Part::Command(self.fill(guard)));
            self.chance.shuffle(&mut parts);
        }
        Body::Transaction(parts)
    }

    fn part(&mut self, scripts_percent: u64) -> Part {
        match self.takes(Scripts, scripts_percent) {
            true => Part::Script(self.script()),
            false => Part::Command(self.command()),
        }
    }

    fn script(&mut self) -> Script {
        let count = self.chance.between(1, 4);
        let call = |_| (self.chance.any(&["call", "call", "pcall"]), self.command());
        let mut calls = Vec::from_iter((0..count).map(call));
        if self.takes(Atomic, 35) {
            calls.insert(0, ("call", Command::parse("ATOMIC")));
        }
        Script {
            calls,
            has_shebang: self.vocabulary.may_lack_room || self.chance.percent(30),
        }
    }

    /// A script that outlasts `busy-reply-threshold`: in a simulation, each PING takes a time slice.
    pub(super) fn slow(&mut self) -> Request {
        let mut script = self.script();
        if self.vocabulary.may_lack_room {
            // As in Redis, its first write is refused if a disk has filled meanwhile. That must end the script.
            script.calls.iter_mut().for_each(|it| it.0 = "call");
        }
        for _ in 0..self.chance.between(1, 4) {
            let place = self.chance.between(1, script.calls.len() as u64) as usize;
            script.calls.insert(place, ("call", Command::parse("PING")));
        }
        let (script, mut body) = (Part::Script(script), self.transaction());
        match &mut body {
            Body::Transaction(parts) if !self.vocabulary.may_lack_room && self.takes(Multi, 35) => {
                parts.push(script);
                self.chance.shuffle(parts);
            }
            _ => body = Body::Single(script),
        }
        Request { once: None, body }
    }

    pub(super) fn blocking(&mut self) -> Request {
        let command = self.one_of(BLOCKING_COMMANDS, |_| true);
        Request::plain(command.unwrap_or_else(|| self.command()))
    }

    /// The same request under ONCE.
    pub(super) fn once(&mut self, request: Request) -> Request {
        let once = self.has(Once).then(|| self.word(":record$"));
        Request { once, ..request }
    }

    /// A plain read, if possible of this key.
    pub(super) fn read(&mut self, key: Option<&String>) -> Request {
        let reads = |it: &Command| it.only_reads() && key.is_none_or(|key| it.0.contains(key));
        match self.one_of(COMMANDS, reads) {
            Some(command) => Request::plain(command),
            None => self.read(None),
        }
    }

    /// The changes of a consumer group do not count for WATCH.
    pub(super) fn watched_read(&mut self) -> Request {
        let read = self.one_of(COMMANDS, |it| it.only_reads() && !it.0[0].starts_with('X'));
        Request::plain(read.expect("some reads need no kind"))
    }

    /// Any request whose reply shows something of this key, if there is one.
    pub(super) fn probe(&mut self, key: &String) -> Request {
        let Some(command) = self.one_of(COMMANDS, |it| it.0.contains(key)) else {
            return self.any();
        };
        let body = match self.chance.below(4) {
            0 if self.has(Multi) => Body::Transaction(vec![Part::Command(command)]),
            1 if self.has(Scripts) => Body::Single(Part::Script(Script {
                calls: vec![("call", command)],
                has_shebang: self.vocabulary.may_lack_room,
            })),
            _ => Body::Single(Part::Command(command)),
        };
        Request { once: None, body }
    }

    pub(super) fn full_read(&mut self) -> Request {
        let parts = FULL_READS.map(|it| Part::Command(self.fill(it)));
        let (once, body) = (None, Body::Transaction(parts.into()));
        Request { once, body }
    }

    fn command(&mut self) -> Command {
        self.one_of(COMMANDS, |_| true)
            .expect("some commands need no kind")
    }

    /// A random command of a table that the plan allows and that is wanted.
    fn one_of(
        &mut self,
        table: &[(&'static str, &[RequestKind])],
        is_wanted: impl Fn(&Command) -> bool,
    ) -> Option<Command> {
        let allowed = table
            .iter()
            .filter(|it| it.1.iter().all(|it| self.has(*it)));
        let mut forms = Vec::from_iter(allowed.map(|it| it.0));
        self.chance.shuffle(&mut forms);
        forms.into_iter().map(|it| self.fill(it)).find(is_wanted)
    }

    pub(super) fn fill(&mut self, form: &str) -> Command {
        Command(form.split(' ').map(|it| self.word(it)).collect())
    }

    fn word(&mut self, form: &str) -> String {
        let (tag, cell) = self.cell;
        if let Some(name) = form.strip_prefix(':') {
            return format!("{tag}{}@{cell}", self.word(name));
        }
        let (start, sign) = form.split_at(form.len() - 1);
        let end = match sign {
            "?" => self.chance.below(2).to_string(),
            "#" => self.chance.below(9).to_string(),
            "$" => {
                *self.values_count += 1;
                format!("v{}", self.values_count)
            }
            "&" if self.chance.percent(25) => {
                self.word("$") + &"-".repeat(self.chance.between(2, 6000) as usize)
            }
            "&" => self.word("$"),
            "^" => format!("{}@{cell}", self.word("$")),
            "%" if self.chance.percent(25) => (LONG_TTL_MS + self.chance.below(1000)).to_string(),
            "%" => self.chance.between(10, 800).to_string(),
            "~" => format!("{:.3}", self.chance.between(10, 1500) as f64 / 1000.0),
            "!" => self.chance.between(10, 1500).to_string(),
            _ => sign.to_owned(),
        };
        format!("{start}{end}")
    }
}
