//! Recovers all that can be recovered from append-only files: a plan for each file, and the keys
//! that the kept commands produce.
//!
//! `check` and `repair` both start here. The files are only read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use holdfast_engine::digest::Digest;
use holdfast_formats::rdb::RdbReader;

use super::build::{Build, Built};
use super::choice::Choice;
use super::ends::Ends;
pub use super::file::Salvaged;
use super::file::{Kept, Reader};
use super::gaps::{Habits, doubt_base};
use super::layout::{Layout, Part, Role};
pub use super::mend::{ImageDamage, Mended};
use super::plan::UnknownCommands;
use super::replay::Replay;
use super::skipped::Skipped;
use super::suspect_keys::SuspectKeys;
use super::unplaced::{Doubts, Placed};
use super::{command_names, pages};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{EXAMPLES_MAX, Finding, KeyCounts, KeyName, LostKeys, Severity};
use crate::inputs::rdb::Hashes;
use crate::model::{ImageError, read_image};

/// How many values of one file get a warning. More would crowd out the findings of later files.
const WARNINGS_MAX: usize = 1000;

/// Options that select which commands to recover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SalvageOptions {
    /// Whether to continue after damage, dropping only the damaged commands.
    pub past_damage: bool,
    /// Whether to end before the last command that emptied a database.
    pub before_flush: bool,
    /// The last Unix second whose commands are kept.
    pub until_seconds: Option<i64>,
}

impl SalvageOptions {
    /// Recovers as much as possible.
    pub const ALL: Self = Self {
        past_damage: true,
        before_flush: false,
        until_seconds: None,
    };
}

/// The data recovered from all files of a layout.
#[derive(Debug)]
pub struct Salvage {
    /// The files used, in load order.
    pub files: Vec<Salvaged>,
    /// The state after replaying the kept commands.
    pub state: Built,
    /// Keys whose values may be wrong.
    pub suspects: BTreeSet<KeyName>,
    /// The number of intact commands omitted because they follow damage or the requested end.
    pub commands_behind: u64,
}

/// Counts and digests of the recovered keys.
#[derive(Debug, Default)]
pub struct Summary {
    /// The numbers of good, suspect and lost keys.
    pub counts: KeyCounts,
    /// The digest of all keys and users.
    pub digest: Digest,
    /// The digest of the suspect keys.
    pub suspects_digest: Digest,
    /// Keys named by commands that failed or that only a server can execute.
    pub not_executed: BTreeSet<KeyName>,
}

/// What a replay could not do.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    pub(super) skipped: Skipped,
    /// Suspect keys that are known by name only, so they cannot be moved to another file.
    pub(super) opaque_suspects: BTreeSet<KeyName>,
    /// Why Holdfast cannot hold the keys, if it cannot.
    pub(super) foreign: Option<String>,
    /// How many keys have expired. A replay keeps them.
    pub(super) expired: u64,
}

/// Where data may be lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Losses {
    /// In a base file or an RDB preamble.
    pub(crate) of_base: bool,
    /// In the commands after it.
    pub(crate) of_log: bool,
}

impl Salvage {
    /// Whether damage may have destroyed an unknown number of keys.
    pub(super) fn lost_keys(&self, layout: &Layout) -> LostKeys {
        let Losses { of_base, of_log } = self.losses_with(layout, |image| image.may_lack_more);
        (of_base || of_log || Choice::of(layout).is_guess()).into()
    }

    pub(super) fn losses(&self, layout: &Layout) -> Losses {
        self.losses_with(layout, |image| {
            image.may_lack_more || image.lost > 0 || image.has_suspects
        })
    }

    /// A repaired image counts only if it `is_lossy`.
    fn losses_with(&self, layout: &Layout, is_lossy: fn(&Mended) -> bool) -> Losses {
        let is_missing = |part: &&Part| part.bytes.is_none() || layout.is_emptied(part);
        let missing = layout.believed().into_iter().filter(is_missing);
        let damaged = self.files.iter().filter(|it| !it.plan.dropped.is_empty());
        let (bases, logs): (Vec<_>, Vec<_>) = missing
            .chain(damaged.map(|file| &file.part))
            .partition(|part| part.role == Role::Base && layout.is_multi_part());
        let mut images = self.files.iter().flat_map(|file| &file.image_damage);
        Losses {
            of_base: !bases.is_empty()
                || layout.may_lack_base()
                || images.any(|image| image.mended.as_ref().is_none_or(is_lossy)),
            of_log: !logs.is_empty() || Choice::of(layout).may_lack_increment(),
        }
    }

