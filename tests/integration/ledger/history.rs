//! Calls that need entries which have left memory.

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use super::{JOURNAL_LENGTH, book, expect_parts, open_wallet, transact};
use crate::harness::{
    Client, Host, RespClient, eventually, expect, files_with, leader_and_follower,
};

pub(super) const SMALL_JOURNAL: [&str; 2] = ["--holdfast-ledger-journal-bytes", "4kb"];

/// A payment from `ann` to `bob` that is only in a volume.
pub(super) struct OldSale {
    pub(super) id: String,
    /// The reads that need it, and their replies while it was new.
    pub(super) reads: [(String, String); 4],
    /// Its own line, and its entry.
    resend: (String, String),
}

impl OldSale {
    /// Opens `wallet`, books the sale, and ages it.
    pub(super) fn book(client: &mut Client) -> Self {
        open_wallet(client);
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let ms = now.expect("it is after 1970").as_millis();
        let id = format!(
            "{:08x}-{:04x}-7000-8000-000000000001",
            ms >> 16,
            ms & 0xffff
        );
        let line = format!("LEDGER.TRANSFER wallet {id} ann bob 30 REF order-1");
        expect(client, &[("CONFIG SET holdfast-ledger-id-seconds 1", "OK")]);
        let entry = book(client, &line);
        let time = entry.split('-').next().expect("a time");
        let reads = [
            (
                format!("LEDGER.GET wallet {id}"),
                "from ann to bob amount 30.00",
            ),
            ("LEDGER.FIND wallet order-1".to_owned(), &id),
            ("LEDGER.STATEMENT wallet ann".to_owned(), "id deposit"),
            (format!("LEDGER.BALANCE wallet bob AT {time}"), "30.00"),
        ];
        let reads = reads.map(|(line, part)| {
            let reply = client.ask(&line);
            assert!(reply.contains(part), "{line}: {reply}");
            (line, reply)
        });
        pay_many(client, "later");
        let resend = (line, entry);
        let sale = Self { id, reads, resend };
        await_short_journal(client);
        for line in [&sale.resend.0, &sale.reads[2].0] {
            eventually("the id is forgotten, and its volume is written", || {
                client.ask(&as_script(line)).starts_with("ARCHIVED")
            });
        }
        sale
    }

    /// The reads, and the resend.
    fn calls(&self) -> Vec<(&str, &str)> {
        let calls = self.reads.iter().chain([&self.resend]);
        calls.map(|it| (&*it.0, &*it.1)).collect()
    }

    /// Checks that each call gets its first reply.
    pub(super) fn expect_known(&self, client: &mut Client) {
        expect(client, &self.calls());
    }

    fn refund(&self, id: &str, amount: u32) -> String {
        format!("LEDGER.REVERSE wallet {id} {} AMOUNTS 1 {amount}", self.id)
    }
}

/// Pays `bob` 300 times, which fills several volumes.
pub(super) fn pay_many(client: &mut Client, prefix: &str) {
    let call = format!("redis.call('LEDGER.TRANSFER','wallet','{prefix}'..n,'bank','bob',1)");
    let script = format!("EVAL \"for n = 1, 300 do {call} end\" 1 wallet");
    expect(client, &[(&script, "nil")]);
}

pub(super) fn await_short_journal(client: &mut Client) {
    eventually("old entries leave the journal", || {
        client.ask(JOURNAL_LENGTH).parse::<u64>().expect("a length") < 100
    });
}

pub(super) fn volumes_in(host: &Host, folder: &str) -> Vec<PathBuf> {
    let files = files_with(&host.path(folder).join("volumes"), ".vol");
    assert_ne!(files.len(), 0, "{folder} has no volumes");
    files
}

pub(super) fn binary_client(host: &Host) -> RespClient<UnixStream> {
    RespClient::new(UnixStream::connect(host.path("socket")).expect("it listens"))
}

fn as_script(line: &str) -> String {
    format!("EVAL \"return redis.call(unpack(ARGV))\" 1 wallet {line}")
}

fn node_with_old_sale() -> (Host, Client, OldSale) {
    let mut host = Host::new("true");
    let mut client = host.start(&SMALL_JOURNAL);
    let sale = OldSale::book(&mut client);
    (host, client, sale)
}

