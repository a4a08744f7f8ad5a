//! Creates the search indexes that a source defines. A definition of Holdfast travels among the
//! items as a command of its own, so that it is never taken for another server's FT.CREATE.
//!
//! - `saved`: turns RediSearch's RDB data into its commands.
//! - `mirror`: applies RediSearch's commands.

pub(super) mod mirror;
pub(super) mod saved;

use holdfast_engine::Engine;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::control::INDEX;
use holdfast_engine::search::{DATABASE, Definition};

use super::modules::{ModulePolicy, Omissions};
use super::{ImportError, commands};
use crate::migration::import::item::Item;

const SYNONYMS: &str = "synonyms are not supported";

/// A command, or some of its arguments.
type Words = Vec<Vec<u8>>;

/// The item that creates an index.
pub(super) fn item(definition: &Definition) -> Item {
    Item::Command {
        database: DATABASE.0,
        arguments: vec![INDEX.to_vec(), definition.encode().to_vec()],
    }
}

/// The definition, if the command is that of an [`item`].
pub(super) fn definition_in(command: &[impl AsRef<[u8]>]) -> Option<Definition> {
    match command {
        [name, value] if name.as_ref() == INDEX => Definition::decode(value.as_ref()),
        _ => None,
    }
}

/// Whether the command is that of an [`item`], or the effect that a primary has logged for an index.
pub(super) fn is_own(command: &[&[u8]]) -> bool {
    command.first() == Some(&INDEX)
}

/// Applies such a command. An index that this node cannot hold counts as unsupported data.
pub(super) fn apply(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    command: &[&[u8]],
    policy: ModulePolicy,
    omissions: &mut Omissions,
) -> Result<(), ImportError> {
    let definition = match command {
        [_, b"DROP", name]
            if engine
                .keyspace
                .index_definitions()
                .any(|it| it.name() == *name) =>
        {
            return commands::execute(engine, table, DATABASE, &[b"FT.DROPINDEX", name]);
        }
        [_, b"DROP", _] => return Ok(()),
        [_, b"CREATE", words @ ..] => Definition::parse(words).ok(),
        _ => definition_in(command),
    };
    let definition = definition.ok_or_else(|| ImportError::unknown(command))?;
    create(engine, table, &definition).or_else(|error| {
        let what = format!("a search index ({error})");
        omissions.note_keyless(policy, &what).map_err(|_| error)
    })
}

/// Creates an index, unless an equal one exists.
fn create(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    definition: &Definition,
) -> Result<(), ImportError> {
    if engine
        .keyspace
        .index_definitions()
        .any(|it| it == definition)
    {
        return Ok(());
    }
    let command = definition.to_command();
    let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    commands::execute(engine, table, DATABASE, &words)
}
