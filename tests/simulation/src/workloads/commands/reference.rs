//! The engine alone on one committed log: what a single server could do with a request in that state.
//!
//! The engine runs the data commands, and takes them back by its undo log. This file has the rest of the server: the
//! connection, transactions and scripts.

use holdfast_engine::command::Flags;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::Effects;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::scripts::ScriptSha;
use holdfast_engine::source::Contents;
use holdfast_engine::state::Field;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace, control};
use holdfast_formats::rdb::{Compression, dump_functions, restore_functions};
use holdfast_resp::Protocol;

use super::request::{self, Command, PREFIX, Request, Script, Source, Wrapper};
use super::settings::Settings;
use super::shown;
use crate::clients::Reply;
use crate::oracle::{DATABASES_COUNT, Effect, Replica, effects_in, is_capture};

/// The commands about the connection or the node that neither ONCE nor ATOMIC takes.
const UNWRAPPABLE: &str = "SELECT; HELLO; RESET; CLIENT; READONLY; READWRITE; WATCH; MEMORY
    SUBSCRIBE; PSUBSCRIBE; UNSUBSCRIBE; PUNSUBSCRIBE";
const UNSCRIPTABLE: &str =
    "HELLO; RESET; CLIENT; WATCH; UNWATCH; SUBSCRIBE; PSUBSCRIBE; UNSUBSCRIBE; PUNSUBSCRIBE";
/// A follower refuses these in a transaction that it must forward.
const UNFORWARDABLE: &str = "HELLO; CLIENT; READONLY; READWRITE";
/// Each random command, and the one that lists its choices.
const CHOICES: [(&str, &str); 5] = [
    ("RANDOMKEY", "KEYS *"),
    ("SPOP", "SMEMBERS :"),
    ("SRANDMEMBER", "SMEMBERS :"),
    ("HRANDFIELD", "HKEYS :"),
    ("ZRANDMEMBER", "ZRANGE : 0 -1"),
];

/// The state of a connection.
#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    pub(super) database: u32,
    has_resp3: bool,
    name: Option<Vec<u8>>,
    may_watch: bool,
}

/// One way in which a request may end.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// What counts of its last reply, and of its effects.
    pub(super) reply: String,
    pub(super) effects: Vec<String>,
    pub(super) session: Session,
}

/// What may have happened to a request beside the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    pub(super) may_have_blocked: bool,
    pub(super) may_lack_space: bool,
}

/// One of these circumstances.
#[derive(Clone, Copy, Debug)]
enum Case {
    Ordinary,
    /// It has blocked, and tries only the key at this position, which was the first to get data.
    Woken(usize),
    /// PFCOUNT does not store its result.
    FullLog,
}

pub(super) struct Reference {
    replica: Replica,
    table: CommandTable,
}

/// One run of a request.
struct Trial<'a> {
    keyspace: &'a mut Keyspace,
    table: &'a CommandTable,
    effects: Effects,
    session: Session,
    caller: Caller,
    /// Whether it is in an atomic transaction or script.
    is_atomic: bool,
}

impl Reference {
    pub(super) fn new() -> Self {
        let (replica, table) = (Replica::new(), CommandTable::default());
        Self { replica, table }
    }

    pub(super) fn apply(&mut self, effect: &Effect, time_ms: i64) {
        // The oracle reports a failure.
        drop(self.replica.apply(effect, time_ms));
        let keyspace = &mut self.replica.keyspace;
        for name in Vec::from_iter(keyspace.unbuilt_indexes().map(<[u8]>::to_vec)) {
            keyspace.build_index(&name, usize::MAX);
        }
        keyspace.set_now_ms(time_ms);
    }

    pub(super) const fn is_shard(&self) -> bool {
        self.replica.keyspace.slots.is_some()
    }

    /// Whether an import has begun and not ended.
    pub(super) fn is_importing(&self) -> bool {
        let source = self.replica.keyspace.source.as_ref();
        source.is_some_and(|it| it.contents == Contents::Partial)
    }

    /// Whether an effect deletes a key that has a TTL, as an eviction does.
    pub(super) fn may_evict(&self, effect: &Effect) -> bool {
        let (keyspace, database) = (&self.replica.keyspace, DatabaseIndex(effect.database));
        let [b"DEL" | b"UNLINK", key] = effect.words()[..] else {
            return false;
        };
        let entry = keyspace.stored(database, keyspace.key(key));
        entry.is_some_and(|it| it.expires_at_ms().is_some())
    }

