//! `Restorer`: collects keys into pipelines, looks at what the server has, and writes them.
//!
//! A dry run sends the same commands with invalid payloads of the same size. The server then
//! checks permissions, redirects, memory and disk space as for the real ones, and changes nothing.

mod large;
mod ledger;

use holdfast_engine::commands::generic::bless;
use holdfast_formats::rdb::{Compression, DumpWriter, FileVersion};

pub(super) use self::ledger::STAGING;
use super::memory::{Memory, PIPELINE_BYTES};
use super::named::{Named, Reason};
use super::tally::Tally;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::encode::rdb_value;
use crate::model::memory_estimate::memory_of;
use crate::model::stored::Stored;
use crate::model::{Key, Value};
use crate::ops::live::keys::{self, Live, is_same, unexpired};
use crate::ops::live::layout::primaries;
use crate::ops::live::nodes::{ENTRY_NODE, Nodes, Request, code_of, is_about_key};
use crate::ops::live::server::{CLOSED, Endpoint, Reply};

/// A pipeline is sent when it has this many keys.
const PIPELINE_KEYS: usize = 1000;
/// A key that expires within this time is not verified.
const CLOCK_SKEW_MS_MAX: i64 = 2000;
/// The start of the reply to a dry run's RESTORE that has passed all other checks.
const INVALID_PAYLOAD: &str = "ERR DUMP payload version";

/// Where the keys go, and how.
#[derive(Clone, Copy)]
pub(crate) struct Plan<'p> {
    pub(crate) endpoint: &'p Endpoint,
    /// Whether keys of another database go into the one that the URL names. Else they are skipped.
    pub(crate) changes_database: bool,
    pub(crate) allows_eviction: bool,
    /// Whether a source from another database may change a server that is not new.
    pub(crate) allows_other_database: bool,
    /// What becomes of a ledger whose volumes are not all there.
    pub(crate) on_loss: holdfast_files::OnLoss,
    /// `None` if the restore only adds keys.
    pub(crate) on_surplus: Option<OnSurplus>,
    /// Whether the source has no change after the state.
    pub(crate) is_newest_state: bool,
    /// The index of the last change that the state has.
    pub(crate) last_change_index: Option<u64>,
    pub(crate) is_dry_run: bool,
    pub(crate) interrupt: &'p Interrupt,
}

impl Plan<'_> {
    /// The server's database for one of the restored state. `None` if its keys are skipped.
    pub(super) fn database_for(&self, source: u64) -> Option<u64> {
        let target = self.endpoint.address().database.unwrap_or(source);
        (target == source || self.changes_database).then_some(target)
    }
}

/// What to do with a selected key that only the server has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnSurplus {
    Name,
    Delete,
}

/// What to do if a key exists on the server.
#[derive(Clone)]
pub(crate) enum OnExisting {
    Keep,
    /// Keep it without a comparison: it is a change stream, which the server fills.
    Skip,
    Replace,
    /// Write nothing, and name the key unless the server has it as restored.
    Verify,
    /// Write only if the server has exactly this: a key, or none.
    Expect(Option<Box<Key>>),
}

struct Job {
    key: Key,
    on_existing: OnExisting,
}

impl Job {
    fn subject(&self) -> Subject<'_> {
        Subject {
            database: self.key.database,
            name: &self.key.name,
            on_existing: &self.on_existing,
        }
    }

    fn is_excused_by_expiry(&self, found: &Found) -> bool {
        let differs = matches!(found, Found::Absent | Found::Compared { is_same: false });
        if !differs || !matches!(self.on_existing, OnExisting::Verify) {
            return false;
        }
        let deadlines = self.key.value.deadlines();
        let of_elements = deadlines.filter_map(|(_, at_ms)| at_ms.try_into().ok());
        expires_soon(of_elements.chain(self.key.expires_at_ms).min())
    }
}

/// Whether the server may have expired a key or a field already, by a clock that is ahead of ours.
fn expires_soon(at_ms: Option<i64>) -> bool {
    at_ms.is_some_and(|at_ms| at_ms <= now_ms() + CLOCK_SKEW_MS_MAX)
}

/// A key to restore, without its value.
#[derive(Clone, Copy)]
struct Subject<'k> {
    database: u64,
    name: &'k [u8],
    on_existing: &'k OnExisting,
}

