//! `Deployment`: finds out what kind of source a URL leads to, and reads its nodes.

use super::facts::{Fence, Sentinels, Source};
use super::group::Group;
use super::peer::{Peer, host_and_port};
use super::plan::Goal;
use super::sentinels::Watchers;
use super::{Options, sentinels};
use crate::ops::live::server::Endpoint;

pub(super) const FENCE_OPTION: &str = "min-replicas-to-write";
pub(super) const READ_ONLY_OPTION: &str = "replica-read-only";
/// A fence adds this to the option, so that the former value can be restored from it.
pub(super) const FENCE_REPLICAS: u64 = 1_000_000;

enum Kind {
    Primary,
    Watched(Box<Watchers>),
    Cluster,
}

pub(super) struct Deployment {
    entry: Endpoint,
    kind: Option<Kind>,
    /// The nodes that have answered: the primary, or all of a Redis Cluster.
    pub(super) nodes: Vec<Peer>,
    /// The nodes that refuse connections, or that their cluster has given up.
    pub(super) stopped: Vec<Peer>,
    /// Whether a master with slots is among them.
    pub(super) lacks_slots: bool,
    /// How many Sentinels are connected to the primary.
    pub(super) sentinels_count: usize,
    /// Why a node could not be read.
    pub(super) error: Option<String>,
}

impl Deployment {
    pub(super) const fn new(entry: Endpoint) -> Self {
        Self {
            entry,
            kind: None,
            nodes: Vec::new(),
            stopped: Vec::new(),
            lacks_slots: false,
            sentinels_count: 0,
            error: None,
        }
    }

    pub(super) fn read(&mut self, options: &Options, group: &mut Group) {
        let mut known = std::mem::take(&mut self.nodes);
        known.append(&mut self.stopped);
        (self.lacks_slots, self.sentinels_count, self.error) = (false, 0, None);
        if let Err(error) = self.try_read(options, group, &mut known) {
            self.error = Some(error);
            self.stopped.append(&mut known);
        }
    }

    fn try_read(
        &mut self,
        options: &Options,
        group: &mut Group,
        known: &mut Vec<Peer>,
    ) -> Result<(), String> {
        let kind = match self.kind.take() {
            Some(kind) => kind,
            None => self.detect(options)?,
        };
        let primary = match self.kind.insert(kind) {
            Kind::Primary => self.entry.clone(),
            Kind::Watched(watchers) => {
                let (host, port) = watchers.read(options, group)?;
                self.entry.recalled(&host, port)
            }
            Kind::Cluster => return self.read_cluster(options.goal, known),
        };
        let mut primary = take(known, primary);
        known.clear();
        let count = read_node(&mut primary, options.goal)
            .and_then(|()| sentinels::connected_count(&mut primary));
        match count {
            Ok(_) => self.nodes.push(primary),
            Err(_) => self.stopped.push(primary),
        }
        self.sentinels_count = count?;
        Ok(())
    }

    fn detect(&self, options: &Options) -> Result<Kind, String> {
        let mut entry = Peer::new(self.entry.clone());
        let mut sentinel = Peer::new(options.sentinel.clone());
        let is_sentinel = |it: &Peer| it.info.0.contains_key("sentinel_masters");
        // Sentinels often have another login than their primary, or none.
        match entry.read_info() {
            Ok(()) if is_sentinel(&entry) => Ok(Kind::Watched(Watchers::new(entry).into())),
            Ok(()) if entry.info.0.contains_key("holdfast_version") => {
                Err(format!("{} is Holdfast; name Redis first", entry.name()))
            }
            Ok(()) if entry.info.number("cluster_enabled") == 1 => Ok(Kind::Cluster),
            Ok(()) => Ok(Kind::Primary),
            Err(_) if sentinel.read_info().is_ok() && is_sentinel(&sentinel) => {
                Ok(Kind::Watched(Watchers::new(sentinel).into()))
            }
            Err(error) => Err(error),
        }
    }

    fn read_cluster(&mut self, goal: Goal, known: &mut Vec<Peer>) -> Result<(), String> {
        if known.is_empty() {
            known.push(Peer::new(self.entry.clone()));
        }
        let mut listing = Err(String::new());
        for node in known.iter_mut() {
            let asked = node.endpoint.clone();
            listing = listing.or_else(|_| Ok((node.ask(&["CLUSTER", "NODES"])?.concat(), asked)));
        }
        let (listing, asked) = listing?;
        // The node of the URL comes first, so that the copy names it as its source.
        let mut lines = Vec::from_iter(listing.lines());
        lines.sort_by_key(|line| !line.contains("myself"));
        for line in lines {
            let fields = Vec::from_iter(line.split(' '));
            let (address, flags, slots) = match &fields[..] {
                [_, address, flags, _, _, _, _, _, slots @ ..] => (address, flags, slots),
                _ => return Err("CLUSTER NODES has an invalid line".to_owned()),
            };
            let has_flag = |flag| flags.split(',').any(|it| it == flag);
            let endpoint = match address.split('@').next().and_then(host_and_port) {
                _ if has_flag("myself") => asked.clone(),
                Some((host, port)) => self.entry.at(host, port, None),
                None => return Err("CLUSTER NODES has an invalid address".to_owned()),
            };
            let mut node = take(known, endpoint);
            if slots.is_empty() && ["fail", "noaddr", "handshake"].into_iter().any(has_flag) {
                self.stopped.push(node);
            } else if let Err(error) = read_node(&mut node, goal) {
                self.lacks_slots |= !slots.is_empty();
                self.error = (self.error.take()).or((!node.endpoint.is_closed()).then_some(error));
                self.stopped.push(node);
            } else {
                self.nodes.push(node);
            }
        }
        Ok(())
    }

