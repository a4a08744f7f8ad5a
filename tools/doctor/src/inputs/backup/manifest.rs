//! The two small objects of a backup.
//!
//! The root object names the format version and the log. Only a takeover replaces it. The manifest says what
//! the backup should hold, so that a missing object is noticed. Runs replace it by compare-and-swap,
//! which is how they notice each other. A restore needs neither.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_engine::level::NewerFormat;
use holdfast_ledger::volume::VolumeName;
use holdfast_wal::Entry;
use holdfast_wal::archive::Base;
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::keys::KEY_FILE_VARIABLE;
use super::span::stored_objects;
use super::store::{ENCRYPTED_SUFFIX, Store, Version};
use crate::base::error::DoctorError;

pub(crate) const ROOT_NAME: &str = "holdfast-backup";
pub(crate) const MANIFEST_NAME: &str = "holdfast-manifest";
const VERSION_PLAIN: u32 = 1;
const VERSION_ENCRYPTED: u32 = 2;
/// Of a location with later generations, which an older release would overlook.
const VERSION_TAKEN_OVER: u32 = 3;

pub(crate) struct Root {
    version: u32,
    pub(crate) log_id: String,
    is_encrypted: bool,
    continues: Option<String>,
    taken_over_ms: Option<i64>,
    tip: Option<Tip>,
    outage_ms: Option<Range<i64>>,
}

impl Root {
    /// The root object of the generation that continues `earlier`. `tip` is the end of the new log.
    pub(crate) fn successor_text(
        earlier: &Self,
        log_id: &str,
        now_ms: i64,
        tip: Option<Tip>,
        outage_ms: Option<Range<i64>>,
    ) -> String {
        let version = match earlier.is_encrypted {
            true => VERSION_ENCRYPTED,
            false => VERSION_PLAIN,
        };
        let (lines, continues) = (earlier.lines(version, log_id), &earlier.log_id);
        let (tip, outage) = (json_line("tip", tip), json_line("outage-ms", outage_ms));
        sealed(&format!(
            "{lines}continues {continues}\ntaken-over-ms {now_ms}\n{tip}{outage}"
        ))
    }

    fn lines(&self, version: u32, log_id: &str) -> String {
        let encryption = if self.is_encrypted {
            "encryption age\n"
        } else {
            ""
        };
        format!("{ROOT_NAME} {version}\nlog-id {log_id}\n{encryption}")
    }
}

fn json_line(name: &str, value: Option<impl Serialize>) -> String {
    let json = value.map(|it| serde_json::to_string(&it).expect("numbers always serialize"));
    json.map(|it| format!("{name} {it}\n")).unwrap_or_default()
}

/// Whether a location can have later generations. Without an intact root object it can.
pub(super) fn may_have_successors(top: &dyn Store) -> Result<bool, BackupError> {
    Ok(intact_root(top)?.is_none_or(|root| root.version == VERSION_TAKEN_OVER))
}

/// Raises the version of a location, so that older releases neither write it nor restore its first
/// generation as the newest.
pub(crate) fn allow_successors(top: &dyn Store) -> Result<(), BackupError> {
    let (_, stored) = top.get(ROOT_NAME)?.unzip();
    let Some(root) = intact_root(top)?.filter(|it| it.version < VERSION_TAKEN_OVER) else {
        return Ok(());
    };
    let text = sealed(&root.lines(VERSION_TAKEN_OVER, &root.log_id));
    match top.swap(ROOT_NAME, stored.as_ref(), text.as_bytes()) {
        Err(BackupError::Conflict { .. }) if may_have_successors(top)? => Ok(()),
        swapped => swapped.map(drop),
    }
}

/// Writes the lost root object of a location again, from that of a later generation.
pub(super) fn replace_top_root(top: &dyn Store, later: &dyn Store) -> Result<(), BackupError> {
    let Some(root) = intact_root(later)? else {
        return Ok(());
    };
    let log_id = root.continues.as_ref().unwrap_or(&root.log_id);
    let text = sealed(&root.lines(VERSION_TAKEN_OVER, log_id));
    top.swap(ROOT_NAME, None, text.as_bytes()).map(drop)
}

/// The end of the log that took the location over, if an earlier generation has its log id.
pub(crate) fn first_tip(store: &dyn Store) -> Result<Option<Tip>, BackupError> {
    Ok(intact_root(store)?.and_then(|root| root.tip))
}

/// When a generation began, by the clock of the machine that took the location over.
pub(crate) fn taken_over_ms(store: &dyn Store) -> Result<Option<i64>, BackupError> {
    Ok(intact_root(store)?.and_then(|root| root.taken_over_ms))
}

/// The log times for which a generation lacks writes that the one before it has.
pub(super) fn outage_ms(store: &dyn Store) -> Result<Option<Range<i64>>, BackupError> {
    Ok(intact_root(store)?.and_then(|root| root.outage_ms))
}

