//! Finds the large requests and replies among the forwarded commands, so that COMMANDLOG on a
//! follower covers that node's clients. The leader need not report sizes that the follower can see.

use holdfast_resp::{ReplyScanner, Token};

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
fn element_sizes(mut reply: &[u8]) -> impl Iterator<Item = usize> {
    let count = Token::take(&mut reply).map_or(0, Token::children_count);
    (0..count).map_while(move |_| {
        let size = ReplyScanner::default().scan(reply).ok()??;
        reply = &reply[size..];
        Some(size)
    })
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
