//! Rewrites effects that a replica's server version would refuse. A replica skips a command that it
//! does not know, and would silently differ from then on.

use holdfast_config::ExportTarget;
use holdfast_engine::Keyspace;
use holdfast_engine::effects::{Effects, Piece, next_piece};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::newer::claim_by_nobody;
use holdfast_engine::saved::{self, Beyond, ValueBuilder};
use holdfast_engine::value::{Value, ValueRef};
use holdfast_formats::rdb::{self, Compression, DumpWriter};

use super::options::StreamFormat;
use crate::storage::losses::{MissingModules, keeps};

/// The effects of one command, transaction or script, for one target.
#[derive(Debug, Default)]
pub(super) struct Translated {
    pub(super) effects: Effects,
    /// For each kind of data that was left out, the first key.
    pub(super) losses: Vec<(Beyond, Vec<u8>)>,
}

/// Translates a unit of effects. `keyspace` is in the state after them, and `database` applies until
/// they select another.
pub(super) fn translate(
    target: ExportTarget,
    format: StreamFormat,
    keyspace: &Keyspace,
    database: Option<DatabaseIndex>,
    unit: &[u8],
) -> Translated {
    let mut translator = Translator {
        target,
        missing: format.missing,
        keyspace,
        database: database.unwrap_or_default(),
        out: Translated::default(),
        corrections: Vec::new(),
    };
    let (mut rest, mut arguments) = (unit, Vec::new());
    while !rest.is_empty() {
        arguments.clear();
        let (piece, len) = next_piece(rest, &mut arguments)
            .expect("effects that were recorded here are well-formed");
        match piece {
            Piece::Database(index) => translator.database = index,
            Piece::Command => translator.command(&arguments),
        }
        rest = &rest[len..];
    }
    for correction in std::mem::take(&mut translator.corrections) {
        translator.correct(&correction);
    }
    translator.out
}

/// A key to compare with the keyspace. That has to wait for the end of the unit, because the
/// keyspace is already past it.
struct Correction<'a> {
    database: DatabaseIndex,
    key: &'a [u8],
    /// The fields whose TTLs the replica may have cleared.
    fields: Vec<&'a [u8]>,
}

struct Translator<'a> {
    target: ExportTarget,
    missing: MissingModules,
    keyspace: &'a Keyspace,
    database: DatabaseIndex,
    out: Translated,
    corrections: Vec<Correction<'a>>,
}

impl<'a> Translator<'a> {
    fn command(&mut self, command: &[&'a [u8]]) {
        let [name, key, rest @ ..] = command else {
            return self.push(command);
        };
        let has_stream_state = keeps(self.target, Beyond::StreamState);
        let has_hsetex = matches!(
            self.target,
            ExportTarget::Redis8
                | ExportTarget::Redis8_8
                | ExportTarget::Redis8_12
                | ExportTarget::Valkey9
        );
        let is_kept = match name.to_ascii_uppercase().as_slice() {
            b"HSETEX" if !has_hsetex => return self.hsetex(key, rest),
            b"SADDEX" if !keeps(self.target, Beyond::MemberDeadlines) => {
                return self.saddex(key, rest);
            }
            b"XNACK" if !has_stream_state => return self.xnack(key, rest),
            b"XDELEX" => {
                return self.push(&[&[b"XDEL", *key], rest.get(3..).unwrap_or_default()].concat());
            }
            // The other logged options are Holdfast's own. Redis expires idempotent ids by itself.
            b"XCFGSET" if has_stream_state => matches!(rest, [b"IDMP-DURATION", ..]),
            b"XCFGSET" | b"XIDMPRECORD" => self.keeps(Beyond::StreamState, key),
            b"RESTORE" => return self.restore(command),
            b"FUNCTION" if key.eq_ignore_ascii_case(b"RESTORE") => {
                return self.restore_functions(command);
            }
            b"HPEXPIREAT" => self.keeps(Beyond::FieldDeadlines, key),
            b"HPERSIST" => keeps(self.target, Beyond::FieldDeadlines),
            b"SPEXPIREAT" => self.keeps(Beyond::MemberDeadlines, key),
            b"SPERSIST" => keeps(self.target, Beyond::MemberDeadlines),
            b"BLESS" => self.keeps(Beyond::Blessing, rest.first().unwrap_or(key)),
            [b'B', b'F', b'.', ..] => self.keeps(Beyond::Bloom, key),
            [b'T', b'S', b'.', ..] => self.keeps(Beyond::TimeSeries, key),
            [b'J', b'S', b'O', b'N', b'.', ..] => self.keeps(Beyond::Json, key),
            b"RENAME" | b"COPY" => {
                self.note_destination(rest);
                true
            }
            _ => true,
        };
        if is_kept {
            self.push(command);
        }
    }

    fn push(&mut self, command: &[&[u8]]) {
        self.out.effects.push(self.database, command);
    }

    /// Whether the target can store this kind of data. Records the loss if not.
    fn keeps(&mut self, beyond: Beyond, key: &[u8]) -> bool {
        let is_kept = keeps(self.target, beyond) && !self.missing.has(beyond);
        if !is_kept && !self.out.losses.iter().any(|(known, _)| *known == beyond) {
            self.out.losses.push((beyond, key.to_vec()));
        }
        is_kept
    }

    /// `rest` is as it is logged: `[KEEPTTL | PXAT time] FIELDS count field value ...`.
    fn hsetex(&mut self, key: &'a [u8], rest: &[&'a [u8]]) {
        let pairs_at = rest
            .iter()
            .position(|word| *word == b"FIELDS")
            .map_or(0, |at| at + 2);
        let pairs = rest.get(pairs_at..).unwrap_or_default();
        self.push(&[&[b"HSET", key], pairs].concat());
        let fields: Vec<&[u8]> = pairs.iter().step_by(2).copied().collect();
        match rest {
            [b"PXAT", time, ..] => self.expire_fields(key, time, &fields),
            [b"KEEPTTL", ..] if keeps(self.target, Beyond::FieldDeadlines) => {
                let database = self.database;
                self.corrections.push(Correction {
                    database,
                    key,
                    fields,
                });
            }
            _ => {}
        }
    }

