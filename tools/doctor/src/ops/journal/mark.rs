//! `Mark`: how far a stream is archived. It is a consumer group at the last archived id, whose only
//! consumer is named `<file number>:<hash>`.

use holdfast_engine::ledger::guard::ARCHIVER_GROUP;
use holdfast_formats::rdb::StreamId;

use super::client::Client;
use super::cursor::Entry;
use super::error::JournalError;
use super::reply::Nested;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::file::Summary;

const GAP_SUFFIX: &str = ":gap";
const SCRIPT: &str = include_str!("mark.lua");

/// The default, with the number 0, is that of a stream without the group or its consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) number: u64,
    pub(super) hash: String,
    pub(super) id: StreamId,
    /// The file is of an earlier stream with this key.
    pub(super) is_gap: bool,
}

impl Mark {
    pub(super) fn at(file: &Summary) -> Self {
        Self {
            number: file.number,
            hash: file.hash.clone(),
            id: file.last_id,
            is_gap: false,
        }
    }

    /// Takes a group of XINFO STREAM FULL. `None` if it has another consumer.
    pub(super) fn of_group(group: Nested<'_>) -> Option<Self> {
        let mut consumers = group.field("consumers")?.items()?;
        let Some(consumer) = consumers.next() else {
            return Some(Self::default());
        };
        let name = std::str::from_utf8(consumer.field("name")?.bytes()?).ok()?;
        let before_gap = name.strip_suffix(GAP_SUFFIX);
        let (number, hash) = before_gap.unwrap_or(name).split_once(':')?;
        let mark = Self {
            number: number.parse().ok()?,
            hash: hash.to_owned(),
            id: group.field("last-delivered-id")?.id()?,
            is_gap: before_gap.is_some(),
        };
        (consumers.next().is_none() && mark.consumer() == name).then_some(mark)
    }

    fn consumer(&self) -> String {
        let suffix = if self.is_gap { GAP_SUFFIX } else { "" };
        match self.number {
            0 => String::new(),
            number => format!("{number}:{}{suffix}", self.hash),
        }
    }

    /// Fails unless this is the file that the mark names.
    pub(super) fn verify(&self, chain: &Chain<'_>, file: &Summary) -> Result<(), JournalError> {
        let what = "its hash differs from the one that the stream on the server records";
        match file.hash == self.hash {
            true => self.verify_id(file),
            false => Err(chain.damaged(file.number, what).into()),
        }
    }

    /// Fails if somebody has moved the group away from the end of its file.
    pub(super) fn verify_id(&self, file: &Summary) -> Result<(), JournalError> {
        let (found, expected) = (self.id, file.last_id);
        match found == expected {
            true => Ok(()),
            false => Err(JournalError::Refused(format!(
                "its group {ARCHIVER_GROUP} is at {found}, but its last archived file ends at {expected}; move the group there with XGROUP SETID"
            ))),
        }
    }
}

/// Which entries up to the mark to trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trim {
    Nothing,
    /// Those before the oldest pending or unread entry of any group.
    Acknowledged,
    All,
}

/// A compare-and-swap of the mark, with a trim in the same atomic script. If the mark is `new`
/// already, it only trims.
pub(super) struct Move<'m> {
    pub(super) old: &'m Mark,
    pub(super) new: &'m Mark,
    pub(super) counted: u64,
    /// An entry that the stream must still have, since a restore can leave the mark as it was.
    /// `None` only if the marks are equal.
    pub(super) witness: Option<&'m Entry>,
    pub(super) trim: Trim,
}

pub(super) struct Moved {
    /// Whether this call has moved the mark.
    pub(super) is_first: bool,
    pub(super) trimmed_count: u64,
    /// The first entry that `Trim::All` has trimmed, if an existing or awaited group still needed it.
    pub(super) first_needed: Option<StreamId>,
    /// The groups that `Trim::All` has overtaken, each with the id up to which it had finished.
    pub(super) overtaken: Vec<(Vec<u8>, StreamId)>,
}

impl Move<'_> {
    pub(super) fn run(&self, client: &mut Client<'_>, key: &[u8]) -> Result<Moved, JournalError> {
        let arguments = [
            self.old.consumer(),
            self.new.consumer(),
            self.new.id.to_string(),
            self.counted.to_string(),
        ];
        let mut command: Vec<&[u8]> = vec![
            b"EVAL",
            SCRIPT.as_bytes(),
            b"1",
            key,
            ARCHIVER_GROUP.as_bytes(),
        ];
        command.extend(arguments.iter().map(String::as_bytes));
        command.push(match self.trim {
            Trim::Nothing => b"nothing",
            Trim::Acknowledged => b"acknowledged",
            Trim::All => b"all",
        });
        command.extend(self.witness.into_iter().flat_map(Entry::words));
        let reply = client.ask(key, &[&command], usize::MAX)?;
        let items = Nested(&reply).items().ok_or(JournalError::Changed)?;
        Moved::parse(items).ok_or_else(JournalError::malformed)
    }
}

impl Moved {
    fn parse<'r>(mut items: impl Iterator<Item = Nested<'r>>) -> Option<Self> {
        let overtaken = |group: Nested<'r>| {
            let mut items = group.items()?;
            let (name, delivered) = (items.next()?.bytes()?, items.next()?.id()?);
            let before_pending = items.next()?.id().and_then(StreamId::previous);
            Some((
                name.to_vec(),
                delivered.min(before_pending.unwrap_or(delivered)),
            ))
        };
        Some(Self {
            is_first: items.next()?.count()? == 1,
            trimmed_count: items.next()?.count()?,
            first_needed: items.next()?.id(),
            overtaken: items.map(overtaken).collect::<Option<_>>()?,
        })
    }
}
