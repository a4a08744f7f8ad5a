//! The encoding of Raft requests and responses. Input is untrusted: every length is checked before
//! use.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};

use crate::transport::frame::malformed;
use crate::types::codec;
use crate::types::{LeaderId, LogEntry, LogId, TypeConfig, Vote};

/// Frame kinds.
pub(crate) mod kind {
    /// The handshake; see `handshake.rs`.
    pub(crate) const HELLO: u8 = 1;
    pub(crate) const CHALLENGE: u8 = 2;
    pub(crate) const PROOF: u8 = 3;
    pub(crate) const WELCOME: u8 = 4;
    pub(crate) const REFUSED: u8 = 5;
    /// A forwarded client's introduction; see `forwarding.rs`.
    pub(crate) const CLIENT: u8 = 6;
    pub(crate) const DESCRIPTION: u8 = 7;
    /// A request to be replaced, and its answer; see `repair.rs`.
    pub(crate) const REPAIR: u8 = 8;
    /// Entries, or a heartbeat without any.
    pub(crate) const APPEND: u8 = 10;
    /// The entries are synced in the follower's log.
    pub(crate) const APPENDED: u8 = 11;
    /// The follower's log does not match at the previous index.
    pub(crate) const CONFLICT: u8 = 12;
    /// The follower knows a newer vote.
    pub(crate) const HIGHER_VOTE: u8 = 13;
    /// The follower's disk state, sent unsolicited before a response; see `state/peer_disks.rs`.
    pub(crate) const DISK_OK: u8 = 14;
    pub(crate) const DISK_FULL: u8 = 15;
    pub(crate) const VOTE: u8 = 20;
    pub(crate) const PRE_VOTE: u8 = 21;
    pub(crate) const VOTED: u8 = 22;
    pub(crate) const TRANSFER: u8 = 23;
    pub(crate) const TRANSFERRED: u8 = 24;
    /// The node cannot serve this request now. The body is the reason as text.
    pub(crate) const UNAVAILABLE: u8 = 29;
    /// Snapshot transfer; see `snapshot.rs`.
    pub(crate) const SNAPSHOT_OFFER: u8 = 30;
    pub(crate) const SNAPSHOT_ACCEPT: u8 = 31;
    pub(crate) const SNAPSHOT_PART: u8 = 32;
    pub(crate) const SNAPSHOT_END: u8 = 33;
    pub(crate) const SNAPSHOT_INSTALLED: u8 = 34;
    pub(crate) const SNAPSHOT_BUSY: u8 = 35;
    /// The name of a volume; its size, or 0 for none. Its parts are like a snapshot's. See `volumes.rs`.
    pub(crate) const VOLUME_WANTED: u8 = 36;
    pub(crate) const VOLUME_SIZE: u8 = 37;
}

const LOG_ID_ABSENT: u8 = 0;
const LOG_ID_PRESENT: u8 = 1;
const VOTE_BYTES: usize = 17;
/// Term, index, kind and length of an entry.
const ENTRY_HEAD_BYTES: usize = 21;
/// The largest plausible term increase: more than a century of one election per second.
const TERM_LEAP_MAX: u64 = 1 << 32;
/// No log reaches this index, and counting on from it cannot overflow.
pub(crate) const INDEX_MAX: u64 = 1 << 62;

/// Refuses a term that is implausibly far ahead of `own_term`. Terms never decrease, so reaching
/// the maximum would prevent all further elections.
pub(crate) fn check_leap(own_term: u64, vote: &Vote) -> io::Result<()> {
    let term = vote.leader_id.term;
    if term.saturating_sub(own_term) > TERM_LEAP_MAX {
        return Err(malformed(format!("term {term} is too far ahead")));
    }
    Ok(())
}

fn put_vote(out: &mut BytesMut, vote: &Vote) {
    out.put_u64_le(vote.leader_id.term);
    out.put_u64_le(vote.leader_id.voted_for);
    out.put_u8(u8::from(vote.committed));
}

