//! What the tests share: servers, clusters, a client and assertions.

mod client;
mod clusters;
mod damage;
mod formation;
mod group;
mod host;
mod node;
mod pair;

use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

pub(crate) use client::{Client, expect, expect_silence, number_in};
pub(crate) use clusters::{
    await_blocked, await_service, cluster, hand_over, set_leader_wait, signal, steady_cluster,
};
pub(crate) use damage::{files_with, flip, host_with_shim, position_in};
pub(crate) use group::{Group, deployment};
pub(crate) use holdfast_resp::RespClient;
pub(crate) use host::{Host, names_in, write_megabytes};
pub(crate) use node::Node;
pub(crate) use pair::leader_and_follower;

/// The longest wait for a reply or a condition.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `condition` holds, and panics after a timeout.
pub(crate) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        let is_over = Instant::now() >= deadline;
        assert!(!is_over, "timed out waiting until: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Ports for servers. Each is left in `TIME_WAIT`, so that for a minute the kernel gives it to no other
/// test, even while its server is down. The server can bind it, because it sets `SO_REUSEADDR`.
pub(crate) fn free_ports<const COUNT: usize>() -> [u16; COUNT] {
    [(); COUNT].map(|()| {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let _client = TcpStream::connect(address).expect("it listens");
        drop(listener.accept().expect("a connection"));
        // A child that another test has just forked would keep it listening. Only Linux supports this.
        let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Read);
        address.port()
    })
}
