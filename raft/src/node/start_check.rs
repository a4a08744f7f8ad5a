//! The check with which a member starts: is another process this member, and has a member been
//! forced out of this cluster? Only answers to this node's own calls count, so that a copy cannot
//! stop its original. See "Copies and moves" in `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wal::durable;
use holdfast_wal::mutants::Regression;
use tokio::task::JoinHandle;

use crate::node::raft_thread::Parts;
use crate::storage::state_machine::OpenRaft;
use crate::transport::LocalNode;
use crate::transport::handshake::NodeInfo;
use crate::transport::peer_check::{RUNBOOK, doubles};
use crate::transport::standing::{self, COPY_FILE, FORCED_OUT_FILE};
use crate::types::error::fatal;
use crate::types::runtime::run_blocking;
use crate::{Node, Presence, RaftError};

/// The pause before a node asks again.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

type Members = BTreeMap<u64, Node>;

/// Starts the task that sets the node's standing, or stops it. An empty directory needs none.
pub(super) fn spawn(raft: &OpenRaft, parts: &Parts) -> Option<JoinHandle<()>> {
    let local = parts.local.clone().filter(|it| it.standing.is_checking())?;
    let (raft, leadership) = (raft.clone(), Arc::clone(&parts.leadership));
    Some(tokio::spawn(async move {
        if let Err(error) = check(&raft, &local).await {
            leadership.failed(error);
            drop(raft.shutdown().await);
        }
    }))
}

async fn check(raft: &OpenRaft, local: &LocalNode) -> Result<(), RaftError> {
    // First of all: once a forced node has elected itself, Raft forgets the addresses that it had.
    let (members, logged) = members(raft).await?;
    let check = local.check();
    if let Some(text) = read(local, COPY_FILE).await? {
        let originals = Vec::from_iter(text.lines().map(str::to_owned));
        check.process().set_copy_of(&originals);
        refuse_shared_address(local, &originals)?;
    }
    let answers = check
        .ask_all([check.listed(), logged.clone()].concat())
        .await;
    find_original(local, &logged, &answers).await?;
    if let Some(id) = forced_member(local, &members, &answers).await? {
        local.standing.bar(announce_force(local, id));
        return Ok(());
    }
    local.standing.clear();
    keep_asking(raft, local, &logged, answers).await
}