fn put_log_id(out: &mut BytesMut, log_id: Option<&LogId>) {
    match log_id {
        None => out.put_u8(LOG_ID_ABSENT),
        Some(log_id) => {
            out.put_u8(LOG_ID_PRESENT);
            out.put_u64_le(log_id.leader_id.term);
            out.put_u64_le(log_id.index);
        }
    }
}

/// Reads fields from a body. Errors name the missing field.
struct Fields(Bytes);

impl Fields {
    fn need(&self, bytes: usize, what: &str) -> io::Result<()> {
        if self.0.len() < bytes {
            let found = self.0.len();
            return Err(malformed(format!(
                "{bytes} bytes of {what} expected, {found} found"
            )));
        }
        Ok(())
    }

    fn u8(&mut self, what: &str) -> io::Result<u8> {
        self.need(1, what)?;
        Ok(self.0.get_u8())
    }

    fn u64(&mut self, what: &str) -> io::Result<u64> {
        self.need(8, what)?;
        Ok(self.0.get_u64_le())
    }

    fn flag(&mut self, what: &str) -> io::Result<bool> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(malformed(format!("{what} is {other}, neither 0 nor 1"))),
        }
    }

    fn vote(&mut self) -> io::Result<Vote> {
        self.need(VOTE_BYTES, "a vote")?;
        let leader_id = LeaderId {
            term: self.0.get_u64_le(),
            voted_for: self.0.get_u64_le(),
        };
        let committed = self.flag("a vote's committed flag")?;
        Ok(Vote {
            leader_id,
            committed,
        })
    }

    /// Reads the vote in a response to a request that carried `asked`.
    fn vote_answering(&mut self, asked: &Vote) -> io::Result<Vote> {
        let mut vote = self.vote()?;
        check_leap(asked.leader_id.term, &vote)?;
        // Otherwise openraft would become the leader merely because a peer says that it was
        // elected.
        vote.committed &= vote.leader_id.voted_for != asked.leader_id.voted_for || vote == *asked;
        Ok(vote)
    }

    fn log_id(&mut self) -> io::Result<Option<LogId>> {
        if !self.flag("a position's presence flag")? {
            return Ok(None);
        }
        let term = self.u64("a position's term")?;
        let index = self.u64("a position's index")?;
        if index > INDEX_MAX {
            return Err(malformed(format!("index {index} is too far ahead")));
        }
        Ok(Some(LogId::new(term.into(), index)))
    }

    fn entry(&mut self) -> io::Result<LogEntry> {
        self.need(ENTRY_HEAD_BYTES, "an entry")?;
        let term = self.0.get_u64_le();
        let index = self.0.get_u64_le();
        let kind = self.0.get_u8();
        let length = self.0.get_u32_le() as usize;
        self.need(length, "an entry's payload")?;
        let payload =
            codec::decode_payload(kind, self.0.split_to(length)).map_err(io::Error::other)?;
        let log_id = LogId::new(term.into(), index);
        Ok(LogEntry { log_id, payload })
    }

    fn end(&self) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        Err(malformed(format!("{} trailing bytes", self.0.len())))
    }
}

/// The body of [`kind::APPEND`].
pub(crate) fn put_append(out: &mut BytesMut, request: &AppendEntriesRequest<TypeConfig>) {
    put_vote(out, &request.vote);
    put_log_id(out, request.prev_log_id.as_ref());
    put_log_id(out, request.leader_commit.as_ref());
    out.put_u32_le(
        u32::try_from(request.entries.len()).expect("openraft sends some thousands at most"),
    );
    for entry in &request.entries {
        let (kind, payload) = codec::encode_payload(&entry.payload)
            .expect("what is in the log has been encoded before");
        out.put_u64_le(entry.log_id.leader_id.term);
        out.put_u64_le(entry.log_id.index);
        out.put_u8(kind);
        out.put_u32_le(u32::try_from(payload.len()).expect("the log takes no larger payload"));
        out.put_slice(&payload);
    }
}

