//! Simulates a server start on append-only files: what it would load, and how it would change the
//! files. The files themselves are only read.
//!
//! It parses as leniently as servers do: a length is whatever digits are present, the CR LF after
//! an argument is not checked, and a file that ends early is truncated after its last complete
//! command. The behaviour follows the loaders of Redis 6.2 to 8.6 and Valkey 8 and 9, tested with
//! each kind of damage.

use std::ops::Range;
use std::path::Path;

use holdfast_formats::rdb::RdbReader;

use super::build::{Build, Built};
use super::command_names;
use super::layout::{Layout, ManifestState, Part, Role};
use super::scan::{Piece, Scan};
use super::server_behavior::{Answers, Question};
use super::torn::Restart;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::FileBytes;
use crate::base::progress::Interrupt;
use crate::base::target::{Action, Target};
use crate::inputs::decoded::plain_bytes;
use crate::inputs::rdb::{DATABASES, database_refusal, has_magic, verdicts_and_last_database};
use crate::model::{ImageError, read_image};

/// The longest line that servers read at once.
const LINE_BYTES_MAX: usize = 127;
/// Servers run out of memory on an argument of this length or more.
const WORD_BYTES_MAX: u64 = 1 << 40;

/// How a simulated start ended.
#[derive(Debug)]
pub struct Started {
    /// What the server would do.
    pub action: Action,
    /// The loaded data, if the server starts.
    pub state: Option<Built>,
    answers: Answers,
}

impl Started {
    /// Whether `target` would behave identically.
    #[must_use]
    pub fn holds_for(&self, target: Target) -> bool {
        self.answers.are_those_of(target)
    }
}

/// Simulates starting `target` on the files of a layout.
///
/// # Errors
/// If a file cannot be read, and as `Build::begin_file`.
pub fn start(
    target: Target,
    layout: &Layout,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Started, DoctorError> {
    let mut loader = Loader::new(target, Some(Build::new(bound, interrupt)), interrupt);
    let result = loader.load(layout)?;
    let build = loader.build.take().filter(|_| result.is_ok());
    let state = build.map(Build::finish).transpose()?;
    let (mut keys, mut expired) = (0u64, 0);
    if let Some(state) = &state {
        state.for_each_part(&mut |part| {
            let gone = part.expired_count();
            keys = keys.saturating_add(part.len() - gone);
            expired += gone;
            Ok(())
        })?;
    }
    Ok(loader.end(result, Loaded { keys, expired }, state))
}

/// The keys that a server has after its start, and those that have expired by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loaded {
    pub(super) keys: u64,
    pub(super) expired: u64,
}

/// Like [`start`], but executes nothing: `whole` is what all commands of the files give. `None` if the
/// server would start with only some of them.
///
/// # Errors
/// If a file cannot be read.
pub(super) fn rehearse(
    target: Target,
    layout: &Layout,
    whole: Loaded,
    interrupt: &Interrupt,
) -> Result<Option<Started>, DoctorError> {
    let mut loader = Loader::new(target, None, interrupt);
    let result = loader.load(layout)?;
    let started = loader.end(result, whole, None);
    let is_known = matches!(
        started.action,
        Action::Loads { .. } | Action::Refuses { .. }
    );
    Ok(is_known.then_some(started))
}

struct Loader {
    answers: Answers,
    /// `None` in a rehearsal.
    build: Option<Build>,
    is_in_transaction: bool,
    interrupt: Interrupt,
    /// Descriptions of the data that the server silently omits.
    missing: Vec<String>,
    /// Descriptions of the server's destructive changes to the files.
    destroyed: Vec<String>,
    /// The highest database that a command has named.
    last_database: u64,
}

/// The reason that a server refuses to start.
type Refusal = String;

/// Why a simulated start ends early.
enum Stop {
    Refused(Refusal),
    /// The simulation itself failed.
    Failed(DoctorError),
}

impl From<Refusal> for Stop {
    fn from(reason: Refusal) -> Self {
        Self::Refused(reason)
    }
}

impl From<DoctorError> for Stop {
    fn from(error: DoctorError) -> Self {
        Self::Failed(error)
    }
}

/// The result of parsing one item as a server does.
enum Step {
    Command(usize),
    Annotation(usize),
    End,
    /// The file ends too early.
    Short,
    Refused(Refusal),
}

