//! Receipts: with each forwarded write, the leader logs the frames that it has for that client and
//! that the follower has not confirmed. If the leader dies, the follower reads from its own log what
//! the connection did not deliver. See "Receipts" in `docs/internals/invariants.md`.
//!
//! The write's own reply would not be enough: in `GET k; INCR k` a lost GET cannot run again.

use std::cell::{Cell, RefCell};

use bytes::{Buf as _, BufMut as _};
use holdfast_net::mux::Channel;

use super::trunk::TrunkId;
use crate::platform::allocator::Exemption;

/// The trunk, the channel, the offset and the length that precede a receipt's bytes.
const HEADER_BYTES: usize = 28;

/// A part of what the leader sent, or would have sent, on one channel. Bytes that are missing in
/// front of `offset` were either confirmed or too many to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receipt<'a> {
    pub(crate) trunk: TrunkId,
    pub(crate) channel: u64,
    offset: u64,
    bytes: &'a [u8],
}

impl<'a> Receipt<'a> {
    /// Appends this receipt to the argument of a `HOLDFAST.RECEIPT` effect.
    fn write(&self, receipts: &mut Vec<u8>) {
        let length = u32::try_from(self.bytes.len()).expect("the option's limit is below 4 GiB");
        receipts.put_u64_le(self.trunk.0);
        receipts.put_u64_le(self.channel);
        receipts.put_u64_le(self.offset);
        receipts.put_u32_le(length);
        receipts.put_slice(self.bytes);
    }

    /// Decodes and removes the first receipt of such an argument.
    pub(crate) fn read(receipts: &mut &'a [u8]) -> Option<Self> {
        let (mut header, rest) = receipts.split_at_checked(HEADER_BYTES)?;
        let (trunk, channel) = (TrunkId(header.get_u64_le()), header.get_u64_le());
        let (offset, length) = (header.get_u64_le(), header.get_u32_le());
        let (bytes, rest) = rest.split_at_checked(length as usize)?;
        *receipts = rest;
        Some(Self {
            trunk,
            channel,
            offset,
            bytes,
        })
    }
}

/// The leader's copy of one channel's output that is neither confirmed nor logged.
#[derive(Debug)]
pub(crate) struct Journal {
    trunk: TrunkId,
    channel: Channel,
    /// The most undelivered replies that a receipt holds.
    bytes_max: usize,
    tail: RefCell<Tail>,
    /// The memory of `tail`, for which no key is evicted.
    memory: RefCell<Exemption>,
    /// Whether the open batch will carry a receipt for this channel.
    pub(crate) is_due: Cell<bool>,
}

/// The last bytes of a stream, which start at `offset`.
#[derive(Debug, Default)]
struct Tail {
    offset: u64,
    bytes: Vec<u8>,
}

impl Tail {
    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }

    /// Drops what precedes `position`, which may lie beyond the end.
    fn drop_before(&mut self, position: u64) {
        let count = usize::try_from(position.saturating_sub(self.offset)).unwrap_or(usize::MAX);
        self.bytes.drain(..count.min(self.bytes.len()));
        self.offset = self.offset.max(position);
    }
}

impl Journal {
    pub(crate) fn new(trunk: TrunkId, channel: Channel, bytes_max: usize) -> Self {
        Self {
            trunk,
            channel,
            bytes_max,
            tail: RefCell::default(),
            memory: RefCell::default(),
            is_due: Cell::new(false),
        }
    }

    pub(crate) const fn trunk(&self) -> TrunkId {
        self.trunk
    }

    pub(crate) const fn channel(&self) -> &Channel {
        &self.channel
    }

    /// Records the next `length` bytes of output, which `copy` appends to a buffer. If they exceed
    /// the limit, the next receipt marks a gap instead.
    pub(crate) fn record(&self, length: usize, copy: impl FnOnce(&mut Vec<u8>)) {
        let tail = &mut *self.tail.borrow_mut();
        tail.drop_before(self.channel.confirmed());
        if tail.bytes.len().saturating_add(length) <= self.bytes_max {
            copy(&mut tail.bytes);
            self.memory.borrow_mut().resize(tail.bytes.capacity());
        } else {
            tail.drop_before(tail.end() + length as u64);
        }
    }

