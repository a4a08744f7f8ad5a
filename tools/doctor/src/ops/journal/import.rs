//! `journal import`: gives a ledger the entries that release 0.7.0 has moved to a journal archive, as volumes.
//!
//! Each entry's check covers all earlier ones, so the ledger's oldest entry vouches for the archive. The
//! volumes go in newest first, and the ledger has no gap at any time. A new run begins where it ends now.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Stored, entries_in};
use holdfast_ledger::volume::{self, Builder, Volume};

use super::client::Client;
use super::error::JournalError;
use super::reply::Nested;
use crate::base::outcome::Shortfall;
use crate::base::progress::Progress;
use crate::base::report::{printable, shown_path};
use crate::base::stdio::{note, print};
use crate::inputs::backup::store::Store;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::{line, root};
use crate::inputs::volumes::Volumes;

/// A volume travels in one command. This is also the server's own size by default.
const VOLUME_BYTES_MAX: usize = 16 << 20;
const JOURNAL_BYTES_OPTION: &str = "holdfast-ledger-journal-bytes";

/// Where the entries that a ledger has begin.
struct Start {
    missing_count: u64,
    oldest: Option<Stored<'static>>,
}

/// The archive's last unbroken run of entries, as volumes in temporary files.
#[derive(Default)]
struct Run {
    files: Volumes,
    volumes: Vec<Volume>,
    open: Builder,
    open_bytes: usize,
    /// That of its last entry.
    check: u64,
}

pub(crate) fn import(
    client: &mut Client<'_>,
    store: &dyn Store,
    (ledger, journal): (&[u8], &[u8]),
) -> Result<Shortfall, JournalError> {
    if !root::exists(store)? {
        return Err(JournalError::no_archive(store));
    }
    let (start, mut run) = (Start::read(client, ledger)?, Run::default());
    if start.missing_count > 0 {
        let chain = Chain::of(store, client.database, journal);
        run.read(client, &chain, &start, journal)?;
    }
    let is_continued =
        |it: &Stored<'_>| it.read(|entry| it.follows(entry, run.check)) != Some(false);
    if start.missing_count > 0 && (run.volumes.is_empty() || !start.oldest.iter().all(is_continued))
    {
        return Err(JournalError::Refused(format!(
            "{} does not have the entry before the ledger's oldest one; it is another ledger's archive, or lacks its last files",
            shown_path(store.location())
        )));
    }
    let mut next = start.oldest.map(|it| it.id);
    for volume in run.volumes.iter().rev() {
        send(
            client,
            ledger,
            (volume, &run.files.read(volume.name())?),
            next,
        )?;
        next = Some(volume.first);
    }
    let count: u64 = run.volumes.iter().map(|it| it.count).sum();
    let missing_count = Start::read(client, ledger)?.missing_count;
    let (name, volumes_count) = (printable(ledger), run.volumes.len());
    print(&format!(
        "imported {count} entries in {volumes_count} volumes; {name} lacks {missing_count} entries\n"
    ))?;
    let what = format!(
        "the {missing_count} oldest entries are not imported, because the archive has a gap after them"
    );
    Ok(Shortfall::default().with((missing_count > 0).then_some(what)))
}

impl Start {
    fn read(client: &mut Client<'_>, ledger: &[u8]) -> Result<Self, JournalError> {
        let reply = client.ask(ledger, &[&[b"LEDGER.ENTRIES", ledger, b"0-0"]], usize::MAX)?;
        let parse = || {
            let mut items = Nested(&reply).items()?;
            Some(Self {
                missing_count: items.next()?.count()?,
                oldest: entries_in(items.next()?.bytes()?)?
                    .into_iter()
                    .next()
                    .map(Stored::into_owned),
            })
        };
        parse().ok_or_else(JournalError::malformed)
    }
}

impl Run {
    /// Reads the entries before `start`.
    fn read(
        &mut self,
        client: &mut Client<'_>,
        chain: &Chain<'_>,
        start: &Start,
        journal: &[u8],
    ) -> Result<(), JournalError> {
        let end = start.oldest.as_ref().map_or(StreamId::MAX, |it| it.id);
        let (bytes_max, mut last) = (volume_bytes(client, journal), StreamId::MIN);
        let progress = Progress::of_entries("Reading the archive", client.interrupt);
        for number in chain.numbers()? {
            progress.at(number)?;
            let file = match chain.load(number) {
                Err(error) if error.is_loss() => {
                    note(&format!("holdfast-doctor: {error}"));
                    continue;
                }
                loaded => loaded?,
            };
            for (id, line) in file.entries().take_while(|(id, _)| *id < end) {
                if std::mem::replace(&mut last, id) >= id {
                    return Err(chain
                        .damaged(number, "its entries do not follow the earlier ones")
                        .into());
                }
                self.push(&Stored::of_words(id, &line::words_of(line)));
                if self.open_bytes >= bytes_max {
                    self.close()?;
                }
            }
            if chain.close(file).last_id >= end {
                break;
            }
        }
        self.close()
    }

    /// After a gap, nothing vouches for the earlier entries, nor for this one.
    fn push(&mut self, entry: &Stored<'_>) {
        // Plain commands could add entries, which take no part in the chain.
        if let Some(follows) = entry.read(|it| entry.follows(it, self.check)) {
            if !follows {
                *self = Self::default();
            }
            let is_first = entry.read(|it| entry.follows(it, 0)) == Some(true);
            self.check = entry.check();
            if !follows && !is_first {
                return;
            }
        }
        self.open.push(entry);
        self.open_bytes += entry.bytes.len();
    }

    fn close(&mut self) -> Result<(), JournalError> {
        self.open_bytes = 0;
        if let Some((volume, file)) = std::mem::take(&mut self.open).finish() {
            self.files.made.put(volume.name(), &file)?;
            self.volumes.push(volume);
        }
        Ok(())
    }
}

/// The size of the server's own volumes, if it tells.
fn volume_bytes(client: &mut Client<'_>, key: &[u8]) -> usize {
    let reply = client.ask(
        key,
        &[&[b"CONFIG", b"GET", JOURNAL_BYTES_OPTION.as_bytes()]],
        usize::MAX,
    );
    let parse = |reply: &[u8]| {
        str::from_utf8(Nested(reply).field(JOURNAL_BYTES_OPTION)?.bytes()?)
            .ok()?
            .parse()
            .ok()
    };
    let journal_bytes: Option<usize> = reply.ok().and_then(|it| parse(&it));
    journal_bytes.map_or(VOLUME_BYTES_MAX, |it| VOLUME_BYTES_MAX.min(it / 2))
}

/// Puts a volume before the entry `next`.
fn send(
    client: &mut Client<'_>,
    ledger: &[u8],
    (volume, file): (&Volume, &[u8]),
    next: Option<StreamId>,
) -> Result<(), JournalError> {
    let next = next.map_or_else(|| "+".to_owned(), |it| it.to_string());
    let command = [volume::COMMAND, ledger, file, b"BEFORE", next.as_bytes()];
    match client.ask(ledger, &[&command], usize::MAX) {
        // A request is repeated after a failover, and may have succeeded before it.
        Err(JournalError::Refused(reply)) if reply.starts_with("CONFLICT") => {
            match Start::read(client, ledger)?.oldest.map(|it| it.id) {
                Some(id) if id == volume.first => Ok(()),
                id if id.is_some_and(|it| it.to_string() != next) => Err(JournalError::Changed),
                _ => Err(JournalError::Refused(reply)),
            }
        }
        reply => reply.map(drop),
    }
}
