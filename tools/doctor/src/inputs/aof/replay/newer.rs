//! Executes the commands of other servers, through the engine's translation.

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::newer::{Omitted, Translation};
use holdfast_engine::origin::{Doubt, JsonModule, Origin};

use super::{Ran, Replay};
use crate::base::error::DoctorError;
use crate::inputs::aof::skipped::Fate;

/// The doctor's form of the server option `holdfast-import-json-module`.
const JSON_MODULE_VARIABLE: &str = "HOLDFAST_IMPORT_JSON_MODULE";

/// Reads the user's setting for the server that wrote the append-only files.
pub(in crate::inputs::aof) fn configured_origin() -> Result<Origin, DoctorError> {
    let text = std::env::var_os(JSON_MODULE_VARIABLE).filter(|text| !text.is_empty());
    let module = text.map_or(Ok(None), |text| JsonModule::parse(&text.to_string_lossy()));
    let module = module.map_err(|what| DoctorError::NothingDone {
        path: JSON_MODULE_VARIABLE.into(),
        what: what.to_owned(),
    })?;
    Ok(Origin::default().or_json(module))
}

impl Replay {
    /// Executes a command or its translation, and counts what that leaves out.
    pub(super) fn run_translated(&mut self, words: &[&[u8]]) -> Ran {
        let database = DatabaseIndex(self.database);
        let translation = match self.origin.translate(&self.keyspace, database, words) {
            Ok(translation) => translation,
            Err(doubt @ Doubt::UnknownVersion) => {
                return Ran::Failed(format!("{doubt}; set {JSON_MODULE_VARIABLE}"));
            }
            Err(doubt) => return Ran::Failed(doubt.to_string()),
        };
        let Some(Translation { commands, omitted }) = translation else {
            return self.run(words);
        };
        let name = words.first().copied().unwrap_or_default();
        let ran = match omitted {
            // Skip the translation: a payload that the engine rejects is stored outside the engine.
            _ if name.eq_ignore_ascii_case(b"restore") => self.run(words),
            Some(Omitted::Data(_)) if commands.is_empty() => Ran::NotExecuted,
            _ => self.run_all(commands),
        };
        if let (Ran::Done, Some(Omitted::Data(what) | Omitted::Detail(what))) = (&ran, omitted) {
            self.skip(name, Fate::Reduced(what.to_owned()), 1);
        }
        ran
    }

    fn run_all(&mut self, commands: Vec<(DatabaseIndex, Vec<Vec<u8>>)>) -> Ran {
        let selected = self.database;
        let mut results = commands.into_iter().map(|(database, command)| {
            self.database = database.0;
            self.run(&command.iter().map(Vec::as_slice).collect::<Vec<_>>())
        });
        let failure = results.find(|ran| *ran != Ran::Done);
        self.database = selected;
        failure.unwrap_or(Ran::Done)
    }
}