impl Subject<'_> {
    /// The request that writes the key. `create` is a RESTORE without REPLACE.
    fn request(self, create: &[&[u8]], live: &Live) -> Request {
        let (name, replace) = (self.name, [create, &[b"REPLACE"]].concat());
        match (self.on_existing, live) {
            (OnExisting::Replace, _) => Request::new(name, &[&replace]),
            (OnExisting::Expect(_), Live::Present(live)) => Request::new(
                name,
                &[
                    &[b"MULTI"],
                    &[b"ASSERT", name, b"DUMP", b"EQ", &live.payload],
                    &[b"ASSERT", name, b"PEXPIRETIME", b"EQ", &live.expiry],
                    &replace,
                    &[b"EXEC"],
                ],
            ),
            _ => Request::new(name, &[create]),
        }
    }
}

/// What [`Live`] means for a key.
enum Found {
    Absent,
    /// It was compared with the expected key, or else with the restored one.
    Compared {
        is_same: bool,
    },
    Unreadable(String),
    Unknown(String),
}

impl Found {
    fn of(on_existing: &OnExisting, live: &Live, is_restored: impl FnOnce(&Key) -> bool) -> Self {
        let expected = match on_existing {
            OnExisting::Expect(Some(key)) => unexpired((**key).clone()),
            _ => None,
        };
        let is_same = match (live, on_existing) {
            (Live::Unreadable(error), _) => return Self::Unreadable(error.clone()),
            (Live::Unknown(error), _) => return Self::Unknown(error.clone()),
            (Live::Absent, _) if expected.is_none() => return Self::Absent,
            (Live::Absent, _) => false,
            (Live::Present(live), OnExisting::Keep | OnExisting::Replace | OnExisting::Verify) => {
                is_restored(&live.key)
            }
            (Live::Present(live), _) => expected.is_some_and(|key| is_same(&key, &live.key)),
        };
        Self::Compared { is_same }
    }
}

pub(crate) struct Restorer<'p> {
    pub(super) plan: Plan<'p>,
    pub(super) nodes: Nodes<'p>,
    memory: Memory,
    /// The next pipeline, its size, and its database on the server.
    jobs: Vec<Job>,
    jobs_bytes: u64,
    database: u64,
    /// The keys that were not as expected, by database and name.
    unexpected: Vec<(u64, Vec<u8>)>,
    pub(crate) tally: Tally,
}

impl<'p> Restorer<'p> {
    pub(super) fn new(plan: Plan<'p>, named: Named) -> Self {
        Self {
            plan,
            nodes: Nodes::new(plan.endpoint, plan.interrupt),
            memory: Memory::default(),
            jobs: Vec::new(),
            jobs_bytes: 0,
            database: 0,
            unexpected: Vec::new(),
            tally: Tally {
                server: plan.endpoint.address().to_string(),
                dry_run: plan.is_dry_run,
                named,
                ..Tally::default()
            },
        }
    }

    /// Whether the server evicts keys when it is full, and that is to be avoided.
    pub(super) fn may_evict(&mut self) -> bool {
        // A shard that is not listed is still checked at its first key.
        let shards = primaries(&mut self.nodes).unwrap_or_default().into_keys();
        let evicts = |node| self.memory.evicts(&mut self.nodes, node);
        !self.plan.allows_eviction && [ENTRY_NODE].into_iter().chain(shards).any(evicts)
    }

    /// Restores a key, unless the restore has stopped.
    pub(crate) fn put(&mut self, key: Stored<'_>, on_existing: OnExisting) {
        let Some(database) = self.plan.database_for(key.database()) else {
            self.tally.other_databases += 1;
            return;
        };
        if database != self.database
            || self.jobs.len() >= PIPELINE_KEYS
            || self.jobs_bytes >= self.memory.pipeline_bytes()
        {
            self.flush();
            self.database = database;
        }
        match key {
            Stored::Decoded(key) => self.put_whole(key, on_existing),
            Stored::Large(key) => self.put_large(key, on_existing),
        }
    }

    fn put_whole(&mut self, key: Key, on_existing: OnExisting) {
        let Some(key) = unexpired(key) else {
            return self.note_expired(on_existing);
        };
        self.jobs_bytes += memory_of(&key);
        self.jobs.push(Job { key, on_existing });
    }

    /// RESTORE would create nothing, and with REPLACE it would delete the key that is there now.
    fn note_expired(&mut self, on_existing: OnExisting) {
        if let OnExisting::Expect(Some(live)) = on_existing
            && let Some(live) = unexpired(*live)
        {
            self.tally.note(live.database, &live.name, Reason::Outlived);
        } else {
            self.tally.expired += 1;
        }
    }

