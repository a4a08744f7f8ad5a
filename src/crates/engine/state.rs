//! Replicated state other than keys. `kinds` declares each kind once. Replay, snapshots, imports,
//! exports, shards and the doctor read that table, and keep no list of their own.
//!
//! A [`Field`] is state as a snapshot stores it. An [`Entry`] is one named thing in a field, such as
//! a user, in the form in which it may leave its Raft group.

mod entries;
mod kinds;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::sync::Arc;

use holdfast_formats::rdb::{RdbWriter, Record};

pub use entries::{Added, Entries, Entry};
pub use kinds::Kind;

use crate::keyspace::Keyspace;

/// A way for state to reach another Raft group or server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// `--import`, and the RDB files that the doctor writes.
    Recovery,
    /// HOLDFAST IMPORT into an empty keyspace.
    Import,
    /// HOLDFAST IMPORT with FLUSH or REPLACE.
    ImportOverData,
    /// SHARD IMPORT into empty shards.
    ShardImport,
    /// SHARD IMPORT with FLUSH or REPLACE.
    ShardImportOverData,
    /// SHARD ADD.
    ShardAdd,
    /// REPLICAOF, from one Holdfast to another.
    Replica,
    /// An export to Redis or Valkey.
    Export,
}

/// Everything about a kind of state.
struct Declaration {
    kind: Kind,
    /// Its name in reports.
    name: &'static str,
    /// Its auxiliary field in RDB files.
    field: &'static str,
    /// The values of that field.
    encode: fn(&Keyspace) -> Vec<Arc<[u8]>>,
    /// Parses one of them. The update adds it to a keyspace.
    decode: for<'a> fn(&'a [u8]) -> Option<Update<'a>>,
    /// The control effect that changes it, unless commands or another kind's effect do.
    effect: Option<(&'static [u8], ParseEffect)>,
    /// `None` if it describes the group's own log, and so means nothing elsewhere.
    portable: Option<Portable>,
}

/// How a kind of state leaves its group.
struct Portable {
    /// The routes that carry it. The others name it as left behind.
    routes: &'static [Route],
    /// Its identity: splits the value of a field into entries.
    entries: fn(&[u8]) -> Option<Vec<Entry>>,
    /// Its merge rule: whether two values of one name mean the same. If not, the first wins.
    agree: fn(&[u8], &[u8]) -> bool,
    /// How the doctor reports its loss. `None` for configuration, without which data is complete.
    loss: Option<&'static str>,
}

/// A change that has been parsed, and so cannot fail.
pub(crate) type Update<'a> = Box<dyn FnOnce(&mut Keyspace) + 'a>;
/// Parses the arguments of a control effect.
type ParseEffect = for<'a> fn(&[&'a [u8]]) -> Option<Update<'a>>;

impl Kind {
    /// All kinds, in the order of their fields in a snapshot.
    pub fn all() -> impl Iterator<Item = Self> {
        kinds::ALL.iter().map(|it| it.kind)
    }

    /// The kind that an auxiliary field of this name holds.
    pub fn of_field(name: &[u8]) -> Option<Self> {
        Self::all().find(|kind| *kind != Self::Libraries && kind.field().as_bytes() == name)
    }

    /// The kind that a record of an RDB file holds, and its value.
    pub fn of_record(record: &Record) -> Option<(Self, &[u8])> {
        match record {
            Record::Aux { name, value } => Some((Self::of_field(name)?, value)),
            Record::Function(code) => Some((Self::Libraries, code)),
            _ => None,
        }
    }

    /// The kind that a control effect of this name changes.
    pub fn of_effect(name: &[u8]) -> Option<Self> {
        Self::all().find(|kind| kind.declaration().effect.is_some_and(|(it, _)| it == name))
    }

    /// Its name in reports, in the plural.
    pub fn name(self) -> &'static str {
        self.declaration().name
    }

    /// The name of its auxiliary field.
    pub fn field(self) -> &'static str {
        self.declaration().field
    }

    /// Whether a route carries it.
    pub fn takes(self, route: Route) -> bool {
        self.portable().is_some_and(|it| it.routes.contains(&route))
    }

    /// How the doctor reports its loss, if it is data.
    pub fn loss(self) -> Option<&'static str> {
        self.portable()?.loss
    }

    /// Whether a data set is incomplete without it.
    pub fn is_data(self) -> bool {
        self.loss().is_some()
    }

    /// What a keyspace has of it.
    pub fn fields(self, keyspace: &Keyspace) -> impl Iterator<Item = Field> + use<> {
        let values = (self.declaration().encode)(keyspace).into_iter();
        values.map(move |value| Field { kind: self, value })
    }

    /// Parses the arguments of its control effect.
    pub(crate) fn parse_effect<'a>(self, arguments: &[&'a [u8]]) -> Option<Update<'a>> {
        let (_, parse) = self.declaration().effect?;
        parse(arguments)
    }

    fn portable(self) -> Option<&'static Portable> {
        self.declaration().portable.as_ref()
    }

    fn declaration(self) -> &'static Declaration {
        &kinds::ALL[self as usize]
    }
}

/// A well-formed record of a snapshot that holds state. Clones share its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    kind: Kind,
    value: Arc<[u8]>,
}

impl Field {
    /// All state of a keyspace.
    pub fn all_of(keyspace: &Keyspace) -> Vec<Self> {
        Kind::all().flat_map(|kind| kind.fields(keyspace)).collect()
    }

    /// `None` if the value is malformed.
    pub fn parse(kind: Kind, value: &[u8]) -> Option<Self> {
        (kind.declaration().decode)(value).map(|_| Self {
            kind,
            value: value.into(),
        })
    }

    /// What it holds.
    pub const fn kind(&self) -> Kind {
        self.kind
    }

    /// Its stored form.
    pub fn value(&self) -> &[u8] {
        &self.value
    }

    /// Writes its record.
    ///
    /// # Errors
    /// The stream fails.
    pub fn write<W: Write>(&self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        match self.kind {
            Kind::Libraries => writer.function(&self.value),
            kind => writer.aux(kind.field().as_bytes(), &self.value),
        }
    }

    /// Adds it to a keyspace, without logging that.
    pub fn load(&self, keyspace: &mut Keyspace) {
        let update = (self.kind.declaration().decode)(&self.value);
        update.expect("a field is well-formed")(keyspace);
    }

    /// What of it may leave the group. The joined values of these entries form a field again.
    pub fn entries(&self) -> Vec<Entry> {
        let entries = self
            .kind
            .portable()
            .and_then(|it| (it.entries)(&self.value));
        entries.unwrap_or_default()
    }
}
