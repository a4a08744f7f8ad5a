//! An unbounded queue to one task. Its owner keeps both ends until that task starts.

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Messages for one task. The senders bound it: each has at most one request outstanding.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    sender: UnboundedSender<T>,
    receiver: Option<UnboundedReceiver<T>>,
}

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        let (sender, receiver) = unbounded_channel();
        Self {
            sender,
            receiver: Some(receiver),
        }
    }
}

impl<T> Mailbox<T> {
    /// Queues a message. It is dropped if the task has ended, which happens only at exit.
    pub(crate) fn send(&self, message: T) {
        drop(self.sender.send(message));
    }

    /// A sender for another thread.
    pub(crate) fn sender(&self) -> UnboundedSender<T> {
        self.sender.clone()
    }

    /// Hands the receiving end to the task.
    pub(crate) const fn take_receiver(&mut self) -> UnboundedReceiver<T> {
        self.receiver.take().expect("a mailbox has one task")
    }
}