/// The root object for the log of a cluster or a single node.
pub(crate) fn root_text(store: &dyn Store, log_id: &str) -> String {
    sealed(&match store.keys() {
        None => format!("{ROOT_NAME} {VERSION_PLAIN}\nlog-id {log_id}\n"),
        Some(_) => format!("{ROOT_NAME} {VERSION_ENCRYPTED}\nlog-id {log_id}\nencryption age\n"),
    })
}

/// Reads the log id from the root object. `None` if there is no such object. Refuses an encrypted
/// backup if the store has no keys, and a plain one if it has.
pub(crate) fn read_root(store: &dyn Store) -> Result<Option<String>, BackupError> {
    let root = fetch_root(store);
    let is_encrypted = match &root {
        Ok(Some(root)) => Some(root.is_encrypted),
        Ok(None) | Err(BackupError::Damaged { .. }) => has_encrypted_objects(store)?,
        Err(_) => None,
    };
    let what = match (is_encrypted, store.keys()) {
        (Some(true), None) => {
            format!("this backup is encrypted; give its key with --key-file or {KEY_FILE_VARIABLE}")
        }
        (Some(false), Some(_)) => format!(
            "this backup is not encrypted; leave out --key-file and {KEY_FILE_VARIABLE}, or begin an encrypted backup in a new directory or prefix"
        ),
        _ => return Ok(root?.map(|root| root.log_id)),
    };
    let path = store.location().to_path_buf();
    Err(BackupError::Refused { path, what })
}

/// The log id in an intact root object, whether or not the store has the right keys.
pub(crate) fn log_id(store: &dyn Store) -> Result<Option<String>, BackupError> {
    Ok(intact_root(store)?.map(|root| root.log_id))
}

fn intact_root(store: &dyn Store) -> Result<Option<Root>, BackupError> {
    match fetch_root(store) {
        Err(BackupError::Damaged { .. }) => Ok(None),
        root => root,
    }
}

/// Whether any base or chunk is encrypted. `None` if there are none at all.
fn has_encrypted_objects(store: &dyn Store) -> Result<Option<bool>, BackupError> {
    let objects = stored_objects(store)?.into_iter();
    Ok(objects
        .map(|(name, _)| name.ends_with(ENCRYPTED_SUFFIX))
        .max())
}

/// Reads the root object, whether or not the store has the right keys.
pub(crate) fn fetch_root(store: &dyn Store) -> Result<Option<Root>, BackupError> {
    let Some((bytes, _)) = store.get(ROOT_NAME)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let field = |text: &'_ str, name: &str| {
        let value = |line: &str| Some(line.strip_prefix(name)?.strip_prefix(' ')?.to_owned());
        text.lines().find_map(value)
    };
    let version = field(&text, ROOT_NAME).and_then(|version| version.parse().ok());
    if let Some(version) = version.filter(|version| *version > VERSION_TAKEN_OVER) {
        return Err(BackupError::Doctor(DoctorError::Unsupported {
            path: store.location().to_path_buf(),
            what: NewerFormat::new("backup format version", version).to_string(),
        }));
    }
    let log_id = unsealed(&bytes).and_then(|body| field(body, "log-id"));
    let log_id = log_id.ok_or_else(|| BackupError::Damaged {
        path: store.path_of(ROOT_NAME),
        what: "its checksum does not match".to_owned(),
    })?;
    let is_encrypted = field(&text, "encryption").is_some();
    Ok(Some(Root {
        version: version.unwrap_or(VERSION_PLAIN),
        log_id,
        is_encrypted,
        continues: field(&text, "continues"),
        tip: field(&text, "tip").and_then(|it| serde_json::from_str(&it).ok()),
        outage_ms: field(&text, "outage-ms").and_then(|it| serde_json::from_str(&it).ok()),
        taken_over_ms: field(&text, "taken-over-ms").and_then(|it| it.parse().ok()),
    }))
}

/// What a backup should hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The newest position that any run has announced. Only a log that agrees with it, and with any
    /// newer chunk, may continue the backup.
    pub(crate) tip: Option<Tip>,
    /// States before this index have expired under the retention policy. It never decreases.
    pub(crate) floor: u64,
    /// The retention that a run without `--keep` applies. If it is unknown, nothing expires.
    #[serde(default)]
    pub(crate) keep_ms: Option<u64>,
    /// The log ids of data directories that were refused as diverged.
    #[serde(default)]
    pub(crate) diverged: Vec<String>,
    /// The fingerprints of the public keys that new objects must be encrypted to.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) keys: BTreeSet<String>,
    /// The interval of the last run that followed; 0 if none has. `None` from an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) follow_ms: Option<u64>,
    /// The log id of a database that wants to take the location over. A live uploader removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<String>,
    /// No uploader has answered a claim, and none may continue this generation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_closed: bool,
    /// This generation follows another, and its first upload is unfinished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_catching_up: bool,
    /// The log time at which the database of a later generation finished its initial import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) imported_ms: Option<i64>,
    /// The index and log time of each base, in order.
    bases: Vec<(u64, i64)>,
    /// The first and last index of each unbroken run of entries, in order.
    entries: Vec<(u64, u64)>,
    /// The volumes that the bases name, each with the index of the newest that does.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    volumes: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Sweep::is_unused")]
    pub(crate) sweep: Sweep,
}

