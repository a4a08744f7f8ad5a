//! The end of a run: all faults stop, and the cluster must converge.

use holdfast_engine::hashing::hash_slot;

use super::*;

impl World {
    pub(super) fn calm_down(&mut self) {
        self.heal();
        for machine in self.machines.values_mut() {
            machine.paused_until_ms = machine.paused_until_ms.min(self.now_ms);
            machine.sync_ms = (0, 4);
        }
        self.set_pace((10, 100));
        self.note(format_args!("calm"));
        let deadline_ms = self.now_ms + CALM_MS;
        // The number of the first operation of the last reads.
        let mut last_reads = None;
        while self.is_well() {
            if self.now_ms > deadline_ms {
                let what = self.what_is_apart();
                self.observer
                    .oracle
                    .violated(format!("after {CALM_MS} ms without faults {what}"));
                return;
            }
            let expired = std::mem::take(&mut self.active);
            let (over, active) = expired
                .into_iter()
                .partition(|fault| fault.until_ms <= self.now_ms);
            self.active = active;
            self.end_faults(&over);
            self.complete_members();
            self.send(|client| !client.rests());
            if last_reads.is_none() && (!self.is_sharded() || self.settle_shards()) {
                last_reads = self.begin_last_reads();
            }
            self.tick();
            if let Some(first) = last_reads
                && self.clients.iter().all(Client::rests)
                && self.are_together()
            {
                let has_failed =
                    |it: &Operation| matches!(it.answer, Answer::Refused(_) | Answer::Unknown);
                if !self.operations[first..].iter().any(has_failed) {
                    return;
                }
                last_reads = None;
            }
        }
    }

    /// Once all clients are idle, writes to both ends of every slot range, then reads every key at
    /// its leader. Returns the number of the first operation.
    fn begin_last_reads(&mut self) -> Option<usize> {
        let leaders = self.groups().map(|group| self.leader_of(group));
        let leaders: Vec<u64> = leaders.collect::<Option<_>>()?;
        if !self.clients.iter().all(Client::rests) || !self.bank.is_idle() {
            return None;
        }
        let oracle = &self.observer.oracle;
        let written = match self.is_sharded() {
            true => keys_in(oracle.ownership.boundaries()),
            false => vec![b"last".to_vec()],
        };
        let mut requests = vec![Vec::new(); leaders.len()];
        for key in written {
            let owner = oracle.ownership.owner_of(hash_slot(&key))?;
            let value = [&key, format!(".{}", self.now_ms).as_bytes()].concat();
            let keys = vec![key];
            requests[owner].push(Request::Plain(Act::Write { keys, value }));
        }
        for key in oracle.keys() {
            let owner = oracle.ownership.owner_of(hash_slot(key))?;
            let keys = vec![key.to_vec()];
            requests[owner].push(Request::Plain(Act::Read { keys }));
        }
        let first = self.operations.len();
        for (group, requests) in requests.into_iter().enumerate() {
            self.tell(group, leaders[group], requests);
        }
        Some(first)
    }

    pub(super) fn members_here(&self) -> impl Iterator<Item = &Machine> {
        let is_member = |it: &&Machine| self.observer.dir_id_of(it.id) == Some(it.dir_id());
        self.machines.values().filter(is_member)
    }

    /// Whether every member has applied all committed entries.
    pub(super) fn are_together(&self) -> bool {
        self.members_here().all(|machine| {
            let last = self.observer.oracle.last_index(group_of(machine.id));
            last.is_some()
                && machine.applied_index() == last
                && self.observer.rested.get(&machine.id).copied() == last
        })
    }

    fn what_is_apart(&self) -> String {
        let place = |machine: &Machine| {
            let (id, applied, leads) = (machine.id, machine.applied_index(), machine.leads());
            format!("n{id} is at {applied:?}, leads: {leads}")
        };
        let group = |group| {
            let places: Vec<String> = self.machines_of(group).map(place).collect();
            format!(
                "entries up to {:?} are committed, and {}; members {:?}",
                self.observer.oracle.last_index(group),
                places.join(", "),
                self.observer.members(group).voters
            )
        };
        let mut parts: Vec<String> = self.groups().map(group).collect();
        parts.extend(self.is_sharded().then(|| self.what_is_unsettled()));
        parts.join("; ")
    }
}

/// A key in each of these slots.
fn keys_in(mut slots: BTreeSet<u16>) -> Vec<Vec<u8>> {
    let count = slots.len();
    let keys = (0_u64..).map(|number| format!("last{number}").into_bytes());
    keys.filter(|key| slots.remove(&hash_slot(key)))
        .take(count)
        .collect()
}
