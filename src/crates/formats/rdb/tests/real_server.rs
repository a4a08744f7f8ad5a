//! Tests against a real redis-server: it loads our files and exchanges DUMP payloads with us.
//!
//! Run only with `--ignored`. Fails without `redis-server` and `redis-check-rdb` 7.0 or newer.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_resp::{RespClient, Token};

use super::model::{Builder, Keyspace, Packing, Value, dump, read_file, write_file};
use super::samples::drop_what_version_10_lacks;
use crate::rdb::{Compression, restore};
use crate::samples::{self, bundled_or_external};

/// A port that nobody listens on.
fn free_port() -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
    listener.local_addr().expect("it listens").port()
}

struct Server {
    process: Child,
    client: RespClient<TcpStream>,
}

impl Server {
    /// A server that has loaded `dump.rdb` in `folder`.
    fn start(folder: &Path) -> Self {
        let port = free_port();
        let port_text = port.to_string();
        let mut process = Command::new("redis-server")
            .args(["--port", &port_text, "--bind", "127.0.0.1", "--save", ""])
            .args([
                "--sanitize-dump-payload",
                "yes",
                "--enable-debug-command",
                "yes",
            ])
            .arg("--dir")
            .arg(folder)
            .stdout(Stdio::null())
            .spawn()
            .expect("redis-server is installed");
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) {
                let client = RespClient::new(stream);
                let mut server = Self { process, client };
                if server.command(&[b"PING"]) == b"+PONG" {
                    return server;
                }
                process = {
                    let Self { process, .. } = server;
                    process
                };
            }
            if let Some(status) = process.try_wait().expect("a child of ours") {
                panic!("redis-server did not load the file: {status}");
            }
            assert!(Instant::now() < deadline, "redis-server does not answer");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// The reply to a command: a status, error or number as its line, a bulk as its bytes.
    fn command(&mut self, arguments: &[&[u8]]) -> Vec<u8> {
        let reply = self.client.call(arguments).expect("a server");
        match Token::take(&mut &reply[..]) {
            Ok(Token::Bulk(bytes)) => bytes.to_vec(),
            _ => reply.trim_ascii_end().to_vec(),
        }
    }

    fn stop(mut self) {
        self.process.kill().expect("a child of ours");
        self.process.wait().expect("a child of ours");
    }
}

fn redis_7_sample() -> &'static str {
    bundled_or_external("gen/redis-7.0-all.rdb", "gen/redis-7.0.15-all.rdb")
}

/// What Redis 7.0 can load of a sample: no module values, and no empty list elements, which it
/// refuses as plain nodes. Servers write such nodes only for large elements.
fn sample(name: &str) -> Keyspace {
    let bytes = std::fs::read(samples::path(name)).expect("a sample");
    let mut keyspace = read_file(&bytes, true).expect("a good sample");
    for keys in keyspace.databases.values_mut() {
        keys.retain(|_, entry| !matches!(entry.value, Value::Module(..)));
        for entry in keys.values_mut() {
            if let Value::List(list) = &mut entry.value {
                list.retain(|element| !element.is_empty());
            }
        }
    }
    keyspace
}

#[test]
#[ignore = "needs redis-server; CI runs it"]
fn redis_loads_what_the_writer_makes() {
    let folder = tempfile::tempdir().expect("a folder");
    for name in [
        redis_7_sample(),
        bundled_or_external("gen/redis-8.6-all.rdb", "gen/redis-8.6.3-all.rdb"),
    ] {
        let mut keyspace = sample(name);
        for packing in [Packing::Packed, Packing::Plain] {
            let file = folder.path().join("dump.rdb");
            let written = write_file(&keyspace, packing, Compression::Lzf);
            std::fs::write(&file, &written).expect("a file");
            let check = Command::new("redis-check-rdb").arg(&file).output();
            let check = check.expect("redis-check-rdb is installed");
            let report = String::from_utf8_lossy(&check.stdout).into_owned();
            assert!(check.status.success(), "{name} {packing:?}: {report}");
            assert!(report.contains("Checksum OK"), "{report}");

            let mut server = Server::start(folder.path());
            // The server must save the same data that we wrote.
            assert_eq!(server.command(&[b"SAVE"]), b"+OK");
            server.stop();
            let saved = std::fs::read(&file).expect("a file");
            let mut saved = read_file(&saved, true).expect("a server's file");
            drop_what_version_10_lacks(&mut saved);
            drop_what_version_10_lacks(&mut keyspace);
            assert_eq!(saved.databases, keyspace.databases, "{name} {packing:?}");
            let sorted = |keyspace: &Keyspace| {
                let mut functions = keyspace.functions.clone();
                functions.sort();
                functions
            };
            assert_eq!(sorted(&saved), sorted(&keyspace));
        }
    }
}

#[test]
#[ignore = "needs redis-server; CI runs it"]
fn payloads_round_trip_through_redis() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut keyspace = sample(redis_7_sample());
    drop_what_version_10_lacks(&mut keyspace);
    let mut server = Server::start(folder.path());
    for entry in keyspace.databases.values().flat_map(|keys| keys.values()) {
        if let Value::Stream(stream) = &entry.value
            && stream.meta.is_some_and(|meta| meta.counters.is_none())
        {
            // The model dropped the stream's counters, which Redis validates.
            continue;
        }
        for packing in [Packing::Packed, Packing::Plain] {
            let payload = dump(&entry.value, packing);
            let reply = server.command(&[b"RESTORE", b"k", b"0", &payload, b"REPLACE"]);
            assert_eq!(String::from_utf8_lossy(&reply), "+OK", "{:?}", entry.value);
            let theirs = server.command(&[b"DUMP", b"k"]);
            let mut builder = Builder::default();
            assert!(restore(&theirs, &mut builder).is_ok(), "{:?}", entry.value);
            assert_eq!(builder.value.as_ref(), Some(&entry.value));
        }
    }
    server.stop();
}
