//! Gives a logged command the meaning that it had on the server that logged it. Imports, REPLICAOF
//! and the doctor pass every command through [`Origin::translate`]. The result consists of ordinary
//! commands, so the Raft log does not depend on the origin.
//!
//! | file | job |
//! |---|---|
//! | `execute` | runs a logged command |
//! | `module` | the versions of the JSON modules, and how they differ |
//! | `json` | finds the meaning on which all possible versions agree |
//! | `edits` | what one version does to a document |
//! | `lenient` | other logged commands that would fail here |
//! | `search` | the commands of the search modules |

mod edits;
mod execute;
mod json;
mod lenient;
mod module;
mod search;

pub use execute::is_script_call;
pub use module::JsonModule;
pub use search::IndexChange;

use crate::keyspace::{DatabaseIndex, Entry, Keyspace};
use crate::newer::{self, Omitted, Translation};
use crate::options::Compatibility;
use module::Server;

const SAMPLE_TIME: Omitted = Omitted::Detail("the time of a sample, which the source did not log");
/// The last release series of Redis that can log a script in place of its effects.
const LAST_TO_LOG_SCRIPTS: Server = Server::Redis(60200);

/// What is known about the server that logged some commands. By default, nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    server: Server,
    json: Option<JsonModule>,
}

/// Why a command cannot be replayed with its original meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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

    /// The version of the server, if it is Redis: 70402 is 7.4.2.
    #[must_use]
    pub const fn redis_version(self) -> Option<u32> {
        match self.server {
            Server::Redis(version) => Some(version),
            _ => None,
        }
    }

    /// The mode in which scripts pass numbers as this server's did. Holdfast records mode 8 itself.
    #[must_use]
    pub const fn compatibility(self) -> Option<Compatibility> {
        match self.server {
            Server::Unknown => None,
            Server::Redis(70200..) | Server::Valkey => Some(Compatibility::Eight),
            Server::Redis(_) | Server::Holdfast => Some(Compatibility::Seven),
        }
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
        let may_differ = name.contains(&b'.') || name.eq_ignore_ascii_case(b"lrem");
        if self.server == Server::Holdfast || !may_differ {
            return Ok(newer::translate(keyspace, database, words));
        }
        let name = name.to_ascii_lowercase();
        let (commands, omitted) = if let Some(verb) = name.strip_prefix(b"json.") {
            let modules = self.json_modules(keyspace);
            let Some(lines) = json::translate(keyspace, database, &modules, verb, words)? else {
                return Ok(None);
            };
            (lines, None)
        } else if let Some(verb) = search::verb(&name) {
            (Vec::new(), Some(search::omitted(verb, words)?))
        } else if let Some((line, omitted)) = adapted(keyspace, database, &name, words) {
            (vec![line], omitted)
        } else {
            return Ok(newer::translate(keyspace, database, words));
        };
        let commands = commands.into_iter().map(|it| (database, it)).collect();
        Ok(Some(Translation { commands, omitted }))
    }

    /// Whether a command that a logged script calls does here what it did at the source. It cannot
    /// be translated, because the script may depend on its reply.
    #[must_use]
    pub fn agrees_in_script(
        mut self,
        keyspace: &Keyspace,
        database: DatabaseIndex,
        words: &[&[u8]],
    ) -> bool {
        if self.server == Server::Unknown {
            self.server = LAST_TO_LOG_SCRIPTS;
        }
        let name = words
            .first()
            .copied()
            .unwrap_or_default()
            .to_ascii_lowercase();
        name.strip_prefix(b"json.").is_none_or(|verb| {
            json::agrees(
                keyspace,
                database,
                &self.json_modules(keyspace),
                verb,
                words,
            )
        })
    }

    /// What a logged command of RediSearch does, if it changes only a definition.
    #[must_use]
    pub fn index_change(self, words: &[&[u8]]) -> Option<IndexChange> {
        let name = words
            .first()
            .filter(|name| name.contains(&b'.'))?
            .to_ascii_lowercase();
        match (self.server, search::verb(&name)?) {
            // The same arguments may mean something else to valkey-search.
            (Server::Holdfast, _) | (Server::Valkey, b"create") => None,
            (_, verb) => search::change(verb, words),
        }
    }

    fn json_modules(self, keyspace: &Keyspace) -> Vec<JsonModule> {
        let known = self.json.or(keyspace.options.source_json);
        known.map_or_else(|| self.server.json_modules(), |it| vec![it])
    }
}

/// Whether the first argument of a command names a search index, alias or dictionary, not a key.
#[must_use]
pub fn is_search_command(name: &[u8]) -> bool {
    search::verb(&name.to_ascii_lowercase()).is_some_and(|verb| !verb.starts_with(b"sug"))
}

/// The replacement for a command with this lower-case name, and what it leaves out.
fn adapted(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    name: &[u8],
    words: &[&[u8]],
) -> Option<(Line, Option<Omitted>)> {
    let key = keyspace.key(words.get(1)?);
    let value = keyspace.stored(database, key).map(Entry::value);
    let mut times = words.iter().skip(2).step_by(3);
    Some(match name {
        b"lrem" => (lenient::lrem(words)?, None),
        b"bf.add" => (lenient::bloom_add(value, words)?, None),
        b"ts.add" if *times.next()? == b"*" => (owned(words), Some(SAMPLE_TIME)),
        b"ts.madd" if times.any(|time| *time == b"*") => (owned(words), Some(SAMPLE_TIME)),
        b"ts.incrby" | b"ts.decrby" => (
            lenient::increment(value, keyspace.now().wall_ms(), words)?,
            Some(SAMPLE_TIME),
        ),
        _ => return None,
    })
}

/// A command's name and arguments.
type Line = Vec<Vec<u8>>;

fn owned(words: &[&[u8]]) -> Line {
    words.iter().map(|word| word.to_vec()).collect()
}
