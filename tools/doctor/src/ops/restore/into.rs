//! Puts keys of a past state back into a running server.
//!
//! Each key is one RESTORE, so it appears whole or not at all, and the server decides atomically
//! whether it exists. Nothing is deleted, and a run that was cut short can be repeated.
//!
//! | file | job |
//! |---|---|
//! | `address`, `tls` | the server's URL; the certificates |
//! | `server` | the connection |
//! | `tally` | what became of each key |

mod address;
mod server;
mod tally;
mod tls;

use holdfast_formats::rdb::{Compression, DumpWriter, FileVersion};

use self::server::{Reply, Server};
use self::tally::Refusal;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::printable;
use crate::encode::rdb_value;
use crate::inputs::aof::replay::Replay;
use crate::model::{Key, Value};
use crate::ops::selection::Selection;

pub(crate) use server::{Endpoint, Login};
pub(crate) use tally::Tally;

/// A pipeline is sent when it has this many keys or bytes.
const PIPELINE_KEYS: usize = 1000;
const PIPELINE_BYTES: usize = 1 << 20;

/// What to do with the keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'s> {
    pub(crate) selection: &'s Selection,
    /// Whether keys that exist are overwritten.
    pub(crate) replaces: bool,
    /// Whether the keys are only counted.
    pub(crate) is_dry_run: bool,
}

impl Plan<'_> {
    /// Whether EXISTS is sent for each key. Otherwise the reply to RESTORE tells.
    const fn asks_first(self) -> bool {
        self.replaces || self.is_dry_run
    }
}

/// A restore into one server.
pub(crate) struct Restorer<'s> {
    plan: Plan<'s>,
    endpoint: &'s Endpoint,
    /// Opened for the first key: a server may drop a client that idles while the state is rebuilt.
    server: Option<Server>,
    /// The selected database, and why SELECT failed, if it did.
    database: (u64, Option<String>),
    /// The keys in the pipeline, and the size of each one's value.
    pending: Vec<(Vec<u8>, usize)>,
    tally: Tally,
}

impl<'s> Restorer<'s> {
    /// Tries to log in, so that a wrong address or password is reported before the long work.
    ///
    /// # Errors
    /// That failed, or keys of several databases would go into one.
    pub(crate) fn new(endpoint: &'s Endpoint, plan: Plan<'s>) -> Result<Self, DoctorError> {
        let address = endpoint.address();
        if address.database.is_some() && plan.selection.databases.len() > 1 {
            let what = "--into names a database, so --db can be given only once";
            return Err(DoctorError::Usage(what.to_owned()));
        }
        let server = address.to_string();
        if let Err(what) = endpoint.connect() {
            return Err(DoctorError::NothingDone {
                path: server.into(),
                what,
            });
        }
        Ok(Self {
            plan,
            endpoint,
            server: None,
            database: (0, None),
            pending: Vec::new(),
            tally: Tally {
                server,
                dry_run: plan.is_dry_run,
                ..Tally::default()
            },
        })
    }

    pub(crate) const fn is_dry_run(&self) -> bool {
        self.plan.is_dry_run
    }

    /// Restores the selected keys of one part of a state, unless the restore has stopped.
    pub(crate) fn restore(&mut self, part: &Replay, interrupt: &Interrupt) {
        if self.tally.stopped.is_some() {
            return;
        }
        let progress = Progress::of_keys("Restoring", part.len(), interrupt);
        let mut seen = 0;
        let result = part.for_each_key(&mut |key| {
            seen += 1;
            progress.at(seen).map_err(|_| "interrupted")?;
            self.add(key)
        });
        self.tally.stopped = result.and_then(|()| self.flush()).err();
    }

    pub(crate) fn finish(self) -> Tally {
        self.tally
    }

    fn add(&mut self, key: Key) -> Result<(), String> {
        if !self.plan.selection.wants(&key) {
            return Ok(());
        }
        let database = self.endpoint.address().database.unwrap_or(key.database);
        if database != key.database && self.plan.selection.databases.is_empty() {
            self.tally.other_databases += 1;
            return Ok(());
        }
        // RESTORE would create nothing, and with REPLACE it would delete the key that is there now.
        if has_expired(&key, now_ms()) {
            self.tally.expired += 1;
            return Ok(());
        }
        self.select(database)?;
        match self.database.1.clone() {
            Some(error) => self.count(&key.name, Err(error), false),
            None => self.queue(key),
        }
    }