impl Loader {
    fn new(target: Target, build: Option<Build>, interrupt: &Interrupt) -> Self {
        Self {
            answers: Answers::of(target),
            build,
            is_in_transaction: false,
            interrupt: interrupt.clone(),
            missing: Vec::new(),
            destroyed: Vec::new(),
            last_database: 0,
        }
    }

    fn end(mut self, result: Result<(), Refusal>, loaded: Loaded, state: Option<Built>) -> Started {
        if self.last_database >= DATABASES {
            self.missing.push(format!(
                "its databases from {DATABASES} on, whose writes fail or go to another database; {}",
                database_refusal(self.last_database)
            ));
        }
        let (Loaded { keys, expired }, destroyed) = (loaded, self.destroyed.join("; "));
        let action = match result {
            Err(reason) if destroyed.is_empty() => Action::Refuses { reason },
            Err(reason) => Action::Destroys {
                what: format!("{destroyed}; then does not start: {reason}"),
            },
            Ok(()) if !destroyed.is_empty() => Action::Destroys {
                what: format!("starts with {keys} keys; {destroyed}"),
            },
            Ok(()) if !self.missing.is_empty() => Action::Loses {
                keys,
                what: self.missing.join("; "),
            },
            Ok(()) => Action::Loads {
                keys,
                expired,
                empty: 0,
            },
        };
        Started {
            action,
            state,
            answers: self.answers,
        }
    }

    /// Discards an unfinished transaction, and selects database 0.
    fn begin_file(&mut self) -> Result<(), DoctorError> {
        self.is_in_transaction = false;
        self.build.as_mut().map_or(Ok(()), Build::begin_file)
    }

    fn load(&mut self, layout: &Layout) -> Result<Result<(), Refusal>, DoctorError> {
        if layout.is_multi_part() && !self.answers.takes(Question::Folder) {
            self.missing.push(
                "everything: it does not support multi-part AOF directories and ignores them"
                    .into(),
            );
            return Ok(Ok(()));
        }
        match &layout.manifest {
            ManifestState::Damaged(error) => return Ok(Err(error.to_string())),
            ManifestState::Missing => {
                self.begin_anew(layout);
                return Ok(Ok(()));
            }
            ManifestState::None | ManifestState::Whole => {}
        }
        let left_out = layout.parts.iter().filter(|part| layout.is_left_out(part));
        for part in left_out {
            let name = String::from_utf8_lossy(&part.name);
            self.missing
                .push(format!("{name}, which the manifest does not list"));
        }
        let named: Vec<_> = layout.parts.iter().filter(|part| part.is_named).collect();
        for part in &named {
            if part.bytes.is_none() {
                let name = String::from_utf8_lossy(&part.name);
                return Ok(Err(format!("{name} is listed in the manifest but missing")));
            }
        }
        for (number, part) in named.iter().enumerate() {
            let name = String::from_utf8_lossy(&part.name).into_owned();
            if layout.is_emptied(part) {
                self.missing.push(format!("all of {name}, which is empty"));
            }
            let is_last = number + 1 == named.len();
            match self.load_file(&name, &layout.path(part), is_last) {
                Ok(()) => {}
                Err(Stop::Refused(reason)) => return Ok(Err(format!("{name}: {reason}"))),
                Err(Stop::Failed(error)) => return Err(error),
            }
        }
        Ok(Ok(()))
    }

    /// Without a manifest, servers start empty with files of sequence number 1: they replace such a
    /// base, and append to such an incremental file. Each rewrite uses the next number.
    fn begin_anew(&mut self, layout: &Layout) {
        let fate = |part: &Part| match (part.sequence, part.role) {
            (1, Role::Base) => "it overwrites",
            (1, Role::Incremental) => "it appends to, and its next AOF rewrite deletes,",
            _ => "later AOF rewrites will overwrite",
        };
        let filled = layout.parts.iter().filter(|part| part.bytes > Some(0));
        let changes =
            filled.map(|part| format!("{} {}", fate(part), String::from_utf8_lossy(&part.name)));
        self.destroyed.extend(changes);
        if self.destroyed.is_empty() {
            self.missing
                .push("everything: without a manifest it starts empty".into());
        }
    }

