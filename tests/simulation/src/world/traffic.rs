//! Creates the clients, and drives their requests and replies.

use super::*;

/// The clients of a run: some that move, and one of each other habit at each founder.
pub(super) fn clients(are_hasty: bool, chance: &mut Chance) -> Vec<Client> {
    let slow = if are_hasty {
        40
    } else {
        chance.between(100, 900)
    };
    let pause_ms = (slow / 10, slow);
    let roaming =
        (0..chance.between(4, 8)).map(|number| (Habit::Roams, number % FOUNDERS_COUNT + 1));
    let others = [
        Habit::Watches,
        Habit::ReadsHere,
        Habit::Consumes,
        Habit::Retries,
    ];
    let at_each = |habit| (1..=FOUNDERS_COUNT).map(move |node| (habit, node));
    roaming
        .chain(others.into_iter().flat_map(at_each))
        .enumerate()
        .map(|(number, (habit, node))| Client::new(number, habit, node, pause_ms, chance.fork()))
        .collect()
}

/// The nodes that are up, in the groups that clients may use.
fn usable_nodes(machines: &BTreeMap<u64, Machine>, observer: &Observer) -> Vec<u64> {
    // A group that has not joined would take any write, and then could not join.
    let ownership = &observer.oracle.ownership;
    let has_joined = |id: &u64| group_of(*id) == 0 || ownership.shard_of(group_of(*id)).is_some();
    let up = machines.values().filter(|machine| machine.is_up());
    up.map(|machine| machine.id).filter(has_joined).collect()
}

impl World {
    /// Sends the due requests of the chosen clients and the bank.
    pub(super) fn send(&mut self, is_chosen: impl Fn(&Client) -> bool) {
        if self.bank.is_due(self.now_ms) {
            let mut nodes = usable_nodes(&self.machines, &self.observer);
            nodes.retain(|id| self.observer.dir_id_of(*id).is_some());
            self.bank.send(self.now_ms, &nodes, &mut self.machines);
        }
        for client in &mut self.clients {
            if !client.is_due(self.now_ms) || !is_chosen(client) {
                continue;
            }
            // Now and then a client tries a node that is not a member.
            let is_lost = self.chance.percent(10) && self.run.staged.is_none();
            let mut nodes = usable_nodes(&self.machines, &self.observer);
            nodes.retain(|id| is_lost || self.observer.dir_id_of(*id).is_some());
            client.consider(&nodes);
            if let Some(machine) = self.machines.get_mut(&client.node()) {
                client.send(self.now_ms, machine, &mut self.operations);
            }
        }
    }

    /// Sends the due command of the session workload. A session begins every `period_ms`.
    pub(super) fn use_sessions(&mut self, period_ms: u64) {
        let nodes = self.observer.member_hosts(0);
        self.sessions
            .send(self.moment(), period_ms, &nodes, &mut self.machines);
    }

    fn moment(&self) -> Moment {
        Moment {
            ms: self.now_ms,
            leaders_count: self.observer.leaders.len(),
        }
    }

    /// All clients send with these pauses from now on.
    pub(super) fn set_pace(&mut self, pause_ms: (u64, u64)) {
        for client in &mut self.clients {
            client.set_pace(pause_ms);
        }
    }

    /// Connects a client to a node and sends these requests.
    pub(super) fn tell(&mut self, client: usize, node: u64, requests: Vec<Request>) {
        self.clients[client].go_to(node);
        self.ask(client, requests);
    }

    /// Sends these requests over a client's current connection.
    pub(super) fn ask(&mut self, client: usize, requests: Vec<Request>) {
        let client = &mut self.clients[client];
        if let Some(machine) = self.machines.get_mut(&client.node()) {
            client.ask(self.now_ms, requests, machine, &mut self.operations);
        }
    }

    pub(super) fn receive(&mut self) {
        self.read_connections();
        if let Err(what) = self.sessions.receive(self.moment()) {
            self.observer.oracle.violated(what);
        }
        let history = &self.observer.oracle.user_history;
        if let Err(what) = self.logins.receive(self.now_ms, history, &self.machines) {
            self.observer.oracle.violated(what);
        }
        if let Err(what) = self.clocks.locks.receive(self.clocks.moment(self.now_ms)) {
            self.observer.oracle.violated(what);
        }
        if let Err(what) = self.bank.receive(self.now_ms, &mut self.observer.trace) {
            self.observer.oracle.violated(what);
        }
        for client in self.clients.iter_mut().filter(|client| !client.rests()) {
            let node = client.node();
            let answered = client.receive(self.now_ms, &mut self.operations);
            let answered = answered.unwrap_or_else(|what| {
                let what = format!("a client of node {node}: {what}");
                self.observer.oracle.violated(what);
                Vec::new()
            });
            for operation in answered.into_iter().map(|number| &self.operations[number]) {
                let line = format_args!("n{node} answers {operation:?}");
                self.observer.trace.add(self.now_ms, line);
                let is_followers_read = client.habit() == Habit::ReadsHere
                    && matches!(operation.answer, Answer::Values(_))
                    && !self.machines.get(&node).is_some_and(Machine::leads);
                self.followers_reads_count += u64::from(is_followers_read);
            }
        }
    }

    /// Disconnects the clients of a crashed node at once.
    pub(super) fn disconnect_clients(&mut self, node: u64) {
        self.connections.disconnect(node);
        let clients = self.clients.iter_mut();
        for client in clients.filter(|client| client.node() == node) {
            client.hang_up();
        }
    }
}
