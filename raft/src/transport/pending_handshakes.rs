//! Connections whose other end has not proved yet who it is: so many at most, and the newest ones. A node needs a millisecond
//! for its proof, so that strangers who say nothing cannot keep nodes out.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

/// How many there are at most.
const COUNT_MAX: usize = 256;

/// Those that are under way, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Greetings(Arc<Mutex<VecDeque<oneshot::Sender<()>>>>);

impl Greetings {
    /// Takes one more in. It is to give way once what is returned is ready, and is over when that is dropped.
    pub(crate) fn begin(&self) -> oneshot::Receiver<()> {
        let (stays, gives_way) = oneshot::channel();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|greeting| !greeting.is_closed());
        if all.len() >= COUNT_MAX {
            all.pop_front();
        }
        all.push_back(stays);
        gives_way
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_gives_way() {
        let greetings = Greetings::default();
        let mut silent: Vec<_> = (0..COUNT_MAX).map(|_| greetings.begin()).collect();
        drop(silent.pop());
        let mut one = greetings.begin();
        assert!(silent.iter_mut().all(|one| {
            one.try_recv()
                .is_err_and(|e| e == oneshot::error::TryRecvError::Empty)
        }));
        let _another = greetings.begin();
        assert_eq!(
            silent[0].try_recv(),
            Err(oneshot::error::TryRecvError::Closed)
        );
        assert_eq!(
            silent[1].try_recv(),
            Err(oneshot::error::TryRecvError::Empty)
        );
        assert_eq!(one.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }
}
