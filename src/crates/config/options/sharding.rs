//! The options of Redis Cluster. Those of its cluster bus and its elections are ignored.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::time::Duration;

use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::kind::Value;
use crate::{EndpointType, Metrics, parsers};

const NO_BUS: &str =
    "There is no cluster bus: Raft replicates, detects failures and elects the leader.";

/// The longest host name, as in Redis.
const HOST_BYTES_MAX: usize = 255;

pub(super) const OPTIONS: &[Definition] = &[
    yes_no("cluster-enabled", "no").at_start().must_agree().sets(
        "Turns cluster mode on, as SHARD INIT does: one shard serves both plain and cluster clients. The mode is stored with the data.",
        |config, value| {
            config.sharding.is_enabled = value.is_yes();
            Ok(())
        },
    ),
    words("cluster-slot-stats-enabled", parsers::plain, "no").sets(
        "What CLUSTER SLOT-STATS measures besides key counts: `no`, `yes` for everything, or `cpu` and `net`. `mem` has no effect.",
        |config, value| {
            config.sharding.slot_metrics = slot_metrics(&value.text)?;
            Ok(())
        },
    ),
    choice("holdfast-import-as-shard", &["auto", "yes", "no", "copy"], "auto").sets(
        "Whether a new cluster becomes the shard whose data `--import` loads. With `auto` it does at that shard's addresses, and elsewhere, in cluster mode, becomes a shard of a separate deployment. `copy` does both in any mode.",
        |config, value| {
            config.sharding.imports_as_copy = value.string() == "copy";
            config.sharding.imports_as_shard = match value.string().as_str() {
                "auto" | "copy" => None,
                word => Some(word == "yes"),
            };
            Ok(())
        },
    ),
    yes_no("holdfast-series-queries-per-shard", "no").replicated().sets(
        "Whether TS.MGET, TS.MRANGE, TS.MREVRANGE and TS.QUERYINDEX answer for this shard alone while other shards own slots. Otherwise they fail.",
        |config, value| {
            config.sharding.answers_series_per_shard = value.is_yes();
            Ok(())
        },
    ),
    integer("holdfast-rebalance-slot-keys-max", 0, LONG_MAX, "100000").sets(
        "A rebalance leaves a slot with more keys in place, because moving it would stall both shards.",
        |config, value| {
            config.sharding.rebalance_slot_keys_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-backup-wait-max-ms", 1, INT_MAX, "60000").sets(
        "Milliseconds for which SHARD BACKUP waits for open moves and running snapshots. Then it fails.",
        |config, value| {
            config.sharding.backup_wait_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("holdfast-backup-pause-max-ms", 1, INT_MAX, "5000").sets(
        "Milliseconds for which SHARD BACKUP may pause writes. Then it fails.",
        |config, value| {
            config.sharding.backup_pause_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    text("cluster-announce-ip", "").sets(
        "This node's address in CLUSTER replies and redirects; empty uses `announce-ip` or the host in `cluster`.",
        |config, value| {
            config.sharding.ip = address::<IpAddr>(value).or_else(|_| host_name(value))?;
            Ok(())
        },
    ),
    text("cluster-announce-hostname", "").sets("This node's host name in CLUSTER replies.", |config, value| {
        config.sharding.hostname = host_name(value)?;
        Ok(())
    }),
    integer("cluster-announce-port", 0, 65_535, "0").sets(
        "This node's port in CLUSTER replies and redirects; 0 uses `announce-port` or the port in `cluster`.",
        |config, value| {
            config.sharding.port = port(value);
            Ok(())
        },
    ),
    integer("cluster-announce-tls-port", 0, 65_535, "0").sets("Like `cluster-announce-port`, for TLS clients.", |config, value| {
        config.sharding.tls_port = port(value);
        Ok(())
    }),
    integer("cluster-announce-bus-port", 0, 65_535, "0").sets(
        "The port after `@` in CLUSTER NODES; 0 shows the peer port. Nodes do not use it.",
        |config, value| {
            config.sharding.bus_port = port(value);
            Ok(())
        },
    ),
    text("cluster-announce-client-ipv4", "").sets("Overrides `cluster-announce-ip` for IPv4 clients.", |config, value| {
        config.sharding.client_ipv4 = address::<Ipv4Addr>(value)?;
        Ok(())
    }),
    text("cluster-announce-client-ipv6", "").sets("Overrides `cluster-announce-ip` for IPv6 clients.", |config, value| {
        config.sharding.client_ipv6 = address::<Ipv6Addr>(value)?;
        Ok(())
    }),
    integer("cluster-announce-client-port", 0, 65_535, "0").sets("Overrides `cluster-announce-port`.", |config, value| {
        config.sharding.client_port = port(value);
        Ok(())
    }),
    integer("cluster-announce-client-tls-port", 0, 65_535, "0").sets("Overrides `cluster-announce-tls-port`.", |config, value| {
        config.sharding.client_tls_port = port(value);
        Ok(())
    }),
    choice("cluster-preferred-endpoint-type", &["ip", "hostname", "unknown-endpoint"], "ip").sets(
        "What this node tells cluster clients to connect to: each node's address, its host name, or the host that they already use.",
        |config, value| {
            config.sharding.endpoint_type = match value.string().as_str() {
                "hostname" => EndpointType::Hostname,
                "unknown-endpoint" => EndpointType::Unknown,
                _ => EndpointType::Ip,
            };
            Ok(())
        },
    ),
    memory("holdfast-move-backlog-bytes-max", 1, LONG_MAX, "64mb").sets(
        "Maximum size of the writes to moving slots that the target has not been sent yet. Beyond it the move starts again.",
        |config, value| {
            config.sharding.moves.backlog_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-move-freeze-max-ms", 1, INT_MAX, "1000").sets(
        "Milliseconds for which writes to moving slots pause while the target confirms the last ones. Then the move starts again. Commands wait as long again for the target to take their slot over, and then get `-CLUSTERDOWN`.",
        |config, value| {
            config.sharding.moves.freeze_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("holdfast-move-clock-skew-max-ms", 0, INT_MAX, "250").sets(
        "Slots do not move between shards whose clocks differ by more than this. Keys may expire early by the difference.",
        |config, value| {
            config.sharding.moves.clock_skew_max = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("holdfast-shard-link-timeout-ms", 100, 3_600_000, "5000").sets(
        "How long a request to another shard waits for its leader, or for any progress. It grows with the election timeout, and is granted again for each 4 MiB of the request.",
        |config, value| {
            config.sharding.link_timeout = Duration::from_millis(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    memory("holdfast-shard-publish-bytes-max", 0, LONG_MAX, "32mb").sets(
        "The most PUBLISH messages that wait to be relayed to one other shard. Further ones do not reach that shard.",
        |config, value| {
            config.sharding.relay_bytes_max = value.size();
            Ok(())
        },
    ),
    yes_no("cluster-require-full-coverage", "yes").ignored("As if it were `no`: each shard serves its slots whenever it has a quorum."),
    text("cluster-config-file", "nodes.conf")
        .at_start()
        .ignored("The members and the slots are stored in the Raft log."),
    integer("cluster-port", 0, 65_535, "0").at_start().ignored(NO_BUS),
    integer("cluster-node-timeout", 0, LONG_MAX, "15000").ignored(NO_BUS),
    integer("cluster-replica-validity-factor", 0, INT_MAX, "10")
        .alias("cluster-slave-validity-factor")
        .ignored(NO_BUS),
    integer("cluster-migration-barrier", 0, INT_MAX, "1").ignored(NO_BUS),
    yes_no("cluster-allow-replica-migration", "yes").ignored(NO_BUS),
    yes_no("cluster-replica-no-failover", "no")
        .alias("cluster-slave-no-failover")
        .ignored(NO_BUS),
    yes_no("cluster-allow-reads-when-down", "no").ignored("`replica-serve-stale-data` decides this for READONLY connections."),
    yes_no("cluster-allow-pubsubshard-when-down", "yes").ignored("Messages always go through the leader."),
    memory("cluster-link-sendbuf-limit", 0, LONG_MAX, "0").ignored(NO_BUS),
];

fn port(value: &Value) -> u16 {
    value.unsigned(u64::from(u16::MAX)) as u16
}

/// An IP address of one kind, or nothing.
fn address<Kind: FromStr>(value: &Value) -> Result<String, String> {
    let text = value.string();
    if text.is_empty() || text.parse::<Kind>().is_ok() {
        return Ok(text);
    }
    Err("Invalid IP address".to_owned())
}

/// A host name, or nothing. Redis is stricter, but release 0.1.0 accepted names such as `redis_1`. Only
/// what would break the lines of CLUSTER NODES is refused.
fn host_name(value: &Value) -> Result<String, String> {
    let text = value.string();
    if text.len() > HOST_BYTES_MAX {
        return Err(format!(
            "Hostnames must be less than {} characters",
            HOST_BYTES_MAX + 1
        ));
    }
    if !text
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b',')
    {
        return Err(
            "Hostnames may only contain alphanumeric characters, hyphens or dots".to_owned(),
        );
    }
    Ok(text)
}

fn slot_metrics(text: &[u8]) -> Result<Metrics, String> {
    let mut metrics = Metrics::default();
    for word in text.to_ascii_lowercase().split(|&byte| byte == b' ') {
        match word {
            b"yes" => (metrics.cpu, metrics.network) = (true, true),
            b"cpu" => metrics.cpu = true,
            b"net" => metrics.network = true,
            b"no" | b"mem" | b"" => {}
            _ => {
                return Err(
                    "argument(s) must be one of the following: no, yes, cpu, net, mem".to_owned(),
                );
            }
        }
    }
    Ok(metrics)
}
