//! The string that ONCE stores: a tag, the RESP version, the request's digest and the reply. The
//! reply is absent if it was too large to keep.

use holdfast_engine::keyspace::ONCE_RECORD_TAG as TAG;
use holdfast_resp::{Protocol, ReplyScanner, Token, tokens};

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
        if !reply.is_empty() && !is_one_reply(reply) {
            return None;
        }
        Some(Self {
            request: Request { protocol, digest },
            reply: (!reply.is_empty()).then_some(reply),
        })
    }
}

/// Whether `bytes` are exactly one reply, of the types that a recorded command can return.
fn is_one_reply(bytes: &[u8]) -> bool {
    let is_foreign = |token| {
        matches!(
            token,
            Token::Push(_) | Token::Attribute(_) | Token::BulkError(_)
        )
    };
    ReplyScanner::default().scan(bytes) == Ok(Some(bytes.len())) && !tokens(bytes).any(is_foreign)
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
