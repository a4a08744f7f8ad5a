//! Options for the Raft cluster and for Redis replication.

use std::time::Duration;

use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::ReplicaFormat;
use crate::nodes::{parse_list, parse_primary};
use crate::parsers;

const NO_REPLICAS: &str = "Nodes replicate through Raft. A Redis replica always gets a full sync from a snapshot file, then the command stream.";

pub(super) const OPTIONS: &[Definition] = &[
    integer("node-id", 0, LONG_MAX, "0").at_start_unlike_redis().sets(
        "This node's id in `cluster`, starting at 1; 0 uses the id stored in the data directory, or else that of the \
         entry with this machine's address.",
        |config, value| {
            config.node_id = Some(value.unsigned(u64::MAX)).filter(|id| *id > 0);
            Ok(())
        },
    ),
    yes_no("node-id-from-hostname", "no").at_start_unlike_redis().sets(
        "Unless `node-id` is set, take the id of the entry in `cluster` that has this machine's host name, with or without a domain.",
        |config, value| {
            config.has_id_from_hostname = value.is_yes();
            Ok(())
        },
    ),
    words("cluster", parsers::plain, "").at_start_unlike_redis().sets(
        "All nodes, including this one, each as `id=host:port[:peer-port][/tls-port]`. RAFT INIT creates \
         their cluster. Empty runs a single node.",
        |config, value| {
            // Only the ids are needed here. Default peer ports depend on `peer-port`, which may be set later.
            let list = parse_list(&value.string(), 0)?;
            config.cluster = list.iter().map(|listed| listed.id).collect();
            Ok(())
        },
    ),
    integer("peer-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "Port for connections from other nodes; 0 uses the peer port in `cluster`, which defaults to the client port + 10000. \
         If this node's entry has no peer port, the offset from its client port applies to all such entries.",
        |config, value| {
            config.peer_port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    text("cluster-secret", "").at_start_unlike_redis().sets(
        "Shared secret with which nodes authenticate each other. It must be the same on all nodes. Required unless the node \
         listens on loopback only.",
        |config, value| {
            config.cluster_secret = value.string();
            Ok(())
        },
    ),
    text("cluster-secret-previous", "").at_start_unlike_redis().sets(
        "The former `cluster-secret`, which this node also accepts until all nodes have the new one.",
        |_, _| Ok(()), // read by `Config::previous_cluster_secret`
    ),
    yes_no("cluster-secret-optional", "no").at_start_unlike_redis().sets(
        "Also accept nodes that have no `cluster-secret`, until all nodes have been given their first one. Ignored with \
         `cluster-secret-previous`.",
        |_, _| Ok(()), // read by `Config::previous_cluster_secret`
    ),
    integer("holdfast-heartbeat-interval-ms", 10, 15_000, "100").at_start_unlike_redis().must_agree().sets(
        "Milliseconds between the leader's heartbeats. At most a quarter of `holdfast-election-timeout-ms`.",
        |config, value| {
            config.heartbeat_interval = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("holdfast-election-timeout-ms", 200, 60_000, "600").at_start_unlike_redis().must_agree().sets(
        "Milliseconds after the last contact with the leader before this node votes for another. At least four times the round \
         trip between nodes.",
        |config, value| {
            config.election_timeout = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    memory("holdfast-transfer-rate-limit", 0, LONG_MAX, "100mb").at_start_unlike_redis().sets(
        "Maximum bytes per second for sending a snapshot to another node; 0 means no limit.",
        |config, value| {
            config.laggards.transfer_rate_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-leader-wait-ms", 0, INT_MAX, "3000").sets(
        "Milliseconds that a command waits for a leader before it fails, and that a former leader waits for its last writes to commit. A node that has had no leader for this long fails commands at once.",
        |config, value| {
            config.forwarding.leader_wait = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    yes_no("holdfast-read-leases", "no").replicated().sets(
        "Let followers answer reads from their own memory, still linearizably. A follower that dies or stalls then delays writes once, for up to 0.36 s.",
        |config, value| {
            config.uses_read_leases = value.is_yes();
            Ok(())
        },
    ),
    integer("holdfast-leader-sync-max", 0, INT_MAX, "1000").sets(
        "Milliseconds that an fsync of the leader's log may take before it transfers leadership; 0 means no limit.",
        |config, value| {
            config.laggards.leader_sync_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    memory("holdfast-lagging-log-bytes-max", 0, LONG_MAX, "1gb").at_start_unlike_redis().sets(
        "While the log is smaller than this, it keeps entries that a lagging follower needs, even if a snapshot covers them.",
        |config, value| {
            config.laggards.lagging_log_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    yes_no("holdfast-self-repair", "yes").at_start_unlike_redis().sets(
        "Ask the leader to replace this node if its data directory is empty, damaged or outdated; as the leader, do so for others. \
         It is off during `cluster-secret-optional`.",
        |config, value| {
            config.allows_self_repair = value.is_yes();
            Ok(())
        },
    ),
    integer("holdfast-self-repairs-per-day", 0, 1000, "3").replicated().sets(
        "How often `holdfast-self-repair` may replace the same node within 24 hours. A further request raises an alarm.",
        |config, value| {
            config.repairs_per_day_max = value.size();
            Ok(())
        },
    ),
    text("announce-ip", "").at_start_unlike_redis().sets(
        "Host that this node advertises to clients; empty uses the host in `cluster`.",
        |config, value| {
            config.announced.host = value.string();
            Ok(())
        },
    ),
    integer("announce-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "Port that this node advertises to clients; 0 uses the port in `cluster`.",
        |config, value| {
            config.announced.port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    integer("announce-tls-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "Port that this node advertises to TLS clients when it also has a plain port; 0 uses the TLS port in `cluster`.",
        |config, value| {
            config.announced.tls_port = value.unsigned(u64::from(u16::MAX)) as u16;
            Ok(())
        },
    ),
    text("sentinel-master-name", "mymaster").at_start_unlike_redis().must_agree().sets(
        "Name under which Sentinel clients look up the leader.",
        |_, _| Ok(()), // its users read it from `Config::settings`
    ),
    integer("sentinel-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "TCP port on which this node is a Sentinel and nothing else; 0 disables it.",
        |config, value| {
            config.sentinel.port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    integer("sentinel-tls-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "Like `sentinel-port`, for TLS clients. Requires `tls-port`, whose settings it shares.",
        |config, value| {
            config.sentinel.tls_port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    integer("announce-sentinel-port", 0, 65_535, "0").at_start_unlike_redis().sets(
        "Port that this node advertises in place of `sentinel-port`, or of `sentinel-tls-port` if it has only that; 0 for none.",
        |config, value| {
            config.sentinel.announced_port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    text("sentinel-requirepass", "").sets(
        "Password of the Sentinel ports; empty means none. It gives no access to the data.",
        |config, value| {
            config.sentinel.password = value.text.to_vec();
            Ok(())
        },
    ),
    integer("sentinel-probe-period-ms", 200, 3_600_000, "1000").sets(
        "Milliseconds between two checks that another node is running, for SENTINEL replies and events.",
        |config, value| {
            config.sentinel.probe_period = std::time::Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("sentinel-switch-hold-ms", 0, 60_000, "1000").sets(
        "The longest time for which the old leader holds its clients' writes after a planned transfer, so that Sentinel clients can leave without doubling one. It applies only while a client subscribes to Sentinel's events; 0 turns it off.",
        |config, value| {
            config.sentinel.switch_hold = std::time::Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    words("replicaof", parsers::replica_of, "")
        .alias("slaveof")
        .at_start()
        .sets(
            "Host and port of a Redis or Valkey server to replicate from until REPLICAOF NO ONE. Requires an empty node or a new cluster.",
            |config, value| {
                config.redis_replication.primary = None;
                if let Some((host, port)) = value.string().split_once(' ') {
                    let address = parse_primary(host.as_bytes(), port.as_bytes());
                    config.redis_replication.primary = address.map_err(|error| error.to_string())?;
                } else {
                    config.redis_replication.primary = None;
                }
                Ok(())
            },
        ),
    text("masteruser", "").alias("primaryuser").replicated().sets("User name for the `replicaof` primary; empty means the default user.", |config, value| {
        config.redis_replication.user = value.text.to_vec();
        Ok(())
    }),
    text("masterauth", "").alias("primaryauth").replicated().sets("Password for the `replicaof` primary.", |config, value| {
        config.redis_replication.password = value.text.to_vec();
        Ok(())
    }),
    integer("min-replicas-to-write", 0, INT_MAX, "0")
        .alias("min-slaves-to-write")
        .replicated()
        .sets(
            "The leader refuses writes while fewer followers than this are responding. A quorum is always required as well.",
            |config, value| {
                config.min_replicas.count = value.size();
                Ok(())
            },
        ),
    integer("min-replicas-max-lag", 0, INT_MAX, "10")
        .alias("min-slaves-max-lag")
        .replicated()
        .sets(
            "Seconds within which a follower must have responded to count for `min-replicas-to-write`. Values above 2 are treated \
         as 2; 0 disables the check.",
            |config, value| {
                config.min_replicas.lag_seconds = value.unsigned(u64::MAX);
                Ok(())
            },
        ),
    yes_no("replica-serve-stale-data", "yes")
        .alias("slave-serve-stale-data")
        .sets("Whether PING and local reads are served without a quorum, or while the link to the `replicaof` primary is down.", |config, value| {
            config.redis_replication.serves_stale_data = value.is_yes();
            Ok(())
        }),
    yes_no("replica-read-only", "yes")
        .alias("slave-read-only")
        .only_default("A replica never accepts writes, because the next full sync would discard them."),
    yes_no("replica-ignore-disk-write-errors", "no")
        .only_default("A failed disk write stops the node, because its log can no longer be trusted."),
    yes_no("replica-ignore-maxmemory", "yes")
        .alias("slave-ignore-maxmemory")
        .only_default("A replica never evicts; it holds the same keys as its primary."),
    integer("replica-priority", 0, INT_MAX, "100").alias("slave-priority").sets(
        "With 0, this node leads only if no voter with another priority can. Also its rank for the Sentinels of the `replicaof` primary, which never promote it with 0.",
        |config, value| {
            config.copy.priority = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    yes_no("replica-announced", "yes").sets("Whether the Sentinels of the `replicaof` primary name this node to their clients.", |config, value| {
        config.copy.is_announced = value.is_yes();
        Ok(())
    }),
    text("replica-announce-ip", "").alias("slave-announce-ip").sets("The host under which the `replicaof` primary lists this node, from the next connection on.", |config, value| {
        config.copy.announced.host = value.string();
        Ok(())
    }),
    integer("replica-announce-port", 0, 65_535, "0").alias("slave-announce-port").sets("The port under which it lists this node; 0 for the client port.", |config, value| {
        config.copy.announced.port = value.unsigned(u16::MAX);
        Ok(())
    }),
    yes_no("holdfast-accept-failover", "no").replicated().sets("Whether FAILOVER at the `replicaof` primary may promote this copy.", |config, value| {
        config.copy.accepts_failover = value.is_yes();
        Ok(())
    }),
    text("holdfast-psync-command", "PSYNC").replicated().sets("The name of PSYNC at the `replicaof` primary, for a service that has renamed it.", |config, value| {
        config.copy.psync_command = value.string();
        Ok(())
    }),
    yes_no("repl-diskless-sync", "yes").ignored(NO_REPLICAS),
    integer("repl-diskless-sync-delay", 0, INT_MAX, "5").ignored(NO_REPLICAS),
    integer("repl-diskless-sync-max-replicas", 0, INT_MAX, "0").ignored(NO_REPLICAS),
    choice(
        "repl-diskless-load",
        &["disabled", "on-empty-db", "swapdb", "flushdb", "flush-before-load"],
        "disabled",
    )
    .ignored(NO_REPLICAS),
    yes_no("repl-disable-tcp-nodelay", "no").ignored(NO_REPLICAS),
    integer("repl-ping-replica-period", 1, INT_MAX, "10")
        .alias("repl-ping-slave-period")
        .sets(
            "Seconds between pings to a Redis replica.",
            |config, value| {
                config.redis_replication.ping_seconds = value.unsigned(u64::MAX);
                Ok(())
            },
        ),
    choice("holdfast-replica-format", ReplicaFormat::NAMES, "7.0").must_agree().sets(
        "The server version that Redis replicas are sent data for, from their next full sync. Valkey and Holdfast announce their own. Unless this is set, a primary that has handed over with FAILOVER gets its own too.",
        |config, value| {
            config.replica_format = ReplicaFormat::of_name(value.string().as_bytes());
            Ok(())
        },
    ),
    yes_no("holdfast-replica-allow-loss", "no").must_agree().sets(
        "Whether a Redis replica goes on without the data that its format cannot hold. Otherwise it is disconnected.",
        |config, value| {
            config.replica_allows_loss = value.is_yes();
            Ok(())
        },
    ),
    integer("repl-timeout", 1, INT_MAX, "60").sets("Seconds of silence after which the link to the `replicaof` primary is dropped. Also the longest pause after a failed full sync.", |config, value| {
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
    .ignored("A log entry that cannot be applied always stops the node."),
];
