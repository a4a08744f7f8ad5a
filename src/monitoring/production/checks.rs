//! The checks for production: a pure function of the configuration and a few facts about the node.
//!
//! `--check-config`, the status page and the metrics show this one list. A failed check is advice,
//! and never keeps a node from starting or serving.

use holdfast_config::Config;
use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::level::FormatLevel;

use crate::raft_group::peer_options;

/// The rest of the memory is for snapshots, replies and fragmentation, which `maxmemory` does not count.
const MAXMEMORY_PERCENT_MAX: usize = 75;
/// The smallest group that survives the loss of a machine.
const VOTERS_COUNT_MIN: usize = 3;

/// What the configuration alone does not tell.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    /// The memory of the container or machine, if it is known.
    pub(crate) memory_bytes: Option<usize>,
    /// The default user needs no password.
    pub(crate) is_open: bool,
    /// The node has a data directory, and no uploader has reported there.
    pub(crate) lacks_uploader: bool,
    /// The uploader writes to another place than `holdfast-backup-location`.
    pub(crate) is_backup_elsewhere: bool,
    pub(crate) voters_count: usize,
    pub(crate) format_level: FormatLevel,
}

/// One thing that production needs.
#[derive(Debug)]
pub(crate) struct Check {
    /// The label of its metric, so it never changes.
    pub(crate) name: &'static str,
    /// What is wrong if it fails, and the cure.
    pub(crate) advice: &'static str,
    /// Where the manual says more.
    pub(crate) page: &'static str,
    pub(crate) fails: fn(&Config, &Facts) -> bool,
}

