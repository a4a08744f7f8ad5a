//! The frames that the leader sends for a forwarded client. Each has a header with its kind and
//! length, so the follower matches replies to commands without parsing RESP.

/// The size of a frame header: one byte for the kind, then the payload length in little-endian
/// order.
pub(crate) const HEAD_BYTES: usize = 9;

/// What a frame contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// The complete reply to the oldest unanswered command.
    Reply,
    /// A push message between two replies.
    Push,
    /// The sender is not the leader. It has executed none of the unanswered commands and never
    /// will.
    Moved,
    /// The oldest unanswered command, rewritten while it was blocked, for the next leader to
    /// resume.
    Changed,
    /// The oldest unanswered command is blocked. There is no payload.
    Waits,
    /// The calls made for the oldest unanswered command, for statistics. See `report`.
    Report,
    /// The last frame: the leader has closed the session, and the follower must close the client.
    /// The payload is empty after CLIENT KILL. Otherwise it is the error with which the leader
    /// refused the client, having executed nothing.
    Killed,
    /// The first frame: the leader serves the client. There is no payload.
    Served,
    /// A `Handback` as JSON, just before `Moved`.
    Handback,
    /// The session's tracking options as JSON, after the reply to a command that has set them.
    Tracking,
}

/// Encodes the header of a frame with a payload of `length` bytes.
pub(crate) fn head(frame: FrameKind, length: usize) -> [u8; HEAD_BYTES] {
    let kind = match frame {
        FrameKind::Reply => 1,
        FrameKind::Push => 2,
        FrameKind::Moved => 3,
        FrameKind::Waits => 4,
        FrameKind::Report => 5,
        FrameKind::Changed => 6,
        FrameKind::Killed => 7,
        FrameKind::Served => 8,
        FrameKind::Handback => 9,
        FrameKind::Tracking => 10,
    };
    let mut head = [kind; HEAD_BYTES];
    if let Some(field) = head.last_chunk_mut() {
        *field = (length as u64).to_le_bytes();
    }
    head
}

/// Decodes the header at the start of `bytes`. Returns `None` while it is incomplete.
///
/// # Errors
/// The frame kind is unknown.
pub(crate) fn read_head(bytes: &[u8]) -> Result<Option<(FrameKind, u64)>, Malformed> {
    let Some((kind, length)) = bytes.first_chunk::<HEAD_BYTES>().and_then(|head| {
        let (kind, length) = head.split_first()?;
        Some((*kind, u64::from_le_bytes(length.try_into().ok()?)))
    }) else {
        return Ok(None);
    };
    let frame = match kind {
        1 => FrameKind::Reply,
        2 => FrameKind::Push,
        3 => FrameKind::Moved,
        4 => FrameKind::Waits,
        5 => FrameKind::Report,
        6 => FrameKind::Changed,
        7 => FrameKind::Killed,
        8 => FrameKind::Served,
        9 => FrameKind::Handback,
        10 => FrameKind::Tracking,
        _ => return Err(Malformed),
    };
    Ok(Some((frame, length)))
}

/// A frame of an unknown kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_round_trips() {
        let frames = [
            FrameKind::Reply,
            FrameKind::Push,
            FrameKind::Moved,
            FrameKind::Changed,
            FrameKind::Waits,
            FrameKind::Report,
            FrameKind::Killed,
            FrameKind::Served,
            FrameKind::Handback,
            FrameKind::Tracking,
        ];
        for frame in frames {
            for length in [0, 1, 300, 1 << 40] {
                let written = head(frame, length);
                assert_eq!(read_head(&written), Ok(Some((frame, length as u64))));
                assert_eq!(read_head(&written[..8]), Ok(None));
            }
        }
        assert_eq!(read_head(&[11; HEAD_BYTES]), Err(Malformed));
    }
}
