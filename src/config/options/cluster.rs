//! Options of Redis's replication and cluster: what each means for a server that replicates
//! through Raft.

use std::time::Duration;

use super::super::parsers as readers;
use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::nodes::{parse_list, parse_primary};

const NO_REPLICAS: &str =
    "nodes replicate through Raft; a Redis replica always gets a snapshot file and the stream";
const NO_SLOTS: &str = "Redis Cluster is not offered yet";

/// The lines.
pub(super) const OPTIONS: &[Definition] = &[
    integer("node-id", 0, LONG_MAX, "0").at_start_unlike_redis().sets(
        "this node's id in its cluster, from 1; 0 for what the data directory says",
        |config, value| {
            config.node_id = Some(value.unsigned(u64::MAX)).filter(|id| *id > 0);
            Ok(())
        },
    ),
    words("cluster", readers::plain, "").at_start_unlike_redis().sets(
        "all members and this node: id=host:port[:peer-port] for each; three or more form a cluster by themselves, fewer at RAFT INIT; \
         empty for a node that stays alone",
        |config, value| {
            // Where peer ports lie that are not named, `peer-port` may still say.
            let list = parse_list(&value.string(), 0)?;
            config.cluster = list.iter().map(|listed| listed.id).collect();
            Ok(())
        },
    ),
    integer("peer-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "port for other nodes; 0 for the one in `cluster`, which is the clients' + 10000 unless it says so; where it names none, all nodes' are as far from their clients' as this one",
        |config, value| {
            config.peer_port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    text("cluster-secret", "").at_start_unlike_redis().sets(
        "what all nodes of the cluster know and nobody else: peers prove it to each other",
        |config, value| {
            config.cluster_secret = value.string();
            Ok(())
        },
    ),
    memory("holdfast-transfer-rate-limit", 0, LONG_MAX, "100mb").at_start_unlike_redis().sets(
        "bytes a second that a snapshot is sent to another node with at most; 0 for no limit",
        |config, value| {
            config.laggards.transfer_rate_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-leader-sync-max", 0, INT_MAX, "1000").sets(
        "milliseconds that a sync of a leader's log may take before it lets another node lead; 0 for no limit",
        |config, value| {
            config.laggards.leader_sync_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    memory("holdfast-lagging-log-bytes-max", 0, LONG_MAX, "1gb").at_start_unlike_redis().sets(
        "while the log is smaller than this it keeps what a follower still lacks, although a snapshot contains it",
        |config, value| {
            config.laggards.lagging_log_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    text("announce-ip", "").at_start_unlike_redis().sets(
        "host that clients and other nodes are told for this node; empty for the one in `cluster`",
        |config, value| {
            config.announced.host = value.string();
            Ok(())
        },
    ),
    integer("announce-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "port that clients are told for this node; 0 for the one in `cluster`",
        |config, value| {
            config.announced.port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    integer("announce-tls-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "the same for clients that use TLS, where there is a port for others, too",
        |config, value| {
            config.announced.tls_port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    text("sentinel-master-name", "mymaster").at_start_unlike_redis().sets(
        "the name by which Sentinel's clients ask for the leader of this cluster",
        |_, _| Ok(()), // read as text where it is needed
    ),
    words("replicaof", readers::replica_of, "")
        .alias("slaveof")
        .at_start()
        .sets(
            "host and port of a server that this node, alone and empty, copies until REPLICAOF NO ONE",
            |config, value| {
                if let Some((host, port)) = value.string().split_once(' ') {
                    let address = parse_primary(host.as_bytes(), port.as_bytes());
                    config.redis_replication.primary = address.map_err(|error| error.to_string())?;
                } else {
                    config.redis_replication.primary = None;
                }
                Ok(())
            },
        ),
    text("masteruser", "").sets("as whom to log in at the server of `replicaof`", |config, value| {
        config.redis_replication.user = value.text.to_vec();
        Ok(())
    }),
    text("masterauth", "").sets("the password at the server of `replicaof`", |config, value| {
        config.redis_replication.password = value.text.to_vec();
        Ok(())
    }),
    integer("min-replicas-to-write", 0, INT_MAX, "0")
        .alias("min-slaves-to-write")
        .sets(
            "a leader with fewer followers that answer refuses writes; a majority is needed anyway",
            |config, value| {
                config.min_replicas.count = value.size();
                Ok(())
            },
        ),
    integer("min-replicas-max-lag", 0, INT_MAX, "10")
        .alias("min-slaves-max-lag")
        .sets(
            "seconds within which a follower must have answered to count; more than 2 count as 2",
            |config, value| {
                config.min_replicas.lag_seconds = value.unsigned(u64::MAX);
                Ok(())
            },
        ),
    yes_no("replica-serve-stale-data", "yes")
        .alias("slave-serve-stale-data")
        .sets("whether reads are answered while the link of `replicaof` is down", |config, value| {
            config.redis_replication.serves_stale_data = value.is_yes();
            Ok(())
        }),
    yes_no("replica-read-only", "yes")
        .alias("slave-read-only")
        .only_default("a replica takes no writes: the next image of its primary would undo them"),
    yes_no("replica-ignore-disk-write-errors", "no")
        .only_default("a disk that fails a write stops the node: its log cannot be trusted any more"),
    yes_no("replica-ignore-maxmemory", "yes")
        .alias("slave-ignore-maxmemory")
        .only_default("a replica evicts nothing: it has the keys that its primary has"),
    integer("replica-priority", 0, INT_MAX, "100")
        .alias("slave-priority")
        .ignored(NO_REPLICAS),
    yes_no("replica-announced", "yes").ignored(NO_REPLICAS),
    text("replica-announce-ip", "")
        .alias("slave-announce-ip")
        .ignored(NO_REPLICAS),
    integer("replica-announce-port", 0, 65_535, "0")
        .alias("slave-announce-port")
        .ignored(NO_REPLICAS),
    yes_no("repl-diskless-sync", "yes").ignored(NO_REPLICAS),
    integer("repl-diskless-sync-delay", 0, INT_MAX, "5").ignored(NO_REPLICAS),
    integer("repl-diskless-sync-max-replicas", 0, INT_MAX, "0").ignored(NO_REPLICAS),
    choice(
        "repl-diskless-load",
        &["disabled", "on-empty-db", "swapdb"],
        "disabled",
    )
    .ignored(NO_REPLICAS),
    yes_no("repl-disable-tcp-nodelay", "no").ignored(NO_REPLICAS),
    integer("repl-ping-replica-period", 1, INT_MAX, "10")
        .alias("repl-ping-slave-period")
        .sets(
            "seconds between two signs of life to a Redis replica",
            |config, value| {
                config.redis_replication.ping_seconds = value.unsigned(u64::MAX);
                Ok(())
            },
        ),
    integer("repl-timeout", 1, INT_MAX, "60").sets("seconds for which the server of `replicaof` may be silent", |config, value| {
        config.redis_replication.timeout = Duration::from_secs(value.unsigned(u64::MAX));
        Ok(())
    }),
    memory("repl-backlog-size", 1, LONG_MAX, "1mb").ignored(NO_REPLICAS),
    integer("repl-backlog-ttl", 0, LONG_MAX, "3600").ignored(NO_REPLICAS),
    choice(
        "propagation-error-behavior",
        &["ignore", "panic", "panic-on-replicas"],
        "ignore",
    )
    .ignored("an effect that does not apply always stops the node"),
    yes_no("cluster-enabled", "no")
        .at_start()
        .only_default("there are no slots: clients connect as to one server; `cluster` names the other nodes"),
    text("cluster-config-file", "nodes.conf")
        .at_start()
        .ignored(NO_SLOTS),
    integer("cluster-port", 0, 65_535, "0")
        .at_start()
        .ignored(NO_SLOTS),
    integer("cluster-node-timeout", 0, LONG_MAX, "15000").ignored(NO_SLOTS),
    integer("cluster-replica-validity-factor", 0, INT_MAX, "10")
        .alias("cluster-slave-validity-factor")
        .ignored(NO_SLOTS),
    integer("cluster-migration-barrier", 0, INT_MAX, "1").ignored(NO_SLOTS),
    yes_no("cluster-allow-replica-migration", "yes").ignored(NO_SLOTS),
    yes_no("cluster-require-full-coverage", "yes").ignored(NO_SLOTS),
    yes_no("cluster-replica-no-failover", "no")
        .alias("cluster-slave-no-failover")
        .ignored(NO_SLOTS),
    yes_no("cluster-allow-reads-when-down", "no").ignored(NO_SLOTS),
    yes_no("cluster-allow-pubsubshard-when-down", "yes").ignored(NO_SLOTS),
    memory("cluster-link-sendbuf-limit", 0, LONG_MAX, "0").ignored(NO_SLOTS),
    text("cluster-announce-ip", "").ignored(NO_SLOTS),
    text("cluster-announce-hostname", "").ignored(NO_SLOTS),
    integer("cluster-announce-port", 0, 65_535, "0").ignored(NO_SLOTS),
    integer("cluster-announce-tls-port", 0, 65_535, "0").ignored(NO_SLOTS),
    integer("cluster-announce-bus-port", 0, 65_535, "0").ignored(NO_SLOTS),
    choice(
        "cluster-preferred-endpoint-type",
        &["ip", "hostname", "unknown-endpoint"],
        "ip",
    )
    .ignored(NO_SLOTS),
];
