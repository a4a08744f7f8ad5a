//! Spare links to peers, kept for the length of an election.
//!
//! openraft creates a new client for every vote request and for every term of leadership. A new
//! link costs three round trips, or four with TLS, which is more than openraft waits on a slow
//! network. So a pre-vote, the vote and the winner's first append share one link, and the link for
//! its heartbeats is opened ahead of time.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::Instant;

use crate::Node;
use crate::transport::frame::Link;
use crate::transport::membership_status::MembershipAt;
use crate::transport::{LocalNode, Purpose};

/// How long a spare link is kept. Shorter than the time after which the peer closes it.
const SPARE_MAX: Duration = Duration::from_millis(2400);

/// The spare links, at most one for each peer and purpose. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkPool(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    spares: Vec<Spare>,
    /// When each peer's heartbeat link last timed out.
    lost_at: BTreeMap<u64, Instant>,
}

#[derive(Debug)]
struct Spare {
    key: Key,
    link: Link,
    expires_at: Instant,
}

/// What a link's handshake said. A spare is used only while that is still true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key {
    to: u64,
    dir_id: [u8; 16],
    purpose: Purpose,
    named_at: Option<MembershipAt>,
}

impl LinkPool {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the spare links that have expired.
    pub(crate) fn close_expired(&self) {
        let now = Instant::now();
        self.lock().spares.retain(|spare| now < spare.expires_at);
    }

    fn take(&self, key: Key) -> Option<Link> {
        self.close_expired();
        let mut state = self.lock();
        let at = state.spares.iter().position(|spare| spare.key == key)?;
        let mut link = state.spares.swap_remove(at).link;
        // No request is outstanding, so a link that is readable has been closed.
        link.next().now_or_never().is_none().then_some(link)
    }

    /// Records that node `id` stopped answering heartbeats.
    pub(super) fn note_lost(&self, id: u64) {
        self.lock().lost_at.insert(id, Instant::now());
    }

    /// Whether node `id` stopped answering heartbeats after `since`.
    pub(super) fn was_lost_since(&self, id: u64, since: Instant) -> bool {
        self.lock().lost_at.get(&id).is_some_and(|at| *at > since)
    }
}

impl LocalNode {
    /// A spare link to a member, or else a new one.
    ///
    /// # Errors
    /// As for [`LocalNode::connect_member`].
    pub(super) async fn take_link(
        &self,
        to: u64,
        node: &Node,
        purpose: Purpose,
    ) -> io::Result<(Key, Link)> {
        let key = Key {
            to,
            dir_id: node.dir_id,
            purpose,
            named_at: self.membership_status.named_at(),
        };
        let link = match self.link_pool.take(key) {
            Some(link) => link,
            None => self.connect_member(to, node, purpose).await?.0,
        };
        Ok((key, link))
    }

    /// Keeps a link without outstanding requests as a spare.
    pub(super) fn keep_link(&self, key: Key, link: Link) {
        let expires_at = Instant::now() + self.election_timeout.scale(SPARE_MAX);
        let mut state = self.link_pool.lock();
        state.spares.retain(|spare| spare.key != key);
        state.spares.push(Spare {
            key,
            link,
            expires_at,
        });
    }

    /// Opens a new spare link to a member, which proves that the member is alive.
    ///
    /// # Errors
    /// As for [`LocalNode::connect_member`].
    pub(crate) async fn open_spare(
        &self,
        to: u64,
        node: &Node,
        purpose: Purpose,
    ) -> io::Result<()> {
        let is_replaced = |spare: &Spare| (spare.key.to, spare.key.purpose) == (to, purpose);
        self.link_pool
            .lock()
            .spares
            .retain(|spare| !is_replaced(spare));
        let (key, link) = self.take_link(to, node, purpose).await?;
        self.keep_link(key, link);
        Ok(())
    }

    /// Starts to open a spare link to a member, unless there is one.
    pub(crate) fn prepare_spare(&self, to: u64, node: &Node, purpose: Purpose) {
        self.link_pool.close_expired();
        let is_wanted = |spare: &Spare| (spare.key.to, spare.key.purpose) == (to, purpose);
        if self.link_pool.lock().spares.iter().any(is_wanted) {
            return;
        }
        let (local, node) = (self.clone(), node.clone());
        // Whoever needs the link connects again, and reports the error.
        tokio::spawn(async move { local.open_spare(to, &node, purpose).await.ok() });
    }
}