    fn server(&mut self) -> Result<&mut Server, String> {
        let server = self.server.take();
        let server = server.map_or_else(|| self.endpoint.connect(), Ok)?;
        Ok(self.server.insert(server))
    }

    /// Waits for the reply, since keys must not end up in another database.
    fn select(&mut self, database: u64) -> Result<(), String> {
        if database != self.database.0 {
            self.flush()?;
            let number = database.to_string();
            let reply = self.server()?.call(&[b"SELECT", number.as_bytes()])?;
            self.database = (database, reply.err());
        }
        Ok(())
    }

    fn queue(&mut self, key: Key) -> Result<(), String> {
        let plan = self.plan;
        let server = self.server()?;
        if plan.asks_first() {
            server.queue(&[b"EXISTS", &key.name]);
        }
        let mut bytes = 0;
        if !plan.is_dry_run {
            let payload = payload(&key.value);
            let expiry = key.expires_at_ms.unwrap_or(0).to_string();
            let mut command: Vec<&[u8]> = vec![b"RESTORE", &key.name, expiry.as_bytes()];
            command.extend([payload.as_slice(), b"ABSTTL"]);
            command.extend(plan.replaces.then_some(b"REPLACE".as_slice()));
            server.queue(&command);
            bytes = payload.len();
        }
        let is_full = server.queued_bytes() >= PIPELINE_BYTES;
        self.pending.push((key.name, bytes));
        if is_full || self.pending.len() >= PIPELINE_KEYS {
            self.flush()?;
        }
        Ok(())
    }

    /// Sends the pipeline, and counts all of its replies.
    fn flush(&mut self) -> Result<(), String> {
        let pending = std::mem::take(&mut self.pending);
        let Some((last, bytes)) = pending.last() else {
            return Ok(());
        };
        self.server()?.send().map_err(|error| match *bytes {
            ..PIPELINE_BYTES => error,
            _ => format!(
                "{error}; {} takes {bytes} bytes, which proto-max-bulk-len must allow",
                printable(last)
            ),
        })?;
        let mut result = Ok(());
        for (name, _) in &pending {
            let plan = self.plan;
            let server = self.server()?;
            let first = server.reply()?;
            let existed = plan.asks_first() && first.as_deref() == Ok("1");
            let reply = match plan.replaces && !plan.is_dry_run {
                true => server.reply()?,
                false => first,
            };
            result = result.and(self.count(name, reply, existed));
        }
        result
    }

    /// Fails if the reply is an error of the server, such as OOM, and not of this key.
    fn count(&mut self, name: &[u8], reply: Reply, existed: bool) -> Result<(), String> {
        let tally = &mut self.tally;
        match reply {
            Ok(_) if !existed => tally.restored += 1,
            Ok(_) if self.plan.replaces => tally.replaced += 1,
            Ok(_) => tally.kept += 1,
            Err(error) => match error.split(' ').next() {
                Some("BUSYKEY") => tally.kept += 1,
                Some("ERR" | "NOPERM") => tally.refuse(Refusal {
                    database: self.database.0,
                    key: printable(name),
                    error,
                }),
                _ => return Err(error),
            },
        }
        Ok(())
    }
}

/// Whether the key's TTL has run out, or that of every field of its hash.
fn has_expired(key: &Key, now_ms: i64) -> bool {
    let is_past = |at: u64| i64::try_from(at).is_ok_and(|at| at <= now_ms);
    key.expires_at_ms.is_some_and(|at| at <= now_ms)
        || matches!(&key.value, Value::Hash(fields)
            if fields.iter().all(|field| field.expires_at_ms.is_some_and(is_past)))
}

/// The value as RESTORE takes it, in the encoding of Redis 7.0 if that holds all of it.
fn payload(value: &Value) -> Vec<u8> {
    let mut writer = DumpWriter::new(Compression::Lzf);
    let losses = rdb_value::write(value, FileVersion::Redis(10), writer.value());
    if !losses.is_ok_and(|losses| losses.is_empty()) {
        writer = DumpWriter::new(Compression::Lzf);
        rdb_value::native(value, writer.value());
    }
    writer.finish()
}
