//! `State`: a stream's counters, groups and mark at one moment.

use holdfast_engine::ledger::guard::ARCHIVER_GROUP;
use holdfast_formats::rdb::StreamId;

use super::client::Client;
use super::error::JournalError;
use super::mark::Mark;
use super::reply::Nested;

pub(super) struct State {
    pub(super) mark: Mark,
    /// The `counted` of the mark's file. The group keeps it as `entries-read`, which an old RDB
    /// version drops, so it only serves to skip an idle stream.
    counted_hint: u64,
    pub(super) first_id: Option<StreamId>,
    /// The highest id that was ever added.
    pub(super) last_id: StreamId,
    /// The highest id that XDEL has removed.
    pub(super) deleted_id: StreamId,
    /// All entries that were ever trimmed or deleted.
    pub(super) removed_count: u64,
    /// Each group, with the id up to which it has read and acknowledged all entries.
    pub(super) groups: Vec<(Vec<u8>, StreamId)>,
}

impl State {
    pub(super) fn read(client: &mut Client<'_>, key: &[u8]) -> Result<Self, JournalError> {
        Self::parse(Nested(&client.ask(
            key,
            &[&Self::command(key)],
            usize::MAX,
        )?))
    }

    pub(super) fn command(key: &[u8]) -> [&[u8]; 6] {
        [b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"1"]
    }

    pub(super) fn parse(info: Nested<'_>) -> Result<Self, JournalError> {
        let mut state = Self::without_mark(info).ok_or_else(JournalError::malformed)?;
        let mut groups = info
            .field("groups")
            .and_then(Nested::items)
            .into_iter()
            .flatten();
        let is_mark = |group: &Nested<'_>| {
            group.field("name").and_then(Nested::bytes) == Some(ARCHIVER_GROUP.as_bytes())
        };
        if let Some(group) = groups.find(is_mark) {
            state.mark = Mark::of_group(group).ok_or_else(|| {
                JournalError::Refused(format!("another client has used its group {ARCHIVER_GROUP}; remove that consumer with XGROUP DELCONSUMER"))
            })?;
            state.counted_hint = group
                .field("entries-read")
                .and_then(Nested::count)
                .unwrap_or(0);
        }
        Ok(state)
    }

    fn without_mark(info: Nested<'_>) -> Option<Self> {
        let first_id_in = |list: Nested<'_>| list.first()?.first()?.id();
        let mut groups = Vec::new();
        for group in info.field("groups")?.items()? {
            let before_pending = first_id_in(group.field("pending")?).and_then(StreamId::previous);
            let delivered = group.field("last-delivered-id")?.id()?;
            let acknowledged = delivered.min(before_pending.unwrap_or(delivered));
            groups.push((group.field("name")?.bytes()?.to_vec(), acknowledged));
        }
        let added_count = info.field("entries-added")?.count()?;
        Some(Self {
            mark: Mark::default(),
            counted_hint: 0,
            first_id: first_id_in(info.field("entries")?),
            last_id: info.field("last-generated-id")?.id()?,
            deleted_id: info.field("max-deleted-entry-id")?.id()?,
            removed_count: added_count.saturating_sub(info.field("length")?.count()?),
            groups,
        })
    }

    /// How many entries others have removed, beyond the `counted` of the mark's file. Archived
    /// entries that are still in the stream hide as many until they are trimmed.
    pub(super) fn lost_since(&self, counted: u64) -> Option<u64> {
        (!self.mark.is_gap).then(|| self.removed_count.saturating_sub(counted))
    }

    /// The group exists before it names a file.
    pub(super) fn has_mark_group(&self) -> bool {
        self.groups
            .iter()
            .any(|(name, _)| name == ARCHIVER_GROUP.as_bytes())
    }

    pub(super) fn may_have_lost_entries(&self) -> bool {
        self.mark.number > 0 && self.lost_since(self.counted_hint) > Some(0)
    }
}
