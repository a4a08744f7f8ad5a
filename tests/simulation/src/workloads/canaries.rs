//! The canary workload: adds unique members to a set at every address, whatever runs there.
//!
//! It needs no model of the log, so it still judges after a forced start or an accepted loss. In the end,
//! every running node must take a canary or answer with an error, and the set must have each one that
//! was acknowledged, unless the plan has given that up.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::hosts::{COPIES_FROM, group_of, is_copy};
use crate::machine::{Machine, Machines};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

pub(crate) const PREFIX: &str = "canaries";
const KEY: &str = "{a}canaries";
/// What the canaries begin with that are sent to copies.
const OF_COPY: &str = "copy";
/// The canary in the file that `import` loads.
const IMPORTED: &str = "imported";
/// The pause between two rounds at the end.
const REPEAT_MS: u64 = 20;

#[derive(Debug)]
struct Canary {
    name: String,
    node: u64,
    sent_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Canaries {
    pause_ms: Option<u64>,
    next_ms: u64,
    sent_count: u64,
    pending: Vec<(Canary, Console)>,
    /// With the time of the reply.
    acknowledged: Vec<(Canary, u64)>,
    /// The times whose writes the plan has given up.
    given_up: Vec<RangeInclusive<u64>>,
    /// Each node's last reply, once the run is ending.
    last_replies: Option<BTreeMap<u64, Reply>>,
    last_read: Option<Console>,
    is_checked: bool,
    chance: Chance,
}

impl Canaries {
    pub(super) const fn new(pause_ms: Option<u64>, chance: Chance) -> Self {
        Self {
            pause_ms,
            next_ms: 0,
            sent_count: 0,
            pending: Vec::new(),
            acknowledged: Vec::new(),
            given_up: Vec::new(),
            last_replies: None,
            last_read: None,
            is_checked: false,
            chance,
        }
    }

    /// Counts the imported canary as acknowledged.
    pub(crate) fn expect_import(&mut self, node: u64, now_ms: u64) {
        let name = IMPORTED.to_owned();
        self.acknowledged.push((
            Canary {
                name,
                node,
                sent_ms: 0,
            },
            now_ms,
        ));
    }

    /// Allows the loss of the writes that may have committed in this time.
    pub(crate) fn give_up(&mut self, times_ms: RangeInclusive<u64>) {
        self.given_up.push(times_ms);
    }

    fn add(&mut self, now_ms: u64, machine: &mut Machine) {
        self.sent_count += 1;
        let name = format!(
            "{}{}",
            if is_copy(machine.id) { OF_COPY } else { "" },
            self.sent_count
        );
        let console = Console::send(machine, &format!("SADD {KEY} {name}"), now_ms + PATIENCE_MS);
        self.pending.push((
            Canary {
                name,
                node: machine.id,
                sent_ms: now_ms,
            },
            console,
        ));
    }

    /// Asks each running node that has neither served, nor refused while it was not ready. Returns what one has said.
    fn ask_all(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        let mut open = None;
        for machine in machines
            .values_mut()
            .filter(|it| it.is_up() && scene.is_deployed(it.id))
        {
            let reply = self.last_replies.get_or_insert_default().get(&machine.id);
            let is_asked = self.pending.iter().any(|it| it.0.node == machine.id);
            let is_final = |reply: &Reply| match reply.code() {
                "" | "MOVED" => true,
                // No shard tells a removed one of its new addresses.
                "CLUSTERDOWN" if scene.oracle.ownership.is_retired(group_of(machine.id)) => true,
                _ => !reply.is_lost() && !machine.is_ready(),
            };
            if is_asked || !reply.is_some_and(is_final) {
                open = Some(format!(
                    "a node neither serves nor says why; n{} answers {reply:?}",
                    machine.id
                ));
                if !is_asked && scene.now_ms >= self.next_ms {
                    self.add(scene.now_ms, machine);
                }
            }
        }
        open
    }

    fn check(&self, members: &[Reply]) -> Result<(), Violation> {
        let members = Vec::from_iter(members.iter().map(Reply::to_string));
        for member in &members {
            check_effect(&[b"SADD", KEY.as_bytes(), member.as_bytes()])?;
        }
        let lost = self.acknowledged.iter().find(|(canary, ms)| {
            let is_given_up = self
                .given_up
                .iter()
                .any(|it| ms >= it.start() && canary.sent_ms <= *it.end());
            !is_given_up && !members.contains(&canary.name)
        });
        Rule::LostWrite.forbid(
            lost.map(|(canary, ms)| format!("{canary:?} was acknowledged at {ms}, and is gone")),
        )
    }
}

impl Workload for Canaries {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        let Some(pause_ms) = self.pause_ms.filter(|_| scene.now_ms >= self.next_ms) else {
            return;
        };
        self.next_ms = scene.now_ms + self.chance.below(pause_ms);
        let running = machines
            .values()
            .filter(|it| it.is_up() && scene.is_deployed(it.id % COPIES_FROM));
        let node = self.chance.one_of(&Vec::from_iter(running.map(|it| it.id)));
        if let Some(machine) = node.and_then(|it| machines.get_mut(&it)) {
            self.add(scene.now_ms, machine);
        }
    }

    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        if self.is_checked {
            return None;
        }
        let open = self
            .last_read
            .is_none()
            .then(|| self.ask_all(scene, machines));
        if scene.now_ms >= self.next_ms {
            self.next_ms = scene.now_ms + REPEAT_MS;
        }
        if open == Some(None) {
            let leader = scene
                .leader_of(KEY.as_bytes())
                .and_then(|it| machines.get_mut(&it));
            self.last_read = leader.map(|it| {
                Console::send(it, &format!("SMEMBERS {KEY}"), scene.now_ms + PATIENCE_MS)
            });
        }
        Some(
            open.flatten()
                .unwrap_or_else(|| "the canaries cannot be read".to_owned()),
        )
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        for (canary, mut console) in std::mem::take(&mut self.pending) {
            let Some(reply) = console.receive(scene.now_ms)? else {
                self.pending.push((canary, console));
                continue;
            };
            let node = canary.node;
            trace.add(
                scene.now_ms,
                format_args!("n{node} answers canary {}: {reply}", canary.name),
            );
            if let Some(replies) = &mut self.last_replies {
                replies.insert(node, reply.clone());
            }
            match reply {
                _ if is_copy(node) || reply.failure().is_some() => {}
                Reply::Number(1) => self.acknowledged.push((canary, scene.now_ms)),
                _ => return Err(format!("{reply} answers a new canary; at n{node}").into()),
            }
        }
        let Some(console) = &mut self.last_read else {
            return Ok(());
        };
        let reply = console.receive(scene.now_ms)?;
        self.last_read.take_if(|_| reply.is_some());
        if let Some(Reply::Array(members)) = reply {
            self.is_checked = true;
            self.check(&members)?;
        }
        Ok(())
    }

    fn results_count(&self) -> usize {
        self.acknowledged.len()
    }
}

/// Checks that an effect in the deployment's log was not sent to a copy.
pub(crate) fn check_effect(words: &[&[u8]]) -> Result<(), Violation> {
    match words {
        [b"SADD", key, name] if *key == KEY.as_bytes() && name.starts_with(OF_COPY.as_bytes()) => {
            Err(Rule::Copies.broken("the original has a write that was sent to a copy"))
        }
        _ => Ok(()),
    }
}