/// Sends the calls in a pipeline and in a transaction, each time between other commands.
fn expect_known_in_batches(client: &mut Client, sale: &OldSale) {
    let between = |call| [call, ("ECHO next", "next")];
    let calls = sale.calls().into_iter().flat_map(between);
    let (lines, replies): (Vec<&str>, Vec<&str>) = calls.unzip();
    client.tell(&lines.join("\r\n"));
    assert_eq!(Vec::from_iter(lines.iter().map(|_| client.next())), replies);
    assert_eq!(transact(client, &lines), format!("[{}]", replies.join(" ")));
}

/// Pays the sale back in two parts, and no further.
fn expect_refunds(client: &mut Client, sale: &OldSale) {
    let entry = book(client, &sale.refund("part", 10));
    let once = format!("ONCE request 9000 {}", sale.refund("rest", 20));
    book(client, &once);
    expect_parts(
        client,
        &[
            (&sale.refund("part", 10), &entry),
            (&sale.refund("more", 1), "REFUSED exceeds"),
            (&sale.reads[0].0, "reversed 30.00"),
            ("LEDGER.BALANCE wallet ann", "100.00"),
        ],
    );
}

#[test]
fn an_old_payment_answers_as_when_it_was_new_also_after_a_restart() {
    let (mut host, mut client, sale) = node_with_old_sale();
    sale.expect_known(&mut client);
    expect_known_in_batches(&mut client, &sale);
    expect(&mut client, &[("SAVE", "OK")]);
    let mut client = host.start(&SMALL_JOURNAL);
    sale.expect_known(&mut client);
    let unused = sale.resend.0.replace("000000000001", "000000000002");
    expect_parts(&mut client, &[(&unused, "TOOOLD this id has not paid")]);
    expect_refunds(&mut client, &sale);
    // A write's first attempt, without its old entries, is no call.
    let errors = client.ask("INFO errorstats");
    assert!(!errors.contains("ARCHIVED"), "{errors}");
}

#[test]
fn a_script_cannot_wait_for_old_entries_and_changes_nothing() {
    let (_host, mut client, sale) = node_with_old_sale();
    let refund = sale.refund("back", 30);
    for line in sale.calls().iter().map(|it| it.0).chain([&*refund]) {
        expect_parts(&mut client, &[(&as_script(line), "ARCHIVED")]);
    }
    let once = |line: &str| format!("ONCE request 9000 {line}");
    expect_parts(&mut client, &[(&once(&as_script(&refund)), "ARCHIVED")]);
    expect(&mut client, &[("LEDGER.BALANCE wallet ann", "70.00")]);
    book(&mut client, &once(&refund));
}

#[test]
fn a_transaction_finds_old_entries_after_its_own_writes_and_in_another_database() {
    let (_host, mut client, sale) = node_with_old_sale();
    let (line, balance) = &sale.reads[3];
    let assertion = line.replace("LEDGER.BALANCE wallet", "ASSERT wallet LEDGER.BALANCE");
    let assertion = format!("{assertion} EQ {balance}");
    for round in 0..40 {
        let pay = format!("LEDGER.TRANSFER wallet new-{round} bank bob 1");
        let reply = transact(&mut client, &[&pay, &assertion]);
        assert!(reply.ends_with(" OK]"), "round {round}: {reply}");
    }
    expect(&mut client, &[("SELECT 1", "OK")]);
    assert_eq!(transact(&mut client, &["SELECT 0", line]), "[OK 30.00]");
    let lines = ["SET order refunded", &sale.refund("too-much", 31)];
    let reply = transact(&mut client, &lines);
    assert!(reply.starts_with("ROLLEDBACK 2 REFUSED exceeds"), "{reply}");
    let refusal = ("LEDGER.GET wallet too-much", "state refused");
    expect_parts(&mut client, &[("EXISTS order", "0"), refusal]);
    let lines = [&*sale.refund("back", 30), "SET order refunded"];
    assert!(transact(&mut client, &lines).ends_with(" OK]"));
    expect(&mut client, &[("LEDGER.BALANCE wallet ann", "100.00")]);
}

#[test]
fn a_transaction_keeps_its_old_entries_while_its_script_is_suspended() {
    let (_host, mut client, sale) = node_with_old_sale();
    expect(&mut client, &[("CONFIG SET busy-reply-threshold 1", "OK")]);
    let (line, reply) = &sale.reads[0];
    let lines = ["EVAL \"for n = 1, 3000000 do end\" 0", line];
    assert_eq!(transact(&mut client, &lines), format!("[nil {reply}]"));
    expect_parts(&mut client, &[(&as_script(line), "ARCHIVED")]);
}

