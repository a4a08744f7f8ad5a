//! `Group`: finds Holdfast's leader, and reads its committed state.

use super::Options;
use super::facts::Holdfast;
use super::note::{self, Note};
use super::peer::{Peer, host_and_port};
use super::plan::Goal;
use crate::ops::live::nodes::code_of;
use crate::ops::live::server::Endpoint;

const COPY_STATE: &str = "holdfast_copy_state";

pub(super) struct Group {
    /// The last known leader comes first.
    pub(super) members: Vec<Peer>,
    /// The group's id, once the node of the URL has answered.
    id: Option<String>,
    /// As of the last reading of the leader.
    pub(super) note: Note,
    /// Why the leader could not be read.
    pub(super) error: Option<String>,
}

impl Group {
    pub(super) fn new(entry: Endpoint) -> Self {
        Self {
            members: vec![Peer::new(entry.even_if_loading())],
            id: None,
            note: Note::default(),
            error: None,
        }
    }

    pub(super) fn leader(&self) -> &Peer {
        &self.members[0]
    }

    pub(super) fn leader_mut(&mut self) -> &mut Peer {
        &mut self.members[0]
    }

    pub(super) const fn has_answered(&self) -> bool {
        self.id.is_some()
    }

    pub(super) fn read(&mut self, options: &Options) {
        self.error = self.find_members().err();
        if self.error.is_some() {
            return;
        }
        for _ in 0..self.members.len() {
            self.error = self.read_leader(options.goal).err();
            if self.error.is_none() {
                self.error = self.read_note(options).err();
                return;
            }
            // The leader lists a follower's connections too, so its claim would close this one.
            self.members[0].disconnect();
            self.members.rotate_left(1);
        }
    }

    fn find_members(&mut self) -> Result<(), String> {
        if self.id.is_some() {
            return Ok(());
        }
        let entry = &mut self.members[0];
        entry.read_info()?;
        if entry.info.text(COPY_STATE).is_empty() {
            return Err(format!("{} is no node of Holdfast", entry.name()));
        }
        let status = entry.ask(&["RAFT", "STATUS"])?;
        let addresses = status.windows(2).filter(|it| it[0] == "address");
        let members = addresses.filter_map(|it| member_at(&entry.endpoint, &it[1]));
        let mut members = Vec::from_iter(members.map(Peer::new));
        // A single node need not know under which address others reach it.
        if members.len() == 1 {
            members.clear();
        }
        members.retain(|it| it.name() != entry.name());
        self.id = Some(entry.info.text("raft_group_id").to_owned());
        self.members.extend(members);
        Ok(())
    }

    fn read_leader(&mut self, goal: Goal) -> Result<(), String> {
        let node = &mut self.members[0];
        let names = ["raft_group_id", "raft_phase", "raft_term", COPY_STATE];
        let state = |node: &Peer| names.map(|name| node.info.text(name).to_owned());
        let no_leader = Err("no node leads".to_owned());
        if goal != Goal::Check {
            node.claim()?;
        }
        // If failovers were refused before the state was read, none can change it afterwards.
        node.read_options()?;
        node.read_info()?;
        let before = state(node);
        if Some(&before[0]) != self.id.as_ref() || before[1] != "leading" {
            return no_leader;
        }
        if node.options.0.is_empty() {
            return Err(node.refusal("CONFIG GET", "its user needs that command"));
        }
        // Unlike INFO, DBSIZE needs a quorum and waits for the commit. A partial copy refuses it.
        match node.try_ask(&["DBSIZE"])? {
            Err(error) if code_of(&error) != "LOADING" => Err(node.refusal("DBSIZE", &error)),
            _ => node.read_info(),
        }?;
        if state(node) == before {
            Ok(())
        } else {
            no_leader
        }
    }

    fn read_note(&mut self, options: &Options) -> Result<(), String> {
        let mut note = Note::decode(self.leader().info.text(note::FIELD))?;
        if let (None, Some(path)) = (&note.sentinels, &options.sentinel_file) {
            note.sentinels = note::sentinels_in(path)?;
        }
        self.note = note;
        Ok(())
    }

    /// Makes a change of the note durable.
    pub(super) fn write_note(&mut self) -> Result<(), String> {
        let (text, leader) = (self.note.encode(), &mut self.members[0]);
        match text == leader.info.text(note::FIELD) {
            true => Ok(()),
            false => leader.ask(&["HOLDFAST", "NOTE", &text]).map(drop),
        }
    }

    /// The address of the server that it copies, or has copied.
    pub(super) fn copied(&self) -> Option<(&str, u16)> {
        host_and_port(self.leader().info.text("holdfast_copy_source"))
    }

    pub(super) fn copies_cluster(&self) -> bool {
        self.leader().info.number("holdfast_copy_of_cluster") == 1
    }

    /// `is_source` tells whether an address is one of the source's.
    pub(super) fn state(&self, is_source: impl Fn(&str, u16) -> bool) -> Holdfast {
        let info = &self.leader().info;
        let is_foreign = !self.copied().is_some_and(|it| is_source(it.0, it.1));
        let has_error = !info.text("master_link_error").is_empty();
        match info.text(COPY_STATE) {
            _ if self.id.is_none() => Holdfast::Unreachable,
            _ if self.error.is_some() => Holdfast::Leaderless,
            _ if info.text("master_failover_state") != "no-failover" => Holdfast::HandingBack,
            _ if info.number("holdfast_copy_in_doubt") == 1 => Holdfast::InDoubt,
            "promoted" => Holdfast::Promoted,
            "none" if info.keys_count() == 0 => Holdfast::Empty,
            "none" => Holdfast::Occupied,
            _ if is_foreign => Holdfast::Foreign,
            "failed" => Holdfast::Failed,
            // It copies only one master of a Redis Cluster.
            _ if !info.text("master_missing_slots").is_empty() => Holdfast::Failed,
            "complete" if info.text("master_link_status") == "up" => Holdfast::InSync,
            _ if has_error && info.number("master_sync_in_progress") == 0 => Holdfast::Unlinked,
            _ => Holdfast::Syncing,
        }
    }
}

/// The member with the address `host:port` or `host:port/tls-port`.
fn member_at(entry: &Endpoint, address: &str) -> Option<Endpoint> {
    let (plain, tls_port) = address.split_once('/').unwrap_or((address, ""));
    let (host, port) = host_and_port(plain)?;
    let tls_port = tls_port.parse().ok().filter(|_| entry.is_tls());
    Some(entry.at(host, tls_port.unwrap_or(port), None))
}
