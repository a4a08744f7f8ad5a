//! `Occasion`: all that booking a fact needs of clocks and options. The log has it before each fact.

use crate::format::codec::{Reader, Writer};

/// The format levels that differ for a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// That of a fact which names none.
    Nine,
    /// A ULID and its UUID are one id, and a hash that looks like a UUIDv7 may be one.
    Ten,
}

/// It precedes the kind of a fact of [`Level::Ten`], and is no kind itself.
const LEVEL_MARK: u8 = 10;

/// When a fact is booked, and for whom.
#[derive(Clone, Copy, Debug)]
pub struct Occasion<'a> {
    /// The log's time.
    pub log_ms: i64,
    /// The leader's wall clock.
    pub wall_ms: i64,
    /// How long a UUIDv7 is remembered.
    pub id_ms: i64,
    /// Who has sent the call.
    pub user: &'a [u8],
    /// The format level whose rules apply.
    pub level: Level,
    /// The fact comes from the log, so its payer's funds and terms have been judged.
    pub is_replay: bool,
}

impl<'a> Occasion<'a> {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.signed(self.log_ms);
        writer.signed(i128::from(self.wall_ms) - i128::from(self.log_ms));
        writer.signed(self.id_ms);
        writer.text(self.user);
        if self.level >= Level::Ten {
            writer.number(LEVEL_MARK);
        }
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let log_ms: i64 = reader.signed()?;
        Some(Self {
            log_ms,
            wall_ms: log_ms.checked_add(reader.signed()?)?,
            id_ms: reader.signed()?,
            user: reader.text()?,
            level: match reader.accept(LEVEL_MARK) {
                true => Level::Ten,
                false => Level::Nine,
            },
            is_replay: true,
        })
    }
}
