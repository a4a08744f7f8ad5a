//! A cluster is created on purpose, and never in place of one that has lost its disks.

use std::fs;

use crate::harness::{Host, eventually};

const ADVICE: &str = "run RAFT INIT here";

/// Three started nodes without `--init`, which have found each other empty.
fn waiting_members(options: &[&str]) -> [Host; 3] {
    let mut hosts = Host::members("true", &[&["--logfile", "server.log"], options].concat());
    for host in &mut hosts {
        host.options.retain(|it| it != "--init");
        host.spawn(&[]);
    }
    hosts.iter().for_each(|host| host.await_log(ADVICE));
    hosts
}

#[test]
fn nodes_that_have_all_lost_their_disks_serve_nothing() {
    let mut hosts = waiting_members(&["--holdfast-leader-wait-ms", "100"]);
    hosts[1].client().ask("RAFT INIT");
    eventually("it serves", || hosts[2].client().ask("SET k v") == "OK");
    assert!(
        hosts[0]
            .client()
            .ask("RAFT INIT")
            .contains("this node is in cluster")
    );

    hosts.iter_mut().for_each(Host::kill);
    for host in &mut hosts {
        fs::remove_dir_all(host.path("data")).expect("removed");
        fs::remove_file(host.path("server.log")).expect("removed");
        host.spawn(&[]);
    }
    for host in &hosts {
        host.await_log(ADVICE);
        let reply = host.client().ask("GET k");
        assert!(
            reply.contains("CLUSTERDOWN") || reply.contains("LOADING"),
            "{reply}"
        );
    }
}

#[test]
fn commands_at_all_nodes_at_once_create_one_cluster() {
    let hosts = waiting_members(&[]);
    std::thread::scope(|scope| {
        for mut client in hosts.each_ref().map(Host::client) {
            scope.spawn(move || client.ask("RAFT INIT"));
        }
    });
    eventually("it serves", || hosts[0].client().ask("SET k v") == "OK");
    for host in &hosts {
        eventually("it has the key", || host.client().ask("GET k") == "v");
    }
}

#[test]
fn a_configured_user_can_log_in_to_create_the_cluster() {
    let secret = ["--cluster-secret", "between the nodes"];
    for (options, login) in [
        ("--requirepass one", "AUTH one"),
        (
            "--user default off --user admin on >two ~* +@all",
            "AUTH admin two",
        ),
    ] {
        let options = Vec::from_iter(options.split(' ').chain(secret));
        let hosts = waiting_members(&options);
        let mut client = hosts[2].client();
        assert!(client.ask("RAFT INIT").contains("NOAUTH"));
        assert_eq!(client.ask(login), "OK");
        client.ask("RAFT INIT");
        eventually("it serves", || {
            let mut client = hosts[0].client();
            client.ask(login) == "OK" && client.ask("SET k v") == "OK"
        });
    }
}

#[test]
fn the_variable_at_any_one_node_creates_the_cluster() {
    let mut hosts = waiting_members(&[]);
    hosts[2].prelude = "export HOLDFAST_INIT=maybe";
    assert!(
        hosts[2]
            .refusal(&[])
            .contains("HOLDFAST_INIT must be yes or no")
    );
    hosts[2].prelude = "export HOLDFAST_INIT=yes";
    hosts[2].spawn(&[]);
    eventually("it serves", || hosts[0].client().ask("SET k v") == "OK");
}
