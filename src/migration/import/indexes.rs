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

use super::source::Item;
use super::{ImportError, commands};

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

/// Creates an index, unless an equal one exists.
pub(super) fn create(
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