    /// Sends what is pending, and returns the keys that were not as expected. They are not counted.
    pub(crate) fn take_unexpected(&mut self) -> Vec<(u64, Vec<u8>)> {
        self.flush();
        std::mem::take(&mut self.unexpected)
    }

    /// `supplied` tells whether all keys were put.
    pub(super) fn finish(mut self, supplied: Result<(), DoctorError>) -> Tally {
        self.tally.stop_at(supplied);
        self.flush();
        let listed = self.tally.named.finish();
        self.tally.stop_at(listed);
        self.tally.evicted = self.memory.evicted_count;
        self.tally.warnings.extend(self.memory.warnings);
        self.tally
    }

    pub(super) fn flush(&mut self) {
        let jobs = std::mem::take(&mut self.jobs);
        self.jobs_bytes = 0;
        if !jobs.is_empty()
            && self.tally.stopped.is_none()
            && let Err(why) = self.restore(&jobs)
        {
            self.tally.stopped.get_or_insert(with_size_hint(why, &jobs));
        }
    }

    fn restore(&mut self, jobs: &[Job]) -> Result<(), String> {
        let names: Vec<&[u8]> = jobs.iter().map(|job| job.key.name.as_slice()).collect();
        let found = keys::read(&mut self.nodes, self.database, &names)?;
        let (mut writes, mut fits) = (Vec::new(), Ok(()));
        for (job, live) in jobs.iter().zip(&found) {
            let found = Found::of(&job.on_existing, live, |live| is_same(&job.key, live));
            if job.is_excused_by_expiry(&found) || !self.needs_write(job.subject(), &found) {
                continue;
            }
            let old_bytes = match live {
                Live::Present(old) => memory_of(&old.key),
                _ => 0,
            };
            fits = self.memory.reserve(
                &mut self.nodes,
                &self.plan,
                &job.key.name,
                [old_bytes, memory_of(&job.key)],
            );
            if fits.is_err() {
                break;
            }
            writes.push((job, live, found));
        }
        self.check_transactions(writes.iter().map(|(job, live, _)| (job.subject(), *live)))?;
        let requests: Vec<Request> = writes
            .iter()
            .map(|(job, live, _)| self.request(job, live))
            .collect();
        let mut replies = self.nodes.exchange(self.database, &requests);
        let written = writes.iter().map(|(job, ..)| &job.key).zip(&mut replies);
        self.bless(
            written
                .filter(|(key, _)| key.is_blessed)
                .map(|(key, reply)| (&*key.name, reply)),
        );
        let mut result = Ok(());
        for ((job, _, found), reply) in writes.into_iter().zip(replies) {
            result = result.and(self.count(job.subject(), &found, reply));
        }
        if !self.plan.is_dry_run {
            result = result.and(self.memory.count_evictions(&mut self.nodes, &self.plan));
        }
        result.and(fits)
    }

