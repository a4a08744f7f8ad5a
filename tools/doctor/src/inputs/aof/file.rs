//! Reads one append-only file for `salvage`: undoes damage to the whole file, repairs its image, and
//! plans its commands.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;

use super::checksums::{CORRECTED, Chain};
use super::command_names;
use super::gaps::{self, Likeness};
use super::item::Item;
use super::layout::{Layout, Part};
use super::line_ends::{LineEnds, VALUES_GROWN, have_values_grown};
use super::mend::{ImageDamage, mend};
use super::pages;
use super::plan::{Dropped, FirstDatabase, Plan, Reason, UnknownCommands, cut_fault};
use super::scan::{Piece, Scan};
use super::sections::{Expected, Sections, begins_with_commands};
use super::suspect_keys::SuspectKeys;
use super::unplaced::Unplaced;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, KeyName};
use crate::inputs::decoded::plain_bytes;
use crate::inputs::rdb::{self, Patch, Unread};

/// One scanned file and its repair plan.
#[derive(Debug)]
pub struct Salvaged {
    /// The file.
    pub part: Part,
    /// Its bytes, after any damage to the whole file was undone.
    pub bytes: FileBytes,
    /// That damage.
    pub(super) undone: Vec<&'static str>,
    /// The offset of the first command, after any RDB preamble.
    pub at: usize,
    /// The damage to the RDB preamble, and its repair.
    pub image_damage: Option<ImageDamage>,
    /// Set if the RDB preamble cannot be read, and is to be kept as it is.
    pub(super) unread: Option<Unread>,
    pub(super) database: FirstDatabase,
    /// The suspect keys before the file's first command.
    doubt_before: SuspectKeys,
    /// The checksum that its first block continues.
    chain_before: Chain,
    /// Whether a checksum shows damage that may be in any of its keys.
    is_all_suspect: bool,
    /// What to do with its commands.
    pub plan: Plan,
    /// What became of the commands whose SELECT may be lost.
    pub(super) unplaced: Unplaced,
    /// The ranges that may be from another file or place.
    pub(super) foreign: Vec<Range<u64>>,
    /// What the replay has noticed.
    pub(super) notes: Vec<Finding>,
}

/// A step through the plan of a file.
pub(super) enum Kept<'k> {
    Command {
        database: u64,
        words: &'k [&'k [u8]],
        /// Where it is in the file. A restored SELECT or EXEC begins at zero.
        range: Range<usize>,
    },
    Dropped(&'k Dropped),
}

impl Salvaged {
    /// The file's RDB preamble, repaired if necessary. Empty if absent or unrecoverable.
    #[must_use]
    pub fn image(&self) -> &[u8] {
        match &self.image_damage {
            None => self.bytes.get(..self.at).unwrap_or_default(),
            Some(damage) => damage.mended.as_ref().map_or(&[], |mended| &*mended.bytes),
        }
    }

    /// Whether it is a base of commands, which has each key in one place and its databases in order.
    pub(super) fn is_rewritten(&self) -> bool {
        self.part.name.ends_with(b".base.aof")
    }

    /// The number of damaged places. The image counts as one.
    pub(super) fn faults(&self) -> usize {
        self.plan.dropped.len() + usize::from(self.image_damage.is_some()) + self.undone.len()
    }

    /// The SELECT that a repair writes before the first command. Empty if none is needed.
    pub(super) fn select(&self) -> Vec<u8> {
        let number = self.database.number.to_string();
        match self.database.number {
            0 => Vec::new(),
            _ => format!("*2\r\n$6\r\nSELECT\r\n${}\r\n{number}\r\n", number.len()).into_bytes(),
        }
    }

