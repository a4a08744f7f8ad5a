//! JSON documents in imports, exports and the stream of a primary.

use std::fs;

use holdfast_formats::crc64;
use holdfast_formats::rdb::{JSON_TYPE, json_payload, module_id};

use crate::harness::{Client, Host, Node, eventually, expect, free_ports};

const TEXT: &str = r#"{"z":[1,2.0],"a":null}"#;
const CBOR: &[u8] = b"\xa2\x61z\x82\x01\xf9\x40\x00\x61a\xf6";

/// An RDB file with a string, and the key `doc` in this encoding version.
fn rdb(version: u16, stored: &[u8]) -> Vec<u8> {
    let id = module_id(JSON_TYPE, version).to_be_bytes();
    let head = b"REDIS0014\x00\x05plain\x01v\x07\x03doc\x81";
    let mut file = [&head[..], &id, &json_payload(stored), b"\xff"].concat();
    file.extend(crc64(0, &file).to_le_bytes());
    file
}

/// The document of [`rdb`], and a command that changes it.
fn aof() -> Vec<u8> {
    let command = b"*4\r\n$14\r\nJSON.ARRAPPEND\r\n$3\r\ndoc\r\n$3\r\n$.z\r\n$1\r\n3\r\n";
    [&rdb(4, CBOR)[..], command].concat()
}

pub(super) fn put(host: &Host, name: &str, bytes: &[u8]) {
    let name = format!("files/{name}");
    host.put(&name, "");
    fs::write(host.path(&name), bytes).expect("written");
}

fn start_with_files(host: &mut Host) -> Client {
    let files = host.path("files");
    host.start(&["--holdfast-files-dir", files.to_str().expect("text")])
}

/// Runs a HOLDFAST IMPORT or EXPORT to its end, and returns the INFO about it.
pub(super) fn transfer(client: &mut Client, line: &str) -> String {
    let reply = client.ask(line);
    assert!(reply.ends_with("started"), "{line}: {reply}");
    let mut info = String::new();
    eventually(line, || {
        info = client.ask("INFO persistence");
        info.contains("transfer_in_progress:0")
    });
    info
}

#[test]
fn the_first_start_of_a_node_or_cluster_imports_documents() {
    let mut single = Host::new("true");
    let mut members = Host::members("true", &[]);
    for host in members.iter_mut().chain([&mut single]) {
        put(host, "in.aof", &aof());
        host.spawn(&["--import", "files/in.aof"]);
    }
    for host in members.iter().chain([&single]) {
        eventually("the document is there", || {
            host.client().ask("JSON.GET doc") == r#"{"z":[1,2.0,3],"a":null}"#
        });
    }
}

#[test]
fn a_bad_document_fails_an_import_before_anything_is_erased() {
    let mut host = Host::new("true");
    put(&host, "malformed.rdb", &rdb(3, b"{\"a\":"));
    put(&host, "newer.rdb", &rdb(5, b"1"));
    let mut client = start_with_files(&mut host);
    expect(&mut client, &[("SET own 1", "OK")]);
    for (name, reason) in [("malformed", "is malformed"), ("newer", "encoding version")] {
        let info = transfer(&mut client, &format!("HOLDFAST IMPORT {name}.rdb FLUSH"));
        assert!(info.contains(reason), "{info}");
        expect(&mut client, &[("KEYS *", "[own]")]);
    }
}

#[test]
fn an_export_has_the_module_form_or_names_the_loss() {
    let mut host = Host::new("true");
    put(&host, "in.rdb", &rdb(4, CBOR));
    let mut client = start_with_files(&mut host);
    transfer(&mut client, "HOLDFAST IMPORT in.rdb");
    let id = module_id(JSON_TYPE, 3).to_be_bytes();
    for (target, is_kept) in [("7.0", false), ("valkey9", false), ("8", true)] {
        let export = format!("HOLDFAST EXPORT {target}.rdb TARGET {target}");
        if !is_kept {
            let info = transfer(&mut client, &export);
            assert!(info.contains("cannot hold JSON documents=1 doc"), "{info}");
            assert!(!host.path(&format!("files/{target}.rdb")).exists());
        }
        let info = transfer(&mut client, &format!("{export} ALLOWLOSS"));
        assert!(info.contains("export_last_status:ok"), "{info}");
        let mut losses = info.lines().filter(|line| line.starts_with("export_"));
        assert_ne!(
            losses.any(|it| it.contains("JSON documents=1 doc")),
            is_kept
        );
        let file = fs::read(host.path(&format!("files/{target}.rdb"))).expect("exported");
        assert_eq!(file.windows(8).any(|bytes| bytes == id), is_kept);
    }
    transfer(&mut client, "HOLDFAST IMPORT 8.rdb FLUSH");
    expect(&mut client, &[("JSON.GET doc", TEXT), ("DBSIZE", "2")]);
}

#[test]
fn an_offline_export_succeeds_only_with_all_keys_or_an_accepted_loss() {
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[("JSON.SET doc $ 1", "OK")]);
    host.kill();
    for (name, flags, is_written) in [
        ("refused.rdb", &[][..], false),
        ("lossy.rdb", &["--allow-loss"], true),
        ("whole.rdb", &["--target", "8"], true),
    ] {
        let output = host
            .command(&[&["--export", name], flags].concat())
            .output();
        assert_eq!(
            output.expect("it runs").status.success(),
            is_written,
            "{name}"
        );
        assert_eq!(host.path(name).exists(), is_written, "{name}");
    }
}

#[test]
fn an_interrupted_export_fails() {
    let mut host = Host::new("true");
    // At this rate, the export's snapshot takes minutes.
    let fill = "EVAL \"for i = 1, 20000 do redis.call('SET', i, redis.sha1hex(i)) end\" 0";
    expect(&mut host.start(&[]), &[(fill, "nil")]);
    let slow = [
        "--holdfast-snapshot-rate-limit",
        "1kb",
        "--logfile",
        "server.log",
    ];
    host.spawn(&[&["--export", "out.rdb"], &slow[..]].concat());
    host.await_log("ready to accept commands");
    crate::harness::signal(&host, rustix::process::Signal::TERM);
    let status = host
        .process
        .take()
        .expect("it ran")
        .wait()
        .expect("it ends");
    assert_eq!(status.success(), host.path("out.rdb").exists(), "{status}");
}

#[test]
fn a_replica_gets_documents_in_the_full_sync_and_in_the_stream() {
    let [port] = free_ports().map(|port: u16| port.to_string());
    let primary = Node::start_with(&["--bind", "127.0.0.1", "--port", &port]);
    let mut writer = primary.client();
    expect(&mut writer, &[(&format!("JSON.SET doc $ '{TEXT}'"), "OK")]);
    let mut replica = Host::new("true");
    let mut reader = replica.start(&[]);
    expect(
        &mut reader,
        &[(&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    eventually("the full sync", || reader.ask("JSON.GET doc") == TEXT);
    expect(&mut writer, &[("JSON.NUMINCRBY doc $.z[*] 1", "[2,3.0]")]);
    eventually("the stream", || reader.ask("JSON.GET doc .z") == "[2,3.0]");
}