    /// All ways in which a request may end now, apart from the errors of faults.
    pub(super) fn outcomes(
        &mut self,
        request: &Request,
        session: &Session,
        all: &[Settings],
        circumstances: Circumstances,
    ) -> Vec<Outcome> {
        if !self.may_serve(request) {
            return Vec::new();
        }
        let mut outcomes = Vec::from_iter(refusals(request, session));
        outcomes.extend(lagging_outcome(request, session, all, circumstances));
        let cases = self.cases_of(request, circumstances);
        let with_cases = |settings| cases.iter().map(move |case| (settings, *case));
        for (settings, case) in all.iter().flat_map(with_cases) {
            let mut run = |request: &Request| self.run(request, session, settings, case);
            for (reply, effects, session) in with_all_choices(request, &mut run) {
                let reply = shown::of_reply(request, &reply);
                outcomes.push(Outcome {
                    reply,
                    effects,
                    session,
                });
            }
        }
        outcomes
    }

    fn cases_of(&self, request: &Request, circumstances: Circumstances) -> Vec<Case> {
        let mut cases = vec![Case::Ordinary];
        if circumstances.may_lack_space && request.calls("PFCOUNT") {
            cases.push(Case::FullLog);
        }
        if let Wrapper::Plain | Wrapper::Once(_) | Wrapper::Silent = request.wrapper
            && circumstances.may_have_blocked
            && has_flag(&self.table, &request.commands[0], Flags::BLOCKING)
        {
            cases.extend((0..request.commands[0].keys_count()).map(Case::Woken));
        }
        cases
    }

    /// A shard runs no command on the keys of another, but it may find fault with one.
    fn may_serve(&self, request: &Request) -> bool {
        let slot = hash_slot(PREFIX.as_bytes());
        let slots = self.replica.keyspace.slots.as_ref();
        let owns = slots.is_none_or(|it| {
            it.own_ranges()
                .any(|it| (it.first..=it.last).contains(&slot))
        });
        let uses_keys = |it: &Command| !it.is("KEYS; SCAN; WATCH") && it.keys_count() > 0;
        let is_abandoned = request.wrapper == Wrapper::Transaction && !request.has("EXEC");
        owns || is_abandoned
            || is_refused_by_once(request)
            || !request.commands.iter().any(uses_keys)
    }

    fn run(
        &mut self,
        request: &Request,
        session: &Session,
        settings: &Settings,
        case: Case,
    ) -> Run {
        let is_final = |it: &Command| {
            it.is("SCRIPT; FUNCTION") || has_flag(&self.table, it, Flags::IRREVERSIBLE)
        };
        let mut copy = request
            .commands
            .iter()
            .any(is_final)
            .then(|| without_keys(&self.replica.keyspace));
        let is_copy = copy.is_some();
        let keyspace = copy.as_mut().unwrap_or(&mut self.replica.keyspace);
        settings.apply_to(keyspace);
        keyspace.options.is_log_full = matches!(case, Case::FullLog);
        keyspace.wall_clock = keyspace.clock_records.last();
        keyspace.pause_expiry();
        if !is_copy {
            keyspace.open_undo_log();
        }
        let mut trial = Trial {
            keyspace,
            table: &self.table,
            effects: Effects::default(),
            session: session.clone(),
            caller: Caller::default(),
            is_atomic: false,
        };
        if let Case::Woken(at) = case {
            (trial.caller.has_waited, trial.caller.woken_by) = (true, at);
        }
        let reply = trial.request(request);
        let Trial {
            effects, session, ..
        } = trial;
        drop(keyspace.undo());
        keyspace.resume_expiry();
        keyspace.options.is_log_full = false;
        let effects = effects_in(effects.body()).expect("the engine logs commands");
        (
            reply,
            effects.iter().filter_map(own_effect).collect(),
            session,
        )
    }
}

/// A reply, the effects, and the connection after them.
type Run = (Reply, Vec<String>, Session);

/// What counts of an effect, if it concerns this workload.
pub(super) fn own_effect(effect: &Effect) -> Option<String> {
    let words = effect.words();
    let is_own = match words[0] {
        b"SCRIPT" | b"FUNCTION" | b"FLUSHDB" | b"SWAPDB" | control::INDEX => true,
        // The leader forgets idempotent ids by itself.
        b"XCFGSET" if words.get(2) == Some(&&b"IDMP-EXPIRE"[..]) => false,
        // Database 1 has the keys of a slot that arrives.
        _ if control::is_control(&words) || is_capture(&words) || effect.database == 1 => false,
        _ => words.iter().any(|it| it.starts_with(PREFIX.as_bytes())),
    };
    is_own.then(|| shown::of_effect(effect.database, &words))
}