/// Decodes [`put_append`]. The payloads share the body's buffer.
///
/// # Errors
/// The body is malformed, the entries are not consecutive, or no elected leader would send it.
pub(crate) fn take_append(body: Bytes) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    let mut fields = Fields(body);
    let vote = fields.vote()?;
    let prev_log_id = fields.log_id()?;
    let leader_commit = fields.log_id()?;
    fields.need(4, "a count of entries")?;
    let count = fields.0.get_u32_le() as usize;
    fields.need(count.saturating_mul(ENTRY_HEAD_BYTES), "entries")?;
    let mut entries: Vec<LogEntry> = Vec::with_capacity(count);
    let mut next = prev_log_id.map_or(0, |previous| previous.index.saturating_add(1));
    for _ in 0..count {
        let entry = fields.entry()?;
        if entry.log_id.index != next {
            return Err(malformed(format!(
                "got entry {}, expected {next}",
                entry.log_id.index
            )));
        }
        next = next.saturating_add(1);
        entries.push(entry);
    }
    fields.end()?;
    let request = AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    };
    check_terms(&request).map(|()| request)
}

/// Checks what openraft assumes: only an elected leader appends, and the terms in its log never
/// decrease or exceed its own.
fn check_terms(request: &AppendEntriesRequest<TypeConfig>) -> io::Result<()> {
    if !request.vote.committed {
        return Err(malformed("append from a node that was not elected"));
    }
    let own = request.vote.leader_id.term;
    let of_entries = request.entries.iter().map(|entry| &entry.log_id);
    let positions = request.prev_log_id.iter().chain(of_entries);
    let terms = positions.map(|position| position.leader_id.term);
    let committed = request.leader_commit.map_or(0, |last| last.leader_id.term);
    if !terms.chain([own]).is_sorted() || committed > own {
        return Err(malformed(format!(
            "entry terms decrease, or exceed the leader's term {own}"
        )));
    }
    Ok(())
}

/// The body of the response to an append.
pub(crate) fn put_append_result(out: &mut BytesMut, result: &AppendResult<TypeConfig>) {
    match result {
        Ok(log_id) => put_log_id(out, log_id.as_ref()),
        Err(AppendError::Conflict { log_id, .. }) => put_log_id(out, Some(log_id)),
        Err(AppendError::HigherVote(vote)) => put_vote(out, vote),
    }
}

/// The kind of [`put_append_result`]'s body.
pub(crate) fn append_result_kind(result: &AppendResult<TypeConfig>) -> u8 {
    match result {
        Ok(_) => kind::APPENDED,
        Err(AppendError::Conflict { .. }) => kind::CONFLICT,
        Err(AppendError::HigherVote(_)) => kind::HIGHER_VOTE,
    }
}

/// The parts of a sent append that its response is validated against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentAppend {
    pub(crate) vote: Vote,
    /// The only position at which the follower may report a conflict.
    previous: Option<LogId>,
    /// The position that a successful response must acknowledge.
    last: Option<LogId>,
}

impl SentAppend {
    pub(crate) fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id);
        Self {
            vote: request.vote,
            previous: request.prev_log_id,
            last: last.or(request.prev_log_id),
        }
    }
}

/// Decodes [`put_append_result`].
///
/// # Errors
/// The body or kind is malformed, or the response does not match the request.
pub(crate) fn take_append_result(
    result_kind: u8,
    body: Bytes,
    asked: &SentAppend,
) -> io::Result<AppendResult<TypeConfig>> {
    let mut fields = Fields(body);
    let result = match result_kind {
        kind::APPENDED => (fields.log_id()? == asked.last).then_some(Ok(asked.last)),
        kind::CONFLICT => (fields.log_id()?)
            .filter(|at| Some(*at) == asked.previous)
            .map(|at| {
                Err(AppendError::Conflict {
                    log_id: at,
                    hint: None,
                })
            }),
        kind::HIGHER_VOTE => Some(fields.vote_answering(&asked.vote)?)
            .filter(|vote| vote.leader_id.term > asked.vote.leader_id.term)
            .map(|vote| Err(AppendError::HigherVote(vote))),
        other => {
            return Err(malformed(format!(
                "frame kind {other} is not an append response"
            )));
        }
    };
    fields.end()?;
    result.ok_or_else(|| malformed("the response does not match the append"))
}

