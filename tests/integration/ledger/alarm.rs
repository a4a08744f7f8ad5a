//! The alarm for a broken ledger. Only a group at format level 8 lets a client break one.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::{PROTECTED, expect_parts, open_wallet};
use crate::harness::{Host, eventually, expect, free_ports};

const ALARM: &str = "ALARM: a ledger is broken";

fn start() -> (Host, u16) {
    let (mut host, [port]) = (Host::at_level(8), free_ports());
    let http = ["--bind", "127.0.0.1", "--http-port", &port.to_string()];
    let mut client = host.start(&[&http[..], &["--logfile", "server.log"]].concat());
    open_wallet(&mut client);
    (host, port)
}

fn await_count(port: u16, count: usize) {
    for (path, part) in [
        ("/metrics", format!("\nholdfast_ledgers_broken {count}\n")),
        ("/status.json", format!("\"broken_ledgers_count\":{count}")),
    ] {
        eventually(&part, || {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
            let head =
                format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            stream.write_all(head.as_bytes()).expect("sent");
            let mut response = String::new();
            stream.read_to_string(&mut response).expect("text");
            response.contains(&part)
        });
    }
}

#[test]
fn idle_broken_ledgers_among_many_raise_the_alarm_until_they_are_dropped() {
    let (host, port) = start();
    let mut client = host.client();
    let many = "EVAL \"for n = 1, 400 do redis.call('LEDGER.OPEN','t'..n,'a','EUR') end\" 0";
    let damage = "DEL wallet hf-ledger:{t300}:accounts";
    expect(
        &mut client,
        &[(many, "nil"), (damage, "2"), ("RAFT UPGRADE", "OK")],
    );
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
    let (host, port) = start();
    let mut client = host.client();
    let edit = [("HSET hf-ledger:{wallet}:accounts ann x", "0")];
    expect(&mut client, &edit);
    expect_parts(&mut client, &[("LEDGER.BALANCE wallet ann", "BROKEN"); 2]);
    await_count(port, 1);
    host.await_log(ALARM);
    expect(&mut client, &[("LEDGER.DROP wallet", "1")]);
    open_wallet(&mut client);
    await_count(port, 0);
    assert_eq!(host.log().matches(ALARM).count(), 1);
}
