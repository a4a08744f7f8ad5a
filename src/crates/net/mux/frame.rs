//! The frames of a multiplexed connection. A header is the kind (1 byte), the channel (8), the
//! bytes that the sender has consumed on that channel (8) and the payload's length (4), in
//! little-endian order.

use std::io;

use bytes::{Buf as _, BufMut as _, BytesMut};

pub(super) const HEADER_BYTES: usize = 21;

/// What a frame does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Opens the channel. The payload is its introduction.
    Open = 1,
    /// Carries the channel's next bytes. Without any, it only moves the window.
    Data = 2,
    /// Ends the channel after all of its data.
    Close = 3,
    /// Ends the channel, and says that some of its data was withheld.
    Reset = 4,
    /// Carries a message that belongs to no channel.
    Message = 5,
    /// Ends the sender's data. It still reads.
    HalfClose = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) channel: u64,
    pub(super) consumed: u64,
}

impl Header {
    pub(super) const fn new(kind: Kind, channel: u64) -> Self {
        Self {
            kind,
            channel,
            consumed: 0,
        }
    }

    /// Appends the frame with this header and `payload`.
    pub(super) fn write(self, payload: &[u8], output: &mut BytesMut) {
        let length = u32::try_from(payload.len()).expect("a payload is far below 4 GiB");
        output.reserve(HEADER_BYTES + payload.len());
        output.put_u8(self.kind as u8);
        output.put_u64_le(self.channel);
        output.put_u64_le(self.consumed);
        output.put_u32_le(length);
        output.put_slice(payload);
    }

    /// Decodes the first frame of `input`. Returns `None` while it is incomplete.
    pub(super) fn read(input: &[u8]) -> io::Result<Option<(Self, &[u8])>> {
        let Some((mut head, rest)) = input.split_at_checked(HEADER_BYTES) else {
            return Ok(None);
        };
        let kind = match head.get_u8() {
            1 => Kind::Open,
            2 => Kind::Data,
            3 => Kind::Close,
            4 => Kind::Reset,
            5 => Kind::Message,
            6 => Kind::HalfClose,
            other => return Err(malformed(format!("unknown frame kind {other}"))),
        };
        let header = Self {
            kind,
            channel: head.get_u64_le(),
            consumed: head.get_u64_le(),
        };
        let payload = rest.get(..head.get_u32_le() as usize);
        Ok(payload.map(|payload| (header, payload)))
    }
}

pub(super) fn malformed(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
