//! Looks for what would make the copy or the cut-over fail. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::Sentinels;
use super::peer::{Listed, Peer, ips_of};
use super::plan::Goal;
use super::{Migration, say, users};
use crate::base::report::printable;
use crate::ops::live::nodes::{ENTRY_NODE, Nodes, Request};

const BY_HAND: &str = "cut over by hand, as in docs/migration-by-hand.md#cut-over-without-failover";
/// What TYPE may answer. A key that has just gone has `none`.
const TYPES: &str = "none string bitmap list set zset hash stream ReJSON-RL MBbloom-- TSDB-TYPE";
/// The modules that have no data, or whose data is checked by its type or its indexes.
const MODULES: &str = "ReJSON json bf timeseries search vectorset lua";
/// The fields of INFO that bound Holdfast's data, each with what raises it.
const MEMORY_LIMITS: [(&str, &str); 3] = [
    ("maxmemory", "maxmemory"),
    (
        "process_memory_data_max",
        "the memory of its container, or holdfast-process-memory-max",
    ),
    ("total_system_memory", "its machine's memory"),
];

impl Migration<'_> {
    pub(super) fn check(&mut self) -> Result<(), String> {
        let findings = match self.group.leader().info.text("holdfast_copy_state") {
            _ if self.options.goal == Goal::GoBack => self.of_priorities(),
            "promoted" => self.of_old_nodes_afterwards()?,
            _ => self.of_move()?,
        };
        report(&findings)
    }

    /// Repeats the checks that depend on the copy's real size and on its link.
    pub(super) fn check_copy(&mut self) -> Result<(), String> {
        let mut findings = self.of_memory();
        let is_cut_over = self.options.goal == Goal::CutOver;
        findings.extend(self.of_address().filter(|_| is_cut_over));
        report(&findings)
    }

    fn of_move(&mut self) -> Result<Vec<String>, String> {
        let mut findings = self.of_servers();
        findings.extend(self.of_password());
        findings.extend(self.of_memory());
        findings.extend(self.of_rights_to_copy()?);
        findings.extend(self.of_priorities());
        if self.group.leader().info.text("holdfast_copy_state") != "complete" {
            findings.extend(self.of_data()?);
        }
        self.note_missing_commands()?;
        for finding in self.of_cut_over()? {
            match self.options.goal {
                Goal::Copy => say(&format!("note: before the cut-over: {finding}")),
                _ => findings.push(finding),
            }
        }
        Ok(findings)
    }

    fn of_servers(&self) -> Vec<String> {
        let (source, leader) = (&self.source.nodes[0], self.group.leader());
        let version = source.info.text("redis_version");
        let major = version.split('.').next().and_then(|it| it.parse().ok());
        let is_local = |it: &Peer| {
            let ips = ips_of(&it.endpoint.address().host);
            ips.iter().all(std::net::IpAddr::is_loopback)
        };
        let used = self.source.masters().flat_map(|it| it.info.numbered("db"));
        let needed = used.map(|(database, _)| database + 1).max().unwrap_or(0);
        let uses_tls = leader.options.text("tls-replication") == "yes";
        found([
            (
                major.is_some_and(|it: u64| it < 7),
                format!("Redis {version} is older than 7.0; follow docs/migration-by-hand.md"),
            ),
            (
                is_local(source) && !is_local(leader),
                "Holdfast connects to the address in the source's URL; give one that it can reach".to_owned(),
            ),
            (
                source.endpoint.is_tls() != uses_tls,
                "Holdfast uses TLS to the source exactly with `tls-replication yes`; change that option or the source's URL".to_owned(),
            ),
            (
                needed > leader.options.number("databases"),
                format!("the source has keys in a database that Holdfast lacks; set `databases` to at least {needed} on every node"),
            ),
        ])
    }

    /// Keys that need a password at the source must need one at Holdfast, also after its restart.
    fn of_password(&self) -> Option<String> {
        let (source, leader) = (&self.source.nodes[0], self.group.leader());
        if source.endpoint.address().password.is_none() || source.is_open() {
            None
        } else if leader.is_open() {
            Some("the source needs a password, but anyone could read its keys and that password at Holdfast; set `requirepass` in the configuration of every node".to_owned())
        } else if leader.info.number("holdfast_password_is_temporary") == 1 {
            let text = "Holdfast has its password from CONFIG SET, so anyone could read the keys after a restart; \
                        start it with `requirepass` in its configuration";
            self.options.finding("requirepass", text)
        } else {
            None
        }
    }

    /// A copy ignores these limits, so they would first show when the clients write. Any member may lead.
    fn of_memory(&mut self) -> Vec<String> {
        let info = &self.group.leader().info;
        let sizes = self.source.masters();
        let needed = match info.text("holdfast_copy_state") {
            "complete" => info.number("used_memory_dataset"),
            _ => sizes.map(|it| it.info.number("used_memory_dataset")).sum(),
        };
        let finding = |node: &mut Peer| {
            node.read_info().ok()?;
            let rooms = MEMORY_LIMITS.map(|(field, limit)| (node.info.number(field), limit));
            let (room, limit) = rooms.into_iter().find(|it| (1..needed).contains(&it.0))?;
            let name = node.name();
            Some(format!(
                "the keys take {needed} bytes, but {name} has room for {room}; raise {limit}"
            ))
        };
        self.group.members.iter_mut().filter_map(finding).collect()
    }

    fn of_rights_to_copy(&mut self) -> Result<Vec<String>, String> {
        let (source, leader) = (&mut self.source.nodes[0], self.group.leader_mut());
        let psync = format!("{} ? -1", leader.options.text("holdfast-psync-command"));
        let advice = "allow it, or see docs/migration-by-hand.md#from-a-managed-service";
        let mut findings = refused(source, &[&psync, "REPLCONF ACK 0", "DUMP key"], advice)?;
        let commands = [
            "REPLICAOF NO ONE",
            "HOLDFAST NOTE a",
            "CONFIG SET a b",
            "CLIENT LIST",
            "CLIENT KILL ID 1",
        ];
        findings.extend(refused(leader, &commands, "allow it")?);
        Ok(findings)
    }

    /// FAILOVER names Holdfast by the address under which the source lists it.
    fn of_address(&self) -> Option<String> {
        let (source, leader) = (&self.source.nodes[0], self.group.leader());
        let is_linked =
            leader.info.text("master_link_status") == "up" && !source.is_syncing(leader);
        (is_linked && !self.source.is_cluster() && source.may_list(leader, Listed::Online)).then(|| {
            "the source lists Holdfast under another address, and cannot tell it from other replicas; \
             give every Holdfast node its own host as `replica-announce-ip`, and restart it".to_owned()
        })
    }

    /// A command may have been sent only once, by hand, so this stops nothing.
    fn note_missing_commands(&mut self) -> Result<(), String> {
        let Ok(known) = self.group.leader_mut().try_ask(&["COMMAND", "LIST"])? else {
            return Ok(());
        };
        let stats = self.source.nodes[0].try_ask(&["INFO", "commandstats"])?;
        let stats = stats.unwrap_or_default().concat();
        let called = stats
            .lines()
            .filter_map(|it| it.strip_prefix("cmdstat_")?.split_once(":calls="));
        let is_missing = |name: &str| !known.iter().any(|it| it.eq_ignore_ascii_case(name));
        let missing = called.filter(|(name, calls)| !calls.starts_with("0,") && is_missing(name));
        let names = BTreeSet::from_iter(missing.map(|(name, _)| printable(name.as_bytes())));
        if !names.is_empty() {
            let names = Vec::from_iter(names).join(" ");
            say(&format!(
                "note: the source has run commands that Holdfast lacks: {names}"
            ));
        }
        Ok(())
    }

    fn of_data(&mut self) -> Result<Vec<String>, String> {
        let options = &self.group.leader().options;
        let is_on = |name| options.text(name) == "yes";
        let source = &mut self.source.nodes[0];
        let modules = source.try_ask(&["MODULE", "LIST"])?.unwrap_or_default();
        for name in modules.windows(2).filter(|it| it[0] == "name") {
            if !MODULES.split(' ').any(|it| it == name[1]) {
                let name = printable(name[1].as_bytes());
                say(&format!(
                    "note: Holdfast lacks the commands of the module {name}"
                ));
            }
        }
        if is_on("holdfast-import-skips-modules") {
            return Ok(Vec::new());
        }
        let indexes = source.try_ask(&["FT._LIST"])?.unwrap_or_default();
        let mut findings = found([(
            !indexes.is_empty() && !is_on("holdfast-import-search-indexes"),
            "the source has search indexes; set `holdfast-import-search-indexes yes` on every node"
                .to_owned(),
        )]);
        // Redis before 8 has other types only with modules.
        if !modules.is_empty() || !source.info.text("redis_version").starts_with("7.") {
            let mut unsupported = BTreeMap::new();
            for master in self.source.masters() {
                self.find_unsupported(master, &mut unsupported)?;
            }
            findings.extend(unsupported.iter().map(|(kind, key)| {
                format!("Holdfast lacks the type {kind}, as of the key {key}; delete such keys, or see docs/migration.md#module-data-and-newer-types")
            }));
        }
        Ok(findings)
    }

    /// Notes one key of each type that Holdfast lacks.
    fn find_unsupported(
        &self,
        master: &Peer,
        found: &mut BTreeMap<String, String>,
    ) -> Result<(), String> {
        let mut nodes = Nodes::new(&master.endpoint, self.interrupt);
        for (database, _) in master.info.numbered("db") {
            let mut cursor = b"0".to_vec();
            loop {
                self.interrupt.check().map_err(|_| "interrupted")?;
                let page =
                    nodes.list(ENTRY_NODE, database, &[b"SCAN", &cursor, b"COUNT", b"1000"])?;
                let (next, keys) = page.split_first().ok_or("SCAN has an empty reply")?;
                let requests = keys.iter().map(|key| Request::new(key, &[&[b"TYPE", key]]));
                let kinds = nodes.exchange(database, &Vec::from_iter(requests));
                for (key, kind) in keys.iter().zip(kinds) {
                    let kind = printable(&kind?);
                    if !TYPES.split(' ').any(|it| it == kind) {
                        found.entry(kind).or_insert_with(|| printable(key));
                    }
                }
                cursor.clone_from(next);
                if cursor == b"0" {
                    break;
                }
            }
        }
        Ok(())
    }

    fn of_cut_over(&mut self) -> Result<Vec<String>, String> {
        let (is_cluster, sentinels) = (self.source.is_cluster(), self.source.sentinels());
        let is_sentinel = self.source.watchers().is_some();
        let (source, leader) = (&mut self.source.nodes[0], self.group.leader_mut());
        let users = users::compare(source, leader, self.options)?;
        let commands = [
            "CONFIG SET a b",
            "CLIENT LIST",
            "CLIENT KILL ID 1",
            "PUBSUB NUMSUB",
            "FAILOVER",
        ];
        let advice = format!("allow it, or stop the writers and {BY_HAND}");
        let mut findings = refused(source, &commands[..if is_cluster { 3 } else { 5 }], &advice)?;
        let login = ["masteruser", "masterauth"].map(|name| source.options.text(name));
        let is_rejected = || {
            // A user that is yet to be copied will accept what it accepts at the source.
            let judge = match users.copied.contains(login[0].as_bytes()) {
                true => &source.endpoint,
                false => &leader.endpoint,
            };
            judge.with_login(login[0], login[1]).connect().is_err()
        };
        let uses_tls = |it: &Peer| it.options.text("tls-replication") == "yes";
        let has_options = !source.options.0.is_empty();
        findings.extend(found([
            (
                !has_options && findings.is_empty(),
                format!("{} refuses CONFIG GET; {advice}", source.name()),
            ),
            (
                leader.info.number("holdfast_copy_skipped") == 1,
                format!("the copy has skipped data; to do without that, {BY_HAND}"),
            ),
            (
                sentinels != Sentinels::None && !is_sentinel,
                "Sentinels watch the source; give the URL of one of them".to_owned(),
            ),
            (
                !is_cluster && has_options && uses_tls(source) != uses_tls(leader),
                "the source connects to Holdfast to hand over; give both the same tls-replication".to_owned(),
            ),
            (
                !is_cluster && !login[1].is_empty() && is_rejected(),
                "Holdfast rejects the source's masteruser and masterauth; create that login at Holdfast, or change them".to_owned(),
            ),
        ]));
        findings.extend(users.findings);
        findings.extend(self.of_sentinels_login());
        findings.extend(self.of_settings()?);
        match self.of_address() {
            // Holdfast would be taken for an old node.
            Some(finding) => findings.push(finding),
            None => findings.extend(self.of_old_nodes()?),
        }
        Ok(findings)
    }

    /// Restored Sentinels get the URL's login, and promote no replica that rejects it.
    fn of_sentinels_login(&self) -> Vec<String> {
        let (source, members) = (&self.source.nodes[0], &self.group.members);
        if self.source.sentinels() == Sentinels::None || source.endpoint.address().user.is_none() {
            return Vec::new();
        }
        let is_holdfast = |it: &(&str, u16)| {
            source.address_of(self.group.leader(), &[]) == Some(*it)
                || members.iter().any(|member| member.is_at(it.0, it.1))
        };
        let replicas = source
            .replicas(Listed::Online)
            .filter(|it| !is_holdfast(it));
        let finding = |(host, port)| {
            let error = source.endpoint.recalled(host, port).connect().err()?;
            error.starts_with("WRONGPASS").then(|| format!(
                "the replica {host}:{port} rejects the URL's login, which the Sentinels get if they are restored; create that user there too"
            ))
        };
        replicas.filter_map(finding).collect()
    }
}

