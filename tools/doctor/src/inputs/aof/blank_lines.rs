//! Recognizes commands with blank lines between them, as a script prints them for `redis-cli --pipe`.
//!
//! A server skips such lines on a connection, but takes them for damage in an append-only file.

use std::io::{self, Write};
use std::ops::Range;

use super::item::{Item, item_at};
use crate::base::os_memory::FileBytes;

/// Whether a file has blank lines, and nothing but whole commands between them.
pub(crate) fn are_between_commands(bytes: &FileBytes) -> bool {
    let (mut commands_count, mut commands_bytes) = (0, 0);
    let (mut blanks_count, mut may_have_grown) = (0, false);
    let is_whole = for_each_command(bytes, |command, last_word| {
        commands_count += 1;
        commands_bytes += command.len();
        if bytes.get(command.end).is_some_and(is_line_end) {
            blanks_count += 1;
            may_have_grown |= last_word.contains(&b'\r');
        }
        true
    });
    // A value whose line ends grew from LF to CR LF can leave a blank line too, but only after its own command.
    let is_regular = blanks_count > 1 && blanks_count + 1 >= commands_count;
    is_whole && (1..bytes.len()).contains(&commands_bytes) && (is_regular || !may_have_grown)
}

/// Writes the commands of such a file.
pub(crate) fn leave_out(bytes: &FileBytes, out: &mut impl Write) -> io::Result<()> {
    let mut written = Ok(());
    for_each_command(bytes, |command, _| {
        written = out.write_all(&bytes[command]);
        written.is_ok()
    });
    written.and_then(|()| out.flush())
}

/// Gives each command and its last word to `goes_on`. Returns whether that has reached the end.
fn for_each_command(
    bytes: &FileBytes,
    mut goes_on: impl FnMut(Range<usize>, &[u8]) -> bool,
) -> bool {
    let (mut at, mut words) = (0, Vec::new());
    loop {
        at += bytes[at..].iter().take_while(|it| is_line_end(it)).count();
        let Ok((Item::Command, end)) = item_at(bytes, at, &mut words) else {
            return at == bytes.len();
        };
        if !goes_on(at..end, &bytes[words.pop().unwrap_or_default()]) {
            return false;
        }
        bytes.passed(end);
        at = end;
    }
}

const fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}
