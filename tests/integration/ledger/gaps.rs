//! Each route by which volumes leave or reach a node, against each state of one of them.

use std::fs;
use std::path::{Path, PathBuf};

use super::history::{OldSale, volumes_in};
use super::travels::transfer;
use super::volumes::{copy_folder, exported, move_wallet, options, shards_with_old_sale, start};
use super::{book, expect_parts};
use crate::harness::{Client, Group, Host, cluster, eventually, expect, flip, hand_over};

const FINAL: &str = "repeating cannot help";
const PAY: &str = "LEDGER.TRANSFER wallet new bob ann 1";
/// Reads the oldest volume.
const FIRST_ENTRIES: &str = "LEDGER.ENTRIES wallet 0";

#[derive(Clone, Copy, Debug)]
enum Harm {
    Missing,
    Damaged,
    Truncated,
}

impl Harm {
    const ALL: [Self; 3] = [Self::Missing, Self::Damaged, Self::Truncated];

    /// Returns the intact file.
    fn strike(self, file: &Path) -> Vec<u8> {
        let intact = fs::read(file).expect("a volume");
        match self {
            Self::Missing => fs::remove_file(file).expect("removed"),
            Self::Damaged => flip(file, |bytes| bytes.len() / 2),
            Self::Truncated => fs::write(file, &intact[..intact.len() - 1]).expect("written"),
        }
        intact
    }
}

fn name_of(file: &Path) -> &str {
    file.file_stem().and_then(|it| it.to_str()).expect("a name")
}

fn write_off(client: &mut Client, file: &Path) -> String {
    client.ask(&format!("LEDGER.WRITEOFF wallet {}", name_of(file)))
}

fn expect_status(client: &mut Client, line: &str, part: &str) {
    let info = transfer(client, line);
    assert!(info.contains(part), "{line}: {info}");
}

/// The ledger pays, still lists all these volumes, and has this one as a gap.
fn expect_gap(client: &mut Client, files: &[PathBuf], gap: &Path) {
    book(client, PAY);
    expect(client, &[("LEDGER.BALANCE wallet bob", "329.00")]);
    assert_eq!(write_off(client, gap), "0");
    assert_eq!(client.info("ledger_damaged_volumes"), 0);
    let list = "ZCARD hf-ledger:{wallet}:volumes";
    assert!(client.ask(list).parse::<usize>().expect("a count") >= files.len());
}

#[test]
fn an_import_lists_a_lost_volume_and_goes_on_only_if_that_is_allowed() {
    let (source, _) = exported();
    for (harm, mode) in Harm::ALL.into_iter().zip(["", "REPLACE", "FLUSH"]) {
        let (target, mut client) = start(Host::new("true"));
        copy_folder(&source, &target, "files");
        let files = volumes_in(&target, "files");
        harm.strike(&files[0]);
        let own = if mode.is_empty() { "[]" } else { "[own]" };
        if !mode.is_empty() {
            expect(&mut client, &[("SET own 1", "OK")]);
        }
        let line = format!("HOLDFAST IMPORT out.rdb {mode}");
        expect_status(&mut client, &line, name_of(&files[0]));
        expect(&mut client, &[("KEYS *", own)]);
        expect_status(
            &mut client,
            &format!("{line} ALLOWLOSS"),
            "import_last_status:ok",
        );
        expect_gap(&mut client, &files, &files[0]);
        assert_eq!(write_off(&mut client, &files[1]), "1", "{harm:?}");
    }
}

#[test]
fn an_unreadable_volume_is_no_loss_and_stops_an_import_before_it_changes_anything() {
    let (source, _) = exported();
    let (target, mut client) = start(Host::new("true"));
    copy_folder(&source, &target, "files");
    let file = &volumes_in(&target, "files")[0];
    fs::remove_file(file).expect("removed");
    fs::create_dir(file).expect("created");
    let line = "HOLDFAST IMPORT out.rdb REPLACE ALLOWLOSS";
    expect_status(&mut client, line, "cannot read a ledger's old entries");
    expect(&mut client, &[("DBSIZE", "0")]);
}

