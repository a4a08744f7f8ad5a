//! Performs one step. It relies on the facts that were read just before, and never reports an outcome:
//! the next reading does.

use super::deployment::{FENCE_OPTION, FENCE_REPLICAS, READ_ONLY_OPTION, is_fenced, is_writable};
use super::old_sentinels::of_priority;
use super::peer::Peer;
use super::plan::{Goal, Step};
use super::{Migration, note, say, users};
use crate::ops::diff::{LISTED_MAX, Request, servers};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::Selection;

const NOT_LISTED: &str = "the primary does not list the other side as its replica, or not \
                          unambiguously; set replica-announce-ip there to the host in its URL";

impl Migration<'_> {
    pub(super) fn perform(&mut self, step: Step) -> Result<(), String> {
        let (leader, nodes) = (self.group.leader_mut(), &mut self.source.nodes);
        let accept = |value| ["CONFIG", "SET", "holdfast-accept-failover", value];
        match step {
            Step::Check => self.check(),
            Step::Copy => self.copy(),
            Step::Login => give_login(leader, &nodes[0]),
            Step::Users => {
                let source = nodes.first_mut().ok_or("the source is stopped")?;
                users::copy(source, leader, self.options)
            }
            Step::Prepare => self.copy_settings().and_then(|()| self.note_old_nodes()),
            Step::Compare => self.compare().and_then(|()| self.check_copy()),
            Step::Unwatch => self.unwatch(),
            Step::Rewatch => self.rewatch(),
            Step::Arm => leader.ask(&accept("yes")).map(drop),
            Step::Disarm => leader.ask(&accept("no")).map(drop),
            Step::Fence => fence(nodes),
            Step::Release => release(nodes).and_then(|()| self.forget_login()),
            Step::FailOver => self.fail_over(),
            Step::EndFailover => nodes[0].ask(&["FAILOVER", "ABORT"]).map(drop),
            Step::Promote => leader.ask(&["REPLICAOF", "NO", "ONE"]).map(drop),
            // A failed copy refuses the first attempt.
            Step::Resume => (leader.ask(&["REPLICAOF", "NO", "ONE"]))
                .or_else(|_| leader.ask(&["REPLICAOF", "NO", "ONE"]))
                .map(drop),
            Step::Discard => leader.ask(&["REPLICAOF", "NO", "ONE", "ABORT"]).map(drop),
            Step::HandBack => self.hand_back(),
            Step::Save => self.forget_login().and_then(|()| match self.options.goal {
                Goal::GoBack => self.save_primary(),
                _ => self.secure_old_nodes(),
            }),
        }
    }

    fn copy(&mut self) -> Result<(), String> {
        let (leader, source) = (self.group.leader_mut(), &self.source.nodes[0]);
        give_login(leader, source)?;
        let address = source.endpoint.address();
        let port = address.port.to_string();
        let mut command = vec!["REPLICAOF", &address.host, &port];
        command.extend(self.source.is_cluster().then_some("CLUSTER"));
        leader.ask(&command)?;
        // The run may end before `Prepare`, which reports it if the note cannot be written.
        drop(self.note_sentinels());
        Ok(())
    }

    fn compare(&mut self) -> Result<(), String> {
        let sides = [&self.source.nodes[0], self.group.leader()];
        if self.source.keys_count() == 0 && sides[1].info.keys_count() == 0 {
            say("Neither side has keys");
            return Ok(());
        }
        let request = Request {
            selection: &Selection::default(),
            exclusions: &Exclusions::default(),
            listed_max: LISTED_MAX,
            shows_values: false,
        };
        let endpoints = sides.map(|it| it.endpoint.clone());
        let found = servers::compare(&endpoints, request, self.options.limits, self.interrupt);
        let found = found.map_err(|error| error.with_causes())?.difference;
        say(found.to_text().trim_end());
        found
            .is_none_but_changing()
            .ok_or_else(|| "the copy differs from the source; --abort discards it".to_owned())
    }

    fn unwatch(&mut self) -> Result<(), String> {
        let saved = self.saved_sentinels().cloned().unwrap_or_default();
        let primary = self.source.nodes[0].endpoint.clone();
        let watchers = self.source.watchers_mut();
        (watchers.ok_or("the source is no Sentinel")?).remove(
            saved,
            &primary,
            self.options,
            &mut self.group,
        )
    }

    fn rewatch(&mut self) -> Result<(), String> {
        // No check precedes this after an interruption. A node that is down must not keep the clients waiting.
        let mut members = self.group.members.iter_mut();
        if let Some(finding) = members.find_map(|it| of_priority(it).ok()?) {
            return Err(finding);
        }
        let saved = self.saved_sentinels().ok_or("no settings are saved")?;
        saved.restore(self.sentinel_login(), &self.source.nodes[0])?;
        // The settings come from a file only if Holdfast has none.
        let is_from_file = !note::has_sentinels(self.group.leader());
        self.group.note.sentinels = None;
        match &self.options.sentinel_file {
            Some(path) if is_from_file => note::remove_file(path),
            _ => self.group.write_note(),
        }
    }

    fn fail_over(&mut self) -> Result<(), String> {
        let (leader, primary) = (self.group.leader(), &mut self.source.nodes[0]);
        if is_writable(primary) {
            primary.ask(&["CONFIG", "SET", READ_ONLY_OPTION, "yes"])?;
        }
        // A login that is set may be needed for its own replicas. The check has tried it at Holdfast.
        if primary.options.text("masterauth").is_empty() {
            give_login(primary, leader)?;
        }
        self.options.fail_over(primary, leader, &[])
    }

    fn hand_back(&mut self) -> Result<(), String> {
        let (leader, others) = self.group.members.split_at_mut(1);
        give_login(&mut leader[0], &self.source.nodes[0])?;
        (self.options).fail_over(&mut leader[0], &self.source.nodes[0], others)
    }

    /// Takes Holdfast's login from a primary, whose own replicas would refuse it after a failover.
    fn forget_login(&mut self) -> Result<(), String> {
        let Some(node) = self.source.nodes.first_mut() else {
            return Ok(());
        };
        let set = Some(node.options.text("masterauth").as_bytes());
        let is_of = |peer: &Peer| peer.endpoint.address().password.as_deref() == set;
        match node.info.text("role") == "master" && is_of(self.group.leader()) && !is_of(node) {
            true => node.set_login(b"", b""),
            false => Ok(()),
        }
    }

    /// A file that the cut-over could not rewrite has never made it a replica.
    fn save_primary(&mut self) -> Result<(), String> {
        let node = &mut self.source.nodes[0];
        let is_saved_as_replica = self.group.note.has_secured(node);
        match node.ask(&["CONFIG", "REWRITE"]) {
            Err(error) if is_saved_as_replica && !self.options.ignores(&node.name()) => {
                return Err(error);
            }
            Err(error) => say(&format!(
                "note: {error}; check that it would restart as a primary"
            )),
            Ok(_) => {}
        }
        self.reopen_replicas();
        self.group.note.secured.clear();
        self.group.write_note()
    }
}

