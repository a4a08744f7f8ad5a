//! Chooses the files of a multi-part AOF that belong together, and says where that is a guess.
//!
//! Servers number bases and incremental files apart, so the numbers do not pair them. A failed rewrite
//! adds an incremental file (`2.base`, `2.incr`, `3.incr`, and next `3.base`, `4.incr`). A rewrite while
//! `appendonly` is off, as in a replica's full sync, adds only a base (`3.base`, `1.incr`). A server that
//! finds no manifest begins a second history at 1, beside the files of the first.
//!
//! Three things can be known: what the manifest lists; that the incremental files of a base have
//! consecutive numbers; and that one last written before the base was made is part of that base.
//! A later modification time proves nothing, because copies get one.

use std::time::UNIX_EPOCH;

use holdfast_files::{has_data, leading_fields};
use holdfast_formats::parse_i64;

use super::layout::{Layout, ManifestState, Part, Role};
use crate::base::report::{Finding, Severity};

/// What became of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Used,
    /// It is used, although the base may have its writes already, or a file before it is missing.
    UsedInDoubt,
    /// It has no data that the used files lack.
    Obsolete,
    /// It is left out, although it may have writes that the used files lack.
    Omitted,
}

/// The fate of each file of a layout.
#[derive(Debug)]
pub(super) struct Choice<'l> {
    layout: &'l Layout,
    /// In load order.
    fates: Vec<(&'l Part, Fate)>,
}

impl<'l> Choice<'l> {
    pub(super) fn of(layout: &'l Layout) -> Self {
        let chooser = Chooser::of(layout);
        let fate = |part: &'l Part| match part.role {
            Role::Base => (part, chooser.fate_of_base(part)),
            Role::Incremental => (part, chooser.fate_of_increment(part)),
        };
        let fates = layout.parts.iter().map(fate).collect();
        Self { layout, fates }
    }

    /// The files with one of these fates, in load order.
    pub(super) fn with(&self, fates: &[Fate]) -> Vec<&'l Part> {
        let found = self.fates.iter().filter(|(_, fate)| fates.contains(fate));
        found.map(|(part, _)| *part).collect()
    }

    /// Whether other files than the used ones may be the right ones.
    pub(super) fn is_guess(&self) -> bool {
        !self.with(&[Fate::UsedInDoubt, Fate::Omitted]).is_empty()
    }

    /// Whether the base has no incremental file, and no manifest says that there never was one.
    pub(super) fn may_lack_increment(&self) -> bool {
        let chooser = Chooser::of(self.layout);
        let is_listed = self.layout.manifest == ManifestState::Whole
            && chooser.base.is_none_or(|base| base.is_named);
        // An incremental file is created just before its base, so an empty one may be older.
        let number = chooser.base.map_or(0, |base| base.sequence);
        let is_own = |part: &Part| {
            !chooser.is_before_base(part) || part.bytes == Some(0) && part.sequence >= number
        };
        let has_own = chooser.increments().any(|it| match it.is_named {
            true => chooser.follows_manifest || !chooser.replaces_listed_base(),
            false => is_own(it),
        });
        self.layout.is_multi_part() && !is_listed && !has_own
    }

    /// Names each file that is left out or in doubt.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let finding = |(part, fate): &(&Part, Fate)| {
            let (severity, found) = match fate {
                Fate::Used => return None,
                Fate::UsedInDoubt => (
                    Severity::Damage,
                    "one that is used, although the base may already have its writes, or a file before it may be missing",
                ),
                Fate::Obsolete => (
                    Severity::Note,
                    "one that is left out, because it is empty or the base has replaced it",
                ),
                Fate::Omitted => (
                    Severity::Damage,
                    "one that is left out, although it may have writes that the other files lack",
                ),
            };
            let (path, expected) = (self.layout.path(part), "a file that belongs to the others");
            Some(Finding::damage(&path, 0, expected, found).rated(severity))
        };
        let mut findings: Vec<Finding> = self.fates.iter().filter_map(finding).collect();
        if self.may_lack_increment() {
            let expected = "an incremental file after the base";
            let found = "none; the writes since the base are lost, if there were any";
            findings.push(Finding::damage(&self.layout.folder, 0, expected, found));
        }
        findings
    }
}

struct Chooser<'l> {
    layout: &'l Layout,
    /// Whether the manifest decides about the files that it lists.
    follows_manifest: bool,
    base: Option<&'l Part>,
    /// The Unix second in which the base was made, if it says so.
    base_second: Option<i64>,
}

impl<'l> Chooser<'l> {
    fn of(layout: &'l Layout) -> Self {
        let mut chooser = Self {
            layout,
            follows_manifest: true,
            base: None,
            base_second: None,
        };
        let bases = || layout.parts.iter().filter(|part| part.role == Role::Base);
        let listed = bases().rfind(|part| part.is_named);
        let unlisted = bases().rfind(|part| layout.is_left_out(part));
        // A restart without a manifest leaves one that lists only empty files.
        let mut named = layout.parts.iter().filter(|part| part.is_named);
        let is_void = |part: &Part| part.bytes.is_none() || !chooser.has_data(part);
        chooser.follows_manifest = unlisted.is_none() || !named.all(is_void);
        // If the earlier history had `1.incr` too, that restart has appended to it.
        let shares_increment =
            unlisted.is_some() && chooser.increments().map(|it| it.sequence).eq([1]);
        let is_usable = |base: &&Part| {
            chooser.follows_manifest
                && base.bytes.is_some()
                && !base.is_emptied()
                && (!shares_increment || chooser.has_data(base))
        };
        chooser.base = listed.filter(is_usable).or(unlisted).or(listed);
        if layout.parts.iter().any(|part| !part.is_named) {
            chooser.base_second = chooser.base.and_then(|base| chooser.made_second(base));
        }
        chooser
    }

