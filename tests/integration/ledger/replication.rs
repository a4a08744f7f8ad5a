//! The ledger through followers, restarts and failovers.

use std::time::Instant;

use rustix::process::Signal;

use super::{JOURNAL_LENGTH, await_entries, book, expect_parts, open_wallet, transact};
use crate::harness::{Client, Host, cluster, eventually, expect, leader_and_follower, signal};

const OVERDRAW: &str = "LEDGER.TRANSFER wallet order ann bob 500";
const RELEASED: [(&str, &str); 2] = [
    ("LEDGER.GET wallet card", "state expired"),
    ("LEDGER.ACCOUNT wallet ann", "held 0.00 available 100.00"),
];

/// Makes a hold, the fifth entry, and pauses writes at once. Returns several cron ticks after its deadline.
fn pause_with_overdue_hold(client: &mut Client) {
    let lines = [
        "LEDGER.HOLD wallet card ann bob 10 PX 1",
        "CLIENT PAUSE 600000 WRITE",
    ];
    let reply = transact(client, &lines);
    assert!(reply.ends_with(" OK]"), "{reply}");
    let began = Instant::now();
    eventually("the time passes", || began.elapsed().as_millis() > 400);
    expect(client, &[(JOURNAL_LENGTH, "5")]);
}

#[test]
fn a_hold_expires_when_a_write_pause_ends() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    open_wallet(&mut client);
    pause_with_overdue_hold(&mut client);
    expect(&mut client, &[("CLIENT UNPAUSE", "OK")]);
    await_entries(&mut client, 6);
    expect_parts(&mut client, &RELEASED);
}

#[test]
fn a_hold_expires_after_a_restart_from_the_log_or_a_snapshot() {
    for last_command in ["SELECT 0", "SAVE"] {
        let mut host = Host::new("true");
        let mut client = host.start(&[]);
        open_wallet(&mut client);
        pause_with_overdue_hold(&mut client);
        expect(&mut client, &[(last_command, "OK")]);
        let mut client = host.start(&[]);
        await_entries(&mut client, 6);
        expect_parts(&mut client, &RELEASED);
    }
}

#[test]
fn the_next_leader_knows_a_refusal_and_releases_a_hold() {
    let [mut leader, follower, _other] = cluster(&[]);
    let mut client = follower.client();
    open_wallet(&mut client);
    let refusal = client.ask(OVERDRAW);
    assert!(refusal.starts_with("REFUSED nofunds"), "{refusal}");
    pause_with_overdue_hold(&mut leader.client());
    let mut own_copy = follower.client();
    expect(&mut own_copy, &[("READONLY", "OK")]);
    await_entries(&mut own_copy, 5);

    leader.kill();
    await_entries(&mut client, 6);
    expect_parts(&mut client, &RELEASED);
    book(&mut client, "LEDGER.TRANSFER wallet more bank ann 400");
    expect(&mut client, &[(OVERDRAW, &refusal)]);
}

#[test]
fn no_reply_shows_a_payment_or_a_refusal_before_it_has_committed() {
    let [leader, follower] = leader_and_follower(&[]);
    let mut admin = leader.client();
    open_wallet(&mut admin);
    let payment = [
        ("LEDGER.TRANSFER wallet rent ann bob 30", "-"),
        ("LEDGER.BALANCE wallet bob", "30.00"),
        ("LEDGER.ACCOUNT wallet bob", "balance 30.00"),
        ("LEDGER.STATEMENT wallet bob", "id rent"),
    ];
    let refusal = [
        (OVERDRAW, "REFUSED nofunds"),
        (OVERDRAW, "REFUSED nofunds"),
        ("LEDGER.GET wallet order", "state refused"),
        ("LEDGER.TRANSFER wallet order ann bob 1", "CONFLICT"),
    ];
    for cases in [payment, refusal] {
        signal(&follower, Signal::STOP);
        let clients = cases.map(|(line, _)| {
            let mut client = leader.client();
            expect(&mut admin, &[("CONFIG RESETSTAT", "OK")]);
            client.tell(line);
            eventually(line, || admin.ask("INFO commandstats").contains("ledger."));
            client
        });
        assert_eq!(clients.each_ref().map(Client::is_open), [true; 4]);
        signal(&follower, Signal::CONT);
        for (mut client, (line, part)) in clients.into_iter().zip(cases) {
            let reply = client.next();
            assert!(reply.contains(part), "{line}: {reply}");
        }
    }
}

#[test]
fn a_follower_with_a_read_lease_shows_each_acknowledged_call() {
    let [leader, follower] = leader_and_follower(&["--holdfast-read-leases", "yes"]);
    let (mut writer, mut reader) = (leader.client(), follower.client());
    open_wallet(&mut writer);
    let mut round = 0;
    eventually("reads run under a lease", || {
        expect(&mut reader, &[("LEDGER.BALANCE wallet ann", "100.00")]);
        round += 1;
        book(
            &mut writer,
            &format!("LEDGER.TRANSFER wallet pay-{round} bank bob 1"),
        );
        let balance = format!("{round}.00");
        expect(&mut reader, &[("LEDGER.BALANCE wallet bob", &balance)]);
        let overdraw = format!("LEDGER.TRANSFER wallet no-{round} ann bob 500");
        expect_parts(&mut writer, &[(&overdraw, "REFUSED nofunds")]);
        let state = format!("LEDGER.GET wallet no-{round}");
        expect_parts(&mut reader, &[(&state, "state refused")]);
        reader.info("read_lease_reads") >= 10
    });
}
