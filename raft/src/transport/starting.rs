//! Tells peers that this node is starting, while it reads its log. Without an answer they would
//! take it for dead, and advise an operator to restart or replace it.
//!
//! CHALLENGE says so, and the handshake goes no further, unless it is the question of `peer_check`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::sync::oneshot;

use crate::transport::announced::Announced;
use crate::transport::frame::Link;
use crate::transport::pending_handshakes::PendingHandshakes;
use crate::transport::{CONNECT_MAX, PeerCheck, PeerOptions, PeerStream, handshake};
use crate::types::ElectionTimeout;

/// Most starts are over by then, and the connections that have waited are served as usual.
const ANSWER_AFTER: Duration = Duration::from_millis(250);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) const REASON: &str = "it is starting, and still reads its log";

/// The kind of error with which a handshake reports that the peer is starting.
pub(super) const ERROR_KIND: io::ErrorKind = io::ErrorKind::ResourceBusy;

/// Answers at the peer port until it is dropped. Keep it while [`Raft::start`](crate::Raft::start) runs.
#[derive(Debug)]
pub struct StartNotice {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl StartNotice {
    /// Begins to answer, on a thread of its own. A node that is in no cluster has no log to read.
    pub fn post(options: &PeerOptions) -> Option<Self> {
        options.belonging.cluster()?;
        let (stop, stopped) = oneshot::channel();
        let options = options.clone();
        let builder = std::thread::Builder::new().name("raft-starting".to_owned());
        let spawned = builder.spawn(move || {
            if let Err(error) = run(&options, stopped) {
                tracing::warn!("cannot tell peers that this node is starting: {error}");
            }
        });
        Some(Self {
            stop: Some(stop),
            thread: Some(spawned.ok()?),
        })
    }
}

impl Drop for StartNotice {
    fn drop(&mut self) {
        drop(self.stop.take());
        // The panic hook has already reported a panic of that thread.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

fn run(options: &PeerOptions, stopped: oneshot::Receiver<()>) -> io::Result<()> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            biased;
            _ = stopped => Ok(()),
            ended = listen(options) => ended,
        }
    })
}

pub(crate) async fn listen(options: &PeerOptions) -> io::Result<()> {
    let Some(accept) = &options.accept else {
        return Ok(());
    };
    tokio::time::sleep(ANSWER_AFTER).await;
    let (mut incoming, pending) = (accept.incoming()?, PendingHandshakes::default());
    while let Some(stream) = incoming.next().await {
        let Ok(stream) = stream else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (options, evicted) = (options.clone(), pending.begin());
        tokio::spawn(async move {
            // The node reports a failed handshake once it runs, when the peer tries again.
            tokio::select! {
                biased;
                _ = tokio::time::timeout(CONNECT_MAX, answer(&options, stream)) => {}
                _ = evicted => {}
            }
        });
    }
    Ok(())
}

async fn answer(options: &PeerOptions, stream: Box<dyn PeerStream>) -> io::Result<()> {
    let announced = Announced {
        starting: true,
        ..Announced::of_this_version()
    };
    let mut link = Link::new(stream);
    let (_, answer) = handshake::answer(&mut link, options.secrets(), announced).await?;
    let member = options.belonging.process.member;
    let Some((id, dir_id)) = member.filter(|_| link.announced().is_question) else {
        return answer.refuse(&mut link, REASON).await;
    };
    let check = PeerCheck {
        id,
        dir_id,
        peers: options.clone(),
        election_timeout: ElectionTimeout::DEFAULT,
    };
    answer.welcome(&mut link, check.info()).await
}

/// The peers that were starting at the last attempt to connect, and at which address. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartingPeers(Arc<Mutex<BTreeMap<u64, String>>>);

impl StartingPeers {
    /// Records how an attempt to connect has ended. A failure at another of the peer's addresses says nothing.
    pub(super) fn note(&self, id: u64, address: &str, error: Option<&io::Error>) {
        let mut peers = self.lock();
        if error.is_some_and(|it| it.kind() == ERROR_KIND && it.raw_os_error().is_none()) {
            peers.insert(id, address.to_owned());
        } else if error.is_none() || peers.get(&id).is_some_and(|it| it == address) {
            peers.remove(&id);
        }
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.lock().contains_key(&id)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
