//! What the server log, RAFT STATUS and INFO say about a degraded cluster.

use crate::harness::{Host, eventually, names_in};

const WITH_LOG: [&str; 2] = ["--logfile", "server.log"];

/// What `host` shows as the state of member `id`.
fn state_of(host: &Host, id: usize) -> String {
    let status = host.client().ask("RAFT STATUS");
    let member = status
        .split_once(&format!("[id {id} "))
        .unwrap_or_default()
        .1;
    let state = member.split_once(" state ").unwrap_or_default().1;
    state.split(' ').next().unwrap_or_default().to_owned()
}

#[test]
fn dead_nodes_and_a_lost_quorum_are_reported_and_so_is_their_return() {
    let [survivor, mut second, mut third] = Host::cluster("true", &WITH_LOG);
    for host in [&survivor, &second, &third] {
        host.await_log("ready to accept commands");
    }
    let id = third.client().info("raft_node_id");
    third.kill();
    for host in [&survivor, &second] {
        host.await_log(&format!("node {id} is unreachable at 127.0.0.1:"));
        eventually("it is shown as down", || state_of(host, id) == "down");
    }
    second.kill();
    survivor.await_log("no quorum: this node reaches ");
    eventually("INFO names no leader", || {
        let info = survivor.client().ask("INFO raft");
        info.contains("raft_leader:-1\r\nraft_quorum:0\r\n") && !info.contains("raft_role:leader")
    });
    second.spawn(&[]);
    third.spawn(&[]);
    survivor.await_log("the quorum is back");
    survivor.await_log(&format!("node {id} is reachable again"));
    eventually("it is shown as up", || state_of(&survivor, id) == "up");
}

#[test]
fn a_single_node_that_becomes_a_cluster_is_told_each_next_step() {
    let [mut first, mut second, _third] = Host::members("true", &WITH_LOG);
    let mut single = Host::new("true");
    std::mem::swap(&mut first.options, &mut single.options);
    let mut client = first.start(&[]);
    assert_eq!(client.ask("SET a 1"), "OK");
    assert_eq!(client.ask("SAVE"), "OK");
    std::mem::swap(&mut first.options, &mut single.options);
    let mut client = first.start(&[]);
    first.await_log("lists 3 nodes, but this node is the only voter");
    eventually("its own first snapshot has ended", || {
        client.info("rdb_bgsave_in_progress") == 0
    });
    assert_eq!(client.ask("SET a 2"), "OK");
    assert_eq!(client.ask("SAVE"), "OK");
    let names = names_in(&first.path("data"));
    assert!(!names.iter().any(|name| name.contains("kept")), "{names:?}");

    second.spawn(&[]);
    let mut words = first.options.iter().flat_map(|it| it.split(' '));
    let address = words.find_map(|it| it.strip_prefix("2=")).expect("listed");
    eventually("the node is added", || {
        client.ask(&format!("RAFT ADD 2 {address}"));
        client.ask("INFO raft").contains("raft_learners:2")
    });
    first.await_log("the membership has changed: voters 1, learners 2");
    first.await_log("learner 2 has caught up; RAFT PROMOTE 2");
    second.await_log("ready to accept commands, as a follower of node 1");
}

#[test]
fn a_node_that_restarts_alone_does_not_claim_to_be_ready() {
    let mut hosts = Host::cluster("true", &WITH_LOG);
    for host in &hosts {
        host.await_log("ready to accept commands");
    }
    hosts.iter_mut().for_each(Host::kill);
    let [_, follower, _] = &mut hosts;
    follower.put("server.log", "");
    follower.spawn(&[]);
    follower.await_log("no quorum: ");
    assert!(!follower.log().contains("ready to"), "{}", follower.log());
}