#[test]
fn a_bare_dump_brings_all_but_the_old_entries() {
    let (source, sale) = exported();
    expect(&mut source.client(), &[("SAVE", "OK")]);
    let mut new = Host::new("true");
    new.put("dump.rdb", "");
    fs::copy(source.path("data/dump.rdb"), new.path("dump.rdb")).expect("copied");
    let log = new.refusal(&["--import", "dump.rdb"]);
    assert!(
        log.contains("(1) the ledger 'wallet' would lack") && !log.contains("(2)"),
        "{log}"
    );
    let mut client = new.start(&["--import", "dump.rdb", "--allow-loss"]);
    expect(&mut client, &[("GET other", "1")]);
    let files = volumes_in(&source, "files");
    expect_gap(&mut client, &files, &files[0]);
    let resend = format!("LEDGER.TRANSFER wallet {} ann bob 30 REF order-1", sale.id);
    expect_parts(&mut client, &[(&resend, FINAL), (FIRST_ENTRIES, FINAL)]);
}

#[test]
fn an_interrupted_import_leaves_no_ledger_that_pays_and_can_be_repeated() {
    let (source, sale) = exported();
    let whole = fs::read(source.path("files/out.rdb")).expect("it was exported");
    let (second_file, unknown_command) = (&whole[..], &b"*1\r\n$4\r\nNOPE\r\n"[..]);
    for (tail, mode, error, repeat) in [
        (second_file, "", "BROKEN", "REPLACE"),
        (second_file, "REPLACE", "BROKEN", "REPLACE"),
        (unknown_command, "", "LOADING", "FLUSH"),
    ] {
        let (mut target, mut client) = start(Host::new("true"));
        copy_folder(&source, &target, "files");
        fs::write(target.path("files/cut.rdb"), [&whole, tail].concat()).expect("written");
        let line = format!("HOLDFAST IMPORT cut.rdb {mode}");
        expect_status(&mut client, &line, "import_last_status:err");
        expect_parts(
            &mut client,
            &[(PAY, error), ("LEDGER.OPEN wallet eve EUR", error)],
        );
        let line = format!("HOLDFAST IMPORT out.rdb {repeat}");
        expect_status(&mut client, &line, "import_last_status:ok");
        expect(&mut client, &[("KEYS *importing", "[]")]);
        sale.expect_known(&mut target.start(&[]));
    }
}

#[test]
fn an_export_and_a_backup_of_shards_wait_for_the_write_off() {
    let (shards, _) = shards_with_old_sale();
    let (host, mut client) = (&shards[0].hosts[0], shards[0].client());
    shards
        .iter()
        .for_each(|it| it.hosts[0].put("files/empty", ""));
    forget_log(&mut client);
    let files = volumes_in(host, "data");
    for (number, (harm, file)) in Harm::ALL.into_iter().zip(&files).enumerate() {
        let export = format!("HOLDFAST EXPORT {number}.rdb");
        strike_everywhere(host, harm, file);
        drop(fs::remove_dir_all(host.path("files/volumes")));
        expect_status(&mut client, &export, "cannot copy the volumes");
        assert!(!host.path(&format!("files/{number}.rdb")).exists());
        expect_parts(
            &mut client,
            &[(&format!("SHARD BACKUP lost{number}"), name_of(file))],
        );
        assert_eq!(write_off(&mut client, file), "1");
        expect_status(&mut client, &export, "export_last_status:ok");
        expect_parts(
            &mut client,
            &[(&format!("SHARD BACKUP gap{number}"), "[[shard 1")],
        );
    }
    let (target, mut client) = start(Host::new("true"));
    copy_folder(host, &target, "files");
    expect_status(
        &mut client,
        "HOLDFAST IMPORT 2.rdb",
        "import_last_status:ok",
    );
    expect_gap(&mut client, &files, &files[0]);
}

