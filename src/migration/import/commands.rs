//! Runs the commands of an import on a keyspace: the node's own, or that of a dry run.

use std::sync::{Arc, OnceLock};

use holdfast_engine::commands::CommandTable;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::newer::{Omitted, Translation};
use holdfast_engine::origin::{Origin, is_search_command};
use holdfast_engine::{Caller, CommandError, Engine, Keyspace};
use holdfast_lua::Limits;
use holdfast_resp::{Protocol, Reply};

use super::indexes::{self, mirror::IndexMirror};
use super::libraries::LibraryCheck;
use super::modules::{ModulePolicy, Omissions, Unsupported};
use super::source::Settings;
use super::{ImportError, volumes};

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
        volumes::check_command(command)?;
        if indexes::definition_in(command).is_some() {
            return indexes::apply(engine, table, command, self.policy, &mut self.omissions);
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

/// Runs a command that needs no translation.
pub(super) fn execute(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), ImportError> {
    let unknown = || ImportError::unknown(command);
    // No server logs these, and a file must not change who may log in.
    let found = command.first().and_then(|name| table.command(name));
    if found.is_some_and(|it| it.spec.name == "acl" || it.spec.name.starts_with("holdfast")) {
        return Err(unknown());
    }
    let mut result = Ok(());
    if let Some(found) = found {
        let second = command.get(1).copied().unwrap_or_default();
        let mut specs = found.subcommands.iter().map(|subcommand| &subcommand.spec);
        let spec = specs.find(|spec| second.eq_ignore_ascii_case(spec.name.as_bytes()));
        let (spec, rules) = (spec.unwrap_or(&found.spec), &engine.keyspace.change_rules);
        if rules.is_shadowed(database, spec, command) {
            return Ok(());
        }
        result = rules.check_command(database, spec, command);
    }
    if result.is_ok() {
        let reply = &mut Reply::new(Protocol::Resp2);
        result = engine
            .execute_logged(table, command, database, Caller::default(), reply)
            .ok_or_else(unknown)?;
    }
    match result {
        Ok(()) => Ok(()),
        Err(source) => {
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
