//! Applies RediSearch's commands to this node's indexes (`holdfast-import-search-indexes`).
//!
//! An index here has exactly the source's definition, or does not exist: one that stops fitting is
//! dropped. An index that the source has not defined is never changed.

use std::collections::{HashMap, HashSet};

use holdfast_engine::commands::CommandTable;
use holdfast_engine::error::CommandError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::origin::{IndexChange, Origin};
use holdfast_engine::search::{DATABASE, Definition};
use holdfast_engine::{Engine, Keyspace};

use super::SYNONYMS;
use crate::migration::import::modules::Omissions;
use crate::migration::import::{ImportError, commands};

/// Which indexes follow the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexMirror {
    names: HashSet<Vec<u8>>,
    /// The source's aliases are not imported, but its commands may name an index by one.
    aliases: HashMap<Vec<u8>, Vec<u8>>,
}

impl IndexMirror {
    /// Applies a command if it is an [`IndexChange`], and returns whether it is one.
    pub(in crate::migration::import) fn apply(
        &mut self,
        engine: &mut Engine<'_>,
        table: &CommandTable,
        origin: Origin,
        database: DatabaseIndex,
        command: &[&[u8]],
        omissions: &mut Omissions,
    ) -> Result<bool, ImportError> {
        let (Some(change), &[_, given, ref rest @ ..]) = (origin.index_change(command), command)
        else {
            return Ok(false);
        };
        if matches!(change, IndexChange::Create | IndexChange::DropAlias) {
            self.aliases.remove(given);
        }
        let name = self
            .aliases
            .get(given)
            .map_or(given, Vec::as_slice)
            .to_vec();
        let current = self.definition(engine.keyspace, &name);
        let wanted = match (change, &current) {
            (IndexChange::Create, _) if database != DATABASE => {
                Some(Err("it is not in database 0".to_owned()))
            }
            (IndexChange::Create, _) => Some(faithful(Definition::parse(&command[1..]))),
            (IndexChange::Alter, Some(current)) => Some(faithful(current.altered(rest))),
            (IndexChange::AddSynonyms, Some(_)) => Some(Err(SYNONYMS.to_owned())),
            (IndexChange::Drop, _) => None,
            (IndexChange::SetAlias, _) => {
                self.aliases.insert(given.to_vec(), rest.concat());
                omissions.note_search("alias", given, "aliases are not supported");
                return Ok(true);
            }
            _ => return Ok(true),
        };
        self.names.remove(&name);
        if current.is_some() {
            commands::execute(engine, table, DATABASE, &[b"FT.DROPINDEX", &name])?;
        }
        match wanted.map(|definition| create(engine, table, &definition?)) {
            None => self.aliases.retain(|_, index| *index != name),
            Some(Err(reason)) => omissions.note_search("index", &name, &reason),
            Some(Ok(())) => {
                self.names.insert(name);
            }
        }
        Ok(true)
    }

    fn definition(&self, keyspace: &Keyspace, name: &[u8]) -> Option<Definition> {
        let found = keyspace.index_definitions().find(|it| it.name() == name);
        found.filter(|_| self.names.contains(name)).cloned()
    }
}

/// The definition, if it means here what it does at the source.
fn faithful(parsed: Result<Definition, CommandError>) -> Result<Definition, String> {
    let definition = parsed.map_err(|error| error.to_string())?;
    match definition.may_select_several_vectors() {
        true => Err("several vectors in one field are not supported".to_owned()),
        false => Ok(definition),
    }
}

fn create(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    definition: &Definition,
) -> Result<(), String> {
    super::create(engine, table, definition).map_err(|error| match error {
        ImportError::Failed { source, .. } => source.to_string(),
        error => error.to_string(),
    })
}