    /// Computes the summary in one pass over all keys.
    ///
    /// # Errors
    /// If they do not fit into memory, and temporary files cannot be read.
    pub fn summary(&self) -> Result<Summary, DoctorError> {
        self.summary_and_gaps().map(|(summary, _)| summary)
    }

    pub(super) fn summary_and_gaps(&self) -> Result<(Summary, Gaps), DoctorError> {
        let mut summary = Summary::default();
        let mut is_first = true;
        let (counts, gaps) = self.counts_and_gaps(&mut |replay| {
            let suspects = self.suspects.iter();
            let digests = suspects.filter_map(|key| replay.digest_of_key(key.database, &key.key));
            summary.suspects_digest = digests.fold(summary.suspects_digest, Digest::plus);
            // Every partition has the same users, so include them only once.
            let digest = match std::mem::take(&mut is_first) {
                true => replay.digest(),
                false => replay.digest_of_keys(),
            };
            summary.digest = summary.digest.plus(digest);
            let name = |(database, key): (u64, &[u8])| KeyName {
                database,
                key: key.to_vec(),
            };
            summary.not_executed.extend(replay.not_executed().map(name));
        })?;
        Ok((Summary { counts, ..summary }, gaps))
    }

    /// Counts the keys in one pass, which also shows each partition to `visit`.
    pub(super) fn counts_and_gaps(
        &self,
        visit: &mut dyn FnMut(&Replay),
    ) -> Result<(KeyCounts, Gaps), DoctorError> {
        let mut gaps = Gaps::default();
        let (mut keys, mut suspect) = (0u64, 0);
        let suspects = &self.suspects;
        let last = self.files.iter().rfind(|file| !file.bytes.is_empty());
        let torn = last.iter().flat_map(|it| it.plan.keys_at_end(&it.bytes));
        let mut absent: BTreeSet<_> = torn.filter(|key| !suspects.contains(key)).collect();
        self.state.for_each_part(&mut |replay| {
            let is_there = |key: &&KeyName| replay.has(key.database, &key.key);
            suspect += suspects.iter().filter(is_there).count();
            absent.retain(|key| !is_there(key));
            let is_opaque = |key: &&KeyName| !replay.has_value(key.database, &key.key);
            let opaque = suspects.iter().filter(is_there).filter(is_opaque);
            gaps.opaque_suspects.extend(opaque.cloned());
            gaps.expired += replay.expired_count();
            gaps.skipped.extend(replay.skipped());
            if let Some(name) = replay.foreign_type() {
                gaps.foreign = Some(format!("it cannot hold values of type {name}"));
            } else if replay.has_extra_databases() {
                gaps.foreign =
                    Some("more than 16 databases are used: increase `databases`".to_owned());
            }
            keys = keys.saturating_add(replay.len());
            visit(replay);
            Ok(())
        })?;
        let mut counts = self.key_counts(keys, suspect);
        counts.lost = counts.lost.saturating_add(absent.len() as u64);
        Ok((counts, gaps))
    }

    /// Whether it has the keys of every image.
    pub(super) fn has_read_all(&self) -> bool {
        self.files.iter().all(|file| file.unread.is_none())
    }

    /// Whether it has replayed exactly the files that a server loads, with every command as it is.
    pub(super) fn is_verbatim(&self, layout: &Layout) -> bool {
        let named = layout.parts.iter().filter(|part| part.is_named);
        let is_whole = |file: &Salvaged| {
            file.faults() == 0 && file.select().is_empty() && file.unplaced.withheld.is_empty()
        };
        let used = self.files.iter().map(|file| &file.part.name);
        used.eq(named.map(|part| &part.name))
            && self.files.iter().all(is_whole)
            && self.suspects.is_empty()
    }

