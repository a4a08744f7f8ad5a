//! A ledger's volumes in exports, imports, replicas and slot moves.

use std::fs;

use holdfast_engine::ledger::{keys_of, staged_key};

use super::history::{
    OldSale, SMALL_JOURNAL, await_short_journal, binary_client, pay_many, volumes_in,
};
use super::travels::{FILES, ask_owner, transfer};
use super::{JOURNAL_LENGTH, expect_parts, open_wallet};
use crate::harness::{Client, Group, Host, deployment, eventually, expect, flip, names_in};

pub(super) fn options() -> Vec<&'static str> {
    [&FILES[..], &SMALL_JOURNAL, &["--logfile", "server.log"]].concat()
}

pub(super) fn start(mut host: Host) -> (Host, Client) {
    host.put("files/empty", "");
    let client = host.start(&options());
    (host, client)
}

pub(super) fn copy_folder(from: &Host, to: &Host, folder: &str) {
    for name in names_in(&from.path(folder)) {
        let name = format!("{folder}/{name}");
        if from.path(&name).is_dir() {
            copy_folder(from, to, &name);
        } else {
            to.put(&name, "");
            let bytes = fs::read(from.path(&name)).expect("a file");
            fs::write(to.path(&name), bytes).expect("written");
        }
    }
}

/// A node whose `files` has the exports `out.rdb` and `out` of a ledger with volumes, and of another key.
pub(super) fn exported() -> (Host, OldSale) {
    let (source, mut client) = start(Host::new("true"));
    let sale = OldSale::book(&mut client);
    expect(&mut client, &[("SET other 1", "OK")]);
    for line in ["HOLDFAST EXPORT out.rdb", "HOLDFAST EXPORT out"] {
        let info = transfer(&mut client, line);
        assert!(info.contains("export_last_status:ok"), "{info}");
    }
    (source, sale)
}

#[test]
fn an_import_takes_the_volumes_beside_an_export_or_a_dump() {
    let (source, sale) = exported();
    for name in ["out.rdb", "out", "out.rdb FLUSH", "out.rdb REPLACE"] {
        let (mut target, mut client) = start(Host::new("true"));
        copy_folder(&source, &target, "files");
        let info = transfer(&mut client, &format!("HOLDFAST IMPORT {name}"));
        assert!(info.contains("import_last_status:ok"), "{info}");
        fs::remove_dir_all(target.path("files")).expect("removed");
        sale.expect_known(&mut client);
        sale.expect_known(&mut target.start(&[]));
    }
    let mut target = Host::new("true");
    expect(&mut source.client(), &[("SAVE", "OK")]);
    copy_folder(&source, &target, "files");
    let dump = fs::read(source.path("data/dump.rdb")).expect("it was saved");
    fs::write(target.path("files/out.rdb"), dump).expect("written");
    sale.expect_known(&mut target.start(&["--import", "files/out.rdb"]));
}

#[test]
fn the_dumps_of_its_keys_do_not_pass_for_a_whole_ledger() {
    let (source, mut client) = start(Host::new("true"));
    let sale = OldSale::book(&mut client);
    let (target, mut other) = start(Host::new("true"));
    let [mut from, mut to] = [&source, &target].map(binary_client);
    for key in keys_of(b"wallet").expect("a valid name") {
        let reply = from.call(&[&b"DUMP"[..], &key]).expect("a reply");
        let after_head = reply.splitn(2, |it| *it == b'\n').nth(1);
        if let Some(payload) = after_head.and_then(|it| it.strip_suffix(b"\r\n")) {
            let staged = staged_key(b"wallet", b"new:", &key).expect("its key");
            let reply = to.call(&[&b"RESTORE"[..], &staged, b"0", payload]);
            assert_eq!(reply.expect("a reply"), b"+OK\r\n");
        }
    }
    expect(&mut other, &[("LEDGER.RESTORE wallet new:", "[0 [] []]")]);
    for (line, _) in &sale.reads {
        expect_parts(&mut other, &[(line, "IOERR")]);
    }
}

