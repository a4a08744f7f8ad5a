//! The snapshot writer of the simulation, which is a task instead of a thread so that runs are
//! deterministic. The capture, the file and its verification are the server's own code.

use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use crate::storage::snapshot_writer;
use crate::storage::snapshot_writer::{Job, Message, Published, SaveError};

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Collects the messages of a capture until it has ended, and then writes the snapshot at once.
pub(super) async fn write(
    job: Job,
    messages: Receiver<Message>,
    results: UnboundedSender<Result<Published, SaveError>>,
) {
    let (collector, collected) = channel();
    loop {
        match messages.try_recv() {
            Ok(message) => drop(collector.send(message)),
            Err(TryRecvError::Empty) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(TryRecvError::Disconnected) => break,
        }
    }
    drop(collector);
    drop(results.send(snapshot_writer::run(&job, &collected)));
}
