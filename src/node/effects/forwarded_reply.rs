//! The leader's reply to a forwarded command: its frames, and its receipt.

use bytes::BytesMut;
use holdfast_resp::encode_command;

use crate::client::forwarding::frame::FrameKind;
use crate::client::session::Session;
use crate::raft_group::RaftGroup;

/// Frames the reply of a forwarded session, and holds it until batch `required_seq` commits. Returns
/// whether this is the session's first output that waits for that batch.
pub(crate) fn hold(group: &mut RaftGroup, session: &mut Session, required_seq: u64) -> bool {
    let Some(forwarded) = &session.passed else {
        return false;
    };
    let (out, committed) = (&mut session.out, group.committed());
    // If the command has effects, they are in the open batch.
    let may_have_effects = !out.is_read() && !group.replication().effects.is_empty();
    let kind = match session.blocked {
        Some(_) => FrameKind::Waits,
        None => FrameKind::Reply,
    };
    let starts_waiting =
        forwarded.with_report(|report| out.finish_reported(report, kind, required_seq, committed));
    if let Some(blocked) = &session.blocked
        && let Some(request) = session.requests.current()
        && request.blocked_call.original.is_some()
    {
        // If this node fails, a retry with the original `$` of XREAD would skip entries.
        let mut encoded = BytesMut::new();
        encode_command(&blocked.command, &mut encoded);
        out.reply.raw(&encoded);
        out.finish_as(FrameKind::Changed, 0, committed);
    }
    let has_ended = session.blocked.is_none() && session.transaction.is_none();
    if has_ended && forwarded.awaits_tracking.take() {
        let json = serde_json::to_vec(&session.tracking.as_deref());
        out.reply
            .raw(&json.expect("numbers and strings always serialize"));
        out.finish_as(FrameKind::Tracking, 0, committed);
    }
    if may_have_effects {
        group.replication_mut().receipts.require(&forwarded.journal);
    }
    starts_waiting
}