pub(crate) const CHECKS: &[Check] = &[
    Check {
        name: "memory-limit",
        advice: "Data can grow until all memory is used. Set `maxmemory`.",
        page: "docs/server.md#memory",
        fails: |config, _| config.maxmemory == 0,
    },
    Check {
        name: "memory-room",
        advice: "`maxmemory` leaves too little room. Set it to about half of the memory of this container or machine.",
        page: "docs/server.md#memory",
        fails: |config, facts| {
            let is_tight = |bytes| config.maxmemory > bytes / 100 * MAXMEMORY_PERCENT_MAX;
            facts.memory_bytes.is_some_and(is_tight)
        },
    },
    Check {
        name: "eviction",
        advice: "Keys are deleted when memory is full. Set `maxmemory-policy noeviction`.",
        page: "docs/server.md#memory",
        fails: |config, _| config.maxmemory_policy != EvictionPolicy::NoEviction,
    },
    Check {
        name: "password",
        advice: "Clients need no password. Set `requirepass`, and remove any `nopass` from the default user.",
        page: "docs/security.md#passwords-and-acl-users",
        fails: |_, facts| facts.is_open,
    },
    Check {
        name: "cluster-secret",
        advice: "Peers need no secret, or can use an old one. Set `cluster-secret`, and finish any rotation.",
        page: "docs/security.md#between-nodes",
        fails: |config, _| {
            let is_rotating = config.previous_cluster_secret().is_some();
            !config.cluster.is_empty() && (config.cluster_secret.is_empty() || is_rotating)
        },
    },
    Check {
        name: "distinct-secrets",
        advice: "A client's password also opens the peer port. Give `cluster-secret` a value of its own.",
        page: "docs/runbooks/rotate-secret.md",
        fails: |config, _| {
            let secret = config.cluster_secret.as_bytes();
            peer_options::is_secret_a_password(config)
                || !secret.is_empty() && config.sentinel.password == secret
        },
    },
    Check {
        name: "init",
        advice: "Nodes that lose their disks would create an empty database. Remove `--init` or `HOLDFAST_INIT`.",
        page: "docs/cluster.md#bootstrap",
        fails: |config, _| config.once.init,
    },
    Check {
        name: "tls-replication",
        advice: "Clients use TLS, but the nodes replicate in clear text. Restart all nodes together with `tls-replication yes`.",
        page: "docs/security.md#tls",
        fails: |config, _| {
            !config.cluster.is_empty() && config.tls.port != 0 && !config.tls.is_between_nodes()
        },
    },
    Check {
        name: "backup-location",
        advice: "A node that loses its disk would not know of the backup. Set `holdfast-backup-location` to the uploader's `--to`.",
        page: "docs/backup.md#empty-disks",
        fails: |config, facts| config.backup_location.is_none() || facts.is_backup_elsewhere,
    },
    Check {
        name: "backup",
        advice: "No backup has reported to this node. Run `holdfast-doctor backup --follow` beside it.",
        page: "docs/backup.md#back-up",
        fails: |_, facts| facts.lacks_uploader,
    },
    Check {
        name: "voters",
        advice: "The loss of one machine stops the database. Run a cluster of three or five voters.",
        page: "docs/cluster.md",
        fails: |_, facts| facts.voters_count < VOTERS_COUNT_MIN,
    },
    Check {
        name: "self-repair",
        advice: "A lost disk needs an operator. Run a cluster without `holdfast-self-repair no` and `cluster-secret-optional`. Set `node-id` if the server log asks for it.",
        page: "docs/cluster.md#self-repair",
        fails: |config, _| !peer_options::is_applicant(config),
    },
    Check {
        name: "format-level",
        advice: "The data has an old format level, which lacks features. Upgrade all nodes, then run `RAFT UPGRADE`.",
        page: "docs/releases.md#upgrade",
        fails: |_, facts| facts.format_level < FormatLevel::NEWEST,
    },
    Check {
        name: "compatibility",
        advice: "Clients see Redis 7.0. Set `holdfast-compatibility 8`, unless your programs depend on the old mode.",
        page: "docs/commands.md#compatibility-mode",
        fails: |config, _| !config.engine.compatibility.is_eight(),
    },
    Check {
        name: "audit-logins",
        advice: "Successful logins are not recorded. Remove `holdfast-audit-logins no`.",
        page: "docs/audit.md#in-the-server-log",
        fails: |config, _| !config.audits_logins,
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_config::kind::Origin;

    use super::*;

    const READY_OPTIONS: &str = "maxmemory=500, cluster=1=a:1 2=b:1 3=c:1, node-id=1, requirepass=one, \
        cluster-secret=two, holdfast-backup-location=/backup, \
        holdfast-compatibility=8, holdfast-audit-logins=yes";
    const READY: Facts = Facts {
        memory_bytes: Some(1000),
        is_open: false,
        lacks_uploader: false,
        is_backup_elsewhere: false,
        voters_count: 3,
        format_level: FormatLevel::NEWEST,
    };

    /// The failed checks of a ready node after these changes.
    fn failed(options: &str, change: fn(&mut Facts)) -> String {
        let (mut config, mut facts) = (Config::default(), READY);
        for option in READY_OPTIONS
            .split(", ")
            .chain(options.split_terminator(", "))
        {
            if option == "--init" {
                config.once.init = true;
                continue;
            }
            let (name, value) = option.split_once('=').expect("a name and a value");
            let set = config.set(name.as_bytes(), &[value.as_bytes()], Origin::Command);
            assert_eq!(set, Ok(()), "{option}");
        }
        change(&mut facts);
        let failed = CHECKS.iter().filter(|it| (it.fails)(&config, &facts));
        failed.map(|it| it.name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_lack_fails_its_own_check_and_no_other() {
        let same: fn(&mut Facts) = |_| ();
        let cases = [
            ("", same, ""),
            ("maxmemory=0", same, "memory-limit"),
            ("maxmemory=750", same, ""),
            ("maxmemory=751", same, "memory-room"),
            ("maxmemory=751", |it| it.memory_bytes = None, ""),
            ("maxmemory-policy=volatile-ttl", same, "eviction"),
            ("", |it| it.is_open = true, "password"),
            ("cluster-secret=", same, "cluster-secret"),
            ("cluster-secret-previous=two", same, "cluster-secret"),
            ("cluster-secret-previous=old", same, "cluster-secret"),
            (
                "cluster-secret-optional=yes",
                same,
                "cluster-secret self-repair",
            ),
            ("cluster-secret=one", same, "distinct-secrets"),
            ("sentinel-requirepass=two", same, "distinct-secrets"),
            ("--init", same, "init"),
            ("tls-port=2, tls-replication=no", same, "tls-replication"),
            ("tls-port=2, tls-cluster=yes", same, ""),
            ("holdfast-backup-location=", same, "backup-location"),
            ("", |it| it.is_backup_elsewhere = true, "backup-location"),
            ("", |it| it.lacks_uploader = true, "backup"),
            ("", |it| it.voters_count = 2, "voters"),
            ("holdfast-self-repair=no", same, "self-repair"),
            ("cluster=, cluster-secret=", same, "self-repair"),
            ("", |it| it.format_level.0 -= 1, "format-level"),
            ("holdfast-compatibility=7", same, "compatibility"),
            ("holdfast-audit-logins=no", same, "audit-logins"),
        ];
        for (options, change, want) in cases {
            assert_eq!(failed(options, change), want, "{options}");
        }
        let covered = BTreeSet::from(cases.map(|(_, _, name)| name));
        assert!(CHECKS.iter().all(|it| covered.contains(it.name)));
    }

    #[test]
    fn the_manual_lists_each_check_with_its_page() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/production.md");
        let manual = std::fs::read_to_string(path).expect("the page");
        for Check { name, page, .. } in CHECKS {
            let link = format!("| [`{name}`]({}) |", page.trim_start_matches("docs/"));
            assert!(manual.contains(&link), "{link}");
        }
    }
}