    pub(super) const fn is_cluster(&self) -> bool {
        matches!(self.kind, Some(Kind::Cluster))
    }

    pub(super) fn watchers(&self) -> Option<&Watchers> {
        match &self.kind {
            Some(Kind::Watched(watchers)) => Some(watchers),
            _ => None,
        }
    }

    pub(super) fn watchers_mut(&mut self) -> Option<&mut Watchers> {
        match &mut self.kind {
            Some(Kind::Watched(watchers)) => Some(watchers),
            _ => None,
        }
    }

    pub(super) fn is_at(&self, host: &str, port: u16) -> bool {
        let entry = Peer::new(self.entry.clone());
        let mut nodes = self.nodes.iter().chain(&self.stopped).chain([&entry]);
        nodes.any(|it| it.is_at(host, port))
    }

    pub(super) fn masters(&self) -> impl Iterator<Item = &Peer> {
        (self.nodes.iter()).filter(|it| it.info.text("role") == "master")
    }

    pub(super) fn keys_count(&self) -> u64 {
        self.masters().map(|it| it.info.keys_count()).sum()
    }

    /// How many clients its masters have dropped for a full output buffer. Redis 7.0 does not say.
    pub(super) fn drops_count(&self) -> Option<u64> {
        let name = "client_output_buffer_limit_disconnections";
        let counts = self
            .masters()
            .filter_map(|it| it.info.text(name).parse().ok());
        counts.reduce(u64::saturating_add)
    }

    pub(super) fn fence(&self) -> Fence {
        match self.nodes.iter().filter(|it| is_fenced(it)).count() {
            0 => Fence::Off,
            count if count == self.nodes.len() && self.error.is_none() => Fence::On,
            _ => Fence::Partial,
        }
    }

    pub(super) fn sentinels(&self) -> Sentinels {
        let known_count = self.watchers().map_or(0, |it| it.known_count);
        match known_count {
            _ if known_count < self.sentinels_count => Sentinels::Unknown,
            0 => Sentinels::None,
            _ => Sentinels::Known,
        }
    }

    pub(super) fn state(&self, group: &Group) -> Source {
        let Some(node) = self.nodes.first() else {
            let endpoint = self.stopped.first().map_or(&self.entry, |it| &it.endpoint);
            let is_copied = |(host, port)| Peer::new(endpoint.clone()).is_at(host, port);
            return match group.copied().is_some_and(is_copied) && endpoint.is_closed() {
                true => Source::Stopped,
                false => Source::Unknown,
            };
        };
        let info = &node.info;
        let is_listed = group.leader().address_of(node, &group.members).is_some();
        let port = u16::try_from(info.number("master_port")).unwrap_or(0);
        let is_its_primary = |member: &Peer| member.is_at(info.text("master_host"), port);
        match info.text("role") {
            // The other nodes can still be released.
            _ if self.error.is_some() && self.fence() == Fence::Off => Source::Unknown,
            _ if self.is_cluster() => Source::Primary,
            _ if !["", "no-failover"].contains(&info.text("master_failover_state")) => {
                Source::FailingOver
            }
            "master" => Source::Primary,
            _ if is_listed && info.text("master_link_status") == "up" => Source::Follower,
            _ if group.members.iter().any(is_its_primary) => Source::Detached,
            _ => Source::Replica,
        }
    }
}

pub(super) fn is_fenced(node: &Peer) -> bool {
    node.options.number(FENCE_OPTION) >= FENCE_REPLICAS
}

/// Whether it takes writes as a replica, which ignores the fence.
pub(super) fn is_writable(node: &Peer) -> bool {
    node.options.text(READ_ONLY_OPTION) == "no"
}

/// Keeps the connection to a node that is known.
fn take(known: &mut Vec<Peer>, endpoint: Endpoint) -> Peer {
    let is_same = |it: &Peer| it.endpoint.address() == endpoint.address();
    match known.iter().position(is_same) {
        Some(at) => known.remove(at),
        None => Peer::new(endpoint),
    }
}

fn read_node(node: &mut Peer, goal: Goal) -> Result<(), String> {
    if goal != Goal::Check {
        node.claim()?;
    }
    node.read_options()?;
    node.read_info()
}