/// Leaves the node without the log that has made its volumes.
fn forget_log(client: &mut Client) {
    expect(client, &[("HOLDFAST HISTORY PURGE", "OK")]);
    eventually("it has a base", || client.info("history_bases") == 1);
}

/// The history has a hard link, which a removal would leave intact.
fn strike_everywhere(host: &Host, harm: Harm, file: &Path) -> Vec<u8> {
    let intact = fs::read(file).expect("a volume");
    fs::write(file, "damaged").expect("written");
    let own = host.path("own.tmp");
    fs::write(&own, &intact).expect("written");
    harm.strike(&own);
    match own.exists() {
        true => fs::rename(own, file).expect("renamed"),
        false => fs::remove_file(file).expect("removed"),
    }
    intact
}

#[test]
fn a_slot_stays_until_each_of_its_lost_volumes_is_back_or_written_off() {
    let (shards, _) = shards_with_old_sale();
    let host = &shards[0].hosts[0];
    let [mut source, mut target] = shards.each_ref().map(Group::client);
    forget_log(&mut source);
    let files = volumes_in(host, "data");
    let intact = strike_everywhere(host, Harm::Damaged, &files[0]);
    strike_everywhere(host, Harm::Missing, &files[1]);
    move_wallet(&mut source);
    shards[0].await_reply("SHARD STATUS", "cannot read the ledger volume");
    fs::write(&files[0], intact).expect("written");
    expect(&mut source, &[("EXISTS wallet", "1")]);
    eventually("it is written off", || {
        write_off(&mut source, &files[1]) == "1"
    });
    eventually("it moves", || target.ask("EXISTS wallet") == "1");
    expect_gap(&mut target, &files, &files[1]);
    assert_eq!(
        volumes_in(&shards[1].hosts[0], "data")[0].file_name(),
        files[0].file_name()
    );
}

#[test]
fn a_write_off_ends_every_alarm_and_a_volume_that_turns_up_reaches_every_node() {
    let hosts = cluster(&options());
    let mut client = hosts[0].client();
    let sale = OldSale::book(&mut client);
    let file = volumes_in(&hosts[0], "data").remove(0);
    let own = |host: &Host| {
        host.path("data/volumes")
            .join(file.file_name().expect("a name"))
    };
    let intact = fs::read(&file).expect("a volume");
    forget_log(&mut client);
    for host in &hosts {
        eventually("it is purged", || {
            host.client().info("history_bases") == 1 && own(host).exists()
        });
    }
    for host in &hosts {
        strike_everywhere(host, Harm::Missing, &own(host));
    }
    let await_alarms = |count| {
        expect(&mut hosts[0].client(), &[("SET saves 0", "OK")]);
        for mut node in hosts.iter().map(Host::client) {
            eventually("it has looked", || {
                node.ask("INCR saves");
                node.ask("SAVE");
                node.info("ledger_damaged_volumes") == count
            });
        }
    };
    await_alarms(1);
    assert_eq!(write_off(&mut client, &file), "1");
    await_alarms(0);

    fs::write(own(&hosts[2]), &intact).expect("written");
    eventually("it is taken back", || {
        client.ask("INCR saves");
        client.ask("SAVE");
        hosts[0].log().contains("has turned up")
    });
    hand_over(&hosts[1]);
    sale.expect_known(&mut hosts[1].client());
    assert_eq!(write_off(&mut hosts[1].client(), &file), "1");
}

#[test]
fn a_backup_tool_gets_no_dump_without_the_volumes() {
    let (host, mut client) = start(Host::new("true"));
    OldSale::book(&mut client);
    for (option, sync) in [("rdb-only 1", "PSYNC ? -1"), ("capa eof", "SYNC")] {
        let mut tool = host.client();
        expect(&mut tool, &[(&format!("REPLCONF {option}"), "OK")]);
        expect_parts(&mut tool, &[(sync, "replication cannot carry")]);
    }
}