    fn fate_of_base(&self, part: &Part) -> Fate {
        match self.base {
            Some(base) if base == part => Fate::Used,
            _ if part.bytes.is_none() || !self.has_data(part) => Fate::Obsolete,
            Some(base) if part.sequence < base.sequence && !self.is_after_base(part) => {
                Fate::Obsolete
            }
            _ => Fate::Omitted,
        }
    }

    fn fate_of_increment(&self, part: &Part) -> Fate {
        if self.is_listed(part) {
            return match self.replaces_listed_base() && part.bytes > Some(0) {
                true if self.increments().all(|it| it.is_named) => Fate::UsedInDoubt,
                true => Fate::Omitted,
                false => Fate::Used,
            };
        }
        if part.bytes <= Some(0) {
            return Fate::Obsolete;
        }
        match self.increments().rfind(|it| self.is_listed(it)) {
            Some(last) if self.base.is_none_or(|it| it.is_named) => self.beside_listed(part, last),
            _ => self.by_numbers(part),
        }
    }

    /// The fate of an incremental file, given the `last` one that the manifest lists.
    fn beside_listed(&self, part: &Part, last: &Part) -> Fate {
        if part.sequence <= last.sequence {
            return match self.has_later_history() && !self.is_before_base(part) {
                true => Fate::Omitted,
                false => Fate::Obsolete,
            };
        }
        // A manifest that lost its last lines omits the next files. Those of another history are older.
        let is_next = self.is_consecutive(last.sequence, part)
            && !self.has_higher_base()
            && !self.is_before_base(part)
            && self.modified_second(part) >= self.modified_second(last);
        match is_next {
            true => Fate::Used,
            false => Fate::Omitted,
        }
    }

    /// The fate of an incremental file if the manifest lists none for the base.
    fn by_numbers(&self, part: &Part) -> Fate {
        if self.is_before_base(part) {
            return Fate::Obsolete;
        }
        let is_candidate =
            |it: &&Part| !(it.is_named && self.replaces_listed_base() || self.is_before_base(it));
        let candidates = || self.increments().filter(is_candidate);
        let numbers = || candidates().map(|it| it.sequence);
        let base_number = self.base.map_or(0, |base| base.sequence);
        let has_other_base = self.other_bases().next().is_some();
        // Most often a base and its first incremental file have the same number.
        let likely = numbers().find(|number| *number >= base_number);
        let first = match has_other_base {
            true => likely.or(numbers().next_back()),
            false => likely.or(numbers().next()),
        };
        let first = first.unwrap_or(part.sequence);
        let is_last = numbers().next_back() == Some(part.sequence);
        if part.sequence < first || self.has_higher_base() && part.sequence > first {
            Fate::Omitted
        } else if !self.is_consecutive(first, part) || has_other_base && !is_last {
            Fate::UsedInDoubt
        } else {
            Fate::Used
        }
    }

    fn is_listed(&self, part: &Part) -> bool {
        self.follows_manifest && part.is_named
    }

    /// Whether the manifest lists another base than the chosen one.
    fn replaces_listed_base(&self) -> bool {
        let mut parts = self.layout.parts.iter();
        parts.any(|it| it.is_named && it.role == Role::Base && Some(it) != self.base)
    }

    fn increments(&self) -> impl DoubleEndedIterator<Item = &'l Part> + use<'l> {
        let parts = self.layout.parts.iter();
        parts.filter(|part| part.role == Role::Incremental)
    }

    /// The other bases, apart from those of a manifest that is not followed.
    fn other_bases(&self) -> impl Iterator<Item = &'l Part> {
        let parts = self.layout.parts.iter();
        parts.filter(|it| it.role == Role::Base && !it.is_named && Some(*it) != self.base)
    }

    fn has_higher_base(&self) -> bool {
        let number = self.base.map_or(0, |base| base.sequence);
        self.other_bases().any(|other| other.sequence > number)
    }

    /// Whether a server has begun anew after the base was made.
    fn has_later_history(&self) -> bool {
        self.other_bases().any(|other| self.is_after_base(other))
    }

    /// Whether no number is missing between `first` and the incremental file `part`.
    fn is_consecutive(&self, first: u64, part: &Part) -> bool {
        let between = self.increments();
        let between = between.filter(|it| (first..part.sequence).contains(&it.sequence));
        between.count() as u64 == part.sequence.saturating_sub(first)
    }

    fn is_after_base(&self, other: &Part) -> bool {
        self.base_second.is_some() && self.made_second(other) > self.base_second
    }

    /// Whether an incremental file was last written before the base was made. If the base itself
    /// seems to be, a copy has changed the times.
    fn is_before_base(&self, part: &Part) -> bool {
        let is_before = |part| {
            let times = self.modified_second(part).zip(self.base_second);
            times.is_some_and(|(modified, made)| modified < made)
        };
        is_before(part) && !self.base.is_some_and(is_before)
    }

    fn has_data(&self, part: &Part) -> bool {
        has_data(&self.layout.path(part))
    }

    fn made_second(&self, base: &Part) -> Option<i64> {
        let [made] = leading_fields(&self.layout.path(base), [b"ctime"]);
        parse_i64(&made?)
    }

    fn modified_second(&self, part: &Part) -> Option<i64> {
        let modified = self.layout.path(part).metadata().ok()?.modified().ok()?;
        i64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_secs()).ok()
    }
}
