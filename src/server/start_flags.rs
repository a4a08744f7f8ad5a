//! Makes a flag that was left in a service file harmless: it does not act if the previous start had
//! it too. A start without the flag arms it again.
//!
//! An export is no start, and changes none of these records. `rejoin`, `force` and the import set their own
//! markers, each at the point from which it must not be repeated.

use std::io;

use holdfast_config::Config;
use tracing::warn;

use super::{ServerError, backup_guard};
use crate::migration::import;
use crate::raft_group::peer_options::is_applicant;
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;

/// What the command line had before [`GivenFlags::disarm`] changed the configuration.
#[derive(Clone, Copy, Debug)]
pub(super) struct GivenFlags {
    has_import: bool,
    has_accept_data_loss: bool,
}

impl GivenFlags {
    /// Removes `--import` and `--accept-data-loss` from the configuration if they are left over.
    pub(super) fn disarm(config: &mut Config) -> Self {
        let given = Self {
            has_import: config.once.import.is_some(),
            has_accept_data_loss: config.once.accept_data_loss,
        };
        config.once.names_force = config.once.force_new_cluster;
        if import::is_repeated(config) {
            warn!(
                "--import is ignored because this node has already imported from that path; to import \
                 what is there now, use an empty data directory"
            );
            (config.once.import, config.import_time) = (None, None);
        }
        if given.has_accept_data_loss && Marker::LOSS_ACCEPTED.is_set(&config.dir) {
            warn!(
                "--accept-data-loss is ignored because the previous start also had it; to accept \
                 another loss, start once without it"
            );
            config.once.accept_data_loss = false;
        }
        given
    }

    /// Records a start that has opened its log and its listeners.
    pub(super) fn record_start(self, config: &Config) -> io::Result<()> {
        if !self.has_import {
            record(config, Marker::IMPORTED, Flag::Absent)?;
        }
        if !config.once.rejoin {
            record(config, Marker::REJOINED, Flag::Absent)?;
        }
        record(config, Marker::FORCED, config.once.names_force.into())?;
        let accept_data_loss = self.has_accept_data_loss.into();
        record(config, Marker::LOSS_ACCEPTED, accept_data_loss)
    }

    /// Records a start that has failed, and returns its error.
    ///
    /// A node with unusable files cannot start without the flags that repair it, so that attempt is
    /// enough to arm them.
    pub(super) fn record_failure(self, config: &Config, error: ServerError) -> ServerError {
        let is_unusable = error.is_damage() || matches!(error, ServerError::Raft(_));
        let is_alone = config.cluster.is_empty() || config.once.force_new_cluster;
        let has_repair_flag = self.has_accept_data_loss && is_alone || config.once.rejoin;
        let armed = [
            (Marker::FORCED, is_unusable && !config.once.names_force),
            (Marker::REJOINED, is_unusable && !config.once.rejoin),
            (
                Marker::LOSS_ACCEPTED,
                config.once.accept_data_loss || is_unusable && !self.has_accept_data_loss,
            ),
        ];
        for (marker, _) in armed.into_iter().filter(|(_, is_armed)| *is_armed) {
            if let Err(error) = record(config, marker, Flag::Absent) {
                warn!(%error, path = %marker.path(&config.dir).display(), "cannot remove a marker");
            }
        }
        match error.is_damage() && has_repair_flag && !config.once.accept_data_loss {
            true => ServerError::Cluster(format!(
                "{error}; the flag was ignored because the previous start also had it: start once without it, then with it"
            )),
            false => error,
        }
    }
}

/// Ignores `--force-new-cluster` on a new directory that can be repaired. The flag shows that the
/// cluster has had data, so the directory founds no empty one.
pub(super) fn ignore_force_without_data(config: &mut Config) -> Result<(), ServerError> {
    let dir = &config.dir;
    if config.once.force_new_cluster && is_applicant(config) && backup_guard::is_new(dir)? {
        warn!(
            "--force-new-cluster is ignored because this node has no data; it waits for its cluster"
        );
        for marker in [Marker::REPLACEMENT, Marker::FORCED] {
            marker.set(dir).map_err(ServerError::Directory)?;
        }
        config.once.force_new_cluster = false;
    }
    Ok(())
}

/// Ignores a `--force-new-cluster` left over from the previous start. The cluster that it created
/// may have gained members, and would be split.
pub(super) fn ignore_repeated_force(config: &mut Config, identity: &Identity) {
    let is_complete = identity.cluster_id.is_some() || config.cluster.is_empty();
    if config.once.force_new_cluster && is_complete && Marker::FORCED.is_set(&config.dir) {
        warn!(
            "--force-new-cluster is ignored because the previous start also had it; to force \
             another cluster, start once without it"
        );
        config.once.force_new_cluster = false;
    }
}

#[derive(Clone, Copy)]
enum Flag {
    Given,
    Absent,
}

impl From<bool> for Flag {
    fn from(is_given: bool) -> Self {
        if is_given { Self::Given } else { Self::Absent }
    }
}

fn record(config: &Config, marker: Marker, flag: Flag) -> io::Result<()> {
    match (flag, marker.is_set(&config.dir)) {
        _ if config.once.export.is_some() => Ok(()),
        (Flag::Given, false) => marker.set(&config.dir),
        (Flag::Absent, true) => marker.remove(&config.dir),
        (Flag::Given, true) | (Flag::Absent, false) => Ok(()),
    }
}
