//! The checks of a configuration that need neither the data nor a port. Every start runs them
//! first, and so does `--check-config`. They write nothing but warnings.

use std::collections::BTreeMap;
use std::io;
use std::time::UNIX_EPOCH;

use holdfast_config::Config;
use holdfast_net::tls::PeerFault;
use tracing::warn;

use super::start::{Directory, EXPORT_OF_MEMBER};
use super::{ServerError, peer_tls};
use crate::client::acl::configured::ConfiguredUsers;
use crate::client::registry::Registry;
use crate::migration::import::backup;
use crate::raft_group::peer_options;
use crate::storage::identity::{DEFAULT_NODE_ID, Identity};
use crate::storage::marker::Marker;

type Check = fn(&Config) -> Result<(), ServerError>;

const SECRET_AS_PASSWORD: &str = "`requirepass` equals `cluster-secret`, so every client could act as a node; \
    give each a value of its own, and see docs/runbooks/rotate-secret.md if the cluster runs";

/// Of the options against each other.
const CHECKS: [Check; 5] = [
    peer_tls::check,
    check_sources,
    check_cluster,
    check_timeouts,
    check_ports,
];

/// Validates the configuration of a start, loads its certificates, and returns its users.
///
/// # Errors
/// The first of [`all_errors`].
pub(super) fn run(config: &Config) -> Result<ConfiguredUsers, ServerError> {
    CHECKS.iter().try_for_each(|check| check(config))?;
    load_certificates(config)?;
    read_users(config)
}

/// The error of each check that fails.
pub(super) fn all_errors(config: &Config) -> Vec<ServerError> {
    let mut errors = Vec::from_iter(CHECKS.iter().filter_map(|check| check(config).err()));
    errors.extend(load_certificates(config).err());
    errors.extend(read_users(config).err());
    errors
}

/// Whether the options contradict each other.
pub(super) fn has_conflict(config: &Config) -> bool {
    CHECKS.iter().any(|check| check(config).is_err())
}

fn load_certificates(config: &Config) -> Result<(), ServerError> {
    if let Some(loaded) = config.tls.load()? {
        config.tls.credentials.replace(loaded);
    }
    for (role, expiry) in config.tls.credentials.expiries() {
        if UNIX_EPOCH.elapsed().is_ok_and(|now| now > expiry) {
            warn!("the {role} certificate has expired; whoever verifies it will refuse to connect");
        }
    }
    // A start goes on: the node can still serve local reads, and take other files without a restart.
    if let Some(fault) = peer_fault(config) {
        warn!("{fault}");
    }
    Ok(())
}

/// What would keep this member's loaded certificates from working between nodes.
pub(super) fn peer_fault(config: &Config) -> Option<PeerFault> {
    config.cluster.first()?;
    config.tls.credentials.peer_fault()
}

fn warn_of_unknown_id(config: &Config) {
    if config.repairs_itself() && config.cluster.len() > 1 && config.node_id.is_none() {
        warn!(
            "this node cannot repair itself, because only its data directory has its id, and its address does not lead to that \
             entry in `cluster`; set `node-id`"
        );
    }
}

fn read_users(config: &Config) -> Result<ConfiguredUsers, ServerError> {
    let registry = Registry::new();
    let users = ConfiguredUsers::read(config, &registry)?;
    users.warn_if_open(config, &registry);
    Ok(users)
}

/// Refuses flags and sources of data that do not go together.
fn check_sources(config: &Config) -> Result<(), ServerError> {
    let (once, source) = (&config.once, config.once.import.as_deref());
    // A member may no longer have the backup.
    let may_be_backup = |path| backup::is_backup(path) || !path.exists();
    let reason = if once.rejoin && config.cluster.len() < 2 {
        "--rejoin needs `cluster` to list the other nodes, which supply this node's data"
    } else if once.rejoin && source.is_some() {
        "--import is for a single node or a new cluster, but --rejoin fetches the data from the other nodes; \
         start without --import"
    } else if once.export.is_some() && !config.cluster.is_empty() {
        EXPORT_OF_MEMBER
    } else if config.import_time.is_some() && !source.is_some_and(may_be_backup) {
        "--import-time needs --import with a backup of `holdfast-doctor backup`"
    } else if !config.import_settings.is_empty() && source.is_none() {
        "--import-setting needs --import"
    } else if config.redis_replication.primary.is_some()
        && (source.is_some() || once.export.is_some())
    {
        "`replicaof` cannot be combined with --import or --export"
    } else {
        return Ok(());
    };
    Err(ServerError::Cluster(reason.to_owned()))
}

