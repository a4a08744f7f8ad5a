//! Serves vote requests and leadership transfers.

use std::io;

use bytes::BufMut as _;
use openraft::async_runtime::watch::WatchReceiver as _;

use super::Service;
use crate::transport::Purpose;
use crate::transport::frame::{Frame, Link};
use crate::transport::handshake::Caller;
use crate::transport::message::{self, kind};
use crate::types::Vote;

impl Service {
    /// Queues the response to a pre-vote or vote request.
    pub(super) async fn vote(
        &self,
        link: &mut Link,
        caller: &Caller,
        frame: Frame,
    ) -> io::Result<()> {
        let (mut request, is_transfer) = message::take_vote_request(frame.body)?;
        self.admission.check_vote(caller, &request.vote)?;
        self.admission
            .waive_learners_log(caller, &mut request)
            .await?;
        if is_transfer {
            request.leadership_transfer_from = self.vote_before(&request.vote).await?;
        }
        // Checked last, so that no append can reach openraft between the check and the request.
        let allowed = self.local.vote_gate.check_election();
        let read_leases = &self.leadership.read_leases;
        if let Err(reason) = allowed.and_then(|()| read_leases.check_election()) {
            return abstain(link, frame.seq, reason);
        }
        let response = match frame.kind {
            kind::VOTE => self.raft.vote(request).await,
            _ => self.raft.pre_vote(request).await,
        };
        let response = response.map_err(io::Error::other)?;
        if response.vote_granted {
            // The server can grant a lease until the vote has ended this node's leadership.
            if let Err(reason) = read_leases.check_election() {
                return abstain(link, frame.seq, reason);
            }
            self.local.vote_gate.note_granted(caller.id);
        }
        link.push(kind::VOTED, frame.seq, |out| {
            message::put_vote_response(out, &response);
        })
    }

    /// This node's vote, if it is of the term before the candidate's. The target of a transfer
    /// campaigns in the next term, so no other term's leader has given up its lease for it.
    async fn vote_before(&self, candidate: &Vote) -> io::Result<Option<Vote>> {
        let own = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let own = own.map_err(io::Error::other)?;
        let is_before = own.leader_id.term.checked_add(1) == Some(candidate.leader_id.term);
        Ok(is_before.then_some(own))
    }

    /// Queues the response to the leader's announcement of a transfer.
    pub(super) async fn transfer(
        &self,
        link: &mut Link,
        caller: &Caller,
        frame: Frame,
    ) -> io::Result<()> {
        let request = message::take_transfer(frame.body)?;
        self.admission.check_vote(caller, request.from_leader())?;
        if *request.to_node_id() == self.local.id {
            self.connect_to_voters(caller.id).await;
        }
        let handled = self.raft.handle_transfer_leader(request).await;
        match handled.map_err(io::Error::other)? {
            Ok(()) => link.push(kind::TRANSFERRED, frame.seq, |_| {}),
            Err(error) => link.push(kind::UNAVAILABLE, frame.seq, |out| {
                out.put_slice(error.to_string().as_bytes());
            }),
        }
    }

    /// Opens the links for the one round of votes that a transfer gets. Waits only for the link to
    /// `leader`, since any other voter may be down.
    async fn connect_to_voters(&self, leader: u64) {
        let members = self
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let members = members.membership();
        for id in members.voter_ids().filter(|id| *id != self.local.id) {
            let Some(node) = members.get_node(&id) else {
                continue;
            };
            self.local.prepare_spare(id, node, Purpose::Control);
            if id != leader {
                self.local.prepare_spare(id, node, Purpose::Append);
            }
        }
        if let Some(node) = members.get_node(&leader) {
            let opening = self.local.open_spare(leader, node, Purpose::Append);
            // After a failure, the vote request connects again.
            drop(tokio::time::timeout(self.local.election_timeout.duration(), opening).await);
        }
    }
}

fn abstain(link: &mut Link, seq: u64, reason: &str) -> io::Result<()> {
    link.push(kind::UNAVAILABLE, seq, |out| {
        out.put_slice(reason.as_bytes());
    })
}
