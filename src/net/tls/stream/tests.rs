//! Both ends of a connection in one process, over a real socket.

use rcgen::{CertificateParams, KeyPair};
use rustls::RootCertStore;
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::TcpListener;

use super::*;

/// A server's end and a client's, between which nothing has been said.
async fn ends() -> (TlsStream, TlsStream) {
    let key = KeyPair::generate().expect("a key");
    let own = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    let own = own.self_signed(&key).expect("a certificate").der().clone();
    let mut trusted = RootCertStore::empty();
    trusted.add(own.clone()).expect("an authority");
    #[expect(deprecated, reason = "the server has this provider, too")]
    let provider = Arc::new(ring::default_provider());
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(
            vec![own],
            PrivateKeyDer::try_from(key.serialize_der()).expect("a key"),
        );
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(trusted)
        .with_no_client_auth();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let connecting = TcpStream::connect(address).await.expect("a connection");
    let (accepted, _) = listener.accept().await.expect("a connection");
    (
        TlsStream::accept(accepted, Arc::new(server.expect("a pair"))).expect("a server"),
        TlsStream::connect(connecting, Arc::new(client)).expect("a client"),
    )
}

/// Waits for what comes next; nothing at the end.
async fn hear(end: &mut TlsStream) -> BytesMut {
    let mut heard = BytesMut::new();
    loop {
        match end.read(&mut heard) {
            Ok(_) => return heard,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => panic!("the connection broke: {error}"),
        }
        poll_fn(|context| end.poll_readable(context))
            .await
            .expect("open");
    }
}

/// Writes all of it.
async fn say(end: &mut TlsStream, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match end.write(bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                poll_fn(|context| end.poll_writable(context))
                    .await
                    .expect("open");
            }
            Err(error) => panic!("the connection broke: {error}"),
        }
    }
}

/// Writes until the other end's socket and this one's are full. Returns how many bytes count as written.
async fn fill(end: &mut TlsStream) -> usize {
    let bytes = vec![7; 1 << 20];
    let mut written = 0;
    loop {
        match end.write(&bytes) {
            Ok(count) => written += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let writable = poll_fn(|context| end.poll_writable(context));
                let patience = std::time::Duration::from_millis(200);
                if tokio::time::timeout(patience, writable).await.is_err() {
                    return written;
                }
            }
            Err(error) => panic!("the connection broke: {error}"),
        }
    }
}

#[tokio::test]
async fn whoever_speaks_first_is_heard_although_the_socket_is_quiet_by_then() {
    let (mut server, mut client) = ends().await;
    // The client's words come with the end of its handshake, which the server's writing drives.
    tokio::join!(say(&mut server, b"welcome"), say(&mut client, b"hello"));
    assert_eq!(hear(&mut client).await, b"welcome"[..]);
    assert_eq!(hear(&mut server).await, b"hello"[..]);
    client.end();
    assert!(hear(&mut server).await.is_empty());
    say(&mut server, b"farewell").await;
    assert_eq!(hear(&mut client).await, b"farewell"[..]);
}

#[tokio::test]
async fn the_other_end_never_hears_what_does_not_count_as_written() {
    let (mut server, mut client) = ends().await;
    tokio::join!(say(&mut server, b"x"), say(&mut client, b"x"));
    assert_eq!(hear(&mut client).await, b"x"[..]);
    let written = fill(&mut server).await;
    assert!(server.in_flight_bytes > 0, "a record is under way");
    // It is given up half-way: neither its rest nor a good-bye may follow.
    server.end();
    drop(server);
    let mut heard = 0;
    let mut buffer = BytesMut::new();
    loop {
        buffer.clear();
        match client.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => heard += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                poll_fn(|context| client.poll_readable(context))
                    .await
                    .expect("open");
            }
            // The server's socket had something unread when it went.
            Err(_) => break,
        }
    }
    assert!(heard <= written, "{heard} bytes came of {written}");
}
