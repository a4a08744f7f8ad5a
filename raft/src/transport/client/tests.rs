//! Tests of which requests a replication stream sends, and when.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::*;
use crate::state::lease::Lease;
use crate::state::quorum_followers::LagThreshold;
use crate::types::{EntryPayload, LeaderId, LogEntry, LogId, Members, Payload, Vote};

fn log_id(index: u64) -> LogId {
    LogId::new(1.into(), index)
}

/// A request in term 1 with zero or one entries after `previous`.
fn request(previous: u64, entries: usize, committed: u64) -> AppendEntriesRequest<TypeConfig> {
    let entry = LogEntry {
        log_id: log_id(previous + 1),
        payload: EntryPayload::Normal(Payload(Bytes::from_static(b"text"))),
    };
    AppendEntriesRequest {
        vote: Vote {
            leader_id: LeaderId {
                term: 1,
                voted_for: 1,
            },
            committed: true,
        },
        prev_log_id: Some(log_id(previous)),
        entries: [entry].into_iter().take(entries).collect(),
        leader_commit: Some(log_id(committed)),
    }
}

fn leadership() -> Arc<Leadership> {
    let (queue, _events) = crate::types::queue::events(1 << 20);
    Leadership::new(1, Lease::new(), ElectionTimeout::DEFAULT, queue)
}

/// A client of node 2, and the other end of its link.
fn connected(leadership: &Arc<Leadership>, purpose: Purpose) -> (Peer, Link) {
    let (local, there) = tokio::io::duplex(1 << 16);
    let network = Network {
        local: None,
        leadership: Arc::clone(leadership),
        retention: Retention::default(),
    };
    let mut peer = Peer::new(&network, 2, &Node::default(), purpose);
    peer.link = Some(Link::new(Box::new(local)));
    (peer, Link::new(Box::new(there)))
}

async fn received(requests: Vec<AppendEntriesRequest<TypeConfig>>) -> Vec<(usize, u64)> {
    received_in(&leadership(), requests).await
}

/// Sends the requests to a follower that accepts everything. Returns the entry count and commit
/// index of each request that it received.
async fn received_in(
    leadership: &Arc<Leadership>,
    requests: Vec<AppendEntriesRequest<TypeConfig>>,
) -> Vec<(usize, u64)> {
    let (mut peer, mut link) = connected(leadership, Purpose::Append);
    let asking = async move {
        let option = RPCOption::new(Duration::from_secs(1));
        let input = futures_util::stream::iter(requests);
        let answers = peer.stream_append(input, option).await.expect("a link");
        answers
            .for_each(|answer| async { drop(answer.expect("an answer")) })
            .await;
    };
    let following = async move {
        let mut received = Vec::new();
        while let Ok(frame) = link.next().await {
            let request = message::take_append(frame.body).expect("a request");
            let committed = request.leader_commit.map_or(0, |committed| committed.index);
            received.push((request.entries.len(), committed));
            let last = request.entries.last().map(|entry| entry.log_id);
            let result = Ok(last.or(request.prev_log_id));
            link.push(kind::APPENDED, frame.seq, |out| {
                message::put_append_result(out, &result);
            })
            .expect("room");
            link.flush().await.expect("sent");
        }
        received
    };
    tokio::join!(asking, following).1
}

#[tokio::test(start_paused = true)]
async fn the_commit_index_is_sent_with_the_next_entries_or_alone() {
    let requests = vec![
        request(4, 1, 3),
        request(5, 0, 4),
        request(5, 0, 5),
        request(5, 1, 5),
        request(6, 0, 6),
    ];
    assert_eq!(received(requests.clone()).await, [(1, 3), (1, 3), (0, 6)]);
    let read_at = leadership();
    read_at.quorum_followers.expedite();
    assert_eq!(
        received_in(&read_at, requests).await,
        [(1, 3), (1, 5), (0, 6)]
    );
}

#[tokio::test]
async fn a_log_probe_is_sent_immediately() {
    let requests = vec![request(9, 0, 3), request(9, 1, 3)];
    assert_eq!(received(requests).await, [(0, 3), (1, 3)]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_outside_the_quorum_gets_batched_requests() {
    let voters = BTreeSet::from([1, 2, 3]);
    let nodes: BTreeMap<u64, Node> = voters.iter().map(|id| (*id, Node::default())).collect();
    let members = Members::new(vec![voters], nodes).expect("three voters");
    let leadership = leadership();
    let quorum_followers = &leadership.quorum_followers;
    quorum_followers.members_changed(&members, 1);
    let time_for = async |committed| {
        let began = Instant::now();
        let requests = vec![request(4, 1, committed), request(5, 1, committed)];
        received_in(&leadership, requests).await;
        began.elapsed()
    };
    assert_eq!(time_for(4).await, Duration::ZERO, "it is a quorum follower");
    assert!(
        quorum_followers.needs_more_followers(Instant::now(), LagThreshold::default()),
        "its stream has ended"
    );
    assert!(quorum_followers.sent(3, Instant::now(), LagThreshold::default()));
    assert!(time_for(4).await >= Duration::from_millis(2));
    assert_eq!(time_for(9).await, Duration::ZERO, "it has to catch up");
}

#[tokio::test]
async fn retries_slow_down_unless_the_peer_is_down() {
    let (mut peer, _link) = connected(&leadership(), Purpose::Append);
    let mut delays = peer.backoff().expect("our own delays");
    assert_eq!(delays.next(), Some(RETRY_DELAY_MIN));
    assert_eq!(delays.nth(10), Some(RETRY_DELAY_MAX));
    peer.link = None;
    assert!(peer.ensure_connected().await.is_err());
    assert_eq!(delays.nth(10), Some(RETRY_DELAY_MIN));
}

/// Sends a heartbeat as openraft does. Returns whether it counts as acknowledged.
async fn heartbeat(peer: &mut Peer) -> bool {
    let interval = Duration::from_millis(100);
    let next = Instant::now() + interval;
    let sending = peer.append_entries(request(4, 0, 4), RPCOption::new(interval));
    let answer = tokio::time::timeout_at(next, sending).await;
    tokio::time::sleep_until(next).await;
    matches!(answer, Ok(Ok(Ok(_))))
}

#[tokio::test(start_paused = true)]
async fn a_late_response_promises_only_from_its_own_heartbeat() {
    let leadership = leadership();
    let (mut peer, mut link) = connected(&leadership, Purpose::Control);
    let began = Instant::now();
    assert!(!heartbeat(&mut peer).await);
    assert!(!heartbeat(&mut peer).await);
    let first = link.next().await.expect("a heartbeat");
    let put = |out: &mut bytes::BytesMut| message::put_append_result(out, &Ok(Some(log_id(4))));
    link.push(kind::APPENDED, first.seq, put).expect("room");
    link.flush().await.expect("sent");
    assert!(heartbeat(&mut peer).await);
    let promise = leadership
        .promises
        .of_quorum(1, 1, &[BTreeSet::from([1, 2])]);
    assert_eq!(promise.map(|promise| promise.since), Some(began));
    assert!(!heartbeat(&mut peer).await, "one response counts once");
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_link_without_responses_is_dropped() {
    let (mut peer, _silent) = connected(&leadership(), Purpose::Control);
    let began = Instant::now();
    while peer.link.is_some() && began.elapsed() < SILENCE_MAX {
        assert!(!heartbeat(&mut peer).await);
    }
    assert_eq!(began.elapsed().as_secs(), HEARTBEAT_SILENCE_MAX.as_secs());
}
