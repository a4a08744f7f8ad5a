//! Both ends of a connection in one process, over a real socket.

use rcgen::{CertificateParams, KeyPair};
use rustls::RootCertStore;
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::TcpListener;

use super::*;

/// A connected server and client, before the handshake.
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

/// Waits for the next plaintext. Returns an empty buffer at the end of input.
async fn read_some(end: &mut TlsStream) -> BytesMut {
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
async fn write_all(end: &mut TlsStream, mut bytes: &[u8]) {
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

/// Writes until both socket buffers are full. Returns how many bytes were reported as written.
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
async fn data_that_arrives_with_the_handshake_is_readable_without_a_readiness_event() {
    let (mut server, mut client) = ends().await;
    // The client's data arrives with the end of its handshake, which the server's write drives.
    tokio::join!(
        write_all(&mut server, b"welcome"),
        write_all(&mut client, b"hello")
    );
    assert_eq!(read_some(&mut client).await, b"welcome"[..]);
    assert_eq!(read_some(&mut server).await, b"hello"[..]);
    client.end();
    assert!(read_some(&mut server).await.is_empty());
    write_all(&mut server, b"farewell").await;
    assert_eq!(read_some(&mut client).await, b"farewell"[..]);
}

#[tokio::test]
async fn the_other_side_never_receives_bytes_that_were_not_reported_as_written() {
    let (mut server, mut client) = ends().await;
    tokio::join!(write_all(&mut server, b"x"), write_all(&mut client, b"x"));
    assert_eq!(read_some(&mut client).await, b"x"[..]);
    let written = fill(&mut server).await;
    assert!(server.in_flight_bytes > 0, "a record is under way");
    // The record is abandoned halfway: neither its rest nor a `close_notify` may follow.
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
            // The server's socket was closed with unread input.
            Err(_) => break,
        }
    }
    assert!(heard <= written, "{heard} bytes came of {written}");
}
