//! Submits proposals to openraft, in order.
//!
//! A proposal that is already in the log ([`LogStore::append_early`]) is not urgent. Such proposals
//! are submitted later and in batches, because each wake-up costs the raft thread about the same.
//! All other proposals are submitted immediately.

use std::future::{Future as _, IntoFuture as _};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::ClientWriteResult;
use tokio::sync::Notify;

use crate::storage::log_store::LogStore;
use crate::storage::state_machine::OpenRaft;
use crate::types::proposal::{Proposal, Proposals};
use crate::types::{Payload, TypeConfig};

/// How long an early append may stay unsubmitted. This delays `Event::Committed`, but replies do
/// not wait for that event, and [`Raft::hurry`](crate::Raft::hurry) skips the delay. At 2 ms, one
/// in ten writes of a single client collided with openraft's work.
const SUBMIT_DELAY: Duration = Duration::from_millis(20);

/// The limit on unsubmitted bytes. openraft reads the entries back, which is cheap only while the
/// log still has them in memory.
const UNSUBMITTED_BYTES_MAX: usize = 1 << 20;

/// One proposal.
pub(crate) struct Request {
    pub(crate) term: u64,
    pub(crate) payload: Bytes,
    pub(crate) proposal: Proposal<ClientWriteResult<TypeConfig>>,
}

/// The proposals that have not been submitted yet.
pub(crate) struct Outbox {
    store: LogStore,
    proposals: Arc<Proposals>,
    unsubmitted: Mutex<Unsubmitted>,
    /// Signals that there is an unsubmitted proposal.
    filled: Notify,
}

#[derive(Default)]
struct Unsubmitted {
    requests: Vec<Request>,
    bytes: usize,
    /// Every proposal that openraft has not appended yet is already in the log.
    is_appending_early: bool,
    /// The number of live [`Pause`] guards.
    pauses_count: usize,
}

/// Disables early appends until it is dropped.
pub(crate) struct Pause {
    outbox: Arc<Outbox>,
}

impl Outbox {
    pub(crate) fn new(store: LogStore, proposals: Arc<Proposals>) -> Arc<Self> {
        Arc::new(Self {
            store,
            proposals,
            unsubmitted: Mutex::default(),
            filled: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Unsubmitted> {
        self.unsubmitted
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts one proposal, and appends it early if possible. Returns false if openraft has
    /// stopped.
    pub(crate) fn put(&self, raft: &OpenRaft, request: Request) -> bool {
        let mut unsubmitted = self.lock();
        // A proposal that openraft has received but not appended would have to precede this one. So
        // early appends can start only when this is the only outstanding proposal.
        let may_append_early = unsubmitted.pauses_count == 0
            && (unsubmitted.is_appending_early || self.proposals.outstanding_count() == 1);
        unsubmitted.is_appending_early =
            may_append_early && self.store.append_early(request.term, &request.payload);
        unsubmitted.bytes += request.payload.len();
        unsubmitted.requests.push(request);
        if !unsubmitted.is_appending_early || unsubmitted.bytes >= UNSUBMITTED_BYTES_MAX {
            return unsubmitted.submit(raft);
        }
        if unsubmitted.requests.len() == 1 {
            self.filled.notify_one();
        }
        true
    }

    /// Submits all pending proposals. Returns false if openraft has stopped.
    pub(crate) fn submit(&self, raft: &OpenRaft) -> bool {
        self.lock().submit(raft)
    }

    /// Submits early appends after [`SUBMIT_DELAY`], until openraft stops.
    pub(crate) async fn submit_periodically(self: Arc<Self>, raft: OpenRaft) {
        loop {
            self.filled.notified().await;
            tokio::time::sleep(SUBMIT_DELAY).await;
            if !self.submit(&raft) {
                return;
            }
        }
    }

    /// Disables early appends, so that openraft can append entries other than proposals.
    pub(crate) fn pause(self: &Arc<Self>, raft: &OpenRaft) -> Pause {
        let mut unsubmitted = self.lock();
        unsubmitted.pauses_count += 1;
        unsubmitted.is_appending_early = false;
        // Anything that openraft gets from now on comes after these. If it has stopped, the order
        // no longer matters.
        unsubmitted.submit(raft);
        Pause {
            outbox: Arc::clone(self),
        }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.outbox.lock().pauses_count -= 1;
    }
}

impl Unsubmitted {
    fn submit(&mut self, raft: &OpenRaft) -> bool {
        self.bytes = 0;
        // Drain all requests even if openraft has stopped: a dropped request reports an unknown
        // outcome.
        let submitted: Vec<bool> = self
            .requests
            .drain(..)
            .map(|it| it.submit_to(raft))
            .collect();
        !submitted.contains(&false)
    }
}

impl Request {
    /// Returns false if openraft has stopped.
    fn submit_to(self, raft: &OpenRaft) -> bool {
        let request = raft
            .write(Payload(self.payload))
            .with_leader(self.term)
            .responder(self.proposal)
            .into_future();
        // openraft's queue holds more than `proposals_count_max`, so one poll completes this. It is
        // unconstrained because a task that has used up its tokio budget would get `Pending`
        // anyway. If the node has just failed, the request is dropped and correctly reports an
        // unknown outcome.
        let mut request = pin!(tokio::task::unconstrained(request));
        let polled = request
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        matches!(polled, Poll::Ready(Ok(())))
    }
}
