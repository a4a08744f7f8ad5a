//! Every move of the founders, in any order or together, and with the old or the new address of each
//! other mover in each list.

use std::collections::BTreeMap;

use super::model::{FOUNDED, Process, State, handshake, members, network, process, products};

/// For each step, the new lists of the members that move in it.
type Plan = Vec<Vec<String>>;

#[test]
fn every_move_that_the_manual_allows_works() {
    let mut moves_count = 0;
    // The fourth member was added later, and is in no other list.
    for log in [FOUNDED, "A1 A2 A3 A4"] {
        for plan in plans().iter().filter(|it| is_allowed(it, log)) {
            moves_count += usize::from(run(plan, log));
        }
    }
    println!("{moves_count} moves");
    assert!(moves_count > 600, "only {moves_count} moves have ended");
}

fn plans() -> Vec<Plan> {
    let mut plans = Vec::new();
    for turns in products(&[0, 1, 2, 3], 3) {
        let last = turns.iter().copied().max().unwrap_or(0);
        if last == 0 || (1..=last).any(|turn| !turns.contains(&turn)) {
            continue;
        }
        let movers = Vec::from_iter((1..=3).filter(|id| turns[id - 1] > 0));
        for places in products(&['A', 'B'], movers.len() * (movers.len() - 1)) {
            let (mut places, mut plan) = (places.into_iter(), vec![Vec::new(); last]);
            for &mover in &movers {
                let others = (1..=3).filter(|id| *id != mover).map(|id| {
                    let place = movers.contains(&id).then(|| places.next()).flatten();
                    format!(" {}{id}", place.unwrap_or('A'))
                });
                plan[turns[mover - 1] - 1].push(format!("B{mover}{}", String::from_iter(others)));
            }
            plans.push(plan);
        }
    }
    plans
}

/// All nodes move at once, or each changes only its own entry, or each new list has a member that stays.
fn is_allowed(plan: &Plan, log: &str) -> bool {
    let mut now = Vec::from_iter(log.split(' '));
    if plan[0].len() == now.len() || plan.concat().iter().all(|it| !it[1..].contains('B')) {
        return true;
    }
    plan.iter().all(|step| {
        now.retain(|at| step.iter().all(|list| list[1..2] != at[1..2]));
        let has_one_that_stays = step
            .iter()
            .all(|list| now.iter().any(|at| list.contains(at)));
        now.extend(step.iter().map(|list| &list[..2]));
        has_one_that_stays
    })
}

/// Fails if the guards stop a node, or keep a move from ending. Returns whether the nodes have found each other.
fn run(plan: &Plan, log: &str) -> bool {
    let lists = ["A1 A2 A3", "A2 A1 A3", "A3 A1 A2", "A4 A1 A2 A3"];
    let lists = lists.into_iter().filter(|it| log.contains(&it[..2]));
    let mut nodes = BTreeMap::from_iter(lists.map(|it| (&it[1..2], process(it, log))));
    let mut log = log.to_owned();
    for step in plan {
        nodes.extend(step.iter().map(|it| (&it[1..2], process(it, &log))));
        let running = network(nodes.values());
        for list in step {
            let node = nodes.get_mut(&list[1..2]).expect("a member");
            node.start_in(&running);
            assert_eq!((node.state, node.presence.is_copy), (State::Serving, false));
        }
        let mut all = Vec::from_iter(nodes.values_mut());
        if !meet(&mut all, |one, other| {
            handshake(one, other, &running).is_ok()
        }) {
            let unguarded = |one: &mut Process, other: &mut Process| {
                one.heard.insert(other.address().to_owned());
                other.heard.insert(one.address().to_owned());
                true
            };
            assert!(!meet(&mut all, unguarded), "stuck: {plan:?} {log}");
            return false;
        }
        log = Vec::from_iter(nodes.values().map(Process::address)).join(" ");
        (nodes.values_mut()).for_each(|it| it.commit(members(&log)));
    }
    true
}

/// Each node calls every address that it has, and passes on those that it has reached. Returns whether all have met.
fn meet(
    nodes: &mut [&mut Process],
    mut call: impl FnMut(&mut Process, &mut Process) -> bool,
) -> bool {
    let indexes = Vec::from_iter(0..nodes.len());
    let mut apart = products(&indexes, 2);
    apart.retain(|it| it[0] != it[1]);
    let mut reached = vec![Vec::new(); nodes.len()];
    for _ in 0..nodes.len() {
        apart.retain(|pair| {
            let (from, to) = (pair[0], pair[1]);
            let [one, other] = nodes.get_disjoint_mut([from, to]).expect("two nodes");
            let address = other.address().to_owned();
            let has_address =
                one.presence.list.contains(&address) || one.known().contains(&address);
            if !has_address || !call(one, other) {
                return true;
            }
            reached[from].push(address);
            one.heard.extend(reached[to].clone());
            other.heard.extend(reached[from].clone());
            false
        });
        if apart.is_empty() {
            return true;
        }
        // A node that is still lost calls the others again, and hears where they have reached whom.
        for pair in products(&indexes, 2)
            .iter()
            .filter(|it| !apart.contains(it))
        {
            nodes[pair[0]].heard.extend(reached[pair[1]].clone());
        }
    }
    false
}
