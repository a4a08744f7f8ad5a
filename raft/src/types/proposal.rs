//! The responder that openraft holds for a proposal until its outcome is known.
//!
//! There are three outcomes: applied, rejected before the append, or unknown. An applied proposal
//! sends no event from here, because its entry reaches the server through the state machine.
//! Dropping the responder, as openraft does when it stops, means unknown.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;

use crate::types::TypeConfig;
use crate::types::queue::EventQueue;
use crate::{Event, Rejection};

/// State shared by all proposals.
#[derive(Debug)]
pub(crate) struct Proposals {
    queue: EventQueue,
    outstanding_count: AtomicUsize,
}

impl Proposals {
    pub(crate) fn new(queue: EventQueue) -> Arc<Self> {
        Arc::new(Self {
            queue,
            outstanding_count: AtomicUsize::new(0),
        })
    }

    /// How many proposals have no outcome yet.
    pub(crate) fn outstanding_count(&self) -> usize {
        self.outstanding_count.load(Ordering::Acquire)
    }
}

/// The outcome of a proposal.
enum Outcome {
    Applied,
    Rejected(Rejection),
    Unknown,
}

/// One proposal's responder. `T` is always a client write's result; openraft's trait asks for any type.
pub(crate) struct Proposal<T> {
    token: u64,
    shared: Arc<Proposals>,
    /// Extracts the outcome from the result. A function pointer, so that a proposal needs no
    /// allocation.
    outcome_of: fn(T) -> Outcome,
    /// False once the outcome has been reported.
    open: bool,
    result: PhantomData<fn(T)>,
}

impl Proposal<ClientWriteResult<TypeConfig>> {
    pub(crate) fn new(token: u64, shared: &Arc<Proposals>) -> Self {
        shared.outstanding_count.fetch_add(1, Ordering::AcqRel);
        Self {
            token,
            shared: Arc::clone(shared),
            outcome_of,
            open: true,
            result: PhantomData,
        }
    }
}

impl<T> Proposal<T> {
    fn close(&mut self, outcome: Outcome) {
        if !std::mem::replace(&mut self.open, false) {
            return;
        }
        self.shared.outstanding_count.fetch_sub(1, Ordering::AcqRel);
        match outcome {
            Outcome::Applied => {}
            Outcome::Rejected(reason) => self.shared.queue.push(Event::Rejected {
                token: self.token,
                reason,
            }),
            Outcome::Unknown => self.shared.queue.push(Event::Unknown { token: self.token }),
        }
    }
}

impl<T> Responder<TypeConfig, T> for Proposal<T>
where
    T: openraft::OptionalSend + 'static,
{
    fn on_complete(mut self, result: T) {
        let outcome = (self.outcome_of)(result);
        self.close(outcome);
    }
}

impl<T> Drop for Proposal<T> {
    fn drop(&mut self) {
        self.close(Outcome::Unknown);
    }
}

fn outcome_of(result: ClientWriteResult<TypeConfig>) -> Outcome {
    match result {
        Ok(_) => Outcome::Applied,
        Err(ClientWriteError::ForwardToLeader(forward)) => {
            Outcome::Rejected(match forward.reason {
                ForwardReason::NotLeader => Rejection::NotLeader {
                    leader: forward.leader_id,
                },
                ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => {
                    Rejection::Fenced
                }
            })
        }
        // A discarded entry may still be committed by another leader. The other errors do not occur
        // for a plain write, and "unknown" is the safe answer because it never invites a retry.
        Err(
            ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_),
        ) => Outcome::Unknown,
    }
}