/// Prints the findings, and fails if there are any.
pub(super) fn report(findings: &[String]) -> Result<(), String> {
    for finding in findings {
        say(&format!("finding: {finding}"));
    }
    match findings.len() {
        0 => Ok(()),
        count => Err(format!("the check has {count} finding(s)")),
    }
}

fn found<const COUNT: usize>(checks: [(bool, String); COUNT]) -> Vec<String> {
    let found = checks.into_iter().filter(|(is_found, _)| *is_found);
    found.map(|(_, text)| text).collect()
}

/// Asks by ACL DRYRUN. Where that is refused too, the step itself will tell.
fn refused(node: &mut Peer, commands: &[&str], advice: &str) -> Result<Vec<String>, String> {
    let user = node.endpoint.address().user.clone();
    let user = user.map_or("default".into(), |it| {
        String::from_utf8_lossy(&it).into_owned()
    });
    let mut findings = Vec::new();
    for command in commands {
        let words = ["ACL", "DRYRUN", &user]
            .into_iter()
            .chain(command.split(' '));
        let why = match node.try_ask(&Vec::from_iter(words))? {
            Ok(reply) if reply != ["OK"] => printable(reply.concat().as_bytes()),
            Err(error) if error.starts_with("ERR Command") => error,
            _ => continue,
        };
        let name = command.split(' ').next().unwrap_or_default();
        findings.push(format!("{}; {advice}", node.refusal(name, &why)));
    }
    Ok(findings)
}
