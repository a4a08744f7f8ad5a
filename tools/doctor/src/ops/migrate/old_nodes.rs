//! Finds every server of the source, and whether it could take writes after the cut-over, now or after a
//! restart. Only steps outside the pause of the writers read them, since one may be slow to answer.

use super::check::report;
use super::deployment::{READ_ONLY_OPTION, is_fenced, is_writable};
use super::peer::{Listed, Peer, host_and_port};
use super::sentinels::Watchers;
use super::{Migration, say};

struct OldNode {
    peer: Peer,
    /// Why it cannot be read.
    error: Option<String>,
    /// Whether it is the primary or a node of the Redis Cluster, whose writes the cut-over stops.
    is_current: bool,
}

impl Migration<'_> {
    /// The findings before the cut-over.
    pub(super) fn of_old_nodes(&mut self) -> Result<Vec<String>, String> {
        let mut findings = self.of_old_sentinels()?;
        for node in self.find_old_nodes()? {
            let name = node.peer.name();
            match node.hazard() {
                Some(text) => findings.extend(self.options.finding(&name, &text)),
                None if node.has_no_file() && !self.options.ignores(&name) => say(&format!(
                    "note: {name} has no configuration file, so after the cut-over you must change how it starts"
                )),
                None => {}
            }
        }
        Ok(findings)
    }

    /// The findings after it, as far as they show without a change.
    pub(super) fn of_old_nodes_afterwards(&mut self) -> Result<Vec<String>, String> {
        let (mut findings, nodes) = (self.of_old_sentinels()?, self.find_old_nodes()?);
        let finding = |node: &OldNode| {
            let (name, is_secured) = (node.peer.name(), self.group.note.has_secured(&node.peer));
            let text = match node.hazard() {
                _ if is_secured && node.error.is_some() => return None,
                Some(text) => text,
                None if is_secured && !is_writable(&node.peer) => return None,
                None => {
                    format!(
                        "{name} could take writes, now or after a restart; run this without --check"
                    )
                }
            };
            self.options.finding(&name, &text)
        };
        findings.extend(nodes.iter().filter_map(finding));
        Ok(findings)
    }

    /// Lets later runs know the nodes and Sentinels that will be down by then.
    pub(super) fn note_old_nodes(&mut self) -> Result<(), String> {
        let nodes = self.find_old_nodes()?;
        let note = &mut self.group.note;
        note.nodes = nodes.iter().map(|it| it.peer.name()).collect();
        note.secured.clear();
        let writable = nodes.iter().filter(|it| is_writable(&it.peer));
        note.writable.extend(writable.map(|it| it.peer.name()));
        self.note_sentinels()
    }

    /// Has each node save the role or the fence that stops its writes.
    pub(super) fn secure_old_nodes(&mut self) -> Result<(), String> {
        let mut findings = self.of_old_sentinels()?;
        for mut node in self.find_old_nodes()? {
            let (name, note) = (node.peer.name(), &mut self.group.note);
            if node.error.is_some() && note.has_secured(&node.peer) {
                continue;
            }
            let hazard = node.hazard().or_else(|| {
                if is_writable(&node.peer) {
                    note.writable.insert(name.clone());
                }
                let error = save_read_only(&mut node.peer, "yes").err()?;
                Some(format!("{error}, so it could take writes after a restart; let it save its configuration"))
            });
            match hazard {
                Some(text) => {
                    note.secured.remove(&name);
                    findings.extend(self.options.finding(&name, &text));
                }
                None => _ = note.secured.insert(name.clone()),
            }
            note.nodes.insert(name);
        }
        self.group.write_note().and(report(&findings))
    }

    /// On the way back, lets the replicas take the writes that they took before. One that fails is only named.
    pub(super) fn reopen_replicas(&mut self) {
        for address in std::mem::take(&mut self.group.note.writable) {
            let node = host_and_port(&address).map(|it| self.options.source.recalled(it.0, it.1));
            if let Some(Err(error)) = node.map(|it| save_read_only(&mut Peer::new(it), "no")) {
                say(&format!(
                    "note: {error}; check that it has `{READ_ONLY_OPTION} no` again"
                ));
            }
        }
    }

    /// The nodes that the source, its Sentinel or the note names, and their replicas.
    fn find_old_nodes(&mut self) -> Result<Vec<OldNode>, String> {
        let watched = self.source.watchers_mut().map(Watchers::replicas);
        let mut addresses = watched.transpose()?.unwrap_or_default();
        addresses.extend(self.source.stopped.iter().map(Peer::name));
        addresses.extend(self.group.note.nodes.iter().cloned());
        if self.source.nodes.is_empty() {
            addresses.push(
                self.group
                    .leader()
                    .info
                    .text("holdfast_copy_source")
                    .to_owned(),
            );
        }
        let current = self.source.nodes.iter().map(|it| OldNode {
            is_current: true,
            ..OldNode::read(Peer::new(it.endpoint.clone()))
        });
        let mut nodes = Vec::from_iter(current);
        addresses.extend(nodes.iter().flat_map(|it| self.replicas_of(&it.peer)));
        while let Some(address) = addresses.pop() {
            // A tool that copies the data, and a cluster's node without an address, have port 0.
            let Some((host, port @ 1..)) = host_and_port(&address) else {
                continue;
            };
            if self.is_holdfast(host, port) || nodes.iter().any(|it| it.peer.is_at(host, port)) {
                continue;
            }
            let node = OldNode::read(Peer::new(self.options.source.recalled(host, port)));
            if !node.is_holdfast_replica() && !nodes.iter().any(|it| it.is_same(&node)) {
                addresses.extend(self.replicas_of(&node.peer));
                nodes.push(node);
            }
        }
        let kept = Vec::from_iter(nodes.iter().map(|it| !self.has_left(it, &nodes)));
        let kept = nodes.into_iter().zip(kept).filter(|it| it.1);
        Ok(kept.map(|it| it.0).collect())
    }

    fn replicas_of(&self, node: &Peer) -> Vec<String> {
        let leader = node.address_of(self.group.leader(), &[]);
        let replicas = [Listed::Online, Listed::Syncing].map(|it| node.replicas(it));
        let others = replicas
            .into_iter()
            .flatten()
            .filter(|it| Some(*it) != leader);
        others
            .map(|(host, port)| format!("{host}:{port}"))
            .collect()
    }

    fn is_holdfast(&self, host: &str, port: u16) -> bool {
        self.group.members.iter().any(|it| it.is_at(host, port))
    }

    /// Whether a replica follows another deployment by now, whose configuration must be left alone.
    fn has_left(&self, node: &OldNode, all: &[OldNode]) -> bool {
        let info = &node.peer.info;
        let host = info.text("master_host");
        let port = u16::try_from(info.number("master_port")).unwrap_or(0);
        let is_its_primary = |it: &OldNode| {
            it.peer.is_at(host, port)
                || it.is_current && it.peer.info.text("master_replid") == info.text("master_replid")
        };
        info.text("role") == "slave"
            && !(node.is_current || self.is_holdfast(host, port) || all.iter().any(is_its_primary))
    }
}