impl super::Options {
    fn fail_over(&self, from: &mut Peer, to: &Peer, others: &[Peer]) -> Result<(), String> {
        let (host, port) = from.address_of(to, others).ok_or(NOT_LISTED)?;
        let (host, port) = (host.to_owned(), port.to_string());
        let timeout = self.pause_max.as_millis().max(1).to_string();
        (from.ask(&["FAILOVER", "TO", &host, &port, "TIMEOUT", &timeout])).map(drop)
    }
}

/// Lets a future replica log in at its primary as this program does.
fn give_login(replica: &mut Peer, primary: &Peer) -> Result<(), String> {
    let address = primary.endpoint.address();
    match &address.password {
        Some(password) => replica.set_login(address.user.as_deref().unwrap_or_default(), password),
        None => Ok(()),
    }
}

/// Replicas are fenced too, since any of them may take over.
fn fence(nodes: &mut [Peer]) -> Result<(), String> {
    for node in nodes.iter_mut().filter(|it| !is_fenced(it)) {
        if node.options.number("min-replicas-max-lag") == 0 {
            let name = node.name();
            return Err(format!("{name} needs a min-replicas-max-lag above 0"));
        }
        let value = node.options.number(FENCE_OPTION) + FENCE_REPLICAS;
        node.ask(&["CONFIG", "SET", FENCE_OPTION, &value.to_string()])?;
    }
    Ok(())
}

/// A node that fails does not hold up the others.
fn release(nodes: &mut [Peer]) -> Result<(), String> {
    let results = nodes.iter_mut().filter(|it| is_fenced(it)).map(|node| {
        let value = node.options.number(FENCE_OPTION) - FENCE_REPLICAS;
        (node.ask(&["CONFIG", "SET", FENCE_OPTION, &value.to_string()])).map(drop)
    });
    Vec::from_iter(results).into_iter().collect()
}