/// How far the uploaders have got in reading the volumes back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sweep {
    /// The volume that was read last.
    pub(crate) last: String,
    /// When the next one is due, in Unix milliseconds.
    pub(crate) due_ms: u64,
    /// Those that could be neither read nor replaced.
    unreadable: BTreeSet<String>,
}

impl Sweep {
    fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn unreadable(&self) -> impl Iterator<Item = VolumeName> {
        self.unreadable.iter().filter_map(|name| name.parse().ok())
    }

    pub(crate) fn set_unreadable(&mut self, names: &[VolumeName]) {
        self.unreadable = names.iter().map(VolumeName::to_string).collect();
    }
}

/// A log position with enough information to detect a diverged log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tip {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The CRC-32 of the entry's payload; `None` for the position of a base. Two copies of a data
    /// directory can reach the same index and term with different writes.
    pub(crate) checksum: Option<u32>,
}

impl Tip {
    pub(crate) fn of(entry: &Entry) -> Self {
        Self {
            index: entry.index,
            term: entry.term,
            checksum: Some(crc32fast::hash(&entry.payload)),
        }
    }

    /// Whether the two can be positions in one log.
    pub(crate) fn agrees_with(self, other: Self) -> bool {
        match self.index.cmp(&other.index) {
            std::cmp::Ordering::Less => self.term <= other.term,
            std::cmp::Ordering::Greater => self.term >= other.term,
            std::cmp::Ordering::Equal => {
                let checksums = self.checksum.zip(other.checksum);
                self.term == other.term && checksums.is_none_or(|(one, two)| one == two)
            }
        }
    }
}

impl Manifest {
    /// The stored manifest, unless it is missing or damaged, and its version, unless it is missing.
    pub(crate) fn read(store: &dyn Store) -> Result<(Option<Self>, Option<Version>), BackupError> {
        let (bytes, version) = store.get(MANIFEST_NAME)?.unzip();
        let parse = |bytes: Vec<u8>| serde_json::from_str(unsealed(&bytes)?).ok();
        Ok((bytes.and_then(parse), version))
    }

    pub(crate) fn to_text(&self) -> String {
        let json = serde_json::to_string(self).expect("numbers always serialize");
        sealed(&(json + "\n"))
    }

    pub(crate) fn bases(&self) -> impl Iterator<Item = Base> {
        let base = |&(index, log_time_ms)| Base { index, log_time_ms };
        self.bases.iter().map(base)
    }

    pub(crate) fn entries(&self) -> &[(u64, u64)] {
        &self.entries
    }

    pub(crate) fn volumes(&self) -> impl Iterator<Item = VolumeName> {
        self.volumes.keys().filter_map(|name| name.parse().ok())
    }

    /// Adds the volumes that a base names.
    pub(crate) fn expect_volumes(&mut self, base: Base, names: &[VolumeName]) {
        for name in names {
            let newest = self.volumes.entry(name.to_string()).or_default();
            *newest = base.index.max(*newest);
        }
    }

    /// The index of the oldest state that the backup should restore. 0 is the empty state.
    pub(crate) fn start(&self) -> Option<u64> {
        let of_entries = self.entries.first().map(|run| run.0.saturating_sub(1));
        let of_bases = self.bases.first().map(|base| base.0);
        of_entries.into_iter().chain(of_bases).min()
    }

    /// Adds bases and runs of entries, and drops what is below the floor.
    pub(crate) fn expect(
        &mut self,
        bases: impl Iterator<Item = Base>,
        entries: impl Iterator<Item = (u64, u64)>,
    ) {
        let floor = self.floor;
        self.bases
            .extend(bases.map(|base| (base.index, base.log_time_ms)));
        self.bases.retain(|base| base.0 >= floor);
        self.bases.sort_unstable();
        self.bases.dedup();
        self.volumes.retain(|_, index| *index >= floor);
        let unreadable = &mut self.sweep.unreadable;
        unreadable.retain(|name| self.volumes.contains_key(name));
        let runs = self.entries.iter().copied().chain(entries);
        let kept = runs.filter(|run| run.1 > floor);
        self.entries = joined(kept.map(|(first, last)| (first.max(floor + 1), last)));
    }
}

/// Sorts runs of indexes, and joins those that overlap or touch.
pub(super) fn joined(runs: impl Iterator<Item = (u64, u64)>) -> Vec<(u64, u64)> {
    let mut runs: Vec<_> = runs.collect();
    runs.sort_unstable();
    runs.dedup_by(|next, run| {
        let touches = next.0 <= run.1.saturating_add(1);
        if touches {
            run.1 = run.1.max(next.1);
        }
        touches
    });
    runs
}

/// Appends a line with the checksum.
pub(crate) fn sealed(body: &str) -> String {
    format!("{body}crc32 {:08x}\n", crc32fast::hash(body.as_bytes()))
}

pub(crate) fn unsealed(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (body, _) = text.rsplit_once("crc32 ")?;
    (sealed(body) == text).then_some(body)
}
