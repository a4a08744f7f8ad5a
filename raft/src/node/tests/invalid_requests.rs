//! Invalid requests from a peer that knows the cluster secret.

use bytes::BytesMut;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};

use super::refused_peers::{FakePeer, named_at};
use super::*;
use crate::transport::Purpose;
use crate::transport::frame::{Frame, Link};
use crate::transport::message::{self, kind};
use crate::types::{EntryPayload, LogEntry, LogId, Members, Payload, TypeConfig, Vote};

/// Poses as node 2, which is not running.
struct Forger {
    fake_peer: FakePeer,
    to: u64,
    purpose: Purpose,
    runtime: tokio::runtime::Runtime,
    link: Option<Link>,
}

impl Forger {
    fn of(cluster: &Cluster, to: u64) -> Self {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        Self {
            fake_peer: FakePeer::second_of(cluster),
            to,
            purpose: Purpose::Append,
            runtime: builder.enable_all().build().expect("a runtime"),
            link: None,
        }
    }

    /// The answer; `None` if the connection was closed instead.
    fn say(&mut self, cluster: &Cluster, kind: u8, put: impl Fn(&mut BytesMut)) -> Option<Frame> {
        self.runtime.block_on(async {
            let dir_id = cluster.disks[&self.to].dir_id;
            let mut link = match self.link.take() {
                Some(link) => link,
                None => (self
                    .fake_peer
                    .connect(cluster, self.to, self.to, dir_id, self.purpose)
                    .await)
                    .expect("the node is there"),
            };
            link.push(kind, 1, put).expect("room");
            let frame = loop {
                let answer = tokio::time::timeout(TIMEOUT, link.exchange()).await;
                let frame = answer.expect("the node hangs").ok()?;
                if ![kind::DISK_OK, kind::SNAPSHOT_BUSY].contains(&frame.kind) {
                    break frame;
                }
            };
            self.link = [kind::APPENDED, kind::VOTED, kind::SNAPSHOT_ACCEPT]
                .contains(&frame.kind)
                .then_some(link);
            Some(frame)
        })
    }

    /// "taken", or why not.
    fn append(&mut self, cluster: &Cluster, request: &AppendEntriesRequest<TypeConfig>) -> String {
        let put = |out: &mut BytesMut| message::put_append(out, request);
        match self.say(cluster, kind::APPEND, put) {
            Some(frame) if frame.kind == kind::APPENDED => "taken".to_owned(),
            Some(frame) => String::from_utf8_lossy(&frame.body).into_owned(),
            None => "closed".to_owned(),
        }
    }
}

/// Node 1 of three that have written something, and its last entry.
fn left_alone() -> (Cluster, LogId) {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    cluster.stop(2);
    cluster.stop(3);
    let last = applied_at(&cluster.nodes[&1]);
    (cluster, at(last.term, last.index))
}

fn applied_at(node: &Node) -> crate::SnapshotPosition {
    let applied = node.raft.status().applied_index;
    let position = applied.and_then(|applied| node.raft.snapshot_position(applied));
    position.expect("it has applied some")
}

