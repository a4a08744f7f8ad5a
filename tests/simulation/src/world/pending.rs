//! CONFIG SET without a quorum. Once the quorum is back, all nodes must have one value: the new one,
//! unless the option or the user has changed meanwhile, or the node has restarted.

use super::options::{STEP_MS_MAX, followers_of, ok};
use super::*;
use crate::clients::Reply;

/// The user who changes options.
const TUNER: &str = "tuner";
const OPTION: &str = "lfu-log-factor";
/// It is set in the same command, and nobody else changes it.
const COMPANION: &str = "lfu-decay-time";
/// With these, a submission is still uncommitted when the next arrives.
const SLOW_SYNC_MS: (u64, u64) = (150, 250);

/// What happens around a pending change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meanwhile {
    /// The other nodes are down.
    Nothing,
    /// The node's log ends with a change of the option that it does not know to be committed.
    EarlierChangeCommits,
    /// The node has restarted before the command, and has yet to replay its log.
    StartsWithoutQuorum,
    /// The node restarts.
    Restart,
    /// The other nodes change the option.
    OptionChanges,
    /// The other nodes give the user these rules.
    UserChanges(&'static str),
    /// Another node has a pending change of the option too.
    Rival,
}

impl World {
    pub(super) fn settings_without_quorum(&mut self) {
        let mut cases = [
            Meanwhile::Nothing,
            Meanwhile::EarlierChangeCommits,
            Meanwhile::StartsWithoutQuorum,
            Meanwhile::Restart,
            Meanwhile::OptionChanges,
            Meanwhile::UserChanges("off"),
            Meanwhile::UserChanges("resetpass >other"),
            Meanwhile::UserChanges("-config|set"),
            Meanwhile::Rival,
        ];
        self.chance.shuffle(&mut cases);
        for (meanwhile, value) in cases.into_iter().zip((100..).step_by(10)) {
            let node = self.chance.between(1, FOUNDERS_COUNT);
            self.note(format_args!("{meanwhile:?} at n{node}"));
            if self.is_well() {
                self.set_without_quorum(node, meanwhile, value);
            }
        }
    }

    fn set_without_quorum(&mut self, node: u64, meanwhile: Meanwhile, number: u64) {
        let [before, new, other] = [0, 1, 2].map(|it| (number + it).to_string());
        let both = |value| format!("CONFIG SET {OPTION} {value} {COMPANION} {value}");
        let others = followers_of(node);
        self.order(0, &format!("ACL SETUSER {TUNER} reset on >secret +@all"));
        self.wait_for("rest", STEP_MS_MAX, |world| world.are_together());
        self.order(0, &both(&before));
        if meanwhile != Meanwhile::EarlierChangeCommits {
            self.wait_for("rest", STEP_MS_MAX, |world| world.are_together());
        } else if self.leader_of(0) != Some(node) {
            let end = self.observer.oracle.last_index(0).map(|index| index + 1);
            self.wait_for("entry", STEP_MS_MAX, |world| {
                Some(world.machines[&node].synced().end) >= end
            });
        }
        self.lose_quorum(node, meanwhile);

        let login = format!("AUTH {TUNER} secret");
        let reply = self.run_at(node, &[&login, &both(&new)]);
        self.verify(reply == ok(), &format!("CONFIG SET succeeds: {reply:?}"));
        let pending = self.info(node, "config_pending");
        let set_other = format!("CONFIG SET {OPTION} {other}");
        match meanwhile {
            Meanwhile::Restart => self.restart_now(node),
            Meanwhile::OptionChanges => self.order(0, &set_other),
            Meanwhile::UserChanges(rules) => self.order(0, &format!("ACL SETUSER {TUNER} {rules}")),
            Meanwhile::Rival => drop(self.run_at(others[0], &[&set_other])),
            _ => {}
        }
        self.regain_quorum(meanwhile);

        let log = &self.observer.oracle.options;
        let counts = [&new, &other].map(|value| log.times_set(OPTION, value));
        let (wanted_counts, values, dropped) = match meanwhile {
            Meanwhile::Restart | Meanwhile::UserChanges(_) => {
                ([0, 0], [&before, &before], format!("{COMPANION},{OPTION}"))
            }
            Meanwhile::OptionChanges => ([0, 1], [&other, &new], OPTION.to_owned()),
            Meanwhile::Rival if counts[0] == 0 => ([0, 1], [&other, &new], OPTION.to_owned()),
            _ => ([1, 0], [&new, &new], String::new()),
        };
        let what = format!("{meanwhile:?}: the log has {wanted_counts:?} changes, not {counts:?}");
        self.verify(counts == wanted_counts, &what);
        self.expect_values(values);
        let reported = [pending, self.info(node, "config_dropped")];
        let wanted = [format!("{COMPANION},{OPTION}"), dropped];
        let what = format!("{meanwhile:?}: INFO reports {wanted:?}, not {reported:?}");
        self.verify(reported == wanted, &what);
    }

    fn lose_quorum(&mut self, node: u64, meanwhile: Meanwhile) {
        let others = followers_of(node);
        match meanwhile {
            Meanwhile::OptionChanges | Meanwhile::UserChanges(_) => self.isolate(node),
            Meanwhile::Rival => others.into_iter().for_each(|it| self.isolate(it)),
            _ => others
                .into_iter()
                .for_each(|it| self.stop(it, Parting::Process)),
        }
        if meanwhile == Meanwhile::StartsWithoutQuorum {
            self.restart_now(node);
        }
        self.wait_for("loss of the quorum", STEP_MS_MAX, |world| {
            let is_cut_off = |world: &mut Self, node| world.info(node, "raft_quorum") == "0";
            world.pass(100);
            is_cut_off(world, node)
                && (meanwhile != Meanwhile::Rival || is_cut_off(world, others[0]))
        });
    }

    fn restart_now(&mut self, node: u64) {
        self.stop(node, Parting::Process);
        self.restart(node);
    }

    /// Ends the faults, and waits until no change is pending.
    fn regain_quorum(&mut self, meanwhile: Meanwhile) {
        self.heal();
        for node in 1..=FOUNDERS_COUNT {
            if !self.machines[&node].is_up() {
                self.restart(node);
            }
        }
        if meanwhile == Meanwhile::Rival {
            self.set_sync_ms(SLOW_SYNC_MS);
        }
        for node in 1..=FOUNDERS_COUNT {
            self.await_service(node);
            self.wait_for("end of the pending change", STEP_MS_MAX, |world| {
                world.pass(50);
                world.info(node, "config_pending").is_empty()
            });
        }
        self.set_sync_ms((0, 4));
        self.wait_for("rest", STEP_MS_MAX, |world| world.are_together());
    }

    fn set_sync_ms(&mut self, sync_ms: (u64, u64)) {
        for machine in self.machines.values_mut() {
            machine.sync_ms = sync_ms;
        }
    }

    fn expect_values(&mut self, values: [&String; 2]) {
        for node in 1..=FOUNDERS_COUNT {
            for (name, value) in [OPTION, COMPANION].into_iter().zip(values) {
                let found = self.run_at(node, &[&format!("CONFIG GET {name}")]);
                let wanted = [name, value].map(|it| Reply::Value(Some(it.into())));
                let what = format!("node {node} has {name} {value}, not {found:?}");
                self.verify(found == Reply::Array(wanted.into()), &what);
            }
        }
    }
}