#[test]
fn a_copy_stops_before_it_would_lack_old_entries() {
    for allows_loss in ["no", "yes"] {
        let mut primary = Host::new("true");
        let own = [
            "--bind",
            "127.0.0.1",
            "--holdfast-replica-allow-loss",
            allows_loss,
        ];
        let mut writer = primary.start(&[&options()[..], &own].concat());
        open_wallet(&mut writer);
        let follow = format!("REPLICAOF 127.0.0.1 {}", primary.open_port("port"));
        let (early, mut client) = start(Host::new("true"));
        expect(&mut client, &[(&follow, "OK")]);
        eventually("it is synced", || client.ask(JOURNAL_LENGTH) == "4");
        pay_many(&mut writer, "later");
        early.await_log("old entries");
        let link = ("INFO replication", "master_link_status:down");
        expect_parts(&mut client, &[link]);
        expect(&mut client, &[("EXISTS hf-ledger:{wallet}:volumes", "0")]);

        let (late, mut client) = start(Host::new("true"));
        expect(&mut client, &[(&follow, "OK")]);
        late.await_log("old entries");
        expect(&mut client, &[("DBSIZE", "0")]);
    }
}

/// Two shards in strict mode. The first has the sale.
pub(super) fn shards_with_old_sale() -> ([Group; 2], OldSale) {
    let waits = "--holdfast-move-freeze-max-ms 50000 --holdfast-backup-pause-max-ms 50000";
    let shards = deployment::<2>(&[options(), waits.split(' ').collect()].concat());
    let mut source = shards[0].client();
    let sale = OldSale::book(&mut source);
    eventually("strict mode", || source.ask("SHARD MODE STRICT") == "OK");
    (shards, sale)
}

pub(super) fn move_wallet(source: &mut Client) {
    let slot = source.ask("CLUSTER KEYSLOT wallet");
    expect(source, &[(&format!("SHARD MOVE {slot} {slot} 2"), "OK")]);
}

#[test]
fn a_slot_takes_its_volumes_along_also_those_that_close_meanwhile() {
    let (mut shards, sale) = shards_with_old_sale();
    let [mut source, mut target] = shards.each_ref().map(Group::client);
    // Each payment fills a good part of a volume.
    let memo = "m".repeat(1000);
    let pay = |number| format!("LEDGER.TRANSFER wallet pay-{number} bank bob 1 MEMO {memo}");
    move_wallet(&mut source);
    let mut entries = Vec::new();
    while target.ask("EXISTS wallet") != "1" {
        entries.push(ask_owner(&shards, &pay(entries.len())));
    }
    pay_many(&mut target, "moved");
    await_short_journal(&mut target);
    expect(&mut target, &[("SAVE", "OK")]);
    let mut target = shards[1].hosts[0].start(&[]);
    for (line, reply) in &sale.reads {
        assert_eq!(ask_owner(&shards, line), *reply);
    }
    sale.expect_known(&mut target);
    for (number, entry) in entries.iter().enumerate() {
        let line = format!("LEDGER.GET wallet pay-{number}");
        expect_parts(&mut target, &[(&line, entry), (&line, &memo)]);
    }
}

#[test]
fn a_backup_of_shards_has_the_volumes_and_no_shard_imports_it_without_them() {
    let (shards, sale) = shards_with_old_sale();
    let [one, two] = shards.each_ref().map(|it| &it.hosts[0]);
    let [mut first, mut second] = shards.each_ref().map(Group::client);
    move_wallet(&mut first);
    eventually("it moves", || second.ask("EXISTS wallet") == "1");
    expect(&mut first, &[("SET other 1", "OK")]);
    for host in [one, two] {
        host.put("files/empty", "");
    }
    expect_parts(&mut first, &[("SHARD BACKUP night", "[[shard 1")]);
    expect(&mut first, &[("DEL other", "1")]);
    expect(&mut second, &[("LEDGER.DROP wallet", "1")]);
    copy_folder(two, one, "files");
    copy_folder(one, two, "files");

    let files = [one, two].map(|it| volumes_in(it, "files/night").remove(0));
    let flip_all = || {
        for file in &files {
            flip(file, |bytes| bytes.len() / 2);
        }
    };
    flip_all();
    expect_parts(&mut first, &[("SHARD IMPORT night", "folder `volumes`")]);
    for client in [&mut first, &mut second] {
        expect(client, &[("DBSIZE", "0")]);
    }
    flip_all();
    eventually("it is imported", || {
        first
            .ask("SHARD IMPORT night")
            .starts_with("[[shard 1 keys")
    });
    sale.expect_known(&mut second);
}