    fn load_file(&mut self, name: &str, path: &Path, is_last: bool) -> Result<(), Stop> {
        let (bytes, decoded) = &plain_bytes(path)?;
        let path = decoded.as_ref().map_or(path, |it| &it.path);
        self.begin_file()?;
        let mut at = 0;
        if has_magic(bytes) {
            if let Some(build) = &mut self.build {
                build.note_writer(bytes);
            }
            at = self.load_image(path, bytes)?;
        }
        let mut cut = Truncation::default();
        let mut words = Vec::new();
        loop {
            match self.step(bytes, at, &mut words) {
                Step::End if !self.is_in_transaction => return Ok(()),
                Step::End => {
                    cut.whole = cut.before_transaction;
                    break;
                }
                Step::Short => {
                    // A transaction that never ended was queued, not executed.
                    if self.is_in_transaction {
                        cut.whole = cut.before_transaction;
                    }
                    break;
                }
                Step::Refused(reason) => return Err(reason.into()),
                Step::Annotation(end) => at = end,
                Step::Command(end) => {
                    self.execute(bytes, at, &words, &mut cut)?;
                    at = end;
                    cut.whole = end;
                    bytes.passed(end);
                    self.interrupt.check()?;
                }
            }
        }
        self.begin_file()?;
        self.cut(name, bytes, &cut);
        if is_last {
            return Ok(());
        }
        Err(
            "it is truncated, which servers accept only for the last file"
                .to_owned()
                .into(),
        )
    }

    fn execute(
        &mut self,
        bytes: &[u8],
        at: usize,
        words: &[Range<usize>],
        cut: &mut Truncation,
    ) -> Result<(), Stop> {
        let words: Vec<&[u8]> = words
            .iter()
            .map(|word| bytes.get(word.clone()).unwrap_or_default())
            .collect();
        let name = words.first().copied().unwrap_or_default();
        if !self
            .answers
            .takes(Question::Command(name.to_ascii_lowercase()))
        {
            let what = match command_names::is_of_module(name) {
                true => "it needs the module that owns the command",
                false => "unknown command",
            };
            let name = crate::base::report::printable(name);
            return Err(format!("{what} `{name}` at byte {at}").into());
        }
        if name.eq_ignore_ascii_case(b"multi") {
            (cut.before_transaction, cut.selected_before) = (cut.whole, cut.selected);
            // Servers queue a second MULTI like any command, and run all at the next EXEC.
            if self.is_in_transaction {
                self.missing.push(format!(
                    "the end of a torn transaction before byte {at}: it runs only the first part"
                ));
                return Ok(());
            }
        }
        cut.selected = command_names::selected(&words).or(cut.selected);
        let named = command_names::database(&words, u32::MAX).map(u64::from);
        let named = command_names::selected(&words).or(named).unwrap_or(0);
        self.last_database = self.last_database.max(named);
        // With default settings the command fails, and servers go on in the selected database.
        if named >= DATABASES {
            return Ok(());
        }
        self.is_in_transaction |= name.eq_ignore_ascii_case(b"multi");
        self.is_in_transaction &= !name.eq_ignore_ascii_case(b"exec");
        Ok(self
            .build
            .as_mut()
            .map_or(Ok(()), |it| it.execute(&words))?)
    }

    /// Records what is lost when the server truncates a file.
    fn cut(&mut self, name: &str, bytes: &[u8], cut: &Truncation) {
        let whole = cut.whole;
        if whole >= bytes.len() {
            return;
        }
        let size = bytes.len();
        let lost = size.saturating_sub(whole);
        let change = format!("{name} is truncated from {size} to {whole} bytes");
        if whole == 0 && has_magic(bytes) {
            self.destroyed
                .push(format!("{change}, which removes its whole RDB preamble"));
            return;
        }
        match whole_commands_behind(bytes, whole, cut.selected_before) {
            0 => self.missing.push(format!(
                "an unfinished command or transaction of {lost} bytes: {change}"
            )),
            count => self
                .destroyed
                .push(format!("{change}, which removes {count} complete commands")),
        }
    }

    /// Servers treat an image like a dump. Returns its end.
    fn load_image(&mut self, path: &Path, bytes: &FileBytes) -> Result<usize, Stop> {
        let (verdicts, _) = verdicts_and_last_database(path, &self.interrupt)?;
        match self.answers.action(&verdicts) {
            Some(Action::Refuses { reason }) => return Err(reason.clone().into()),
            Some(Action::Loses { what, .. }) => self.missing.push(what.clone()),
            _ => {}
        }
        let size = u64::try_from(bytes.len()).ok();
        let mut reader = RdbReader::new(&**bytes, size).map_err(|error| error.to_string())?;
        let mut step = |at| {
            bytes.passed(usize::try_from(at).unwrap_or(0));
            self.interrupt.check()
        };
        match read_image(&mut reader, &mut step, &mut |item| {
            self.build.as_mut().map_or(Ok(()), |it| it.put_item(item))
        }) {
            Ok(()) => Ok(usize::try_from(reader.position()).unwrap_or(bytes.len())),
            Err(ImageError::Format(error)) => Err(error.to_string().into()),
            Err(ImageError::Doctor(error)) => Err(error.into()),
        }
    }

