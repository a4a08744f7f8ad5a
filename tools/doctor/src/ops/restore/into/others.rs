//! `Others`: what a flush removes apart from the keys that a restore writes. Search indexes come
//! back. Change streams cannot, because only the server writes to them, and are named.

use std::collections::BTreeMap;

use holdfast_engine::search::{DATABASE, Definition};

use super::restorer::Restorer;
use crate::base::error::DoctorError;
use crate::base::report::printable;
use crate::ops::live::keys;
use crate::ops::live::nodes::{ENTRY_NODE, code_of};
use crate::ops::restore::target::Rebuilt;
use crate::ops::selection::Selection;

#[derive(Default)]
pub(crate) struct Others {
    indexes: Vec<Definition>,
    /// Each change stream by its database and key, with the groups that had not finished it.
    /// Those are known only for a selected stream.
    streams: BTreeMap<(u64, Vec<u8>), Vec<String>>,
}

impl Others {
    /// `removed` selects keys of the flushed databases.
    pub(crate) fn before_flush(
        state: &mut Rebuilt<'_>,
        removed: &Selection,
    ) -> Result<Self, DoctorError> {
        let mut others = Self::default();
        state.for_each_part(&mut |part, is_first| {
            let keyspace = part.keyspace();
            if is_first && removed.wants_database(DATABASE.0.into()) {
                others.indexes = keyspace.index_definitions().cloned().collect();
            }
            for (database, name) in keyspace.change_rules.streams() {
                if removed.wants_database(database.0.into()) {
                    let groups = others
                        .streams
                        .entry((database.0.into(), name.to_vec()))
                        .or_default();
                    if removed.wants_name(name) {
                        groups.extend(part.unfinished_groups(database.0.into(), name));
                    }
                }
            }
            Ok(())
        })?;
        Ok(others)
    }

    /// Runs before the keys are written, so that the memory of the indexes is checked with theirs.
    pub(crate) fn put(&self, restorer: &mut Restorer<'_>) {
        let plan = restorer.plan;
        let is_in_place = |database| plan.database_for(database) == Some(database);
        if !self.indexes.is_empty() && is_in_place(DATABASE.0.into()) {
            self.create_indexes(restorer);
        }
        for ((database, name), groups) in self.streams.iter().filter(|(id, _)| is_in_place(id.0)) {
            name_stream(restorer, *database, name, groups);
        }
    }

    fn create_indexes(
        &self,
        Restorer {
            plan, nodes, tally, ..
        }: &mut Restorer<'_>,
    ) {
        let mut call = |command: &[&[u8]]| nodes.list(ENTRY_NODE, DATABASE.0.into(), command);
        let listed = call(&[b"FT._LIST"]);
        for index in &self.indexes {
            let (name, command) = (printable(index.name()), index.to_command());
            let created = match &listed {
                Ok(names) if names.iter().any(|it| it == index.name()) => continue,
                _ if plan.is_dry_run => Ok(Vec::new()),
                _ => call(&command.iter().map(Vec::as_slice).collect::<Vec<_>>()),
            };
            match created {
                Ok(_) => tally.indexes.push(name),
                // FT._LIST needs more permissions than FT.CREATE.
                Err(error) if error.ends_with("Index already exists") => {}
                Err(error) if listed.is_err() && code_of(&error) == "NOPERM" => {
                    tally.not_done.push(format!(
 "cannot check or recreate the search index {name}, so it may still be gone: {error}"
                    ));
                }
                Err(error) => tally
                    .missing
                    .push(format!("the search index {name} is still gone: {error}")),
            }
        }
    }
}

fn name_stream(restorer: &mut Restorer<'_>, database: u64, name: &[u8], groups: &[String]) {
    let replies = keys::ask(&mut restorer.nodes, database, b"EXISTS", &[name]);
    // Without its rule on the server, it is an ordinary key.
    if replies.is_ok_and(|replies| replies == [Ok(b"0".to_vec())]) {
        return;
    }
    let gone = format!(
        "the old entries and groups of the change stream {} (db {database}) are still gone, and only --output restores them",
        printable(name)
    );
    restorer.tally.lost_groups += groups.len() as u64;
    restorer.tally.warnings.push(match groups {
        [] => gone,
        _ => format!(
            "{gone}; these groups have LOST unread or pending changes: {}",
            groups.join(", ")
        ),
    });
}
