//! What the HTTP port reports of ledgers.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use holdfast_resp::encode_command;

use super::history::{OldSale, SMALL_JOURNAL, await_short_journal, pay_many, volumes_in};
use super::{JOURNAL_LENGTH, PROTECTED, expect_parts, open_wallet};
use crate::harness::{Host, eventually, expect, free_ports};

const ALARM: &str = "ALARM: a ledger is broken";

fn start_on(mut host: Host, more: &[&str]) -> (Host, u16) {
    let [port] = free_ports();
    let http = ["--bind", "127.0.0.1", "--http-port", &port.to_string()];
    host.start(
        &[
            &http[..],
            &SMALL_JOURNAL,
            &["--logfile", "server.log"],
            more,
        ]
        .concat(),
    );
    (host, port)
}

/// Imports a ledger `wallet` and these lines. No client may break a ledger, but a file can.
fn start_with(lines: &[String]) -> (Host, u16) {
    let (host, mut file) = (Host::new("true"), BytesMut::new());
    let lines = lines.iter().map(String::as_str);
    for line in ["LEDGER.OPEN wallet ann EUR"].into_iter().chain(lines) {
        encode_command(
            &Vec::from_iter(line.split(' ').map(str::as_bytes)),
            &mut file,
        );
    }
    host.put("in.aof", str::from_utf8(&file).expect("text"));
    let (host, port) = start_on(host, &["--import", "in.aof"]);
    eventually("it is imported", || {
        host.client().ask(JOURNAL_LENGTH) == "1"
    });
    (host, port)
}

fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("text");
    response
}

/// Waits for a line of the metrics, and for a part of the status.
fn await_report(port: u16, line: &str, part: &str) {
    eventually(line, || get(port, "/metrics").lines().any(|it| it == line));
    eventually(part, || get(port, "/status.json").contains(part));
}

fn await_count(port: u16, count: usize) {
    let line = format!("holdfast_ledgers_broken {count}");
    await_report(port, &line, &format!("\"broken_ledgers_count\":{count}"));
}

fn wallet_metric(name: &str, value: u64) -> String {
    format!("holdfast_ledger_{name}{{database=\"0\",ledger=\"wallet\"}} {value}")
}

#[test]
fn idle_broken_ledgers_among_many_raise_the_alarm_until_they_are_dropped() {
    let mut lines = Vec::from_iter((1..=400).map(|it| format!("LEDGER.OPEN t{it} a EUR")));
    lines.push("DEL wallet hf-ledger:{t300}:accounts".into());
    let (host, port) = start_with(&lines);
    let mut client = host.client();
    await_count(port, 2);
    expect(&mut client, &[("LEDGER.DROP t300", "1")]);
    await_count(port, 1);
    let others = "EVAL \"for n = 1, 400 do redis.call('LEDGER.DROP','t'..n) end\" 0";
    expect_parts(&mut client, &[(others, "nil"), ("FLUSHALL", PROTECTED)]);
    expect(&mut client, &[("LEDGER.DROP wallet", "1")]);
    await_count(port, 0);
    host.await_log("ledger=wallet");
    assert_eq!(host.log().matches(ALARM).count(), 2);
}

#[test]
fn damage_that_only_a_call_finds_raises_it_too() {
    let (host, port) = start_with(&["HSET hf-ledger:{wallet}:accounts ann x".into()]);
    let mut client = host.client();
    expect_parts(&mut client, &[("LEDGER.BALANCE wallet ann", "BROKEN"); 2]);
    await_count(port, 1);
    host.await_log(ALARM);
    expect(&mut client, &[("LEDGER.DROP wallet", "1")]);
    open_wallet(&mut client);
    await_count(port, 0);
    assert_eq!(host.log().matches(ALARM).count(), 1);
}

#[test]
fn a_stalled_consumer_group_keeps_its_entries_and_is_reported_among_many_ledgers() {
    let (host, port) = start_on(Host::new("true"), &[]);
    let (mut client, journal) = (host.client(), "hf-ledger:{wallet}:journal");
    open_wallet(&mut client);
    let many = "EVAL \"for n = 1, 150 do redis.call('LEDGER.OPEN','t'..n,'a','EUR') end\" 0";
    let create = format!("XGROUP CREATE {journal} mail 0");
    expect(&mut client, &[(many, "nil"), (&create, "OK")]);
    pay_many(&mut client, "later");
    let behind = |value| wallet_metric("consumer_behind", value);
    await_report(port, &behind(1), r#""disk_bytes":0,"holding_group":"mail""#);
    await_report(
        port,
        &wallet_metric("entries", 304),
        r#""entries_count":304"#,
    );
    let metrics = get(port, "/metrics");
    assert_eq!(metrics.matches("holdfast_ledger_entries{").count(), 100);
    expect(&mut client, &[(JOURNAL_LENGTH, "304")]);

    let read = format!("XREADGROUP GROUP mail one NOACK STREAMS {journal} >");
    expect_parts(&mut client, &[(&read, "deposit")]);
    await_short_journal(&mut client);
    await_report(port, &behind(0), r#""name":"wallet""#);
    expect(&mut client, &[("SAVE", "OK")]);
    eventually("it shows the size of the files", || {
        let files = volumes_in(&host, "data");
        let bytes = files
            .iter()
            .filter_map(|it| Some(it.metadata().ok()?.len()));
        let line = wallet_metric("disk_bytes", bytes.sum());
        get(port, "/metrics").lines().any(|it| it == line)
    });
}

#[test]
fn a_volume_that_a_call_cannot_read_is_reported() {
    let (host, port) = start_on(Host::new("true"), &[]);
    let mut client = host.client();
    let sale = OldSale::book(&mut client);
    let line = "holdfast_ledger_volumes_damaged 0";
    await_report(port, line, r#""damaged_volumes_count":0"#);
    for file in volumes_in(&host, "data") {
        std::fs::remove_file(file).expect("removed");
    }
    expect_parts(&mut client, &[(&sale.reads[2].0, "IOERR")]);
    eventually("it is reported", || !get(port, "/metrics").contains(line));
}
