//! `Source`: where a ledger is. All places answer the same commands, so each job is written once.

use std::time::Duration;

use holdfast_formats::rdb::StreamId;

use super::offline::Offline;
use crate::base::clock::utc_text;
use crate::base::progress::Interrupt;
use crate::inputs::backup::store::Store;
use crate::ops::journal::client::Client;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::feed::Feed;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;
use crate::ops::live::server::{Endpoint, Reply};
use crate::ops::live::version;

const NEEDS_SERVER: &str = "the ledger's oldest entries are only in a journal archive, or are lost; \
    give a server's URL and --archive, or bring them back with `holdfast-doctor journal import`";

/// A node fetches a volume again once a read of it has failed.
const REPAIR_PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

pub(super) struct Source<'s> {
    pub(super) name: &'s [u8],
    pub(super) place: Place<'s>,
}

pub(crate) enum Place<'p> {
    /// The feed reads its journal as text, and the archive.
    Server(Client<'p>, Box<Feed<'p>>),
    Offline(Offline<'p>),
}

impl<'p> Place<'p> {
    pub(crate) fn server(
        endpoint: &'p Endpoint,
        (database, journal_key): (u64, &'p [u8]),
        archive: Option<&'p dyn Store>,
        interrupt: &'p Interrupt,
    ) -> Result<Self, JournalError> {
        let client = Client::new(endpoint, database, interrupt);
        let feed = Feed::new(&client, journal_key, archive)?;
        Ok(Self::Server(client, Box::new(feed)))
    }
}

impl<'s> Source<'s> {
    /// Sends one command about the ledger.
    pub(super) fn ask(
        &mut self,
        command: &str,
        arguments: &[&[u8]],
    ) -> Result<Reply, JournalError> {
        let words = [&[command.as_bytes(), self.name], arguments].concat();
        Ok(self.ask_each(&[words])?.remove(0))
    }

    pub(super) fn ask_each(&mut self, commands: &[Vec<&[u8]>]) -> Result<Vec<Reply>, JournalError> {
        match &mut self.place {
            Place::Server(client, _) => {
                let lacks_volume = |it: &Reply| it.as_ref().is_err_and(|it| code_of(it) == "IOERR");
                for pause in REPAIR_PAUSES {
                    let replies = client.ask_each(self.name, commands)?;
                    if !replies.iter().any(lacks_volume) {
                        return Ok(replies);
                    }
                    std::thread::sleep(pause);
                }
                client.ask_each(self.name, commands)
            }
            Place::Offline(state) => commands.iter().map(|it| state.ask(it)).collect(),
        }
    }

    /// For the entries that LEDGER.ENTRIES does not give.
    pub(super) fn feed(&mut self) -> Result<(&mut Client<'s>, &mut Feed<'s>), JournalError> {
        match &mut self.place {
            Place::Server(client, feed) => Ok((client, feed)),
            Place::Offline(_) => Err(JournalError::Refused(NEEDS_SERVER.to_owned())),
        }
    }

    /// Fails unless the source will never get another entry of this time.
    pub(super) fn check_passed(&mut self, time_ms: i64) -> Result<(), JournalError> {
        let problem = match &self.place {
            Place::Offline(state) => match state.time_ms {
                Some(end_ms) if time_ms < end_ms => return Ok(()),
                Some(end_ms) => format!("its last write is from {}", utc_text(end_ms)),
                None => "the time of its last write is unknown".to_owned(),
            },
            // No account has an empty name. The server looks for it only once the moment has passed.
            Place::Server(..) => {
                let time = time_ms.to_string();
                match self.ask("LEDGER.BALANCE", &[b"", b"AT", time.as_bytes()])? {
                    Err(error) if code_of(&error) != "NOACCOUNT" => error,
                    _ => return Ok(()),
                }
            }
        };
        let time = utc_text(time_ms);
        Err(JournalError::Refused(format!(
            "the source may lack entries up to {time}: {problem}"
        )))
    }

    /// Fails if an archive was given that is not this ledger's.
    pub(super) fn check_archive(&mut self) -> Result<(), JournalError> {
        match &mut self.place {
            Place::Server(client, feed) => feed.check_archive(client),
            Place::Offline(_) => Ok(()),
        }
    }

    /// Says so if the archive has entries in this period that the ledger lacks.
    pub(super) fn find_rewound(
        &mut self,
        period: [StreamId; 2],
    ) -> Result<Option<String>, JournalError> {
        let Place::Server(client, feed) = &mut self.place else {
            return Ok(None);
        };
        Ok(feed.find_rewound(client, period)?.map(|text| {
            format!(
                "{text}, so the ledger lacks archived entries; see docs/undo.md#restore-a-ledger"
            )
        }))
    }
}

/// The next cursor and the names in a reply of LEDGER.SCAN.
pub(super) fn parse_page(page: Nested<'_>) -> Result<(&[u8], Vec<&[u8]>), JournalError> {
    let parse = || {
        let mut items = page.items()?;
        let next = items.next()?.bytes()?;
        let names = items.next()?.items()?.map(Nested::bytes);
        Some((next, names.collect::<Option<_>>()?))
    };
    parse().ok_or_else(JournalError::malformed)
}

/// An error reply that ends the work.
pub(super) fn failure(error: String) -> JournalError {
    match code_of(&error) {
        super::BROKEN | "IOERR" => JournalError::Damaged(error),
        _ if error.starts_with("ERR unknown command") => {
            let found = format!("older, or no Holdfast ({error})");
            JournalError::Refused(version::refusal(&found))
        }
        _ => JournalError::Refused(error),
    }
}
