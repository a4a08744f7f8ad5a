//! Forms a cluster with RAFT INIT, ADD and PROMOTE. `--init` would first wait for two election timeouts.

use super::{Host, eventually};

/// Starts the members of a new cluster, which are in the order of their ids, and waits until all vote.
///
/// Only the first process of node 1 has a node list of itself alone, so that it leads without an election.
pub(super) fn form(hosts: &mut [Host]) {
    let (founder, others) = hosts.split_first_mut().expect("a member");
    let at = founder.options.iter().position(|word| word == "--cluster");
    let at = at.expect("a member") + 1;
    let list = founder.options[at].clone();
    let mut members = list.split(' ');
    founder.options[at] = members.next().expect("a member").to_owned();
    founder.spawn(&[]);
    founder.options[at].clone_from(&list);
    for host in others {
        host.spawn(&[]);
    }

    let mut voters = "1".to_owned();
    change_until(founder, &["RAFT INIT"], &voters);
    for member in members {
        let (id, address) = member.split_once('=').expect("a member");
        let add = format!("RAFT ADD {id} {address}");
        voters = format!("{voters},{id}");
        change_until(founder, &[&add, &format!("RAFT PROMOTE {id}")], &voters);
    }
    for host in hosts {
        change_until(host, &[], &voters);
    }
}

/// Repeats `lines` until the node has these voters. An election may interrupt a change, so replies do not count.
fn change_until(host: &Host, lines: &[&str], voters: &str) {
    let field = format!("raft_voters:{voters}\r");
    eventually(&field, || {
        let mut client = host.client();
        for line in lines {
            client.ask(line);
        }
        client.ask("INFO raft").contains(&field)
    });
}