fn check_cluster(config: &Config) -> Result<(), ServerError> {
    warn_of_unknown_id(config);
    if config.cluster.is_empty() {
        return Ok(());
    }
    if peer_options::is_secret_a_password(config) {
        return Err(ServerError::Cluster(SECRET_AS_PASSWORD.to_owned()));
    }
    if config.busy_reply_threshold_ms == 0 {
        warn!(
            "with `busy-reply-threshold 0`, an endless script cannot be killed, and blocks each new leader in turn; remove the option"
        );
    }
    let id = node_id(config);
    if let Some(stored) = id.filter(|id| *id != config.node_id.unwrap_or(DEFAULT_NODE_ID))
        && config.once.rejoin
        && !Directory::observe(config).is_ok_and(|it| it.markers.has(Marker::REJOINED))
    {
        return Err(ServerError::Cluster(format!(
            "--rejoin needs `node-id {stored}`, because it sets the stored id aside"
        )));
    }
    peer_options::check(config, id).map_err(ServerError::Cluster)
}

/// Refuses heartbeats that are too rare to keep the leader's lease valid.
fn check_timeouts(config: &Config) -> Result<(), ServerError> {
    if config.election_timeout < config.heartbeat_interval * 4 {
        return Err(ServerError::Cluster(format!(
            "holdfast-election-timeout-ms ({}) must be at least 4 times holdfast-heartbeat-interval-ms ({})",
            config.election_timeout.as_millis(),
            config.heartbeat_interval.as_millis()
        )));
    }
    Ok(())
}

fn check_ports(config: &Config) -> Result<(), ServerError> {
    let refused = |port: u16, reason: &str| ServerError::Listen {
        address: format!("port {port}"),
        source: io::Error::other(reason),
    };
    let has_port = config.client_port() != 0 || config.balancer_port != 0;
    if !has_port && config.unix_socket.is_none() && config.once.export.is_none() {
        return Err(ServerError::Nowhere);
    }
    if config.sentinel.tls_port != 0 && config.tls.port == 0 {
        return Err(refused(
            config.sentinel.tls_port,
            "sentinel-tls-port requires tls-port",
        ));
    }
    let mut names = BTreeMap::new();
    for (name, port) in ports(config) {
        if port != 0
            && let Some(other) = names.insert(port, name)
        {
            return Err(refused(port, &format!("{name} must differ from {other}")));
        }
    }
    Ok(())
}

/// The ports that have sockets of their own; 0 for none.
fn ports(config: &Config) -> [(&'static str, u16); 7] {
    let is_shared = [config.port, config.tls.port].contains(&config.balancer_port);
    let member_id = config.cluster.first().and_then(|_| node_id(config));
    let peer_port = member_id.and_then(|id| peer_options::peer_port_of(config, id).ok());
    [
        ("port", config.port),
        ("tls-port", config.tls.port),
        ("the peer port", peer_port.unwrap_or(0)),
        (
            "balancer-port",
            if is_shared { 0 } else { config.balancer_port },
        ),
        ("sentinel-port", config.sentinel.port),
        ("sentinel-tls-port", config.sentinel.tls_port),
        ("http-port", config.http.port),
    ]
}

/// The configured id, else the stored one. Startup reports an unreadable identity file later.
pub(super) fn node_id(config: &Config) -> Option<u64> {
    if config.node_id.is_some() {
        return config.node_id;
    }
    let stored = Identity::load(&config.dir, None).ok()?;
    Some(stored.map_or(DEFAULT_NODE_ID, |identity| identity.node_id))
}