    /// `rest` is as it is logged: `[PXAT time] MEMBERS count member ...`.
    fn saddex(&mut self, key: &[u8], mut rest: &[&[u8]]) {
        if let [b"PXAT", _, list @ ..] = rest {
            self.keeps(Beyond::MemberDeadlines, key);
            rest = list;
        }
        self.push(&[&[b"SADD", key], rest.get(2..).unwrap_or_default()].concat());
    }

    /// `rest` is as it is logged: `group FAIL IDS count id ... RETRYCOUNT count FORCE`.
    fn xnack(&mut self, key: &[u8], rest: &[&[u8]]) {
        self.keeps(Beyond::StreamState, key);
        if let [group, _, _, _, ids @ .., _, deliveries, _] = rest {
            for id in ids {
                self.push(&claim_by_nobody(key, group, id, deliveries));
            }
        }
    }

    fn expire_fields(&mut self, key: &[u8], time: &[u8], fields: &[&[u8]]) {
        if self.keeps(Beyond::FieldDeadlines, key) {
            let count = fields.len().to_string();
            self.push(
                &[
                    &[b"HPEXPIREAT", key, time, b"FIELDS", count.as_bytes()],
                    fields,
                ]
                .concat(),
            );
        }
    }

    /// The payload may come from any server version, so it is written again as Redis 7.0 has it.
    /// The TTLs of fields and members follow as commands.
    fn restore(&mut self, command: &[&[u8]]) {
        let [name, key, ttl, payload, options @ ..] = command else {
            return self.push(command);
        };
        let mut builder = ValueBuilder::new(&self.keyspace.encodings);
        let restored = rdb::restore(payload, &mut builder).ok();
        let Some(mut value) = restored.and_then(|()| builder.finish()) else {
            return self.push(command);
        };
        let mut deadlines = Vec::new();
        (value.as_ref())
            .for_each_deadline(|name, at_ms| deadlines.push((name.to_vec(), at_ms.to_string())));
        if let Some(elements) = value.as_expiring() {
            elements.forget_deadlines();
        }
        if saved::beyond_stock(value.as_ref()).is_some_and(|beyond| !self.keeps(beyond, key)) {
            match &mut value {
                Value::Stream(stream) => stream.forget_newest_state(),
                _ => return self.push(&[b"DEL", key]),
            }
        }
        let mut writer = DumpWriter::new(Compression::Lzf);
        saved::write_dumped_value(key, value.as_ref(), writer.value())
            .expect("writing to memory cannot fail");
        let payload = writer.finish();
        self.push(&[&[*name, *key, *ttl, payload.as_slice()], options].concat());
        for (name, time) in deadlines {
            if let Value::Hash(_) = value {
                self.expire_fields(key, time.as_bytes(), &[&name]);
            } else if self.keeps(Beyond::MemberDeadlines, key) {
                self.push(&[b"SPEXPIREAT", key, time.as_bytes(), b"MEMBERS", b"1", &name]);
            }
        }
    }

    fn restore_functions(&mut self, command: &[&[u8]]) {
        let libraries = command
            .get(2)
            .and_then(|payload| rdb::restore_functions(payload).ok());
        let Some(libraries) = libraries else {
            return self.push(command);
        };
        let payload = rdb::dump_functions(libraries.iter().map(Vec::as_slice), Compression::Lzf);
        let mut command = command.to_vec();
        command[2] = &payload;
        self.push(&command);
    }

    /// A source that the replica lacks leaves the destination's old value in place there. `rest` is
    /// `destination [DB number] [REPLACE]`.
    fn note_destination(&mut self, rest: &[&'a [u8]]) {
        let [key, options @ ..] = rest else { return };
        let number = options
            .windows(2)
            .rfind(|pair| pair[0].eq_ignore_ascii_case(b"DB"));
        let named = number.and_then(|pair| self.keyspace.database_named(pair[1]).ok());
        self.corrections.push(Correction {
            database: named.unwrap_or(self.database),
            key,
            fields: Vec::new(),
        });
    }

    fn correct(&mut self, correction: &Correction<'_>) {
        let (keyspace, key) = (self.keyspace, correction.key);
        self.database = correction.database;
        let Some(entry) = keyspace.stored(self.database, keyspace.key(key)) else {
            return;
        };
        if let ValueRef::Hash(hash) = entry.value() {
            for &field in &correction.fields {
                if let Some(at_ms) = hash.deadline(field) {
                    let at_ms = keyspace.wall_clock.shown_deadline(at_ms);
                    self.expire_fields(key, at_ms.to_string().as_bytes(), &[field]);
                }
            }
        } else if saved::beyond_stock(entry.value()).is_some_and(|it| {
            !matches!(it, Beyond::StreamState | Beyond::MemberDeadlines) && !self.keeps(it, key)
        }) {
            self.push(&[b"DEL", key]);
        }
    }
}
