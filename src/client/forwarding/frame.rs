//! What the leader sends back for a client of another node: pieces, each with its kind and length before it. So the follower
//! knows which reply answers which command, without looking at what replies and pushed messages say.

/// Bytes before a piece: its kind, and its length in little-endian order.
pub(crate) const HEAD_BYTES: usize = 9;

/// What a piece is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// The whole reply to the oldest command without one.
    Reply,
    /// A pushed message, between two replies.
    Push,
    /// The sender does not lead: it has executed none of the commands that have no reply yet, and never will.
    Moved,
    /// The oldest command without a reply as it is now: it has waited, and another node is to go on with it.
    Changed,
    /// Empty: the oldest command without a reply waits for a key, or for whatever else it may wait for.
    Waits,
    /// What ran for the oldest command without a reply, for statistics: see `report`.
    Report,
    /// The last: the leader has closed the client, and its own node is to do the same. Empty after CLIENT KILL. Otherwise the
    /// leader has refused the client and executed nothing, and this is the error reply.
    Killed,
}

/// What stands before a piece of so many bytes.
pub(crate) fn head(piece: FrameKind, length: usize) -> [u8; HEAD_BYTES] {
    let kind = match piece {
        FrameKind::Reply => 1,
        FrameKind::Push => 2,
        FrameKind::Moved => 3,
        FrameKind::Waits => 4,
        FrameKind::Report => 5,
        FrameKind::Changed => 6,
        FrameKind::Killed => 7,
    };
    let mut head = [kind; HEAD_BYTES];
    if let Some(place) = head.last_chunk_mut() {
        *place = (length as u64).to_le_bytes();
    }
    head
}

/// Reads the head at the beginning of `bytes`. `None` while it is not whole.
///
/// # Errors
/// It is none.
pub(crate) fn read_head(bytes: &[u8]) -> Result<Option<(FrameKind, u64)>, Malformed> {
    let Some((kind, length)) = bytes.first_chunk::<HEAD_BYTES>().and_then(|head| {
        let (kind, length) = head.split_first()?;
        Some((*kind, u64::from_le_bytes(length.try_into().ok()?)))
    }) else {
        return Ok(None);
    };
    let piece = match kind {
        1 => FrameKind::Reply,
        2 => FrameKind::Push,
        3 => FrameKind::Moved,
        4 => FrameKind::Waits,
        5 => FrameKind::Report,
        6 => FrameKind::Changed,
        7 => FrameKind::Killed,
        _ => return Err(Malformed),
    };
    Ok(Some((piece, length)))
}

/// No node of this version sends this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_read_as_it_was_written() {
        let pieces = [
            FrameKind::Reply,
            FrameKind::Push,
            FrameKind::Moved,
            FrameKind::Changed,
            FrameKind::Waits,
            FrameKind::Report,
            FrameKind::Killed,
        ];
        for piece in pieces {
            for length in [0, 1, 300, 1 << 40] {
                let written = head(piece, length);
                assert_eq!(read_head(&written), Ok(Some((piece, length as u64))));
                assert_eq!(read_head(&written[..8]), Ok(None));
            }
        }
        assert_eq!(read_head(&[9; HEAD_BYTES]), Err(Malformed));
    }
}