    fn key_counts(&self, keys: u64, suspect: usize) -> KeyCounts {
        let of_size = |size: usize| u64::try_from(size).unwrap_or(u64::MAX);
        let suspect = of_size(suspect);
        let damages = self
            .files
            .iter()
            .filter_map(|file| file.image_damage.as_ref());
        let images = damages.filter_map(|damage| damage.mended.as_ref());
        let lost_of_images: u64 = images.map(|mended| mended.lost).sum();
        let lost = of_size(self.suspects.len()).saturating_sub(suspect);
        KeyCounts {
            good: keys.saturating_sub(suspect),
            suspect,
            lost: lost.saturating_add(lost_of_images),
        }
    }
}

/// Scans, plans and replays the files of a layout.
///
/// # Errors
/// If one cannot be read, and as `Build::begin_file`.
pub fn salvage(
    unknown: UnknownCommands,
    layout: &Layout,
    options: SalvageOptions,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Salvage, DoctorError> {
    let reader = Reader::new(unknown, layout, interrupt);
    salvage_with_ends(&reader, options, bound).map(|(salvage, _)| salvage)
}

/// Reads and plans the files to load. Also returns the keys that are in doubt at their end.
fn read_files(reader: &Reader<'_>) -> Result<(Vec<Salvaged>, SuspectKeys), DoctorError> {
    let (layout, interrupt) = (reader.layout, reader.interrupt);
    let mut files = Vec::new();
    let mut doubt = SuspectKeys::default();
    if layout.may_lack_base() || Choice::of(layout).is_guess() {
        doubt.lose_unnamed(Hashes::default());
    }
    // The lost end of a file leaves no earlier state if writes follow, or if it is that of a base.
    let mut torn = Vec::new();
    for part in layout.believed() {
        interrupt.check()?;
        if part.bytes > Some(0) {
            doubt.suspects.extend(std::mem::take(&mut torn));
        }
        if part.bytes.is_none() || layout.is_emptied(part) {
            doubt.lose_unnamed(Hashes::default());
        }
        if part.bytes.is_some() {
            let file = reader.read(part, &files, &doubt)?;
            doubt = file.plan.doubt.clone();
            torn.extend_from_slice(file.plan.keys_at_end(&file.bytes));
            let is_base = part.role == Role::Base && layout.is_multi_part();
            if is_base {
                doubt.suspects.extend(std::mem::take(&mut torn));
                doubt_base(&file, &mut doubt)?;
            }
            files.push(file);
        }
    }
    Ok((files, doubt))
}

/// Like `salvage`, and tells what has ended the recovery.
pub(super) fn salvage_with_ends(
    reader: &Reader<'_>,
    options: SalvageOptions,
    bound: MemoryBound,
) -> Result<(Salvage, Ends), DoctorError> {
    let (layout, interrupt) = (reader.layout, reader.interrupt);
    let (mut files, mut doubt) = read_files(reader)?;
    let has_times = || files.iter().any(|file| !file.plan.timestamps.is_empty());
    if options.until_seconds.is_some() && !has_times() {
        return Err(DoctorError::Unsupported {
            path: layout.folder.clone(),
            what: "cannot repair to a point in time: the files have no timestamps (aof-timestamp-enabled)"
                .to_owned(),
        });
    }
    // Commands after the end also show which databases the server used.
    let placed = Placed::of(&files)?;
    let mut commands_behind = 0;
    let ends = Ends::of(&files, options);
    if let Some((number, at)) = ends.first() {
        commands_behind = reader.cut(&mut files, number, at)?;
        let last = files.last().map(|file| file.plan.doubt.clone());
        doubt = last.unwrap_or_default();
    }
    let unplaced = match placed {
        Some(placed) => Doubts::settle(&mut files, &placed)?,
        None => Doubts::default(),
    };
    let mut build = Build::new(bound, interrupt);
    for file in &mut files {
        file.notes = execute(file, &layout.path(&file.part), &mut build, interrupt)?;
    }
    let (state, mut suspects) = (build.finish()?, doubt.suspects);
    suspects.extend(unplaced.deleted());
    if !suspects.is_empty() || files.iter().any(|file| file.faults() > 0) {
        let place = match files.first().filter(|_| !layout.is_multi_part()) {
            Some(file) => layout.path(&file.part),
            None => layout.folder.clone(),
        };
        let notes = add_suspects(&place, &state, &files, &unplaced, &mut suspects)?;
        if let Some(last) = files.last_mut() {
            last.notes.extend(notes);
        }
    }
    let salvage = Salvage {
        files,
        state,
        suspects,
        commands_behind,
    };
    Ok((salvage, ends))
}

/// Adds the keys that lost or unplaced commands may affect. Returns a note for each reason for doubt.
fn add_suspects(
    place: &Path,
    state: &Built,
    files: &[Salvaged],
    unplaced: &Doubts,
    suspects: &mut BTreeSet<KeyName>,
) -> Result<Vec<Finding>, DoctorError> {
    const DAMAGED: &str = "they build on a damaged or missing command, SELECT or base";
    const HIDDEN: &str = "the damage may hide a write to them, since similar keys are updated";
    let habits = Habits::of(files)?;
    let mut groups = BTreeMap::<_, (u64, Vec<_>)>::new();
    state.for_each_part(&mut |part| {
        part.for_each_stored(&mut |stored| {
            let (database, key) = (stored.database(), stored.name());
            let name = KeyName {
                database,
                key: key.to_vec(),
            };
            let why = match unplaced.about(database, key) {
                Some(why) => why,
                None if suspects.contains(&name) => DAMAGED,
                None if habits.as_ref().is_some_and(|it| it.doubts(database, key)) => HIDDEN,
                None => return Ok(()),
            };
            let (count, examples) = groups.entry(why).or_default();
            *count += 1;
            examples.extend((examples.len() < EXAMPLES_MAX).then(|| name.clone()));
            suspects.insert(name);
            Ok(())
        })
    })?;
    let note = |(why, (count, keys))| Finding::suspects(place, count, keys, why);
    Ok(groups.into_iter().map(note).collect())
}

/// Returns a warning for each command that seems to have lost a page inside a value.
fn execute(
    file: &Salvaged,
    path: &Path,
    build: &mut Build,
    interrupt: &Interrupt,
) -> Result<Vec<Finding>, DoctorError> {
    let progress = Progress::new("Executing", file.bytes.len() as u64, interrupt);
    build.begin_file()?;
    put_image(file, build)?;
    // Lags behind the true offset by the framing and the dropped ranges.
    let mut done = file.at;
    let mut warnings = Vec::new();
    file.for_each_kept(&mut |kept| match kept {
        Kept::Command {
            database,
            words,
            range,
        } => {
            if warnings.len() < WARNINGS_MAX && words.iter().any(|it| pages::is_zeroed_text(it)) {
                let keys = command_names::keys(words).into_iter().map(<[u8]>::to_vec);
                let found =
                    "whole sectors of zeros in it; a disk may have lost them, so check the value";
                warnings.push(Finding {
                    keys: keys.map(|key| KeyName { database, key }).collect(),
                    ..Finding::damage(path, range.start as u64, "text", found)
                        .rated(Severity::Warning)
                });
            }
            done += words.iter().map(|word| word.len()).sum::<usize>();
            build.execute(words)?;
            progress.at(done as u64)
        }
        Kept::Dropped(_) => Ok(()),
    })?;
    Ok(warnings)
}

/// Loads the keys of an RDB image, up to its first damage.
fn put_image(file: &Salvaged, build: &mut Build) -> Result<(), DoctorError> {
    let bytes = file.image();
    build.note_writer(bytes);
    let size = u64::try_from(bytes.len()).ok();
    let Ok(mut reader) = RdbReader::new(bytes, size) else {
        return Ok(());
    };
    let mut step = |at| {
        if file.image_damage.is_none() {
            file.bytes.passed(usize::try_from(at).unwrap_or(0));
        }
        Ok(())
    };
    match read_image(&mut reader, &mut step, &mut |item| build.put_item(item)) {
        // `Reader` has already recorded any format error.
        Ok(()) | Err(ImageError::Format(_)) => Ok(()),
        Err(ImageError::Doctor(error)) => Err(error),
    }
}