fn at(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

/// A request with one entry after `previous`, marked as committed.
fn append_of(
    vote: Vote,
    previous: LogId,
    payload: &'static [u8],
) -> AppendEntriesRequest<TypeConfig> {
    let log_id = at(vote.leader_id.term, previous.index + 1);
    let payload = EntryPayload::Normal(Payload(Bytes::from_static(payload)));
    AppendEntriesRequest {
        vote,
        prev_log_id: Some(previous),
        entries: vec![LogEntry { log_id, payload }],
        leader_commit: Some(log_id),
    }
}

#[test]
fn invalid_appends_are_refused_and_the_cluster_continues() {
    let (mut cluster, last) = left_alone();
    let (term, index) = (last.leader_id.term + 5, last.index);
    let vote = Vote::new_committed;
    let mut beyond_the_log = append_of(vote(term, 2), last, b"text");
    beyond_the_log.leader_commit = Some(at(term - 1, index + 500));
    let mut forger = Forger::of(&cluster, 1);
    for (request, reason) in [
        (append_of(vote(term, 2), last, JUNK), "it is junk"),
        (
            append_of(vote(term, 1), last, b"text"),
            "claims to be node 1",
        ),
        (
            append_of(vote(term, 3), last, b"text"),
            "claims to be node 3",
        ),
        (append_of(vote(1 << 40, 2), last, b"text"), "too far ahead"),
        (
            append_of(vote(term, 2), at(term, index), b"text"),
            "cannot be in the log",
        ),
        (beyond_the_log, "cannot be in the log"),
    ] {
        let answer = forger.append(&cluster, &request);
        assert!(answer.contains(reason), "{answer:?} lacks {reason:?}");
    }
    let sound = append_of(vote(term + 1, 2), last, b"sound");
    assert_eq!(forger.append(&cluster, &sound), "taken");
    cluster.start(3);
    cluster.write("after", &[1, 3]);
    assert_eq!(cluster.nodes[&3].payloads, ["before", "sound", "after"]);
}

#[test]
fn a_leader_without_a_committed_entry_gets_no_snapshot_in_and_stops_the_next_start() {
    let (mut cluster, last) = left_alone();
    let term = last.leader_id.term + 5;
    let append = append_of(Vote::new_committed(term, 2), at(term, last.index), b"text");
    let answer = Forger::of(&cluster, 1).append(&cluster, &append);
    assert!(answer.contains("cannot be in the log"), "{answer}");

    let mut position = applied_at(&cluster.nodes[&1]);
    (position.term, position.index) = (term, position.index + 100);
    let offer = serde_json::json!({
        "term": term, "leader": 2, "position": position, "size": 1000, "written_ns": 0, "terms": [],
    });
    let mut sender = Forger {
        purpose: Purpose::Snapshot,
        ..Forger::of(&cluster, 1)
    };
    let put = |out: &mut BytesMut| out.extend_from_slice(offer.to_string().as_bytes());
    let answer = sender.say(&cluster, kind::SNAPSHOT_OFFER, put);
    assert_eq!(answer.map(|it| it.kind), Some(kind::UNAVAILABLE));

    cluster.stop(1);
    cluster.start(1);
    Forger::of(&cluster, 1).append(&cluster, &append);
    assert!(cluster.failure_of(1).is_divergence());
}

#[test]
fn a_dead_snapshot_sender_does_not_block_the_next() {
    let (cluster, last) = left_alone();
    let offer = serde_json::json!({
        "term": last.leader_id.term + 5,
        "leader": 2,
        "position": applied_at(&cluster.nodes[&1]),
        "size": 1000,
        "written_ns": 0, "terms": [],
    });
    let [mut dead, mut next] = [(); 2].map(|()| Forger {
        purpose: Purpose::Snapshot,
        ..Forger::of(&cluster, 1)
    });
    let is_accepted = |sender: &mut Forger| {
        let put = |out: &mut BytesMut| out.extend_from_slice(offer.to_string().as_bytes());
        let answer = sender.say(&cluster, kind::SNAPSHOT_OFFER, put);
        answer.is_some_and(|frame| frame.kind == kind::SNAPSHOT_ACCEPT)
    };
    assert!(is_accepted(&mut dead));
    assert!(!is_accepted(&mut next), "two would write one file");
    let began = Instant::now();
    while !is_accepted(&mut next) {
        assert!(began.elapsed() < TIMEOUT, "the dead one keeps its turn");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn a_snapshot_of_committed_entries_is_acknowledged_only_once_they_are_synced() {
    let mut cluster = Cluster::of(3);
    let disk = SimulatedDisk::new(crate::Method::Fdatasync);
    cluster.log_disks.insert(1, disk.clone());
    (1..=3).for_each(|id| cluster.start(id));
    cluster.write("before", &[1, 2, 3]);
    cluster.stop(2);
    cluster.stop(3);
    let mut position = applied_at(&cluster.nodes[&1]);
    let vote = Vote::new_committed(position.term + 5, 2);
    let first = append_of(vote, at(position.term, position.index), b"synced");
    let mut appender = Forger::of(&cluster, 1);
    assert_eq!(appender.append(&cluster, &first), "taken");

    disk.observe(Arc::new(|_| std::thread::sleep(Duration::from_millis(500))));
    let second = append_of(vote, first.entries[0].log_id, b"not synced yet");
    let mut link = appender.link.take().expect("it is open");
    link.push(kind::APPEND, 2, |out| message::put_append(out, &second))
        .expect("room");
    appender.runtime.block_on(link.flush()).expect("sent");
    (position.term, position.index) = (vote.leader_id.term, position.index + 2);
    cluster.until("it is committed", |nodes| {
        nodes[&1].raft.status().committed_index == Some(position.index)
    });

    let offer = serde_json::json!({
        "term": position.term, "leader": 2, "position": position, "size": 0, "written_ns": 0, "terms": [],
    });
    let mut sender = Forger {
        purpose: Purpose::Snapshot,
        ..Forger::of(&cluster, 1)
    };
    let put = |out: &mut BytesMut| out.extend_from_slice(offer.to_string().as_bytes());
    sender
        .say(&cluster, kind::SNAPSHOT_OFFER, put)
        .expect("accepted");
    let answer = sender
        .say(&cluster, kind::SNAPSHOT_END, |_| {})
        .expect("an answer");
    assert_eq!(answer.kind, kind::SNAPSHOT_INSTALLED);

    let crashed = disk.after_crash(holdfast_wal::storage::Crash::LosesAll);
    disk.observe(Arc::new(|_| {}));
    cluster.stop(1);
    cluster.log_disks.insert(1, crashed);
    cluster.start(1);
    assert_eq!(cluster.nodes[&1].raft.log_end(), position.index + 1);
}

/// xorshift64.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }

    /// Usually a recent position; otherwise a nearby one with a term of at most `term_max`.
    fn position(&mut self, known: &[LogId], term_max: u64) -> LogId {
        let mut recent = known.iter().rev().take(8).cycle();
        let back = self.below(3) * self.below(5);
        let known = *recent
            .nth(usize::try_from(back).expect("few"))
            .expect("one is known");
        let (term, index) = match self.below(3) {
            0 => (
                known.leader_id.term + self.below(3),
                known.index + self.below(5),
            ),
            _ => (known.leader_id.term + 1, known.index + 2),
        };
        at(
            term.saturating_sub(1).min(term_max),
            index.saturating_sub(2),
        )
    }

    fn append(
        &mut self,
        known: &[LogId],
        members: &Members,
        term: u64,
    ) -> AppendEntriesRequest<TypeConfig> {
        let previous = self.position(known, term);
        let mut entry_term = previous.leader_id.term;
        let mut entries = Vec::new();
        for index in previous.index + 1..=previous.index + self.below(4) {
            entry_term = term.min(entry_term + self.below(2) * self.below(4));
            let payload = match self.below(8) {
                0 => EntryPayload::Blank {
                    leader: self.below(4),
                },
                1 => EntryPayload::Membership(members.clone()),
                _ => EntryPayload::Normal(Payload(Bytes::from_static(b"text"))),
            };
            let log_id = at(entry_term, index);
            entries.push(LogEntry { log_id, payload });
        }
        AppendEntriesRequest {
            vote: Vote::new_committed(term, 2),
            prev_log_id: Some(previous),
            entries,
            leader_commit: (self.below(3) == 0).then(|| self.position(known, term)),
        }
    }
}

#[test]
fn random_plausible_requests_never_stop_a_node() {
    let (mut cluster, last) = left_alone();
    let members =
        crate::types::codec::members_of(&cluster.nodes[&1].raft.membership()).expect("three");
    let mut forger = Forger::of(&cluster, 1);
    let (mut dice, mut known, mut term) = (Dice(0x5eed), vec![last], last.leader_id.term + 1);
    for _ in 0..2000 {
        term += u64::from(dice.below(8) == 0);
        let spoken_in = term - u64::from(dice.below(8) == 0);
        let position = Some(dice.position(&known, spoken_in));
        match dice.below(24) {
            0 => {
                let request = VoteRequest::new(Vote::new(spoken_in + 1, 2), position);
                forger.say(&cluster, kind::VOTE, |out| {
                    message::put_vote_request(out, &request);
                });
            }
            1 => {
                let from = Vote::new_committed(spoken_in, 2);
                let request = TransferLeaderRequest::new(from, dice.below(4), position);
                forger.say(&cluster, kind::TRANSFER, |out| {
                    message::put_transfer(out, &request);
                });
            }
            2 => {
                let applied = applied_at(&cluster.nodes[&1]);
                known.push(at(applied.term, applied.index));
            }
            _ => {
                let request = dice.append(&known, &members, spoken_in);
                if forger.append(&cluster, &request) == "taken" {
                    known.extend(request.entries.iter().map(|entry| entry.log_id));
                }
            }
        }
        cluster.nodes.values_mut().for_each(Node::drain_events);
    }
    let applied_count = cluster.nodes[&1].payloads.len();
    assert!(applied_count > 50, "only {applied_count} were believed");
    cluster.stop(1);
    cluster.start(1);
    cluster.start(3);
    cluster.write("after", &[1, 3]);
}

#[test]
fn a_learner_votes_for_a_candidate_that_promoted_it_despite_a_newer_log() {
    let mut cluster = Cluster::with_learner();
    let added = applied_at(&cluster.nodes[&4]);
    cluster.stop(2);
    cluster.stop(3);
    cluster.partitions.isolate(1, &[4]);
    // Wait for all leases to expire.
    std::thread::sleep(Duration::from_secs(2));
    let grants = |to, membership_index| {
        let mut forger = Forger::of(&cluster, to);
        let membership_at = at(added.membership_term, membership_index);
        forger.fake_peer.membership_status = named_at(membership_at, 2, [2; 16]);
        let request = VoteRequest::new(Vote::new(added.term + 9, 2), Some(at(0, 0)));
        let put = |out: &mut BytesMut| message::put_vote_request(out, &request);
        let answer = forger
            .say(&cluster, kind::PRE_VOTE, put)
            .expect("an answer");
        let answer = message::take_vote_response(answer.body, &request.vote);
        answer.expect("a vote").vote_granted
    };
    assert!(grants(4, added.membership_index + 1));
    assert!(!grants(4, added.membership_index), "nobody has promoted it");
    assert!(!grants(1, added.membership_index + 1), "a voter");
}