    /// Blesses the keys whose RESTORE has succeeded. A failure replaces that reply.
    fn bless<'k>(&mut self, keys: impl IntoIterator<Item = (&'k [u8], &'k mut Reply)>) {
        let written = keys.into_iter().filter(|(_, reply)| reply.is_ok());
        let (requests, replies): (Vec<_>, Vec<_>) = written
            .map(|(name, reply)| (Request::new(name, &[&bless::effect(name)]), reply))
            .unzip();
        for (reply, blessed) in replies
            .into_iter()
            .zip(self.nodes.exchange(self.database, &requests))
        {
            *reply = blessed
                .map_err(|error| format!("ERR its value is restored, but BLESS fails: {error}"));
        }
    }

    /// If not, the key is counted here.
    fn needs_write(&mut self, key: Subject<'_>, found: &Found) -> bool {
        match (key.on_existing, found) {
            (OnExisting::Verify, Found::Compared { is_same: true }) => {}
            (OnExisting::Verify, Found::Unreadable(_) | Found::Unknown(_)) => {
                self.tally.unverified += 1;
            }
            (OnExisting::Verify, _) => self.note(key, Reason::WrittenMeanwhile),
            (OnExisting::Replace, _)
            | (_, Found::Absent)
            | (OnExisting::Keep, Found::Unknown(_))
            | (OnExisting::Expect(_), Found::Compared { is_same: true }) => return true,
            (OnExisting::Skip, _) | (OnExisting::Keep, Found::Compared { is_same: true }) => {
                self.tally.kept += 1;
            }
            (OnExisting::Keep, Found::Compared { .. }) => self.note(key, Reason::KeptDiffers),
            (OnExisting::Keep, Found::Unreadable(error)) => {
                self.note(key, Reason::KeptUnread(error.clone()));
            }
            (OnExisting::Expect(_), Found::Unreadable(error) | Found::Unknown(error)) => {
                self.note(key, Reason::Refused(error.clone()));
            }
            (OnExisting::Expect(_), Found::Compared { .. }) => {
                self.unexpected.push((key.database, key.name.to_vec()));
            }
        }
        false
    }

    /// If a node refused MULTI, the RESTORE after it would run without its conditions.
    fn check_transactions<'k>(
        &mut self,
        writes: impl IntoIterator<Item = (Subject<'k>, &'k Live)>,
    ) -> Result<(), String> {
        let conditional =
            writes
                .into_iter()
                .filter_map(|(key, live)| match (key.on_existing, live) {
                    (OnExisting::Expect(_), Live::Present(_)) => Some(key.name),
                    _ => None,
                });
        let empty = |name| Request::new(name, &[&[b"MULTI"], &[b"EXEC"]]);
        let mut owners = std::collections::HashSet::new();
        let one_per_node = conditional.filter(|name| owners.insert(self.nodes.owner(name)));
        let requests: Vec<Request> = one_per_node.map(empty).collect();
        self.nodes
            .exchange(self.database, &requests)
            .into_iter()
            .try_for_each(|reply| reply.map(drop))
    }

    fn request(&self, job @ Job { key, .. }: &Job, live: &Live) -> Request {
        let (name, mut payload) = (key.name.as_slice(), payload(&key.value));
        if self.plan.is_dry_run {
            payload.fill(u8::MAX);
        }
        let expiry = key.expires_at_ms.unwrap_or(0).to_string();
        let create: [&[u8]; 5] = [b"RESTORE", name, expiry.as_bytes(), &payload, b"ABSTTL"];
        job.subject().request(&create, live)
    }

    /// Fails if the reply is an error of the server, such as OOM, and not of this key.
    fn count(&mut self, key: Subject<'_>, found: &Found, reply: Reply) -> Result<(), String> {
        let error = reply.as_ref().err().map(|error| cause_of(error));
        let Some(error) =
            error.filter(|it| !(self.plan.is_dry_run && it.starts_with(INVALID_PAYLOAD)))
        else {
            match (key.on_existing, found) {
                (OnExisting::Replace, Found::Unknown(error)) => {
                    self.note(key, Reason::WrittenUnread(error.clone()));
                }
                (_, Found::Absent | Found::Unknown(_)) => self.tally.restored += 1,
                (_, Found::Compared { is_same: true }) => self.tally.replaced += 1,
                _ => self.note(key, Reason::Replaced),
            }
            return Ok(());
        };
        match (code_of(error), key.on_existing, found) {
            ("BUSYKEY" | "ASSERT", OnExisting::Expect(_), _) => {
                self.unexpected.push((key.database, key.name.to_vec()));
            }
            ("BUSYKEY", _, Found::Unknown(error)) => {
                self.note(key, Reason::KeptUnread(error.clone()));
            }
            ("BUSYKEY", ..) => self.note(
                key,
                Reason::KeptUnread("a client created it during the restore".to_owned()),
            ),
            _ if is_about_key(error) => self.note(key, Reason::Refused(error.to_owned())),
            _ => return Err(error.to_owned()),
        }
        Ok(())
    }

    fn note(&mut self, key: Subject<'_>, reason: Reason) {
        self.tally.note(key.database, key.name, reason);
    }
}

/// The error that rolled a transaction back, or else the error itself.
fn cause_of(error: &str) -> &str {
    let rest = error
        .strip_prefix("ROLLEDBACK ")
        .and_then(|it| it.split_once(' '));
    rest.map_or(error, |(_position, cause)| cause)
}

/// Adds the likely reason why a server closed the connection, if the last key is large.
fn with_size_hint(error: String, jobs: &[Job]) -> String {
    let sized = jobs
        .last()
        .map(|job| (&job.key.name, payload(&job.key.value).len() as u64));
    match sized.filter(|(_, bytes)| *bytes >= PIPELINE_BYTES && error.ends_with(CLOSED)) {
        Some((name, bytes)) => format!(
            "{error}; {} takes {bytes} bytes, which proto-max-bulk-len must allow",
            printable(name)
        ),
        None => error,
    }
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