    /// Visits the commands that a repair writes, and the dropped ranges between them.
    pub(super) fn for_each_kept(
        &self,
        each: &mut dyn FnMut(Kept<'_>) -> Result<(), DoctorError>,
    ) -> Result<(), DoctorError> {
        let (select, mut database) = (self.select(), 0);
        let withheld = &self.unplaced.withheld;
        let mut visit = |bytes: &[u8], at: usize, dropped: Option<&Dropped>| {
            let mut scan = Scan::new(bytes, at);
            while let Some(piece) = scan.next_piece() {
                if let Piece::Item(Item::Command, range) = piece
                    && withheld
                        .binary_search_by_key(&range.start, |(it, _)| it.start)
                        .is_err()
                {
                    let words = &scan.words().collect::<Vec<_>>();
                    database = command_names::selected(words).unwrap_or(database);
                    let end = range.end;
                    each(Kept::Command {
                        database,
                        words,
                        range,
                    })?;
                    self.bytes.passed(end);
                }
            }
            dropped.map_or(Ok(()), |dropped| each(Kept::Dropped(dropped)))
        };
        visit(&select, 0, None)?;
        let mut at = self.at;
        for dropped in &self.plan.dropped {
            visit(&self.bytes[..dropped.range.start], at, Some(dropped))?;
            visit(dropped.replacement(), 0, None)?;
            at = dropped.range.end;
        }
        visit(&self.bytes, at, None)
    }

    /// Visits the keys of the image and those that the kept commands name.
    pub(super) fn for_each_name(&self, each: &mut dyn FnMut(KeyName)) -> Result<(), DoctorError> {
        rdb::for_each_name(self.image(), each);
        self.for_each_kept(&mut |kept| {
            if let Kept::Command {
                database, words, ..
            } = kept
            {
                for key in command_names::keys(words) {
                    let key = key.to_vec();
                    each(KeyName { database, key });
                }
            }
            Ok(())
        })
    }

    /// Plans the commands as if the file ended at `end`.
    fn plan_until(
        &mut self,
        end: usize,
        unknown: UnknownCommands,
        interrupt: &Interrupt,
    ) -> Result<(), DoctorError> {
        let progress = Progress::new("Reading", end as u64, interrupt);
        let (doubt, range) = (self.doubt_before.clone(), self.at..end);
        self.plan = Plan::with(
            unknown,
            &self.bytes,
            range,
            self.database,
            self.chain_before,
            doubt,
            &mut |at| {
                self.bytes.passed(at);
                progress.at(at as u64)
            },
        )?;
        self.spread_doubt()
    }

    fn spread_doubt(&mut self) -> Result<(), DoctorError> {
        let mut names = Vec::new();
        if self.is_all_suspect {
            self.for_each_name(&mut |name| names.push(name))?;
        }
        self.plan.doubt.suspects.extend(names);
        Ok(())
    }
}

/// Reads the files of a layout.
pub(super) struct Reader<'r> {
    pub(super) unknown: UnknownCommands,
    pub(super) layout: &'r Layout,
    pub(super) interrupt: &'r Interrupt,
}

impl<'r> Reader<'r> {
    /// `unknown` applies unless a newer server has written the files.
    pub(super) fn new(
        unknown: UnknownCommands,
        layout: &'r Layout,
        interrupt: &'r Interrupt,
    ) -> Self {
        let newer = layout.newer_server();
        Self {
            unknown: newer.map_or(unknown, UnknownCommands::Newer),
            layout,
            interrupt,
        }
    }

    /// Reads a file that follows the `earlier` ones, which leave `doubt`.
    pub(super) fn read(
        &self,
        part: &Part,
        earlier: &[Salvaged],
        doubt: &SuspectKeys,
    ) -> Result<Salvaged, DoctorError> {
        let replan = |bytes: FileBytes, mut undone: Vec<_>, what| {
            let sections = Sections::of(&bytes, self.layout.expected(part));
            undone.push(what);
            let file = self.plan(part, bytes, sections, earlier, doubt.clone());
            file.map(|file| Salvaged { undone, ..file })
        };
        let (bytes, decoded) = plain_bytes(&self.layout.path(part))?;
        let mut file = self.read_transferred(part, bytes, earlier, doubt)?;
        if !file.plan.corrections.is_empty() {
            let bytes = patched(&file.bytes, &file.plan.corrections)?;
            file = replan(bytes, file.undone, CORRECTED)?;
        }
        let repeated = pages::repeated(&file.bytes, &file.plan);
        if !repeated.is_empty() {
            file = replan(
                without(&file.bytes, &repeated)?,
                file.undone,
                pages::REPEATED,
            )?;
        }
        let stale = pages::stale(&file.bytes, &file.plan);
        if !stale.is_empty() {
            file = replan(zeroed(&file.bytes, &stale)?, file.undone, pages::STALE)?;
        }
        file.foreign = pages::foreign(&file.bytes, &file.plan);
        let is_unlocated =
            matches!(&file.plan.dropped[..], [only] if only.reason == Reason::Checksum);
        file.is_all_suspect =
            is_unlocated && file.is_rewritten() || decoded.is_some_and(|it| it.doubt.is_some());
        file.spread_doubt()?;
        Ok(file)
    }

