//! [`Description`]: what a node says about itself, to the other members and to other shards.

use std::collections::BTreeMap;

use holdfast_net::{Address, Port};
use holdfast_raft::Node;
use serde::{Deserialize, Serialize};

use crate::client::acl::shared_password::LentPassword;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::features;
use crate::raft_group::loading;

/// What a node says about itself, in JSON. An empty text or a port of 0 is not set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Description {
    /// An IP address, or the host name in `cluster`.
    pub(crate) ip: String,
    pub(crate) hostname: String,
    pub(crate) port: u16,
    pub(crate) tls_port: u16,
    pub(crate) bus_port: u16,
    pub(crate) client_ipv4: String,
    pub(crate) client_ipv6: String,
    /// Its replication offset.
    pub(crate) offset: u64,
    /// From the leader: how many entries each other member lacks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) lags: BTreeMap<u64, u64>,
    /// It has led, and has stopped serving. Raft may still name it as the leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stepping_down: bool,
    /// It has more to load before it could lead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_loading: bool,
    /// It leads, and knows no other shard.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) leads_alone: bool,
    /// Whether its clients must log in. It does not say while it loads its users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) needs_login: Option<bool>,
    /// Only in the answer to a probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) options: Option<MemberOptions>,
    /// Only in the answer to a probe, while the cluster waits for its import.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Finding>,
    /// Only in the answer to a probe: it runs HOLDFAST RESTORE, and so wants to lead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_restoring: bool,
    /// Only in the answer to a probe: its `replica-priority`, unless that is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) priority: Option<u64>,
    /// Only in the answer to a probe: it is shutting down.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stopping: bool,
    /// Only in the answer to a probe: the ids of the databases that its group continues.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) predecessors: Vec<String>,
    /// Only in the answer to a probe: the id of its process.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) run_id: String,
}

impl Description {
    /// This node's description.
    pub(crate) fn own(core: &Core) -> Self {
        let (config, options) = (&core.config, &core.config.sharding);
        let [plain, tls] = [Port::Plain, Port::Tls].map(|kind| topology::own_address(core, kind));
        let (port, tls_port) = match (config.port, config.tls.port) {
            (_, 0) => (plain.port, 0),
            (0, _) => (0, tls.port),
            // `cluster` lists only one of the two ports.
            (_, own) if tls.port == plain.port => {
                (plain.port, config.advertised_port(Port::Tls, own))
            }
            _ => (plain.port, tls.port),
        };
        let first_set = |ports: &[u16]| ports.iter().copied().find(|port| *port != 0).unwrap_or(0);
        // As in Redis, a node that serves only TLS may announce its port with either option.
        let announced = first_set(&[options.client_port, options.port]);
        let (port, tls_port) = match port {
            0 if tls_port != 0 => (0, first_set(&[announced, tls_port])),
            _ => (first_set(&[announced, port]), tls_port),
        };
        let users = core.clients.users();
        Self {
            ip: if options.ip.is_empty() {
                plain.host
            } else {
                options.ip.clone()
            },
            hostname: options.hostname.clone(),
            port,
            tls_port: first_set(&[options.client_tls_port, options.tls_port, tls_port]),
            bus_port: options.bus_port,
            client_ipv4: options.client_ipv4.clone(),
            client_ipv6: options.client_ipv6.clone(),
            offset: topology::replication_offset(core),
            lags: BTreeMap::new(),
            is_stepping_down: core.group.is_stepping_down(),
            is_loading: loading::is_incomplete(&core.group),
            leads_alone: features::leads_alone(core),
            needs_login: (!users.is_loading).then(|| !users.default_user().is_passwordless()),
            options: None,
            backup: None,
            is_restoring: false,
            priority: None,
            is_stopping: false,
            predecessors: Vec::new(),
            run_id: String::new(),
        }
    }

    /// The description of a member of this group.
    pub(crate) fn of_member(core: &Core, id: u64, node: &Node) -> Self {
        let (raft, probes) = (core.group.raft(), &core.cluster.probes);
        match probes.description(id) {
            _ if id == raft.id() => Self::own(core),
            _ if probes.has_failed(id) && probes.is_refused(id) => Self::default(),
            Some(description) => description.clone(),
            None => (raft.client_address_of(id, node))
                .map_or_else(Self::default, |it| Self::listed(&it)),
        }
    }

    /// What a membership says about a node.
    pub(crate) fn listed(client_address: &str) -> Self {
        let [plain, tls] =
            [Port::Plain, Port::Tls].map(|kind| Address::parse(client_address, kind));
        Self {
            ip: plain.host,
            port: plain.port,
            tls_port: if tls.port == plain.port { 0 } else { tls.port },
            ..Self::default()
        }
    }
}

/// What a member says about its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberOptions {
    /// The values of the options that must agree, and a digest for `requirepass`.
    pub(crate) values: BTreeMap<String, String>,
    /// The databases that it has, which are more than `databases` if it holds keys in further ones.
    pub(crate) databases_count: Option<u32>,
    /// The replicated options in which it differs from the leader.
    pub(crate) differing: Vec<String>,
    /// Its own password or the one that it has borrowed, for the members that have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lent_password: Option<LentPassword>,
}

/// The result of a look at a backup location.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Finding {
    #[default]
    Pending,
    Nothing,
    /// With the reason.
    Unavailable(String),
    Backup(Span),
}

impl Finding {
    /// The time of the backup's last write.
    pub(crate) const fn end_ms(&self) -> Option<i64> {
        match self {
            Self::Backup(span) => Some(span.last_ms),
            Self::Pending | Self::Nothing | Self::Unavailable(_) => None,
        }
    }
}

/// What a backup holds, as the doctor prints it. The times are in Unix milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    /// As the node that has looked names it.
    #[serde(default)]
    pub(crate) location: String,
    /// In hexadecimal.
    pub(crate) log_id: Option<String>,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
}
