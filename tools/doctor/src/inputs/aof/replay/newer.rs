//! Executes the commands and options of newer servers, through the engine's translation.

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::newer::{Omitted, Translation, translate};

use super::{Ran, Replay};
use crate::inputs::aof::skipped::Fate;

impl Replay {
    /// Executes a command or its translation, and counts what that leaves out.
    pub(super) fn run_translated(&mut self, words: &[&[u8]]) -> Ran {
        let translation = translate(&self.keyspace, DatabaseIndex(self.database), words);
        let Some(Translation { commands, omitted }) = translation else {
            return self.run(words);
        };
        let name = words.first().copied().unwrap_or_default();
        let ran = match omitted {
            // A payload that the engine refuses is kept beside it.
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
