//! Grants, refuses and ends the holds that `holdfast-doctor restore --into` asks for.

use std::io;
use std::time::Duration;

use holdfast_wal::archive::Hold;
use tracing::{info, warn};

use super::Keeper;

impl Keeper {
    /// Answers the requests, and removes the holds that have lasted for `duration` or have lost their state.
    pub(super) fn update_holds(&mut self, duration: Duration) -> io::Result<()> {
        let now_ms = self.now_ms();
        let mut holds = self.folder.catalog.holds.clone();
        // Requests come last, so that the doctor never takes an ended hold for its answer.
        holds.sort_by_key(|hold| hold.granted_ms.is_none());
        for hold @ Hold { index, granted_ms } in holds {
            // The clock may have been set back.
            let age = Duration::from_millis(granted_ms.map_or(0, |it| it.abs_diff(now_ms)));
            if age >= duration {
                self.folder.remove_hold(hold)?;
            } else if !self.can_keep(hold) {
                warn!(index, "the history cannot keep the source of a restore");
                self.folder.remove_hold(hold)?;
            } else if granted_ms.is_none() {
                self.folder.grant_hold(hold, now_ms)?;
                info!(
                    index,
                    seconds = duration.as_secs(),
                    "the history keeps the source of a restore"
                );
            }
        }
        Ok(())
    }

    /// Whether the history can rebuild the state without the node's snapshots, which are soon replaced.
    fn can_keep(&self, hold: Hold) -> bool {
        let catalog = &self.folder.catalog;
        let first_index = match hold.granted_ms {
            // A gap that came later does not affect the state.
            Some(_) => 0,
            None => catalog.gapless_from(&self.live).min(hold.index),
        };
        let bases = catalog.bases.iter().map(|(base, _)| base.index);
        let mut starts = bases.chain(self.has_first_segment().then_some(0));
        starts.any(|start| (first_index..=hold.index).contains(&start))
    }
}
