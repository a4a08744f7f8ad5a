//! Runs the commands of an import on a keyspace: the node's own, or that of a dry run.

use std::sync::{Arc, OnceLock};

use holdfast_engine::commands::CommandTable;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::newer::{Omitted, Translation};
use holdfast_engine::origin::{Origin, is_search_command};
use holdfast_engine::{Caller, CommandError, Engine, Keyspace};
use holdfast_lua::Limits;
use holdfast_resp::{Protocol, Reply};

use super::ImportError;
use super::indexes::{self, mirror::IndexMirror};
use super::libraries::LibraryCheck;
use super::modules::{ModulePolicy, Omissions, Unsupported};
use super::source::Settings;

/// How many words of a failed command its error shows.
const SHOWN_WORDS_MAX: usize = 12;

/// Runs the commands of append-only files.
pub(super) struct Replayer {
    policy: ModulePolicy,
    origin: Arc<OnceLock<Origin>>,
    libraries: LibraryCheck,
    pub(super) indexes: Option<IndexMirror>,
    pub(super) omissions: Omissions,
}

impl Replayer {
    pub(super) fn new(settings: &Settings, limits: Limits) -> Self {
        Self {
            policy: settings.modules,
            origin: Arc::clone(&settings.origin),
            libraries: LibraryCheck::new(limits),
            indexes: settings.imports_indexes.then(IndexMirror::default),
            omissions: Omissions::default(),
        }
    }

    /// What the RDB data has said about the source so far.
    pub(super) fn origin(&self) -> Origin {
        self.origin.get().copied().unwrap_or_default()
    }

    /// Runs a command as a server has logged it.
    pub(super) fn replay(
        &mut self,
        engine: &mut Engine<'_>,
        table: &CommandTable,
        database: DatabaseIndex,
        command: &[&[u8]],
    ) -> Result<(), ImportError> {
        if let Some(definition) = indexes::definition_in(command) {
            return indexes::create(engine, table, &definition).or_else(|error| {
                let what = format!("a search index ({error})");
                self.omissions
                    .note_keyless(self.policy, &what)
                    .map_err(|_| error)
            });
        }
        let origin = self.origin();
        if let Some(indexes) = &mut self.indexes
            && indexes.apply(
                engine,
                table,
                origin,
                database,
                command,
                &mut self.omissions,
            )?
        {
            return Ok(());
        }
        let translation = translated(
            origin,
            engine.keyspace,
            database,
            command,
            self.policy,
            &mut self.omissions,
        )?;
        let mut run = |database, command: &[&[u8]]| {
            self.libraries.check(engine.keyspace, command)?;
            execute(engine, table, database, command)
        };
        let Some(translation) = translation else {
            return run(database, command);
        };
        translation
            .commands
            .iter()
            .try_for_each(|(database, words)| {
                run(
                    *database,
                    &words.iter().map(Vec::as_slice).collect::<Vec<_>>(),
                )
            })
    }
}

/// The translation of another server's command, if it needs one.
///
/// # Errors
/// It writes data that this server cannot hold, and that is not to be skipped. Or its meaning at the
/// source is in doubt.
pub(super) fn translated(
    origin: Origin,
    keyspace: &Keyspace,
    database: DatabaseIndex,
    command: &[&[u8]],
    policy: ModulePolicy,
    omissions: &mut Omissions,
) -> Result<Option<Translation>, ImportError> {
    let translation = origin.translate(keyspace, database, command);
    let translation = translation.map_err(|doubt| ImportError::Unsupported {
        name: shown(&command[..command.len().min(3)]),
        source: Unsupported::command(doubt),
    })?;
    if let Some(omitted) = translation
        .as_ref()
        .and_then(|translation| translation.omitted)
    {
        let key = command.get(1).copied().unwrap_or_default();
        let noted = match omitted {
            Omitted::Data(what) if is_search_command(command[0]) => {
                omissions.note_keyless(policy, &format!("{what} \"{}\"", shown(&[key])))
            }
            _ => omissions.note(policy, key, omitted),
        };
        noted.map_err(|source| ImportError::Unsupported {
            name: shown(&command[..1]).to_uppercase(),
            source,
        })?;
    }
    Ok(translation)
}

