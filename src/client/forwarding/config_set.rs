//! A forwarded CONFIG SET. The follower applies its node-local options only once the leader has
//! accepted the replicated ones.

use std::borrow::Cow;

use super::array_reply::element;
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
