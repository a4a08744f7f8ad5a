//! Finds the end of a transaction that a crash has torn, where the server has appended behind it.
//!
//! At its next start a server removes only the torn command, and leaves the MULTI. Nothing marks the
//! place, except that the first write after a start comes with a SELECT. Otherwise a server writes
//! SELECT only to change the database. That SELECT may stand directly after a MULTI.

use super::command_names;
use super::item::Item;
use super::scan::{Piece, Scan};

/// At the end of a file, this many commands after MULTI and SELECT are taken for the first
/// transaction after a start, and more for the writes after a crash.
const TORN_COMMANDS_MAX: u64 = 16;

/// Where the writes after the crash begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Restart {
    pub(super) at: usize,
    /// The commands from `at` up to here may still belong to the torn transaction.
    pub(super) doubtful_until: usize,
}

impl Restart {
    /// Looks at the transaction whose MULTI ends at `at`, while database `selected` applies. `None`
    /// if it has its EXEC, may have lost it in damage, or is the file's torn tail.
    pub(super) fn of(bytes: &[u8], at: usize, selected: Option<u64>) -> Option<Self> {
        let mut scan = Scan::new(bytes, at);
        let mut selects = Selects {
            selected,
            ..Selects::default()
        };
        while let Some(piece) = scan.next_piece() {
            let range = match piece {
                Piece::Item(Item::Command, range) => range,
                Piece::Item(..) => continue,
                Piece::Damage(_) => return selects.repeated.map(Self::exactly),
            };
            let name = scan.words().next().unwrap_or_default();
            if name.eq_ignore_ascii_case(b"exec") {
                return None;
            } else if name.eq_ignore_ascii_case(b"multi") {
                return Some(selects.before_multi(range.start, next_selection(&mut scan)));
            } else if name.eq_ignore_ascii_case(b"select") {
                selects.note(range.start, selection(&scan));
            } else if !command_names::is_known(name) && scan.words().count() == 1 {
                return selects.repeated.map(Self::exactly);
            }
            selects.commands += 1;
        }
        let is_long = selects.commands > 1 + TORN_COMMANDS_MAX;
        let leading = selects
            .leading
            .filter(|_| selects.is_leading_repeated && is_long);
        let guess = leading.map(|at| Self {
            at,
            doubtful_until: bytes.len(),
        });
        selects.repeated.map(Self::exactly).or(guess)
    }

    const fn exactly(at: usize) -> Self {
        Self {
            at,
            doubtful_until: at,
        }
    }
}

/// The offsets of the SELECT commands after a MULTI.
#[derive(Default)]
struct Selects {
    selected: Option<u64>,
    commands: u64,
    count: u64,
    /// The one directly after the MULTI.
    leading: Option<usize>,
    is_leading_repeated: bool,
    /// Of the others, the first that changes nothing, and the first that changes the database.
    repeated: Option<usize>,
    changed: Option<usize>,
}

impl Selects {
    fn note(&mut self, at: usize, database: Option<u64>) {
        let is_repeated = std::mem::replace(&mut self.selected, database) == database;
        self.count += 1;
        match (self.commands > 0, is_repeated) {
            (false, _) => (self.leading, self.is_leading_repeated) = (Some(at), is_repeated),
            (true, true) => self.repeated = self.repeated.or(Some(at)),
            (true, false) => self.changed = self.changed.or(Some(at)),
        }
    }

    /// The restart, given a second MULTI at `multi` that begins by selecting `next`.
    fn before_multi(&self, multi: usize, next: Option<u64>) -> Restart {
        let leading = self.leading.filter(|_| self.is_leading_repeated);
        match (self.repeated, leading.or(self.changed).or(self.leading)) {
            (Some(at), _) => Restart::exactly(at),
            (_, None) => Restart::exactly(multi),
            _ if next == self.selected => Restart::exactly(multi),
            (_, Some(at)) if self.count == 1 && next.is_none() => Restart::exactly(at),
            (_, Some(at)) => Restart {
                at,
                doubtful_until: multi,
            },
        }
    }
}

fn next_selection(scan: &mut Scan<'_>) -> Option<u64> {
    while !matches!(scan.next_piece()?, Piece::Item(Item::Command, _)) {}
    selection(scan)
}

fn selection(scan: &Scan<'_>) -> Option<u64> {
    command_names::selected(&scan.words().collect::<Vec<_>>())
}