fn is_refused_by_once(request: &Request) -> bool {
    matches!(request.wrapper, Wrapper::Once(_))
        && (request.has(UNWRAPPABLE) || request.has("PING; ECHO; UNWATCH"))
}

/// The ends of a transaction that depend on more than the data.
fn refusals(request: &Request, session: &Session) -> impl Iterator<Item = Outcome> {
    let is_transaction = request.has("EXEC");
    let replies = [
        (
            session.may_watch || request.has("WATCH"),
            Reply::Value(None),
        ),
        (request.has(UNFORWARDABLE), error("EXECABORT")),
    ];
    let possible = replies.into_iter().filter(move |it| is_transaction && it.0);
    possible.map(|(_, reply)| Outcome {
        reply: shown::of_reply(request, &reply),
        effects: Vec::new(),
        session: session.clone(),
    })
}

/// The reply of a node that is ahead of the log or behind it, where the manual allows that.
fn lagging_outcome(
    request: &Request,
    session: &Session,
    all: &[Settings],
    circumstances: Circumstances,
) -> Option<Outcome> {
    let is_plain = request.wrapper == Wrapper::Plain;
    let command = request.commands.first().filter(|_| is_plain)?;
    let reply = match command.words()[..] {
        // The only keys may be records of ONCE, whose expiry a full disk keeps out of the log.
        [b"RANDOMKEY"] if circumstances.may_lack_space => Reply::Value(None),
        // A follower adds a database only when it applies a key of that.
        [b"SELECT", number] => {
            let database = DatabaseIndex::parse(number).ok()?;
            let is_lacked = all.iter().any(|it| it.databases_count() <= database.0);
            is_lacked.then(|| error("ERR"))?
        }
        _ => return None,
    };
    Some(Outcome {
        reply: shown::of_reply(request, &reply),
        effects: Vec::new(),
        session: session.clone(),
    })
}

/// Runs a request, and a random one once for each of its choices.
fn with_all_choices(request: &Request, run: &mut impl FnMut(&Request) -> Run) -> Vec<Run> {
    let first = request
        .commands
        .first()
        .filter(|_| request.wrapper == Wrapper::Plain);
    let Some(command) = first else {
        return vec![run(request)];
    };
    let key = String::from_utf8_lossy(command.0.get(1).map_or(&[], Vec::as_slice));
    let mut run_line = |line: &str| {
        run(&Request::plain(Command::parse(
            &line.replacen(':', &key, 1),
        )))
    };
    if command.0.contains(&b"~".to_vec()) {
        let Reply::Number(length) = run_line("XLEN :").0 else {
            return vec![run(request)];
        };
        let lengths = length.min(2)..=length;
        return lengths
            .map(|it| run_line(&format!("XTRIM : MAXLEN {it}")))
            .collect();
    }
    let listed = CHOICES
        .iter()
        .find(|it| command.is(it.0))
        .map(|it| run_line(it.1));
    match listed {
        Some((Reply::Array(all), _, session)) if !all.is_empty() => {
            let choose = |choice: Reply| {
                let taken = command
                    .is("SPOP")
                    .then(|| run_line(&format!("SREM : {choice}")).1);
                (choice, taken.unwrap_or_default(), session.clone())
            };
            all.into_iter().map(choose).collect()
        }
        _ => vec![run(request)],
    }
}

/// For the commands that cannot be taken back. Their replies and effects depend on no key.
fn without_keys(original: &Keyspace) -> Keyspace {
    let mut copy = Keyspace::new(DATABASES_COUNT, Encodings::default(), 1);
    control::log_level(&mut copy, &mut Effects::default(), original.format_level());
    Field::all_of(original)
        .iter()
        .for_each(|it| it.load(&mut copy));
    copy
}

