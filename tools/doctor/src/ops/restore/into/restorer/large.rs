//! Restores a large key by uploading it in pieces. The last RESTORE of an upload stores the value, and
//! treats an existing key as the RESTORE of a small key does.

use std::hash::{BuildHasher as _, RandomState};

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::pieces::{Step, Upload};
use holdfast_formats::parse_i64;

use super::{Found, INVALID_PAYLOAD, OnExisting, Restorer, Subject, cause_of, expires_soon};
use crate::base::clock::now_ms;
use crate::model::stored::LargeKey;
use crate::ops::live::keys::{self, Live};
use crate::ops::live::nodes::{Request, code_of};
use crate::ops::live::ranges;
use crate::ops::live::server::Reply;

/// How often an upload is tried. The server discards its pieces in a failover or a slot move.
const ATTEMPTS_MAX: usize = 3;

impl Restorer<'_> {
    /// Restores a large key. It is sent whole if the server does not support uploads, or is nearly full.
    pub(super) fn put_large(&mut self, key: LargeKey<'_>, on_existing: OnExisting) {
        let LargeKey { database, entry } = key;
        let name = entry.key();
        let ttls = entry.value().ttls();
        if entry
            .expires_at_ms()
            .into_iter()
            .chain(ttls.end())
            .any(|at| at <= now_ms())
        {
            return self.note_expired(on_existing);
        }
        let first_expiry_ms = entry.expires_at_ms().into_iter().chain(ttls.first()).min();
        if matches!(on_existing, OnExisting::Verify) && expires_soon(first_expiry_ms) {
            return;
        }
        self.flush();
        if self.tally.stopped.is_some() {
            return;
        }
        // An empty piece is invalid, so this changes nothing on the server.
        let probe = self.send(name, &new_upload(name).command(Step::Begin, b""));
        let bytes = entry.allocated_bytes() as u64;
        if lacks_uploads(&probe) || self.memory.fits_only_whole(&mut self.nodes, name, bytes) {
            return self.put_whole(key.decode(), on_existing);
        }
        let subject = Subject {
            database,
            name,
            on_existing: &on_existing,
        };
        self.tally.stopped = self.restore_large(key, subject, probe).err();
    }

    /// A dry run uploads nothing, and takes `probe`, the reply to the empty piece, as the result.
    fn restore_large(
        &mut self,
        key: LargeKey<'_>,
        subject: Subject<'_>,
        probe: Reply,
    ) -> Result<(), String> {
        let name = subject.name;
        let (found, live) = self.compare_with_server(key, subject)?;
        if !self.needs_write(subject, &found) {
            return Ok(());
        }
        let old_bytes = self.send(name, &[b"MEMORY", b"USAGE", name]).ok();
        let old_bytes = old_bytes
            .and_then(|it| parse_i64(&it))
            .map_or(0, i64::unsigned_abs);
        let sizes = [old_bytes, key.entry.allocated_bytes() as u64];
        self.memory
            .reserve_pieces(&mut self.nodes, &self.plan, name, sizes)?;
        self.check_transactions([(subject, &live)])?;
        if self.plan.is_dry_run {
            return self.count(subject, &found, probe);
        }
        let reply = self.upload(key, subject, &live);
        let counted = self.count(subject, &found, reply);
        counted.and(self.memory.count_evictions(&mut self.nodes, &self.plan))
    }

    /// Compares a key with the server's, range by range if possible. The server's value is read with
    /// DUMP only if a conditional write needs it, or if the ranges give no answer.
    pub(super) fn compare_with_server(
        &mut self,
        key: LargeKey<'_>,
        subject: Subject<'_>,
    ) -> Result<(Found, Live), String> {
        let exists = keys::exists(&self.send(subject.name, &[b"EXISTS", subject.name]));
        let is_same = match subject.on_existing {
            OnExisting::Skip if exists => Some(false),
            OnExisting::Keep | OnExisting::Replace | OnExisting::Verify if exists => {
                ranges::is_same(&mut self.nodes, self.database, key)
            }
            _ => None,
        };
        if let Some(is_same) = is_same {
            return Ok((
                Found::Compared { is_same },
                Live::Unreadable("it is too large to read at once".to_owned()),
            ));
        }
        let bytes = key.entry.allocated_bytes() as u64;
        if exists
            && !matches!(subject.on_existing, OnExisting::Expect(_))
            && !self.memory.can_dump(&mut self.nodes, subject.name, bytes)
        {
            let why = "maxmemory has no room for its DUMP".to_owned();
            return Ok((Found::Unreadable(why.clone()), Live::Unreadable(why)));
        }
        let live = keys::read(&mut self.nodes, self.database, &[subject.name])?.swap_remove(0);
        let is_same =
            |other: &_| keys::unexpired(key.decode()).is_some_and(|it| keys::is_same(&it, other));
        Ok((Found::of(subject.on_existing, &live, is_same), live))
    }

    /// Uploads a key, and starts again if the server has discarded the pieces.
    pub(super) fn upload(&mut self, key: LargeKey<'_>, subject: Subject<'_>, live: &Live) -> Reply {
        let mut reply = self.upload_once(key, subject, live);
        for _ in 1..ATTEMPTS_MAX {
            if reply
                .as_ref()
                .is_err_and(|error| code_of(cause_of(error)) == "NOUPLOAD")
            {
                reply = self.upload_once(key, subject, live);
            }
        }
        self.bless(key.entry.is_blessed().then_some((subject.name, &mut reply)));
        reply
    }

    fn upload_once(&mut self, key: LargeKey<'_>, subject: Subject<'_>, live: &Live) -> Reply {
        let (name, value) = (subject.name, key.shared());
        let (upload, length) = (new_upload(name), value.length());
        let staged = upload.stage(&value, |command| {
            self.plan
                .interrupt
                .check()
                .map_err(|error| error.to_string())?;
            self.send(name, command)?;
            self.memory.count_evictions(&mut self.nodes, &self.plan)
        });
        let reply = staged.and_then(|()| {
            let request = upload.end(length, key.entry.expires_at_ms(), &[], |it| {
                subject.request(it, live)
            });
            self.nodes
                .exchange(self.database, &[request])
                .swap_remove(0)
        });
        if reply.is_err() {
            // Disconnecting makes the server discard the pieces, even while it refuses writes.
            self.nodes.disconnect(self.nodes.owner(name));
        }
        reply
    }

    pub(super) fn send(&mut self, name: &[u8], command: &[&[u8]]) -> Reply {
        let request = Request::new(name, &[command]);
        self.nodes
            .exchange(self.database, &[request])
            .swap_remove(0)
    }
}

/// Whether the reply to an empty piece shows that the server does not support uploads. One that does
/// rejects the payload. Any other `ERR` means that it did not understand the arguments.
fn lacks_uploads(probe: &Reply) -> bool {
    probe
        .as_ref()
        .is_err_and(|error| code_of(error) == "ERR" && !error.starts_with(INVALID_PAYLOAD))
}

fn new_upload(name: &[u8]) -> Upload {
    let id = RandomState::new().hash_one(name).to_string();
    Upload::new(DatabaseIndex::default(), name, id.as_bytes())
}