    /// Whether the open batch can take many more replies before its receipt gets a gap.
    pub(crate) fn is_half_empty(&self) -> bool {
        self.tail.borrow().bytes.len() < self.bytes_max / 2
    }

    /// Records that output has been lost, so that no later receipt can be used.
    pub(crate) fn record_loss(&self) {
        self.tail.borrow_mut().drop_before(u64::MAX / 2);
    }

    /// Moves the recorded output into a receipt, which it appends to `receipts`.
    pub(crate) fn write_receipt(&self, receipts: &mut Vec<u8>) {
        let tail = &mut *self.tail.borrow_mut();
        tail.drop_before(self.channel.confirmed());
        let receipt = Receipt {
            trunk: self.trunk,
            channel: self.channel.id(),
            offset: tail.offset,
            bytes: &tail.bytes,
        };
        receipt.write(receipts);
        tail.drop_before(tail.end());
    }
}

/// A follower's receipts for one channel, as far as they go beyond what the channel has received.
#[derive(Debug, Default)]
pub(crate) struct Undelivered(Vec<Tail>);

impl Undelivered {
    /// Adds the next receipt, and drops what precedes position `received`.
    pub(crate) fn add(&mut self, receipt: &Receipt<'_>, received: u64) {
        self.0.retain(|part| part.end() > received);
        if receipt.offset + receipt.bytes.len() as u64 > received {
            self.0.push(Tail {
                offset: receipt.offset,
                bytes: receipt.bytes.to_vec(),
            });
        }
    }

    /// The bytes that follow position `received`, and whether they are all: `false` means that a
    /// write behind them has committed whose reply is lost.
    pub(crate) fn after(self, received: u64) -> (Vec<u8>, bool) {
        let mut missing = Vec::new();
        for mut part in self.0 {
            let position = received + missing.len() as u64;
            if part.offset > position {
                return (missing, false);
            }
            part.drop_before(position);
            missing.append(&mut part.bytes);
        }
        (missing, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn receipt(offset: u64, bytes: &[u8]) -> Receipt<'_> {
        Receipt {
            trunk: TrunkId(7),
            channel: 3,
            offset,
            bytes,
        }
    }

    fn missing(receipts: &[Receipt<'_>], received: u64) -> (String, bool) {
        let mut undelivered = Undelivered::default();
        receipts.iter().for_each(|one| undelivered.add(one, 0));
        let (bytes, is_complete) = undelivered.after(received);
        (String::from_utf8_lossy(&bytes).into_owned(), is_complete)
    }

    #[test]
    fn receipts_round_trip() {
        let written = [receipt(1 << 40, b"+OK\r\n"), receipt(9, b"")];
        let mut bytes = Vec::new();
        written.iter().for_each(|one| one.write(&mut bytes));
        let mut rest = bytes.as_slice();
        let read: Vec<_> = std::iter::from_fn(|| Receipt::read(&mut rest)).collect();
        assert_eq!(read, written);
        assert_eq!(Receipt::read(&mut &bytes[..HEADER_BYTES + 2]), None);
    }

    #[test]
    fn receipts_continue_a_stream_wherever_it_broke() {
        let receipts = [receipt(2, b"cde"), receipt(5, b"fg")];
        assert_eq!(missing(&receipts, 2), ("cdefg".into(), true));
        assert_eq!(missing(&receipts, 4), ("efg".into(), true));
        assert_eq!(missing(&receipts, 6), ("g".into(), true));
        assert_eq!(missing(&receipts, 9), (String::new(), true));
    }

    #[test]
    fn a_receipt_gap_matters_only_if_its_bytes_were_not_received() {
        let receipts = [receipt(0, b"ab"), receipt(50, b""), receipt(50, b"z")];
        assert_eq!(missing(&receipts, 1), ("b".into(), false));
        assert_eq!(missing(&receipts, 49), (String::new(), false));
        assert_eq!(missing(&receipts, 50), ("z".into(), true));
    }
}
