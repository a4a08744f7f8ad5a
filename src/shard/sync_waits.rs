//! WAIT and WAITAOF: sessions that wait until other nodes have synced what was written before (RULES.md 21). How far those are is not
//! told by events, so a task looks while somebody waits.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::client::session::SessionId;
use crate::node::core::{Core, Shared};

const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// Those who wait.
#[derive(Debug, Default)]
pub struct SyncWaits {
    waits: RefCell<Vec<Wait>>,
    begun: Rc<Notify>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    id: SessionId,
    /// The last batch that may be the session's.
    need: u64,
    /// The entry that holds it, once it is committed.
    index: Option<u64>,
    nodes_count: usize,
    deadline: Option<Instant>,
}

impl Core {
    /// Has a session, which is blocked, wait for so many nodes.
    pub(crate) fn wait_for_nodes(
        &mut self,
        id: SessionId,
        nodes_count: usize,
        deadline: Option<Instant>,
    ) {
        let need = self.keyspace.dirty.need_of_all();
        self.sync_waits.waits.borrow_mut().push(Wait {
            id,
            need,
            index: None,
            nodes_count,
            deadline,
        });
        self.sync_waits.begun.notify_one();
    }

    /// How many other nodes have synced all entries up to `index`.
    pub(crate) fn synced_count(&self, index: Option<u64>) -> usize {
        let peers = self.replication.raft().status().peers;
        let has_synced = |matched: Option<u64>| matched >= index;
        peers
            .iter()
            .filter(|peer| has_synced(peer.matched_index))
            .count()
    }

    /// Answers those who have waited long enough. Returns whether others wait still.
    fn look_at_waits(&mut self) -> bool {
        let mut waits = self.sync_waits.waits.take();
        let now = Instant::now();
        let mut done = Vec::new();
        waits.retain_mut(|wait| {
            if wait.index.is_none() && self.replication.committed_all(wait.need) {
                wait.index = self.replication.applied_index();
            }
            let count = wait.index.map_or(0, |index| self.synced_count(Some(index)));
            if wait.index.is_some() && count < wait.nodes_count {
                // More than a majority, which is all that is sent every entry at once.
                self.replication.raft().hurry();
            }
            let is_over = wait.deadline.is_some_and(|deadline| now >= deadline);
            let is_done = is_over || wait.index.is_some() && count >= wait.nodes_count;
            if is_done {
                done.push((wait.id, count));
            }
            let session = self.sessions.get(wait.id);
            !is_done && session.is_none_or(|session| session.blocked.is_some())
        });
        let sessions = &self.sessions;
        waits.retain(|wait| sessions.contains(wait.id));
        let some_wait = !waits.is_empty();
        self.sync_waits.waits.replace(waits);
        for (id, count) in done {
            let waits = self.sessions.get(id).and_then(|one| one.blocked.as_ref());
            let name = waits.and_then(|blocked| blocked.command.first());
            let is = |word: &[u8]| name.is_some_and(|name| name.eq_ignore_ascii_case(word));
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            if is(b"wait") {
                self.unblock_with(id, |reply| reply.integer(count));
            } else if is(b"waitaof") {
                self.unblock_with(id, |reply| {
                    reply.array(2);
                    reply.integer(1); // every reply comes after this node has synced
                    reply.integer(count);
                });
            }
        }
        self.flush_others();
        some_wait
    }
}

/// Looks after those who wait.
pub(crate) async fn attend(shared: Shared) {
    let begun = Rc::clone(&shared.borrow().sync_waits.begun);
    loop {
        begun.notified().await;
        while shared.borrow_mut().look_at_waits() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}
