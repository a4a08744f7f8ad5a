//! The role that a node reports on `balancer-port`.

use crate::harness::{Client, cluster, eventually, free_ports, hand_over, steady_cluster};

fn has_role(client: &mut Client, role: &str) -> bool {
    client.ask("ROLE").starts_with(&format!("[{role} "))
        && client
            .ask("INFO replication")
            .contains(&format!("role:{role}\r"))
}

#[test]
fn a_follower_is_a_master_only_on_the_balancer_port() {
    let [host, successor, _third] = steady_cluster(&[]);
    let port = host.open_port("port");
    let mut direct = Client::connect_tcp(port);
    let mut balanced = Client::connect_tcp(host.open_port("balancer-port"));
    hand_over(&successor);
    assert_eq!(balanced.ask("INCR count"), "1");
    assert!(has_role(&mut balanced, "master"));
    assert!(has_role(&mut direct, "slave"));

    assert_eq!(
        direct.ask(&format!("CONFIG SET balancer-port {port}")),
        "OK"
    );
    assert!(has_role(&mut direct, "master"));
}

#[test]
fn a_node_that_refuses_writes_is_a_replica_on_the_balancer_port_too() {
    let hosts = cluster(&[]);
    let primary = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = primary.local_addr().expect("bound").port();
    let mut client = Client::connect_tcp(hosts[1].open_port("balancer-port"));
    assert_eq!(client.ask(&format!("REPLICAOF 127.0.0.1 {port}")), "OK");
    eventually("it is a replica", || has_role(&mut client, "slave"));
}

#[test]
fn a_number_can_pass_from_one_port_to_another() {
    let hosts = steady_cluster(&[]);
    let [one, other] = free_ports();
    let mut client = hosts[1].client();
    // With a replicated option, a follower first tries the ports.
    for extra in ["", "maxmemory 0"] {
        for (change, port, balancer) in [
            (format!("port {one} balancer-port {one}"), one, one),
            (format!("port {other}"), other, one),
            (format!("port {one} balancer-port {other}"), one, other),
            (format!("port {other}"), other, other),
        ] {
            assert_eq!(client.ask(&format!("CONFIG SET {change} {extra}")), "OK");
            assert!(has_role(&mut Client::connect_tcp(balancer), "master"));
            let role = if port == balancer { "master" } else { "slave" };
            assert!(has_role(&mut Client::connect_tcp(port), role), "{change}");
        }
    }
}
