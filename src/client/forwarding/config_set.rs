//! A forwarded CONFIG SET. The follower applies its node-local options only once the leader has
//! accepted the replicated ones.

use std::borrow::Cow;
use std::ops::Range;

use holdfast_resp::parse_i64;

use super::host::Host;
use super::mirror::{ConfigSet, Sent};
use crate::client::session::Session;

impl ConfigSet {
    /// Applies the node-local options unless the leader's `reply` refuses the command. If that
    /// fails, an error replaces the leader's OK.
    pub(super) fn complete(
        &self,
        host: &mut impl Host,
        session: &Session,
        reply: &mut Cow<'_, [u8]>,
    ) {
        let own = match self.sent {
            Sent::Split => Some(0..reply.len()),
            Sent::InTransaction(index) => index.and_then(|index| element(reply, index)),
        };
        if own
            .as_ref()
            .is_some_and(|own| reply.get(own.start) == Some(&b'-'))
        {
            return;
        }
        if let Err(error) = host.apply_local_options(session, self)
            && let Some(own) = own
        {
            let text = format!("{error} (any replicated options were set, but no node-local ones)");
            host.count_error(&text);
            let line = format!("-{}\r\n", text.replace(['\r', '\n'], " "));
            reply.to_mut().splice(own, line.into_bytes());
        }
    }
}

/// Where an element of an array reply lies.
fn element(reply: &[u8], index: usize) -> Option<Range<usize>> {
    let first = reply.iter().position(|&byte| byte == b'\n')? + 1;
    let start = skip(reply, first, index)?;
    Some(start..skip(reply, start, 1)?)
}

/// The position after `count` RESP2 or RESP3 values from `at` on.
fn skip(reply: &[u8], mut at: usize, mut count: usize) -> Option<usize> {
    while count > 0 {
        let (kind, rest) = reply.get(at..)?.split_first()?;
        let line = rest.split(|&byte| byte == b'\r').next()?;
        at += line.len() + 3;
        count -= 1;
        let Some(length) = parse_i64(line).and_then(|it| usize::try_from(it).ok()) else {
            continue;
        };
        match kind {
            b'$' | b'=' => at = at.checked_add(length)?.checked_add(2)?,
            b'*' | b'~' => count = count.checked_add(length)?,
            b'%' => count = count.checked_add(length.checked_mul(2)?)?,
            // Push messages and attributes do not count as values.
            b'>' => count = count.checked_add(length)?.checked_add(1)?,
            b'|' => count = count.checked_add(length.checked_mul(2)?)?.checked_add(1)?,
            _ => {}
        }
    }
    (at <= reply.len()).then_some(at)
}