/// The body of [`kind::VOTE`] and [`kind::PRE_VOTE`].
pub(crate) fn put_vote_request(out: &mut BytesMut, request: &VoteRequest<TypeConfig>) {
    put_vote(out, &request.vote);
    put_log_id(out, request.last_log_id.as_ref());
    out.put_u8(u8::from(request.leadership_transfer_from.is_some()));
}

/// Decodes [`put_vote_request`]. Also returns whether the request is for a leadership transfer: the
/// body does not name the leader that offered it.
///
/// # Errors
/// The body is malformed, or the candidate claims to be elected already. openraft would follow such
/// a candidate.
pub(crate) fn take_vote_request(body: Bytes) -> io::Result<(VoteRequest<TypeConfig>, bool)> {
    let mut fields = Fields(body);
    let request = VoteRequest::<TypeConfig>::new(fields.vote()?, fields.log_id()?);
    let is_transfer = fields.flag("the transfer flag")?;
    fields.end()?;
    if request.vote.committed {
        return Err(malformed(
            "vote request from a node that claims to be elected",
        ));
    }
    Ok((request, is_transfer))
}

/// The body of [`kind::VOTED`].
pub(crate) fn put_vote_response(out: &mut BytesMut, response: &VoteResponse<TypeConfig>) {
    put_vote(out, &response.vote);
    put_log_id(out, response.last_log_id.as_ref());
    out.put_u8(u8::from(response.vote_granted));
}

/// Decodes [`put_vote_response`].
///
/// # Errors
/// The body is malformed, or its term is implausibly far ahead of the request's.
pub(crate) fn take_vote_response(
    body: Bytes,
    asked: &Vote,
) -> io::Result<VoteResponse<TypeConfig>> {
    let mut fields = Fields(body);
    let (vote, last_log_id) = (fields.vote_answering(asked)?, fields.log_id()?);
    let granted = fields.flag("the granted flag")?;
    fields.end()?;
    Ok(VoteResponse::new(vote, last_log_id, granted))
}

/// The body of [`kind::TRANSFER`].
pub(crate) fn put_transfer(out: &mut BytesMut, request: &TransferLeaderRequest<TypeConfig>) {
    put_vote(out, request.from_leader());
    out.put_u64_le(*request.to_node_id());
    put_log_id(out, request.last_log_id());
}

/// Decodes [`put_transfer`].
///
/// # Errors
/// The body is malformed.
pub(crate) fn take_transfer(body: Bytes) -> io::Result<TransferLeaderRequest<TypeConfig>> {
    let mut fields = Fields(body);
    let (from, to) = (fields.vote()?, fields.u64("a node")?);
    let last_log_id = fields.log_id()?;
    fields.end()?;
    Ok(TransferLeaderRequest::new(from, to, last_log_id))
}

/// The body of [`kind::SNAPSHOT_INSTALLED`]: just a vote.
pub(crate) fn put_vote_alone(out: &mut BytesMut, vote: &Vote) {
    put_vote(out, vote);
}

/// Decodes [`put_vote_alone`].
///
/// # Errors
/// The body is malformed, or its term is implausibly far ahead of the sender's.
pub(crate) fn take_vote_alone(body: Bytes, asked: &Vote) -> io::Result<Vote> {
    let mut fields = Fields(body);
    let vote = fields.vote_answering(asked)?;
    fields.end()?;
    Ok(vote)
}

#[cfg(test)]
mod tests;