/// Asks each listed member until it has answered once. A node that has moved asks everywhere until
/// the log has its address, since its original may have been down, or have moved itself.
///
/// The node acts as a member by now, so a finding stops it. Its next start goes by the marker.
async fn keep_asking(
    raft: &OpenRaft,
    local: &LocalNode,
    logged: &[String],
    mut answers: Vec<(String, NodeInfo)>,
) -> Result<(), RaftError> {
    let (check, mut silent) = (local.check(), local.options.list.clone());
    loop {
        let (members, _) = members(raft).await?;
        silent.retain(|listed| {
            let has_answered = answers.iter().any(|(at, _)| *at == listed.peer_address);
            !has_answered && members.contains_key(&listed.id)
        });
        let mut addresses = Vec::from_iter(silent.iter().map(|it| it.peer_address.clone()));
        if !check.process().is_copy() && !is_at_logged_address(local, &members) {
            let reported = answers.iter().flat_map(|(_, it)| &it.members_at);
            addresses.extend(reported.map(|(_, address)| address.clone()));
            addresses.extend([check.listed(), logged.to_vec()].concat());
        }
        if addresses.is_empty() || members.len() < 2 {
            return Ok(());
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
        answers = check.ask_all(addresses).await;
        if !check.process().is_copy() && find_original(local, logged, &answers).await? {
            return Err(RaftError::Fatal(format!(
                "this node has found its original only after its start; start it again, and see {RUNBOOK}"
            )));
        }
        if let Some(id) = forced_member(local, &members, &answers).await? {
            return Err(RaftError::Fatal(announce_force(local, id)));
        }
    }
}

/// Marks the directory if the answers show that it is a copy, and returns whether they do.
async fn find_original(
    local: &LocalNode,
    logged: &[String],
    answers: &[(String, NodeInfo)],
) -> Result<bool, RaftError> {
    let own = local.check().presence();
    for (address, answer) in answers {
        if answer.presence().process == own.process {
            local.address_book.prove(&own.dir_id, address);
        }
    }
    let originals = originals(&own, logged, answers);
    if originals.is_empty() || Regression::CopyIgnoresOriginal.is_enabled() {
        return Ok(false);
    }
    let (peers, addresses) = (local.options.clone(), originals.clone());
    if let Err(error) = run_blocking(move || standing::mark_as_copy(&peers, &addresses)).await {
        tracing::error!(%error, "ALARM: cannot record that this directory is a copy");
    }
    refuse_shared_address(local, &originals)?;
    tracing::warn!(
        ?originals,
        "this data directory is a copy, and its original cluster is running; this node stays apart from it; see {RUNBOOK}"
    );
    Ok(true)
}

/// The addresses of the cluster that `own` is a copy of. Empty if the answers show no such cluster.
fn originals(own: &Presence, logged: &[String], answers: &[(String, NodeInfo)]) -> Vec<String> {
    let mut running = Vec::from_iter(answers.iter().map(|(_, it)| it.presence()));
    running.push(own.clone());
    let is_logged = |it: &Presence| logged.iter().any(|address| address == it.address());
    let is_listed = |it: &Presence| own.list.iter().any(|address| address == it.address());
    let is_original = |(copy, other): &(&Presence, &Presence)| match (copy == &own, is_logged(own))
    {
        (true, false) => true,
        // A name of this node's cluster may lead to an IP that a copy has taken.
        (true, true) => is_logged(other),
        (false, false) => is_listed(copy) && !is_listed(other),
        (false, true) => false,
    };
    let found = Vec::from_iter(doubles(&running).filter(is_original).map(|(_, it)| it));
    let mut addresses = Vec::new();
    for (_, answer) in answers {
        if found.contains(&&answer.presence()) {
            addresses.extend(answer.presence().list);
            addresses.extend(answer.members_at.iter().map(|(_, it)| it.clone()));
        }
    }
    addresses.retain(|it| !it.is_empty());
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// The original's nodes would accept a copy whose list names one of their addresses.
fn refuse_shared_address(local: &LocalNode, originals: &[String]) -> Result<(), RaftError> {
    let mut listed = local.check().listed().into_iter();
    let Some(shared) = listed.find(|it| originals.contains(it)) else {
        return Ok(());
    };
    Err(RaftError::Fatal(format!(
        "this data directory is a copy of one that has answered from another process, and `cluster` \
         names the peer address {shared} of that original's cluster; give the copy a list of its own; if it \
         is meant to take the original's place, stop the original for good and delete {}; see {RUNBOOK}",
        local.options.dir.join(COPY_FILE).display()
    )))
}

/// A member whose directory a forced start has taken out of this cluster, as this start or an
/// earlier one has found.
async fn forced_member(
    local: &LocalNode,
    members: &Members,
    answers: &[(String, NodeInfo)],
) -> Result<Option<u64>, RaftError> {
    let Some(cluster) = local.options.belonging.cluster() else {
        return Ok(None);
    };
    let text = read(local, FORCED_OUT_FILE).await?.unwrap_or_default();
    let marked = text.strip_prefix(&format!("{cluster} "));
    if let Some(id) = marked.and_then(|it| it.trim().parse().ok()) {
        return Ok(Some(id));
    }
    let known = [local.check().listed(), addresses_of(members)].concat();
    let has_left = |(id, node): &(&u64, &Node)| {
        let listed = local.listed(**id).map(|it| &it.peer_address);
        let mut there = answers.iter().filter(|(at, _)| Some(at) == listed);
        there.any(|(_, answer)| {
            let it = answer.presence();
            // A name may lead to an IP that a forced clone has taken.
            let is_member = it.dir_id == node.dir_id && it.lists_any(&known);
            is_member && it.was_forced && it.cluster != Some(cluster)
        })
    };
    let Some((&id, _)) = members.iter().find(has_left) else {
        return Ok(None);
    };
    let (path, text) = (
        local.options.dir.join(FORCED_OUT_FILE),
        format!("{cluster} {id}\n"),
    );
    if let Err(error) = run_blocking(move || durable::create(&path, text.as_bytes())).await {
        tracing::error!(%error, "ALARM: cannot record that node {id} was forced");
    }
    Ok(Some(id))
}

/// Raises the alarm, and returns its reason.
fn announce_force(local: &LocalNode, forced: u64) -> String {
    let reason = format!(
        "node {forced} was forced into a new cluster, so node {} waits for an operator",
        local.id
    );
    tracing::error!(
        "ALARM: {reason}; to join the new cluster, start this node with --rejoin, which sets its data aside; to keep \
         the old cluster instead, stop node {forced} and this node, delete {}, and start node {forced} only with --rejoin; see docs/runbooks/lost-quorum.md",
        local.options.dir.join(FORCED_OUT_FILE).display()
    );
    reason
}

fn is_at_logged_address(local: &LocalNode, members: &Members) -> bool {
    let own = members.get(&local.id);
    own.is_some_and(|it| it.dir_id == local.dir_id && local.is_proven(local.id, it))
}

fn addresses_of(members: &Members) -> Vec<String> {
    members.values().map(|it| it.address.clone()).collect()
}

/// The members, and their addresses together with those of the last committed membership.
async fn members(raft: &OpenRaft) -> Result<(Members, Vec<String>), RaftError> {
    let members = raft.with_raft_state(|state| {
        let stored = &state.membership_state;
        let [latest, committed] = [stored.effective(), stored.committed()].map(|it| {
            let nodes = it.membership().nodes();
            Members::from_iter(nodes.map(|(id, node)| (*id, node.clone())))
        });
        let addresses = [addresses_of(&latest), addresses_of(&committed)].concat();
        (latest, addresses)
    });
    members.await.map_err(fatal)
}

async fn read(local: &LocalNode, name: &str) -> Result<Option<String>, RaftError> {
    let path = local.options.dir.join(name);
    match run_blocking(move || fs::read(path)).await {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(RaftError::Directory(Arc::new(error))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process on directory `dir`, with these addresses in its list.
    fn process(dir: u8, name: &str, list: &str) -> Presence {
        Presence {
            dir_id: [dir; 16],
            cluster: None,
            is_copy: false,
            was_forced: false,
            process: name.to_owned(),
            list: list.split(' ').map(str::to_owned).collect(),
        }
    }

    #[test]
    fn only_a_double_that_the_log_leads_to_is_an_original() {
        let logged = ["a1".to_owned(), "a2".to_owned()];
        let [a1, a2] = [process(1, "a1", "a1 a2"), process(2, "a2", "a2 a1")];
        let [c1, c2] = [process(1, "c1", "c1 c2"), process(2, "c2", "c2 c1")];
        let (same_list, moved) = (process(1, "x", "a1 a2"), process(1, "b1", "b1 a2"));
        for (own, running, is_copy) in [
            (&a1, vec![&a1, &a2], false),
            (&a1, vec![&c1, &a2, &c2], false),
            (&moved, vec![&moved, &a2], false),
            (&moved, vec![&moved, &a1, &a2], true),
            (&same_list, vec![&a1], true),
            (&c1, vec![&c1, &c2], false),
            (&c1, vec![&c1, &a2], false),
            (&c1, vec![&a1], true),
            (&c1, vec![&c2, &a2], true),
        ] {
            let answer = |it: &&Presence| NodeInfo {
                presence: Some((*it).clone()),
                ..NodeInfo::default()
            };
            let answers = Vec::from_iter(running.iter().map(|it| (String::new(), answer(it))));
            let expected = if is_copy { &logged[..] } else { &[] };
            assert_eq!(
                originals(own, &logged, &answers),
                expected,
                "{own:?} {running:?}"
            );
        }
    }
}
