//! A ledger in imports, copies and slot moves.

use std::fs;

use super::{JOURNAL_LENGTH, PROTECTED, book, expect_parts, open_wallet};
use crate::harness::{Client, Group, Host, deployment, eventually, expect};

pub(super) const FILES: [&str; 2] = ["--holdfast-files-dir", "../files"];
const PAY: &str = "LEDGER.TRANSFER wallet rent ann bob 30";

/// Runs HOLDFAST IMPORT or EXPORT, and returns INFO once it has ended.
pub(super) fn transfer(client: &mut Client, line: &str) -> String {
    expect_parts(client, &[(line, "started")]);
    let mut info = String::new();
    eventually(line, || {
        info = client.ask("INFO persistence");
        info.contains("transfer_in_progress:0")
    });
    info
}

fn with_files() -> (Host, Client) {
    let mut host = Host::new("true");
    host.put("files/empty", "");
    let client = host.start(&FILES);
    (host, client)
}

#[test]
fn a_ledger_is_imported_but_never_overwritten() {
    let (source, mut client) = with_files();
    open_wallet(&mut client);
    let entry = book(&mut client, PAY);
    expect(&mut client, &[("SET other 1", "OK")]);
    transfer(&mut client, "HOLDFAST EXPORT out.rdb");

    let (target, mut client) = with_files();
    let [from, to] = [&source, &target].map(|it| it.path("files/out.rdb"));
    target.put("files/out.rdb", "");
    fs::write(to, fs::read(from).expect("it was exported")).expect("written");
    expect(&mut client, &[("LEDGER.OPEN own a EUR", "1")]);
    let info = transfer(&mut client, "HOLDFAST IMPORT out.rdb REPLACE");
    assert!(info.contains("import_last_status:ok"), "{info}");
    expect(&mut client, &[(PAY, &entry), ("DEL other", "1")]);
    book(&mut client, "LEDGER.TRANSFER wallet food ann bob 5");

    let info = transfer(&mut client, "HOLDFAST IMPORT out.rdb REPLACE");
    assert!(info.contains(PROTECTED), "{info}");
    expect(&mut client, &[("LEDGER.DROP own", "1")]);
    expect_parts(&mut client, &[("HOLDFAST IMPORT out.rdb FLUSH", PROTECTED)]);
    let state = [
        ("LEDGER.BALANCE wallet bob", "35.00"),
        ("EXISTS other", "0"),
    ];
    expect(&mut client, &state);
}

#[test]
fn an_append_only_export_brings_a_ledger() {
    let (_host, mut client) = with_files();
    open_wallet(&mut client);
    let entry = book(&mut client, PAY);
    transfer(&mut client, "HOLDFAST EXPORT out");
    expect(&mut client, &[("LEDGER.DROP wallet", "1")]);
    let info = transfer(&mut client, "HOLDFAST IMPORT out");
    assert!(info.contains("import_last_status:ok"), "{info}");
    expect(&mut client, &[(PAY, &entry)]);
    book(&mut client, "LEDGER.TRANSFER wallet food ann bob 5");
}

#[test]
fn a_copy_follows_a_ledger_without_changing_it() {
    let mut primary = Host::new("true");
    let mut writer = primary.start(&["--bind", "127.0.0.1"]);
    open_wallet(&mut writer);
    let (mut copy, port) = (Host::new("true"), primary.open_port("port"));
    let mut client = copy.start(&[]);
    expect(
        &mut client,
        &[(&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    eventually("it is synced", || client.ask(JOURNAL_LENGTH) == "4");
    let entry = book(&mut writer, PAY);
    book(&mut writer, "LEDGER.HOLD wallet card ann bob 10 PX 200");
    eventually("the hold ends", || client.ask(JOURNAL_LENGTH) == "7");
    for line in ["GET wallet", "LEDGER.ACCOUNT wallet ann"] {
        assert_eq!(client.ask(line), writer.ask(line), "{line}");
    }
    expect(&mut client, &[("REPLICAOF NO ONE", "OK"), (PAY, &entry)]);
    book(&mut client, "LEDGER.TRANSFER wallet food ann bob 5");
}

/// Sends a line to one shard after the other, until one owns its key.
pub(super) fn ask_owner(shards: &[Group; 2], line: &str) -> String {
    let (mut clients, mut reply) = (shards.each_ref().map(Group::client), String::new());
    eventually(line, || {
        clients.iter_mut().any(|client| {
            reply = client.ask(line);
            !reply.starts_with("MOVED") && !reply.starts_with("TRYAGAIN")
        })
    });
    reply
}

#[test]
fn a_ledger_moves_during_payments_and_is_guarded_at_its_target() {
    let shards = deployment::<2>(&["--holdfast-move-freeze-max-ms", "50000"]);
    let [mut source, mut target] = shards.each_ref().map(Group::client);
    open_wallet(&mut source);
    eventually("strict mode", || source.ask("SHARD MODE STRICT") == "OK");
    let slot = source.ask("CLUSTER KEYSLOT wallet");
    let flush = format!("CLUSTER FLUSHSLOT {slot}");
    expect_parts(&mut source, &[(&flush, PROTECTED)]);
    expect(
        &mut source,
        &[(&format!("SHARD MOVE {slot} {slot} 2"), "OK")],
    );
    let pay = |number| format!("LEDGER.TRANSFER wallet pay-{number} bank bob 1");
    let mut entries = Vec::new();
    while target.ask("EXISTS wallet") != "1" {
        entries.push(ask_owner(&shards, &pay(entries.len())));
    }
    for (number, entry) in entries.iter().enumerate() {
        assert_eq!(book(&mut target, &pay(number)), *entry);
    }
    let balance = format!("{}.00", entries.len());
    expect(&mut target, &[("LEDGER.BALANCE wallet bob", &balance)]);
    expect_parts(&mut target, &[(&flush, PROTECTED), ("FLUSHALL", PROTECTED)]);
    eventually("the source has none", || source.ask("FLUSHALL") == "OK");
}