/// Runs a command of the engine at the time at which it was logged.
pub(super) fn execute(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), ImportError> {
    let unknown = || ImportError::unknown(command);
    let (handler, skip) = table.find(command).ok_or_else(unknown)?;
    let found = table.command(command[0]).ok_or_else(unknown)?;
    // No server logs these, and a file must not change who may log in.
    if found.spec.name == "acl" || found.spec.name.starts_with("holdfast") {
        return Err(unknown());
    }
    let mut specs = found.subcommands.iter().map(|subcommand| &subcommand.spec);
    let spec = specs.find(|spec| command[1].eq_ignore_ascii_case(spec.name.as_bytes()));
    let spec = spec.unwrap_or(&found.spec);
    let rules = &engine.keyspace.change_rules;
    if rules.is_shadowed(database, spec, command) {
        return Ok(());
    }
    let error = if let Err(error) = rules.check_command(database, spec, command) {
        Some(error)
    } else if spec.arity.accepts(command.len()) {
        let now_ms = engine.keyspace.now_ms();
        let then_ms = logged_time_ms(engine.keyspace, database, command);
        engine.keyspace.go_back_to_ms(then_ms);
        let reply = &mut Reply::new(Protocol::Resp2);
        let outcome = engine.execute(handler, command, skip, database, Caller::default(), reply);
        engine.keyspace.set_now_ms(now_ms);
        outcome.error
    } else {
        Some(CommandError::WrongArity(spec.name.into()))
    };
    match error {
        None => Ok(()),
        Some(source) => {
            // The arguments show which option is unknown.
            let is_about_arguments = matches!(
                source,
                CommandError::Syntax | CommandError::WrongArity(_) | CommandError::InvalidStreamId
            );
            let count = if is_about_arguments {
                SHOWN_WORDS_MAX
            } else {
                2
            };
            Err(ImportError::Failed {
                name: shown(&command[..count.min(command.len())]),
                source,
            })
        }
    }
}

/// The beginning of each word, escaped.
pub(super) fn shown(words: &[&[u8]]) -> String {
    let words = words.iter().map(|word| {
        format!("{:.64}", String::from_utf8_lossy(word))
            .escape_debug()
            .to_string()
    });
    words.collect::<Vec<_>>().join(" ")
}

/// The time at which to run a logged command: as if no time had passed since, because a later command
/// may extend the TTL of a key that is overdue by now. Keys that stay overdue expire after the import.
pub(super) fn logged_time_ms(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> i64 {
    // A command that needs the current time gets the last moment at which its key existed.
    time_dependent_key(command).map_or(0, |key| {
        let stored = keyspace.stored(database, keyspace.key(key));
        let expires_at_ms = stored.and_then(Entry::expires_at_ms);
        expires_at_ms.map_or(keyspace.now_ms(), |expires_at_ms| {
            expires_at_ms.saturating_sub(1)
        })
    })
}

/// Whether a command depends on the current time, through a relative TTL or a generated id. Redis
/// logs absolute values instead, but early versions and other tools may not.
fn uses_current_time(command: &[&[u8]]) -> bool {
    let is = |argument: &[u8], names: &[&str]| {
        names
            .iter()
            .any(|name| argument.eq_ignore_ascii_case(name.as_bytes()))
    };
    let Some((name, rest)) = command.split_first() else {
        return false;
    };
    let by_name = [
        "expire", "pexpire", "setex", "psetex", "hexpire", "hpexpire",
    ];
    let by_option = ["set", "getex", "hsetex", "hgetex"];
    let has = |names: &[&str]| rest.iter().any(|argument| is(argument, names));
    is(name, &by_name)
        || is(name, &by_option) && has(&["ex", "px"])
        || is(name, &["restore"]) && !has(&["absttl"])
        || is(name, &["xadd", "ts.add", "ts.madd"]) && has(&["*"])
        || is(name, &["ts.incrby", "ts.decrby"]) && !has(&["timestamp"])
}

/// The key of a command that cannot run at time zero: it depends on the current time, or records a
/// consumer's delivery time, so that other consumers could claim the entry at once.
fn time_dependent_key<'a>(command: &[&'a [u8]]) -> Option<&'a [u8]> {
    match *command {
        [name, key, ..] if name.eq_ignore_ascii_case(b"xclaim") || uses_current_time(command) => {
            Some(key)
        }
        [name, _, key, ..] if name.eq_ignore_ascii_case(b"xgroup") => Some(key),
        _ => None,
    }
}