    /// Reads one command as servers do.
    fn step(&mut self, bytes: &[u8], at: usize, words: &mut Vec<Range<usize>>) -> Step {
        words.clear();
        let Some(line) = line_at(bytes, at) else {
            return Step::End;
        };
        let refused = |at: usize| Step::Refused(format!("bad file format at byte {at}"));
        match line.first() {
            Some(b'#') if self.answers.takes(Question::Annotation) => {
                let rest = bytes.get(at..).unwrap_or_default();
                return match memchr::memchr(b'\n', rest) {
                    Some(end) => Step::Annotation(at.saturating_add(end).saturating_add(1)),
                    None => Step::Short,
                };
            }
            Some(b'*') if line.len() == 1 => return Step::Short,
            Some(b'*') => {}
            _ => return refused(at),
        }
        let count = leading_number(line);
        if count < 1 {
            return refused(at);
        }
        let mut at = at.saturating_add(line.len());
        for _ in 0..count {
            let Some(line) = line_at(bytes, at) else {
                return Step::Short;
            };
            if line.first() != Some(&b'$') {
                return refused(at);
            }
            let length = leading_number(line);
            let Some(length) = u64::try_from(length)
                .ok()
                .filter(|length| *length < WORD_BYTES_MAX)
            else {
                return Step::Refused(format!("out of memory for the argument at byte {at}"));
            };
            let start = at.saturating_add(line.len());
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let end = start.saturating_add(length);
            // Servers skip the CR LF after an argument without checking it.
            at = end.saturating_add(2);
            if at > bytes.len() {
                return Step::Short;
            }
            words.push(start..end);
        }
        Step::Command(at)
    }
}

/// The offsets at which a server would truncate a file.
#[derive(Default)]
struct Truncation {
    /// The end of the last complete command. Servers do not advance it past the RDB preamble, so
    /// truncation can remove the preamble.
    whole: usize,
    before_transaction: usize,
    /// The database of the last SELECT, and of the last one before the transaction.
    selected: Option<u64>,
    selected_before: Option<u64>,
}

/// A line as servers read it: up to its end, or as much as fits.
fn line_at(bytes: &[u8], at: usize) -> Option<&[u8]> {
    let rest = bytes.get(at..).filter(|rest| !rest.is_empty())?;
    let rest = rest.get(..LINE_BYTES_MAX).unwrap_or(rest);
    let end = memchr::memchr(b'\n', rest).map_or(rest.len(), |end| end.saturating_add(1));
    rest.get(..end)
}

/// Parses the number after a line's type byte like C's `atoi`: whitespace, a sign, then any digits.
fn leading_number(line: &[u8]) -> i64 {
    let text = line.get(1..).unwrap_or_default().trim_ascii_start();
    let (sign, digits) = match text.split_first() {
        Some((b'-', digits)) => (-1, digits),
        Some((b'+', digits)) => (1, digits),
        _ => (1, text),
    };
    digits
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .fold(0i64, |number, digit| {
            let digit = i64::from(digit.wrapping_sub(b'0'));
            number.saturating_mul(10).saturating_add(digit)
        })
        .saturating_mul(sign)
}

/// Counts the complete commands from `at` on, excluding those in an unfinished transaction.
fn whole_commands_behind(bytes: &[u8], at: usize, selected: Option<u64>) -> u64 {
    let mut scan = Scan::new(bytes, at);
    let (mut count, mut queued) = (0u64, None::<u64>);
    while let Some(piece) = scan.next_piece() {
        if let Piece::Item(super::item::Item::Command, range) = piece {
            let name = scan.words().next().unwrap_or_default();
            if name.eq_ignore_ascii_case(b"multi") {
                queued = Some(0);
                if let Some(restart) = Restart::of(bytes, range.end, selected) {
                    (scan, queued) = (Scan::new(bytes, restart.at), None);
                }
            } else if name.eq_ignore_ascii_case(b"exec") {
                count = count.saturating_add(queued.take().unwrap_or(0));
            } else if let Some(queued) = &mut queued {
                *queued += 1;
            } else {
                count += 1;
            }
        }
    }
    count
}
