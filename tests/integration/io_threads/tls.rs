//! TLS on I/O threads.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::NamedTempFile;

use super::{array, start, text};
use crate::harness::{eventually, expect, free_ports};

type TlsClient = StreamOwned<ClientConnection, TcpStream>;

/// A self-signed certificate and its key, in one file.
struct Identity {
    file: NamedTempFile,
    trusting: Arc<ClientConfig>,
}

impl Identity {
    fn new() -> Self {
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
        let certificate = params.self_signed(&key).expect("a certificate");
        let file = NamedTempFile::new().expect("a file");
        std::fs::write(&file, certificate.pem() + &key.serialize_pem()).expect("written");
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).expect("a root");
        #[expect(deprecated, reason = "the server has this provider, too")]
        let builder = ClientConfig::builder().with_root_certificates(roots);
        let trusting = Arc::new(builder.with_no_client_auth());
        Self { file, trusting }
    }

    fn path(&self) -> &str {
        self.file.path().to_str().expect("text")
    }

    fn connect(&self, port: u16) -> TlsClient {
        let socket = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        let timeout = Some(Duration::from_secs(60));
        socket.set_read_timeout(timeout).expect("a socket");
        let name = "localhost".try_into().expect("a name");
        let tls = ClientConnection::new(Arc::clone(&self.trusting), name).expect("a connection");
        StreamOwned::new(tls, socket)
    }
}

fn tell(client: &mut TlsClient, line: &str) {
    let sent = client.write_all(format!("{line}\r\n").as_bytes());
    sent.and_then(|()| client.flush()).expect("the node reads");
}

#[test]
fn tls_carries_large_values_survives_a_reload_and_ends_in_order() {
    let (old, new, [port]) = (Identity::new(), Identity::new(), free_ports());
    let options = format!(
        "--bind 127.0.0.1 --tls-port {port} --tls-auth-clients no --tls-cert-file {0} --tls-key-file {0}",
        old.path()
    );
    let node = start(&options.split(' ').collect::<Vec<_>>());
    let (mut admin, mut before) = (node.client(), old.connect(port));
    let value = text(3_000_000);
    tell(&mut before, &array(&["SET", "large", &value]));
    eventually("it is stored", || admin.ask("EXISTS large") == "1");
    let reload = format!("CONFIG SET tls-cert-file {0} tls-key-file {0}", new.path());
    expect(&mut admin, &[(&reload, "OK")]);
    for (mut client, earlier) in [(before, "+OK\r\n"), (new.connect(port), "")] {
        tell(&mut client, "GET large\r\nQUIT");
        let mut replies = String::new();
        let read = client.read_to_string(&mut replies);
        read.expect("the connection ends with close_notify");
        assert!(replies == format!("{earlier}$3000000\r\n{value}\r\n+OK\r\n"));
    }

    let mut waiter = new.connect(port);
    tell(&mut waiter, "BRPOP jobs 0");
    eventually("it waits", || admin.info("blocked_clients") == 1);
    waiter.conn.send_close_notify();
    waiter.flush().expect("the node reads");
    drop(waiter);
    eventually("it is missed", || admin.info("blocked_clients") == 0);
}
