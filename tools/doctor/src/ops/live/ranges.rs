//! Compares a large key with the server's, one range of elements at a time. DUMP would stall the
//! server, and copy the key there. The same details count as in [`super::keys::is_same`].

use holdfast_engine::value::ValueRef;
use holdfast_engine::values::stream::StreamValue;

use super::nodes::{Nodes, code_of};
use crate::base::clock::now_ms;
use crate::model::stored::{LargeKey, decode_payload};
use crate::model::{Stream, Value, entries};

/// Whether the server has this value and TTL. `None` if only DUMP can tell, as for a user who may
/// not run the reads.
pub(crate) fn is_same(nodes: &mut Nodes<'_>, database: u64, key: LargeKey<'_>) -> Option<bool> {
    let mut comparison = Comparison {
        nodes,
        database,
        key,
        list_offset: 0,
    };
    match comparison.run() {
        Ok(()) => Some(true),
        Err(Stop::Differs) => Some(false),
        Err(Stop::CannotTell) => None,
    }
}

enum Stop {
    Differs,
    CannotTell,
}

type Word = Vec<u8>;

struct Comparison<'c, 'n> {
    nodes: &'c mut Nodes<'n>,
    database: u64,
    key: LargeKey<'c>,
    list_offset: usize,
}

impl Comparison<'_, '_> {
    fn run(&mut self) -> Result<(), Stop> {
        let entry = self.key.entry;
        let length = match entry.value() {
            ValueRef::List(_) => "LLEN",
            ValueRef::Set(_) => "SCARD",
            ValueRef::SortedSet(_) => "ZCARD",
            ValueRef::Stream(_) => "XLEN",
            ValueRef::Hash(_) => "HLEN",
            _ => return Err(Stop::CannotTell),
        };
        let expired_count = entry.value().ttls().due_count(now_ms(), usize::MAX) as u64;
        same(
            self.read(length, [])?,
            [word(self.key.len() - expired_count)],
        )?;
        same(
            self.read("PEXPIRETIME", [])?,
            [word(entry.expires_at_ms().unwrap_or(-1))],
        )?;
        if let ValueRef::Stream(stream) = entry.value() {
            self.compare_groups(stream)?;
        }
        self.key
            .shared()
            .cut(&mut |piece| self.compare_piece(decode_payload(&piece)))
    }

    fn compare_piece(&mut self, piece: Value) -> Result<(), Stop> {
        match piece {
            Value::List(elements) => {
                let first = self.list_offset;
                self.list_offset += elements.len();
                same(
                    self.read("LRANGE", [first, self.list_offset - 1].map(word))?,
                    elements,
                )
            }
            Value::Set(mut members) => {
                members.retain(|it| is_unexpired(it.expires_at_ms));
                let (names, times): (Vec<_>, Vec<_>) = members
                    .into_iter()
                    .map(|it| (it.name, it.expires_at_ms))
                    .unzip();
                if names.is_empty() {
                    return Ok(());
                }
                match self.compare_times(["SPEXPIRETIME", "MEMBERS"], &names, &times) {
                    // Servers before Redis 8.12 have no TTLs on members.
                    Err(Stop::CannotTell) if times.iter().all(Option::is_none) => {
                        same(self.read("SMISMEMBER", names)?, vec![word(1); times.len()])
                    }
                    compared => compared,
                }
            }
            Value::Zset(members) => {
                let found = self.read("ZMSCORE", members.iter().map(|it| it.0.clone()))?;
                let scores = found
                    .iter()
                    .map(|it| String::from_utf8_lossy(it).parse().ok());
                same(scores, members.iter().map(|it| Some(it.1)))
            }
            Value::Hash(mut fields) => {
                fields.retain(|it| is_unexpired(it.expires_at_ms));
                if fields.is_empty() {
                    return Ok(());
                }
                let (names, times): (Vec<_>, Vec<_>) = fields
                    .iter()
                    .map(|it| (it.name.clone(), it.expires_at_ms))
                    .unzip();
                same(
                    &self.read("HMGET", names.clone())?,
                    fields.iter().map(|it| &it.value),
                )?;
                self.compare_times(["HPEXPIRETIME", "FIELDS"], &names, &times)
            }
            Value::Stream(stream) => self.compare_entries(&stream),
            Value::String(_) | Value::Module { .. } => Err(Stop::CannotTell),
        }
    }