#[test]
fn many_readers_take_turns_and_those_that_leave_or_are_paused_keep_none() {
    let (host, mut admin, sale) = node_with_old_sale();
    let ask_all = |line: &str| {
        let mut clients = Vec::from_iter((0..30).map(|_| host.client()));
        clients.iter_mut().for_each(|it| it.tell(line));
        clients
    };
    let (line, reply) = &sale.reads[0];
    drop(ask_all(line));
    let resenders = ask_all(&sale.resend.0);
    expect(&mut admin, &[("CLIENT PAUSE 600000 WRITE", "OK")]);
    for mut reader in ask_all(line) {
        assert_eq!(reader.next(), *reply);
    }
    expect(&mut admin, &[("CLIENT UNPAUSE", "OK")]);
    for mut resender in resenders {
        assert_eq!(resender.next(), sale.resend.1);
    }
}

#[test]
fn a_follower_forwards_calls_for_old_entries_or_reads_its_own_volumes() {
    let [leader, follower] = leader_and_follower(&SMALL_JOURNAL);
    let sale = OldSale::book(&mut leader.client());
    for mode in ["READWRITE", "READONLY LINEARIZABLE", "READONLY"] {
        let mut client = follower.client();
        expect(&mut client, &[(mode, "OK")]);
        sale.expect_known(&mut client);
        expect_known_in_batches(&mut client, &sale);
    }
    expect_refunds(&mut follower.client(), &sale);
}

#[test]
fn a_follower_reads_old_entries_under_its_lease() {
    let options = [&SMALL_JOURNAL[..], &["--holdfast-read-leases", "yes"]].concat();
    let [leader, follower] = leader_and_follower(&options);
    let (mut writer, mut reader) = (leader.client(), follower.client());
    let sale = OldSale::book(&mut writer);
    eventually("reads run under a lease", || {
        sale.expect_known(&mut reader);
        reader.info("read_lease_reads") >= 10
    });
    for part in 1..=30 {
        book(&mut writer, &sale.refund(&format!("part-{part}"), 1));
        let reversed = format!("reversed {part}.00");
        expect_parts(&mut reader, &[(&sale.reads[0].0, &reversed)]);
    }
}

#[test]
fn a_damaged_volume_gives_errors_that_once_does_not_record() {
    let (host, mut client, sale) = node_with_old_sale();
    let files = volumes_in(&host, "data");
    let contents = Vec::from_iter(files.iter().map(|it| fs::read(it).expect("a file")));
    for file in &files {
        fs::write(file, "damaged").expect("written");
    }
    let refund = format!("ONCE request 9000 {}", sale.refund("back", 30));
    for line in sale.calls().iter().map(|it| it.0).chain([&*refund]) {
        expect_parts(&mut client, &[(line, "IOERR")]);
    }
    book(&mut client, "LEDGER.TRANSFER wallet new bank bob 1");
    for (file, bytes) in files.iter().zip(contents) {
        fs::write(file, bytes).expect("written");
    }
    sale.expect_known(&mut client);
    book(&mut client, &refund);
}

#[test]
fn only_an_administrator_sends_a_volume_and_no_report_shows_its_bytes() {
    let (host, mut client, sale) = node_with_old_sale();
    let mut monitor = host.client();
    expect(
        &mut client,
        &[("CONFIG SET slowlog-log-slower-than 0", "OK")],
    );
    expect(&mut monitor, &[("MONITOR", "OK")]);
    let file = fs::read(&volumes_in(&host, "data")[0]).expect("a file");
    let reply = binary_client(&host).call(&[&b"LEDGER.VOLUME"[..], b"wallet", &file]);
    assert_eq!(reply.expect("a reply"), b"+OK\r\n");
    let shown = monitor.next();
    assert!(shown.ends_with(r#""wallet" "(redacted)""#), "{shown}");
    expect_parts(
        &mut client,
        &[
            ("SLOWLOG GET 5", "[LEDGER.VOLUME wallet (redacted)]"),
            ("LEDGER.VOLUME wallet junk", "not the file of a volume"),
            ("ACL SETUSER app on nopass ~* +@ledger +@write", "OK"),
            ("ACL SETUSER audit on nopass %R~wallet +@read", "OK"),
            ("AUTH app x", "OK"),
            ("LEDGER.VOLUME wallet junk", "NOPERM"),
            ("AUTH audit x", "OK"),
            ("LEDGER.FIND wallet order-1", &sale.id),
            ("LEDGER.ENTRIES wallet 0", "deposit"),
            ("LEDGER.ENTRIES other 0", "NOPERM"),
            (&sale.refund("back", 1), "NOPERM"),
        ],
    );
}
