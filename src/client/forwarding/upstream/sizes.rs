//! Finds the large requests and replies among the forwarded commands, so that COMMANDLOG on a
//! follower covers that node's clients. The leader need not report sizes that the follower can see.

use holdfast_engine::number::parse_i64;

use super::disconnect::read_commands;
use crate::client::forwarding::host::Host;
use crate::client::session::Session;

/// Offers a command, or each command of a transaction, to the command logs. `request` is what was
/// sent for it.
#[cold]
pub(super) fn log(host: &mut impl Host, session: &Session, request: &[u8], reply: &[u8]) {
    match read_commands(request).as_slice() {
        [command] => host.log_if_large(session, command, reply.len()),
        [_multi, queued @ .., _exec] => {
            for (command, bytes) in queued.iter().zip(element_sizes(reply)) {
                host.log_if_large(session, command, bytes);
            }
        }
        [] => {}
    }
}

/// The sizes of the elements of EXEC's reply. A transaction that did not run has none.
fn element_sizes(reply: &[u8]) -> impl Iterator<Item = usize> {
    let mut rest = split_line(reply).map(|(_, rest)| rest).unwrap_or_default();
    std::iter::from_fn(move || {
        let before = rest.len();
        rest = skip_value(rest)?;
        Some(before - rest.len())
    })
}

/// What follows the first RESP2 or RESP3 value.
fn skip_value(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut open_count = 1_usize;
    while open_count > 0 {
        let (line, rest) = split_line(bytes)?;
        let (kind, number) = line.split_first()?;
        let count = parse_i64(number).and_then(|count| usize::try_from(count).ok());
        let (skipped_bytes, inner_count) = match (kind, count) {
            (b'$' | b'=' | b'!', Some(length)) => (length.checked_add(2)?, 0),
            (b'*' | b'~' | b'>', Some(count)) => (0, count),
            (b'%', Some(count)) => (0, count.checked_mul(2)?),
            // Attributes precede the value that they describe.
            (b'|', Some(count)) => (0, count.checked_mul(2)?.checked_add(1)?),
            _ => (0, 0),
        };
        bytes = rest.get(skipped_bytes..)?;
        open_count = (open_count - 1).checked_add(inner_count)?;
    }
    Some(bytes)
}

fn split_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|&byte| byte == b'\r')?;
    Some((bytes.get(..end)?, bytes.get(end + 2..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reply_of_exec_is_split_into_those_of_its_commands() {
        let sizes = |reply: &[u8]| element_sizes(reply).collect::<Vec<_>>();
        let reply = b"*4\r\n+OK\r\n$2\r\n\r\n\r\n%1\r\n:1\r\n*1\r\n$-1\r\n_\r\n";
        assert_eq!(sizes(reply), [5, 8, 17, 3]);
        for reply in [&b"*-1\r\n"[..], b"-EXECABORT x\r\n", b"*1\r\n$9\r\nx"] {
            assert_eq!(sizes(reply), [0; 0]);
        }
    }
}