    /// Undoes what a transfer has done to the whole file.
    fn read_transferred(
        &self,
        part: &Part,
        bytes: FileBytes,
        earlier: &[Salvaged],
        doubt: &SuspectKeys,
    ) -> Result<Salvaged, DoctorError> {
        let expected = self.layout.expected(part);
        let read = |bytes: FileBytes, undone| {
            let sections = Sections::of(&bytes, expected);
            let file = self.plan(part, bytes, sections, earlier, doubt.clone())?;
            Ok(Salvaged { undone, ..file })
        };
        let sections = Sections::of(&bytes, expected);
        let is_dump = sections.error.is_some() && expected == Expected::Image;
        if let Some((conversion, at)) = sections.conversion(&bytes).filter(|_| !is_dump) {
            let (image, rest) = bytes.split_at(at);
            let restored = temporary(|out| {
                out.write_all(image)?;
                conversion.undo(rest, out)
            })?;
            return read(restored, vec![conversion.found()]);
        }
        let file = self.plan(part, bytes, sections, earlier, doubt.clone())?;
        let damaged = file.plan.dropped.iter().map(|it| it.range.clone());
        if have_values_grown(&file.bytes, file.at, damaged) {
            let (image, rest) = file.bytes.split_at(file.at);
            let with_lf = temporary(|out| LineEnds::CrAdded.undo(rest, out))?;
            let restored = temporary(|out| {
                out.write_all(image)?;
                LineEnds::CrDropped.undo(&with_lf, out)
            })?;
            return read(restored, vec![VALUES_GROWN]);
        }
        // Commands may repeat, so the copies must meet in damage.
        let is_seam = |at: usize| {
            let mut dropped = file.plan.dropped.iter();
            rdb::has_magic(&file.bytes)
                || at < file.bytes.len()
                    && dropped.any(|it| it.range.start < at && at <= it.range.end)
        };
        // A filler over the first bytes repeats too.
        let has_start = rdb::has_magic(&file.bytes) || begins_with_commands(&file.bytes);
        match (has_start && file.faults() > 0)
            .then(|| rdb::longest_copy(&file.bytes))
            .flatten()
        {
            Some(copy) if is_seam(copy.start) || is_seam(copy.end) => {
                let copy = temporary(|out| out.write_all(&file.bytes[copy]))?;
                read(copy, vec![rdb::RESTARTED_COPY])
            }
            _ => Ok(file),
        }
    }

    fn plan(
        &self,
        part: &Part,
        bytes: FileBytes,
        Sections { at, error, unread }: Sections,
        earlier: &[Salvaged],
        mut doubt: SuspectKeys,
    ) -> Result<Salvaged, DoctorError> {
        let (path, mut image_damage) = (self.layout.path(part), None);
        if let Some(error) = error {
            let database = self.lowest_database()?;
            let damage = mend(
                &bytes[..at],
                &path,
                &error,
                database,
                &mut doubt,
                self.interrupt,
            )?;
            image_damage = Some(damage);
        }
        let chain = earlier.last().map_or_default(|it| it.plan.chain);
        let mut file = Salvaged {
            part: part.clone(),
            bytes,
            undone: Vec::new(),
            foreign: Vec::new(),
            notes: Vec::new(),
            at,
            image_damage,
            unread,
            database: FirstDatabase::default(),
            doubt_before: doubt,
            chain_before: chain.into_file(&path),
            is_all_suspect: false,
            plan: Plan::default(),
            unplaced: Unplaced::default(),
        };
        let (keys, next) = gaps::keys_without_select(&file.bytes, at);
        if !keys.is_empty() {
            let mut likeness = Likeness::to(&keys);
            rdb::for_each_name(file.image(), &mut |name| likeness.note(&name));
            for file in earlier {
                file.for_each_name(&mut |name| likeness.note(&name))?;
            }
            if earlier.is_empty() && at == 0 {
                self.for_each_selected(&mut |database, words| {
                    for key in command_names::keys(words) {
                        let key = key.to_vec();
                        likeness.note(&KeyName { database, key });
                    }
                })?;
                file.database = likeness.confirmed(next.filter(|_| file.is_rewritten()));
            } else {
                file.database.number = likeness.database();
            }
        }
        file.plan_until(file.bytes.len(), self.unknown, self.interrupt)?;
        Ok(file)
    }

