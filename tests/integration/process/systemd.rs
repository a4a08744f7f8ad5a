//! What a node tells systemd, which a socket of the test stands in for.

use std::fs::{self, Permissions};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use crate::harness::Host;

/// The next message that contains `text`.
fn receive(socket: &UnixDatagram, text: &str) -> String {
    socket
        .set_read_timeout(Some(Duration::from_secs(120)))
        .expect("a socket");
    loop {
        let mut bytes = [0; 4096];
        let length = socket.recv(&mut bytes).expect(text);
        let message = String::from_utf8_lossy(&bytes[..length]).into_owned();
        if message.contains(text) {
            return message;
        }
    }
}

fn listen_beside(host: &Host) -> UnixDatagram {
    let socket = UnixDatagram::bind(host.path("notify")).expect("a socket");
    fs::set_permissions(host.path("notify"), Permissions::from_mode(0o666)).expect("changed");
    socket
}

#[test]
fn a_single_node_reports_loading_readiness_and_shutdown() {
    let name = format!("holdfast-test-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name).expect("a name");
    let socket = UnixDatagram::bind_addr(&address).expect("a socket");
    let mut host = Host::new(format!("export NOTIFY_SOCKET=@{name}").leak());
    host.spawn(&["--supervised", "auto"]);
    assert_eq!(
        receive(&socket, ""),
        "STATUS=Opening the log\nEXTEND_TIMEOUT_USEC=30000000\n"
    );
    assert_eq!(
        receive(&socket, "READY"),
        "READY=1\nSTATUS=Ready to accept commands\n"
    );
    assert_eq!(host.client().ask("SET a 1"), "OK");
    assert!(
        host.client()
            .ask("INFO server")
            .contains("process_supervised:systemd")
    );
    host.terminate();
    assert_eq!(receive(&socket, ""), "STOPPING=1\nSTATUS=Stopping\n");
    host.await_exit();
}

#[test]
fn the_first_node_of_a_cluster_finishes_its_start_alone() {
    let [mut first, mut second, mut third] = Host::members("export NOTIFY_SOCKET=$PWD/notify", &[]);
    let socket = listen_beside(&first);
    first.spawn(&["--supervised", "systemd"]);
    assert_eq!(
        receive(&socket, "READY"),
        "READY=1\nSTATUS=Waiting for a quorum\n"
    );
    second.spawn(&[]);
    third.spawn(&[]);
    receive(&socket, "STATUS=Ready to accept commands, as ");
}

#[test]
fn a_failed_start_reports_its_reason() {
    let mut host = Host::new("export NOTIFY_SOCKET=$PWD/notify");
    let socket = listen_beside(&host);
    host.put("data", "not a directory");
    host.spawn(&["--supervised", "systemd"]);
    assert!(receive(&socket, "Cannot start").starts_with("STATUS="));
}