fn save_read_only(node: &mut Peer, value: &str) -> Result<(), String> {
    node.ask(&["CONFIG", "SET", READ_ONLY_OPTION, value])?;
    node.ask(&["CONFIG", "REWRITE"]).map(drop)
}

impl OldNode {
    fn read(mut peer: Peer) -> Self {
        let error = peer.read_options().and_then(|()| peer.read_info()).err();
        Self {
            peer,
            error,
            is_current: false,
        }
    }

    /// Whether both addresses lead to one process.
    fn is_same(&self, other: &Self) -> bool {
        self.error.is_none() && self.peer.info.text("run_id") == other.peer.info.text("run_id")
    }

    /// It takes no writes, and remembers that by itself.
    fn is_holdfast_replica(&self) -> bool {
        let info = &self.peer.info;
        info.0.contains_key("holdfast_version") && info.text("role") == "slave"
    }

    fn has_no_file(&self) -> bool {
        self.peer.info.text("config_file").is_empty()
    }

    /// Why a cut-over does not stop its writes.
    fn hazard(&self) -> Option<String> {
        let (peer, name) = (&self.peer, self.peer.name());
        Some(match &self.error {
            Some(error) => format!(
                "cannot read an old node, which could come back and take writes ({error}); start it as a replica"
            ),
            None if peer.info.text("role") == "master" && !self.is_current && !is_fenced(peer) => {
                format!("the old node {name} is a master too, and takes writes; make it a replica")
            }
            None => return None,
        })
    }
}
