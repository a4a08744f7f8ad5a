//! Connects the RESP client over TLS.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use holdfast_resp::RespClient;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::authority::Authority;
use crate::node::Node;

/// Whether the server answered a new client's PING.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Served,
    Refused,
}

/// One connection.
pub(crate) struct Client(pub(crate) RespClient<StreamOwned<ClientConnection, TcpStream>>);

impl Client {
    /// Connects to a node's TLS port. The client trusts `authority`, which has signed it if it has a name.
    pub(crate) fn connect(
        node: &Node,
        authority: &Authority,
        name: Option<&str>,
    ) -> io::Result<Self> {
        Self::connect_as(node.tls_port, authority, authority, name)
    }

    /// Like [`Self::connect`], for any port.
    pub(crate) fn connect_to(
        port: u16,
        authority: &Authority,
        name: Option<&str>,
    ) -> io::Result<Self> {
        Self::connect_as(port, authority, authority, name)
    }

    /// Whether a client that trusts one authority and was signed by another is answered.
    pub(crate) fn outcome(
        node: &Node,
        trusted: &Authority,
        signed_by: &Authority,
        name: Option<&str>,
    ) -> Outcome {
        match Self::connect_as(node.tls_port, trusted, signed_by, name) {
            Ok(_) => Outcome::Served,
            Err(_) => Outcome::Refused,
        }
    }

    fn connect_as(
        port: u16,
        trusted: &Authority,
        signed_by: &Authority,
        name: Option<&str>,
    ) -> io::Result<Self> {
        let mut authorities = RootCertStore::empty();
        let certificate = CertificateDer::from_pem_file(&trusted.file).expect("a certificate");
        authorities.add(certificate).expect("an authority");
        #[expect(deprecated, reason = "the server has this provider, too")]
        let provider = Arc::new(ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(authorities);
        let config = match name.map(|name| signed_by.sign(name)) {
            None => builder.with_no_client_auth(),
            Some(own) => {
                let certificate = CertificateDer::from_pem_file(own.certificate);
                let key = PrivateKeyDer::from_pem_file(own.key).expect("a key");
                let chain = vec![certificate.expect("a certificate")];
                builder.with_client_auth_cert(chain, key).expect("a pair")
            }
        };
        Self::connect_with(port, Arc::new(config))
    }

    /// Connects with any configuration, and checks that PING is answered.
    pub(crate) fn connect_with(port: u16, config: Arc<ClientConfig>) -> io::Result<Self> {
        let server = ServerName::try_from("node").expect("a name");
        let tls = ClientConnection::new(config, server).expect("a configuration");
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_read_timeout(Some(Duration::from_secs(30)))?;
        let mut client = Self(RespClient::new(StreamOwned::new(tls, socket)));
        // A rejected client certificate shows only at the first read.
        match client.0.call(&["PING"])?.as_slice() {
            b"+PONG\r\n" => Ok(client),
            other => Err(io::Error::other(
                String::from_utf8_lossy(other).into_owned(),
            )),
        }
    }

    /// Sends a command.
    pub(crate) fn say(&mut self, words: &[&str]) {
        self.0.send(words).expect("the server reads");
    }

    /// Sends a command and returns its encoded reply.
    pub(crate) fn ask(&mut self, words: &[&str]) -> Vec<u8> {
        self.0.call(words).expect("the server answers")
    }

    /// Pipelines a command `count` times, and checks that each reply starts with `answer`.
    pub(crate) fn pipeline(&mut self, count: usize, words: &[&str], answer: &[u8]) {
        for _ in 0..count {
            self.say(words);
        }
        for _ in 0..count {
            let found = self.0.receive().expect("the server answers");
            assert!(found.starts_with(answer), "{found:?}");
        }
    }

    /// Half-closes the connection with `close_notify`.
    pub(crate) fn end(&mut self) {
        let stream = self.0.stream.get_mut();
        stream.conn.send_close_notify();
        stream.flush().expect("the server reads");
    }
}
