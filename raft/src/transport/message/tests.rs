//! Messages round-trip, and malformed ones are refused.

use super::*;
use crate::types::{EntryPayload, Payload};

fn vote(term: u64) -> Vote {
    Vote {
        leader_id: LeaderId { term, voted_for: 3 },
        committed: term.is_multiple_of(2),
    }
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

fn bytes_of(put: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    put(&mut out);
    out.freeze()
}

/// Asserts that every proper prefix, and one extra byte, is refused.
fn refuses_cuts<T>(bytes: &Bytes, take: impl Fn(Bytes) -> io::Result<T>) {
    for cut in 0..bytes.len() {
        assert!(
            take(bytes.slice(..cut)).is_err(),
            "{cut} of {} bytes",
            bytes.len()
        );
    }
    let mut longer = BytesMut::from(&bytes[..]);
    longer.put_u8(0);
    assert!(take(longer.freeze()).is_err(), "a byte too many");
}

#[test]
fn an_append_round_trips() {
    let entry = |index, payload| LogEntry {
        log_id: log_id(7, index),
        payload,
    };
    let request = AppendEntriesRequest {
        vote: vote(8),
        prev_log_id: Some(log_id(7, 11)),
        entries: vec![
            entry(12, EntryPayload::Blank { leader: 3 }),
            entry(
                13,
                EntryPayload::Normal(Payload(Bytes::from_static(b"effects"))),
            ),
        ],
        leader_commit: None,
    };
    let bytes = bytes_of(|out| put_append(out, &request));
    let back = take_append(bytes.clone()).expect("our own bytes");
    assert_eq!(
        (
            back.vote,
            back.prev_log_id,
            back.entries,
            back.leader_commit
        ),
        (
            request.vote,
            request.prev_log_id,
            request.entries,
            request.leader_commit
        )
    );
    refuses_cuts(&bytes, take_append);
}

#[test]
fn entries_that_do_not_follow_one_another_are_refused() {
    let request = AppendEntriesRequest {
        vote: vote(8),
        prev_log_id: Some(log_id(7, 11)),
        entries: vec![LogEntry {
            log_id: log_id(7, 13),
            payload: EntryPayload::Blank { leader: 3 },
        }],
        leader_commit: None,
    };
    assert!(take_append(bytes_of(|out| put_append(out, &request))).is_err());
}

#[test]
fn invalid_append_requests_are_refused() {
    // Votes of odd terms are not committed.
    for (leader, before, entry, committed, is_taken) in [
        (8, 7, 8, 8, true),
        (9, 7, 8, 8, false),
        (8, 7, 0, 7, false),
        (8, 7, 9, 7, false),
        (8, 7, 8, 9, false),
    ] {
        let request = AppendEntriesRequest {
            vote: vote(leader),
            prev_log_id: Some(log_id(before, 11)),
            entries: vec![LogEntry {
                log_id: log_id(entry, 12),
                payload: EntryPayload::Blank { leader: 3 },
            }],
            leader_commit: Some(log_id(committed, 12)),
        };
        let taken = take_append(bytes_of(|out| put_append(out, &request)));
        assert_eq!(taken.is_ok(), is_taken, "{request:?}");
    }
}

/// Node 3 has sent entry 5 after entry 4, in term 4.
fn asked() -> SentAppend {
    SentAppend {
        vote: vote(4),
        previous: Some(log_id(3, 4)),
        last: Some(log_id(4, 5)),
    }
}

fn taken(result: &AppendResult<TypeConfig>) -> io::Result<AppendResult<TypeConfig>> {
    let bytes = bytes_of(|out| put_append_result(out, result));
    take_append_result(append_result_kind(result), bytes, &asked())
}

#[test]
fn responses_that_do_not_match_the_request_are_refused() {
    let higher = |vote| Err(AppendError::HigherVote(vote));
    for result in [
        Ok(None),
        Ok(Some(log_id(4, 6))),
        Err(AppendError::Conflict {
            log_id: log_id(3, 3),
            hint: None,
        }),
        higher(vote(4)),
        higher(vote(u64::MAX)),
    ] {
        assert!(taken(&result).is_err(), "{result:?}");
    }
    let elected = taken(&higher(Vote::new_committed(6, 3))).expect("a later term");
    assert_eq!(elected, higher(Vote::new(6, 3)), "it knows of no election");
    let last = bytes_of(|out| put_vote_alone(out, &vote(u64::MAX)));
    assert!(take_vote_alone(last, &vote(4)).is_err());
    let last = VoteResponse::new(vote(u64::MAX), None, false);
    let last = bytes_of(|out| put_vote_response(out, &last));
    assert!(take_vote_response(last, &vote(5)).is_err());
}

#[test]
fn vote_requests_with_a_committed_vote_or_an_impossible_position_are_refused() {
    for (term, index) in [(6, 2), (5, u64::MAX)] {
        let request = VoteRequest::new(vote(term), Some(log_id(1, index)));
        assert!(take_vote_request(bytes_of(|out| put_vote_request(out, &request))).is_err());
    }
}

#[test]
fn responses_and_votes_round_trip() {
    for result in [
        Ok(Some(log_id(4, 5))),
        Err(AppendError::Conflict {
            log_id: log_id(3, 4),
            hint: None,
        }),
        Err(AppendError::HigherVote(Vote::new_committed(9, 1))),
    ] {
        assert_eq!(taken(&result).expect("our own bytes"), result);
        let bytes = bytes_of(|out| put_append_result(out, &result));
        let kind = append_result_kind(&result);
        refuses_cuts(&bytes, |bytes| take_append_result(kind, bytes, &asked()));
    }
    let mut request = VoteRequest::new(vote(5), Some(log_id(1, 2)));
    request.leadership_transfer_from = Some(vote(4));
    let bytes = bytes_of(|out| put_vote_request(out, &request));
    assert_eq!(
        take_vote_request(bytes.clone()).expect("our own bytes"),
        (VoteRequest::new(request.vote, request.last_log_id), true)
    );
    refuses_cuts(&bytes, take_vote_request);
    let response = VoteResponse::new(vote(5), None, true);
    let bytes = bytes_of(|out| put_vote_response(out, &response));
    assert_eq!(
        take_vote_response(bytes.clone(), &vote(5)).expect("our own bytes"),
        response
    );
    refuses_cuts(&bytes, |bytes| take_vote_response(bytes, &vote(5)));
    let transfer = TransferLeaderRequest::new(vote(5), 2, Some(log_id(1, 2)));
    let bytes = bytes_of(|out| put_transfer(out, &transfer));
    assert_eq!(
        take_transfer(bytes.clone()).expect("our own bytes"),
        transfer
    );
    refuses_cuts(&bytes, take_transfer);
}
