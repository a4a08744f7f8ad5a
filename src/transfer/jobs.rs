//! Exports and imports that clients ask for while the node serves (`commands::holdfast`): one at a time,
//! each a task of the core thread. INFO persistence tells of them.
//!
//! Always holds: an errand that was accepted ends in `last_export` or `last_import`.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;

use holdfast_config::ExportOptions;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::node::core::Shared;
use crate::storage::export::Exported;
use crate::transfer::export;
use crate::transfer::import::{self, Imported};

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Errand {
    /// To write all data.
    Export(ExportOptions),
    /// To read files of other servers.
    Import(import::Wish),
}

impl Errand {
    /// The file or directory that it is about.
    #[must_use]
    pub const fn path(&self) -> &PathBuf {
        match self {
            Self::Export(wish) => &wish.path,
            Self::Import(wish) => &wish.path,
        }
    }
}

/// The errand under way, and how the last ones ended.
#[derive(Debug)]
pub struct Transfers {
    /// The one under way, and since when.
    pub underway: Option<(Errand, Instant)>,
    /// How the last export ended.
    pub last_export: Option<Result<Exported, String>>,
    /// How the last import ended.
    pub last_import: Option<Result<Imported, String>>,
    /// How many keys and commands the import under way, or the last one, has executed.
    pub items_count: u64,
    errands: UnboundedSender<Errand>,
    receiver: Option<UnboundedReceiver<Errand>>,
}

impl Default for Transfers {
    fn default() -> Self {
        let (errands, receiver) = unbounded_channel();
        Self {
            underway: None,
            last_export: None,
            last_import: None,
            items_count: 0,
            errands,
            receiver: Some(receiver),
        }
    }
}

impl Transfers {
    /// Whether files of other servers are being read in.
    pub(crate) const fn is_importing(&self) -> bool {
        matches!(&self.underway, Some((Errand::Import(_), _)))
    }

    /// Takes an errand, if none is under way.
    pub(crate) fn begin(&mut self, errand: Errand) -> bool {
        if self.underway.is_some() {
            return false;
        }
        self.underway = Some((errand.clone(), Instant::now()));
        // The task that receives lives as long as the core.
        drop(self.errands.send(errand));
        true
    }
}

/// Runs errands until the process ends.
pub(crate) async fn attend(shared: Shared) {
    let receiver = shared.borrow_mut().transfers.receiver.take();
    let Some(mut receiver) = receiver else {
        return;
    };
    while let Some(errand) = receiver.recv().await {
        match errand {
            Errand::Export(wish) => export::run(Rc::clone(&shared), wish).await,
            Errand::Import(wish) => import::run(Rc::clone(&shared), wish).await,
        }
        shared.borrow_mut().transfers.underway = None;
    }
}