impl Trial<'_> {
    fn request(&mut self, request: &Request) -> Reply {
        match request.wrapper {
            _ if is_refused_by_once(request) => error("ERR"),
            Wrapper::Once(_) if !self.has_database() => error("ERR"),
            Wrapper::Plain | Wrapper::Once(_) | Wrapper::Silent => {
                self.caller.may_block = true;
                self.command(&request.commands[0])
            }
            Wrapper::Transaction if !request.has("EXEC") => {
                self.command(request.commands.last().expect("a transaction has its end"))
            }
            Wrapper::Transaction => self.transaction(request),
        }
    }

    fn transaction(&mut self, request: &Request) -> Reply {
        let is_atomic = request.has("ATOMIC; ASSERT");
        self.session.may_watch = false;
        let is_unwrappable = request.queued().any(|it| it.is(UNWRAPPABLE));
        if is_unwrappable && request.has("ONCE") {
            return error("EXECABORT");
        }
        if request.has("ONCE") && !self.has_database() {
            return error("ERR");
        }
        if let Some(Command(end, _)) = request.commands.last()
            && let [_, condition, key] = &end[..]
            && self.engine(&[b"EXISTS", key]) != Reply::Number((condition == b"XX").into())
        {
            return Reply::Value(None);
        }
        if is_unwrappable && is_atomic {
            return error("ROLLEDBACK");
        }
        self.is_atomic = is_atomic;
        let replies = Vec::from_iter(request.queued().map(|it| self.command(it)));
        if is_atomic && replies.iter().any(|it| !it.code().is_empty()) {
            self.effects = Effects::default();
            return error("ROLLEDBACK");
        }
        Reply::Array(replies)
    }

    /// Whether every member has the selected database, so that ONCE can store a record there.
    fn has_database(&self) -> bool {
        self.session.database < self.keyspace.usable_databases_count()
    }

    /// A script speaks RESP2, and its SELECT ends with it.
    fn script(&mut self, script: &Script) -> Reply {
        let version = match self.version_of(script) {
            Ok(version) => version,
            Err(code) => return error(code),
        };
        let outside = (self.session.clone(), self.caller, self.is_atomic);
        (
            self.session.has_resp3,
            self.caller.in_script,
            self.caller.may_block,
        ) = (false, true, false);
        let is_atomic = script.calls.iter().any(|it| it.is("ATOMIC"));
        self.is_atomic |= is_atomic;
        let mark = self.effects.mark();
        self.keyspace.open_undo_log();
        let replies = script.calls.iter().map(|it| match self.call(it) {
            error @ Reply::Error(_) if script.throws => Err(error),
            reply => Ok(reply),
        });
        let result: Result<_, _> = [Ok(Reply::Number(version))]
            .into_iter()
            .chain(replies)
            .collect();
        if is_atomic && result.is_err() {
            self.effects.truncate(mark);
            drop(self.keyspace.undo());
        } else {
            self.keyspace.close_undo_log();
        }
        (self.session, self.caller, self.is_atomic) = outside;
        result.map_or_else(|error| error, Reply::Array)
    }

    /// Fails with the code of the error for a script that is missing.
    fn version_of(&self, script: &Script) -> Result<i64, &'static str> {
        let scripts = &self.keyspace.scripts;
        match script.source {
            Source::Text => Ok(0),
            Source::Loaded => scripts
                .script(&request::sha(script.access))
                .map(|_| 0)
                .ok_or("NOSCRIPT"),
            Source::Library => scripts
                .library(b"any")
                .and_then(|it| request::version_of(&it.code))
                .ok_or("ERR"),
        }
    }

    /// A command of a script.
    fn call(&mut self, command: &Command) -> Reply {
        let is_seven = !self.keyspace.compatibility().is_eight();
        let is_refused = command.is(UNSCRIPTABLE)
            || is_seven && has_flag(self.table, command, Flags::NO_SCRIPT)
            || self.is_atomic && command.is(UNWRAPPABLE) && !command.is("SELECT");
        match is_refused {
            true => error("ERR"),
            false => self.command(command),
        }
    }

    fn command(&mut self, command: &Command) -> Reply {
        if let Some(script) = &command.1 {
            return self.script(script);
        }
        let session = &mut self.session;
        match command.words()[..] {
            [b"SELECT", number] => match self.keyspace.database_named(number) {
                Ok(database) => session.database = database.0,
                Err(_) => return error("ERR"),
            },
            [b"HELLO", ref version @ ..] => {
                session.has_resp3 = version.first().map_or(session.has_resp3, |it| it == b"3");
                let version = Reply::Number(2 + i64::from(session.has_resp3));
                return Reply::Array(vec![value(b"proto"), version]);
            }
            [b"RESET"] => {
                *session = Session::default();
                return Reply::Status("RESET".to_owned());
            }
            [b"CLIENT", b"SETNAME", name] => session.name = Some(name.to_vec()),
            [b"CLIENT", b"GETNAME"] => return Reply::Value(session.name.clone()),
            [b"WATCH", _] => session.may_watch = true,
            [b"UNWATCH" | b"DISCARD"] => session.may_watch = false,
            [
                b"CLIENT" | b"READONLY" | b"READWRITE" | b"ATOMIC" | b"ONCE",
                ..,
            ] => {}
            [b"PING"] => return Reply::Status("PONG".to_owned()),
            [b"ECHO", text] => return value(text),
            [b"ASSERT", key, b"EXISTS", b"EQ", b"1"] => {
                if self.engine(&[b"EXISTS", key]) != Reply::Number(1) {
                    return error("ASSERT");
                }
            }
            [b"MEMORY", b"USAGE", key] => return self.engine(&[b"OBJECT", b"REFCOUNT", key]),
            [b"SCRIPT" | b"FUNCTION", ..] => return self.code(&command.words()),
            ref words => return self.engine(words),
        }
        ok()
    }

    /// SCRIPT and FUNCTION, of which the engine has only the effects.
    fn code(&mut self, words: &[&[u8]]) -> Reply {
        let scripts = &self.keyspace.scripts;
        let library = scripts.library(b"any").map(|it| value(&it.code));
        let script = |sha| scripts.script(&ScriptSha::read(sha)?).map(|it| value(it));
        let (effect, reply) = match *words {
            [b"SCRIPT", b"EXISTS", sha] => {
                return Reply::Array(vec![Reply::Number(script(sha).is_some().into())]);
            }
            [b"SCRIPT", b"SHOW", sha] => return script(sha).unwrap_or_else(|| error("NOSCRIPT")),
            [b"SCRIPT", b"LOAD", body] => (words, value(ScriptSha::of(body).as_str().as_bytes())),
            [b"FUNCTION", b"LIST", _] => {
                let all = library.map(|it| Reply::Array(vec![value(b"library_code"), it]));
                return Reply::Array(Vec::from_iter(all));
            }
            [b"FUNCTION", b"DUMP"] => {
                return value(&dump_functions(
                    scripts.libraries().map(|it| &*it.code),
                    Compression::None,
                ));
            }
            [b"FUNCTION", b"LOAD" | b"RESTORE", _] if library.is_some() => return error("ERR"),
            [b"FUNCTION", b"DELETE", _] if library.is_none() => return error("ERR"),
            [b"FUNCTION", b"LOAD", .., code] => (
                &[b"FUNCTION", &b"LOAD"[..], b"REPLACE", code][..],
                value(b"any"),
            ),
            [b"FUNCTION", b"RESTORE", payload, ..] => {
                let code = restore_functions(payload)
                    .expect("the grammar has made it")
                    .concat();
                self.engine_in(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &code]);
                return ok();
            }
            _ => (words, ok()),
        };
        self.engine_in(0, effect);
        reply
    }

    fn engine(&mut self, words: &[&[u8]]) -> Reply {
        self.engine_in(self.session.database, words)
    }

    /// A blocked command gets the reply of its timeout.
    fn engine_in(&mut self, database: u32, words: &[&[u8]]) -> Reply {
        let (handler, skip) = self
            .table
            .find(words)
            .expect("the engine has all other commands");
        let mut reply = holdfast_resp::Reply::new(match self.session.has_resp3 {
            true => Protocol::Resp3,
            false => Protocol::Resp2,
        });
        let (keyspace, effects) = (&mut *self.keyspace, &mut self.effects);
        let database = DatabaseIndex(database);
        Engine { keyspace, effects }.execute(
            handler,
            words,
            skip,
            database,
            self.caller,
            &mut reply,
        );
        let reply = Reply::take(&mut reply.joined().into()).expect("the engine speaks RESP");
        reply.unwrap_or(Reply::Value(None))
    }
}

fn has_flag(table: &CommandTable, command: &Command, flag: Flags) -> bool {
    table
        .command(&command.0[0])
        .is_some_and(|it| it.spec.flags.has(flag))
}

fn ok() -> Reply {
    Reply::Status("OK".to_owned())
}

fn error(code: &str) -> Reply {
    Reply::Error(code.to_owned())
}

fn value(bytes: &[u8]) -> Reply {
    Reply::Value(Some(bytes.to_vec()))
}