    fn compare_times(
        &mut self,
        [command, keyword]: [&str; 2],
        names: &[Word],
        times: &[Option<u64>],
    ) -> Result<(), Stop> {
        let counted = [word(keyword), word(names.len())]
            .into_iter()
            .chain(names.iter().cloned());
        let times = times.iter().map(|it| it.map_or_else(|| word(-1), word));
        same(self.read(command, counted)?, times)
    }

    fn compare_groups(&mut self, stream: &StreamValue) -> Result<(), Stop> {
        let info = self.read("XINFO STREAM", [])?;
        same(
            values_of(&info, "last-generated-id").take(1),
            [&word(stream.last_id())[..]],
        )?;
        let info = self.read("XINFO GROUPS", [])?;
        same(
            values_of(&info, "name"),
            stream.groups().map(|(name, _)| name),
        )?;
        let positions = values_of(&info, "last-delivered-id").zip(values_of(&info, "pending"));
        for ((name, group), (last_id, pending)) in stream.groups().zip(positions) {
            same(
                [last_id, pending],
                [&word(group.last_id)[..], &word(group.pending_count())],
            )?;
            let info = self.read("XINFO CONSUMERS", [name.to_vec()])?;
            same(
                values_of(&info, "name"),
                group.consumers().map(|it| &*it.name),
            )?;
        }
        Ok(())
    }

    fn compare_entries(&mut self, piece: &Stream) -> Result<(), Stop> {
        if let Some(first) = entries(piece).next() {
            let range = [
                word(first.id),
                word("+"),
                word("COUNT"),
                word(piece.meta.length),
            ];
            let words = entries(piece).flat_map(|entry| {
                let id = word(entry.id);
                let pairs = entry.shown().pairs.into_iter();
                std::iter::once(id).chain(pairs.flat_map(<[Word; 2]>::from))
            });
            same(self.read("XRANGE", range)?, words)?;
        }
        // No read lists the idempotent ids, or only the released entries.
        if piece.has_newest_state() {
            return Err(Stop::CannotTell);
        }
        for group in &piece.groups {
            for (number, consumer) in group.consumers.iter().enumerate() {
                let owned = group.pending.iter().filter(|it| it.consumer == number);
                let ids: Vec<Word> = owned.map(|it| word(it.id)).collect();
                let Some(first) = ids.first() else { continue };
                let range = [
                    &group.name,
                    first,
                    &word("+"),
                    &word(ids.len()),
                    &consumer.name,
                ]
                .map(Word::clone);
                same(self.read("XPENDING", range)?.into_iter().step_by(4), ids)?;
            }
        }
        Ok(())
    }

    /// The flattened reply to a command on the key.
    fn read(
        &mut self,
        command: &str,
        arguments: impl IntoIterator<Item = Word>,
    ) -> Result<Vec<Word>, Stop> {
        let (name, arguments) = (self.key.entry.key(), Vec::from_iter(arguments));
        let words = command.split(' ').map(str::as_bytes).chain([name]);
        let words: Vec<&[u8]> = words.chain(arguments.iter().map(Vec::as_slice)).collect();
        let reply = self
            .nodes
            .list(self.nodes.owner(name), self.database, &words);
        reply.map_err(|error| match code_of(&error) {
            "WRONGTYPE" => Stop::Differs,
            _ => Stop::CannotTell,
        })
    }
}

fn is_unexpired(at_ms: Option<u64>) -> bool {
    at_ms.is_none_or(|at_ms| at_ms > now_ms().unsigned_abs())
}

fn same<T: PartialEq>(
    found: impl IntoIterator<Item = T>,
    expected: impl IntoIterator<Item = T>,
) -> Result<(), Stop> {
    found.into_iter().eq(expected).ok_or(Stop::Differs)
}

/// The values of a field, in a reply that has names and values in turn.
fn values_of<'w>(reply: &'w [Word], field: &str) -> impl Iterator<Item = &'w [u8]> {
    let pairs = reply.as_chunks().0.iter();
    pairs.filter_map(move |[name, value]| (name == field.as_bytes()).then_some(&value[..]))
}

fn word(value: impl ToString + Copy) -> Word {
    value.to_string().into_bytes()
}