    /// The lowest database that the commands of any file select.
    fn lowest_database(&self) -> Result<u64, DoctorError> {
        let mut lowest = None;
        self.for_each_selected(&mut |it, _| lowest = Some(it.min(lowest.unwrap_or(it))))?;
        Ok(lowest.unwrap_or(0))
    }

    /// Visits the commands of all files whose database is certain.
    fn for_each_selected(&self, each: &mut impl FnMut(u64, &[&[u8]])) -> Result<(), DoctorError> {
        let parts = self.layout.believed();
        for part in parts.into_iter().filter(|it| it.bytes.is_some()) {
            let bytes = FileBytes::open(&self.layout.path(part))?;
            let (mut scan, mut selected) = (Scan::new(&bytes, 0), None);
            while let Some(piece) = scan.next_piece() {
                self.interrupt.check()?;
                match piece {
                    Piece::Damage(_) => selected = None,
                    Piece::Item(Item::Command, range) => {
                        let words = Vec::from_iter(scan.words());
                        selected = command_names::selected(&words).or(selected);
                        if let Some(database) = selected {
                            each(database, &words);
                        }
                        bytes.passed(range.end);
                    }
                    Piece::Item(..) => {}
                }
            }
        }
        Ok(())
    }

    /// Ends the plan of file `number` at `at` and drops later files. Returns the number of commands
    /// removed.
    pub(super) fn cut(
        &self,
        files: &mut Vec<Salvaged>,
        number: usize,
        at: usize,
    ) -> Result<u64, DoctorError> {
        let commands = |files: &[Salvaged]| files.iter().map(|it| it.plan.commands).sum::<u64>();
        let before = commands(files);
        files.truncate(number + 1);
        let file = &mut files[number];
        let there = file.plan.dropped.iter().find(|it| it.range.start == at);
        let name = there.and_then(|it| it.reason.unknown_name().map(<[u8]>::to_vec));
        // A transaction that is open there is dropped entirely.
        file.plan_until(at, self.unknown, self.interrupt)?;
        file.plan.cut_at_unknown = name;
        file.plan
            .cut_at(at, &file.bytes, Reason::Cut(cut_fault(at)));
        Ok(before.saturating_sub(commands(files)))
    }
}

fn without(bytes: &[u8], ranges: &[Range<usize>]) -> Result<FileBytes, DoctorError> {
    temporary(|out| {
        let mut from = 0;
        for range in ranges {
            out.write_all(&bytes[from..range.start])?;
            from = range.end;
        }
        out.write_all(&bytes[from..])
    })
}

fn zeroed(bytes: &[u8], ranges: &[Range<usize>]) -> Result<FileBytes, DoctorError> {
    temporary(|out| {
        out.write_all(bytes)?;
        ranges.iter().try_for_each(|range| {
            out.seek(SeekFrom::Start(range.start as u64))?;
            io::copy(&mut io::repeat(0).take(range.len() as u64), out).map(drop)
        })
    })
}

fn patched(bytes: &[u8], patch: &Patch) -> Result<FileBytes, DoctorError> {
    temporary(|out| {
        out.write_all(bytes)?;
        patch.iter().try_for_each(|(at, mask)| {
            out.seek(SeekFrom::Start(*at))?;
            out.write_all(&[bytes[*at as usize] ^ mask])
        })
    })
}

/// The bytes of an unnamed file in TMPDIR.
fn temporary(
    write: impl FnOnce(&mut BufWriter<&File>) -> io::Result<()>,
) -> Result<FileBytes, DoctorError> {
    let folder = std::env::temp_dir();
    let written = tempfile::tempfile().and_then(|file| {
        let mut out = BufWriter::new(&file);
        write(&mut out)?;
        out.into_inner().map_err(io::IntoInnerError::into_error)?;
        Ok(file)
    });
    let file = written.map_err(DoctorError::io("write a file in", &folder))?;
    FileBytes::of(&file, &folder)
}
