//! Proposals on their way to openraft, in order.
//!
//! What the log holds already ([`LogStore::append_early`]) is not urgent: openraft is told of it a little later, and of several
//! at once, as each time costs its thread the same. Everything else it is told at once.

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

/// For how long openraft may not know of an entry that is in the log. Committed entries reach the core so much later; replies do
/// not wait for that, and who does can ask for them ([`Raft::hurry`](crate::Raft::hurry)). At 2 ms a lone client met openraft's
/// work with every tenth write.
const SUBMIT_DELAY: Duration = Duration::from_millis(20);

/// The most bytes of such entries: openraft reads them back, which is cheap as long as the log has them in memory.
const UNSUBMITTED_BYTES_MAX: usize = 1 << 20;

/// One proposal.
pub(crate) struct Request {
    pub(crate) term: u64,
    pub(crate) payload: Bytes,
    pub(crate) proposal: Proposal<ClientWriteResult<TypeConfig>>,
}

/// See the module.
pub(crate) struct Outbox {
    store: LogStore,
    proposals: Arc<Proposals>,
    unsubmitted: Mutex<Unsubmitted>,
    /// There is something that openraft is to be told.
    filled: Notify,
}

#[derive(Default)]
struct Unsubmitted {
    requests: Vec<Request>,
    bytes: usize,
    /// The log holds all that is proposed and not appended by openraft.
    is_appending_early: bool,
    /// How many have a reason to let openraft append entries that are not proposals.
    pauses_count: usize,
}

/// While this lives, nothing is in the log before openraft appends it.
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

    /// Takes one proposal, and gives it to the log if that can be done now. False if openraft has gone.
    pub(crate) fn put(&self, raft: &OpenRaft, request: Request) -> bool {
        let mut unsubmitted = self.lock();
        // What openraft was told of and has not appended yet would come before this one: then there must be nothing else.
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

    /// Tells openraft of everything.
    pub(crate) fn submit(&self, raft: &OpenRaft) -> bool {
        self.lock().submit(raft)
    }

    /// Tells openraft of what is in the log, again and again.
    pub(crate) async fn submit_periodically(self: Arc<Self>, raft: OpenRaft) {
        loop {
            self.filled.notified().await;
            tokio::time::sleep(SUBMIT_DELAY).await;
            if !self.submit(&raft) {
                return;
            }
        }
    }

    /// openraft is about to append something else.
    pub(crate) fn pause(self: &Arc<Self>, raft: &OpenRaft) -> Pause {
        let mut unsubmitted = self.lock();
        unsubmitted.pauses_count += 1;
        unsubmitted.is_appending_early = false;
        // Whatever is given to openraft from now on comes behind these. If it has gone, so has the reason.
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
        // All are taken, also if openraft has gone: a request that is dropped says that its outcome is unknown.
        let submitted: Vec<bool> = self
            .requests
            .drain(..)
            .map(|it| it.submit_to(raft))
            .collect();
        !submitted.contains(&false)
    }
}

impl Request {
    /// False if openraft has gone.
    fn submit_to(self, raft: &OpenRaft) -> bool {
        let request = raft
            .write(Payload(self.payload))
            .with_leader(self.term)
            .responder(self.proposal)
            .into_future();
        // openraft's queue has room for more than `proposals_count_max`, so this completes at once; unconstrained, because a
        // task that has used up its turn in tokio would be told to wait although there is room. If the node has just died the
        // request is dropped, and its responder says that the outcome is unknown: the one answer that is true.
        let mut request = pin!(tokio::task::unconstrained(request));
        let polled = request
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        matches!(polled, Poll::Ready(Ok(())))
    }
}
