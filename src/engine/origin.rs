//! Gives a logged command the meaning that it had on the server that logged it. Imports, REPLICAOF
//! and the doctor pass every command through [`Origin::translate`]. The result consists of ordinary
//! commands, so the Raft log does not depend on the origin.
//!
//! | file | job |
//! |---|---|
//! | `module` | the versions of the JSON modules, and how they differ |
//! | `json` | finds the meaning on which all possible versions agree |
//! | `edits` | what one version does to a document |
//! | `search` | the commands of the search modules |

mod edits;
mod json;
mod module;
mod search;

pub use module::JsonModule;

use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::level::FormatLevel;
use crate::newer::{self, Omitted, Translation};
use module::Server;

/// What is known about the server that logged some commands. By default, nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    server: Server,
    json: Option<JsonModule>,
}

/// Why a command cannot be replayed with its original meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Doubt {
    /// The versions that the source may have disagree.
    #[error("its result depends on the version of the source's JSON module, which is unknown")]
    UnknownVersion,
    /// The source's behaviour in this case is not implemented.
    #[error("the source's result cannot be reproduced for {0}")]
    Unreproducible(&'static str),
}

impl Origin {
    /// Holdfast itself.
    pub const NATIVE: Self = Self {
        server: Server::Holdfast,
        json: None,
    };

    /// Takes what an auxiliary field of RDB data says about its writer.
    pub fn note_field(&mut self, name: &[u8], value: &[u8]) {
        self.server = match (name, self.server) {
            (b"hf-log-id", _) => Server::Holdfast,
            (b"valkey-ver", _) => Server::Valkey,
            (b"redis-ver", Server::Unknown) => Server::redis(value),
            (_, known) => known,
        };
    }

    /// Adds the exact version of the JSON module, unless one is known already.
    #[must_use]
    pub fn or_json(mut self, module: Option<JsonModule>) -> Self {
        self.json = self.json.or(module);
        self
    }

    /// Translates a logged command for the present state of `keyspace`. `None` if it is to be
    /// executed as it is.
    ///
    /// # Errors
    /// Executing it could give other data than the source has.
    pub fn translate(
        self,
        keyspace: &Keyspace,
        database: DatabaseIndex,
        words: &[&[u8]],
    ) -> Result<Option<Translation>, Doubt> {
        let name = words.first().copied().unwrap_or_default();
        if self.server == Server::Holdfast || !name.contains(&b'.') {
            return Ok(newer::translate(keyspace, database, words));
        }
        let name = name.to_ascii_lowercase();
        let (commands, omitted) = if let Some(verb) = name.strip_prefix(b"json.")
            && keyspace.format_level() >= FormatLevel::THREE
        {
            let known = self.json.or(keyspace.options.source_json);
            let modules = known.map_or_else(|| self.server.json_modules(), |it| vec![it]);
            let Some(lines) = json::translate(keyspace, database, &modules, verb, words)? else {
                return Ok(None);
            };
            (lines, None)
        } else if let Some(verb) = search::verb(&name) {
            (Vec::new(), Some(search::omitted(verb, words)?))
        } else if lacks_timestamp(&name, words) {
            let what = "the time of a sample, which the source did not log";
            (vec![owned(words)], Some(Omitted::Detail(what)))
        } else {
            return Ok(newer::translate(keyspace, database, words));
        };
        let commands = commands.into_iter().map(|it| (database, it)).collect();
        Ok(Some(Translation { commands, omitted }))
    }
}

/// Whether the first argument of a command names a search index, alias or dictionary, not a key.
#[must_use]
pub fn is_search_command(name: &[u8]) -> bool {
    search::verb(&name.to_ascii_lowercase()).is_some_and(|verb| !verb.starts_with(b"sug"))
}

/// RedisTimeSeries logs some commands without the time that it chose.
fn lacks_timestamp(name: &[u8], words: &[&[u8]]) -> bool {
    let mut rest = words.iter().skip(2);
    match name {
        b"ts.add" => rest.next().is_some_and(|time| *time == b"*"),
        b"ts.madd" => rest.step_by(3).any(|time| *time == b"*"),
        b"ts.incrby" | b"ts.decrby" => rest
            .skip_while(|word| !word.eq_ignore_ascii_case(b"timestamp"))
            .nth(1)
            .is_none_or(|time| *time == b"*"),
        _ => false,
    }
}

/// A command's name and arguments.
type Line = Vec<Vec<u8>>;

fn owned(words: &[&[u8]]) -> Line {
    words.iter().map(|word| word.to_vec()).collect()
}
