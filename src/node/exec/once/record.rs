//! The string that ONCE stores: a tag, the RESP version, the request's digest and the reply. The
//! reply is absent if it was too large to keep.

use holdfast_engine::keyspace::ONCE_RECORD_TAG as TAG;
use holdfast_resp::Protocol;

use super::digest::{DIGEST_BYTES, Digest};

/// What a retry must have in common with the first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) protocol: Protocol,
    pub(super) digest: Digest,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Record<'a> {
    pub(super) request: Request,
    pub(super) reply: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let version = match self.request.protocol {
            Protocol::Resp2 => b"2",
            Protocol::Resp3 => b"3",
        };
        let reply = self.reply.unwrap_or_default();
        [TAG, version, &self.request.digest, reply].concat()
    }

    /// Returns `None` for a string that is not a record. Any client may edit the string, so the
    /// reply is checked: anything but one whole reply would put the connection out of step.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (version, rest) = bytes.strip_prefix(TAG)?.split_first()?;
        let protocol = match version {
            b'2' => Protocol::Resp2,
            b'3' => Protocol::Resp3,
            _ => return None,
        };
        let (&digest, reply) = rest.split_first_chunk::<DIGEST_BYTES>()?;
        if !reply.is_empty() && !after_reply(reply)?.is_empty() {
            return None;
        }
        Some(Self {
            request: Request { protocol, digest },
            reply: (!reply.is_empty()).then_some(reply),
        })
    }
}

/// The bytes after the first reply. `None` if that reply is malformed or incomplete.
fn after_reply(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut missing_count = 1_usize;
    while missing_count > 0 {
        let line_end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
        let (kind, text) = bytes.get(..line_end)?.split_first()?;
        bytes = bytes.get(line_end + 2..)?;
        let length = || str::from_utf8(text).ok()?.parse::<usize>().ok();
        let elements_count = match kind {
            b'+' | b'-' | b':' | b',' | b'(' | b'#' | b'_' => 0,
            b'$' | b'*' if text == b"-1" => 0,
            b'$' | b'=' => {
                bytes = bytes.get(length()?..)?.strip_prefix(b"\r\n")?;
                0
            }
            b'*' | b'~' => length()?,
            b'%' => length()?.checked_mul(2)?,
            _ => return None,
        };
        missing_count = (missing_count - 1).checked_add(elements_count)?;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: Request = Request {
        protocol: Protocol::Resp3,
        digest: *b"0123456789abcdef",
    };

    const fn record(reply: Option<&[u8]>) -> Record<'_> {
        Record {
            request: REQUEST,
            reply,
        }
    }

    #[test]
    fn the_stored_format_does_not_change() {
        let encoded = record(Some(b":1\r\n")).encode();
        assert_eq!(encoded, b"\xffONCE130123456789abcdef:1\r\n");
        assert_eq!(Record::decode(&record(None).encode()), Some(record(None)));
    }

    #[test]
    fn a_record_holds_exactly_one_reply() {
        for reply in [
            &b"$-1\r\n"[..],
            b"-ERR x\r\n",
            b"$4\r\n\r\n\r\n\r\n",
            b"*3\r\n*-1\r\n*0\r\n%1\r\n=5\r\ntxt:a\r\n~4\r\n,1.5\r\n#t\r\n(1\r\n_\r\n",
        ] {
            let encoded = record(Some(reply)).encode();
            assert_eq!(Record::decode(&encoded), Some(record(Some(reply))));
            for length in 1..reply.len() {
                let truncated = record(Some(&reply[..length])).encode();
                assert_eq!(Record::decode(&truncated), None);
            }
            assert_eq!(Record::decode(&[&encoded, reply].concat()), None);
        }
        for reply in [&b"*18446744073709551615\r\n*2\r\n"[..], b">0\r\n", b"\r\n"] {
            assert_eq!(Record::decode(&record(Some(reply)).encode()), None);
        }
    }
}
