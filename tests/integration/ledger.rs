//! The built-in ledger together with the rest of the server. The engine's tests have its own rules.

mod access;
mod alarm;
mod blocks;
mod gaps;
mod guard;
mod history;
mod indexes;
mod moments;
mod replication;
mod shortages;
mod travels;
mod volume_files;
mod volumes;

use crate::harness::{Client, Node, eventually, expect};

const JOURNAL_LENGTH: &str = "XLEN hf-ledger:{wallet}:journal";

/// A part of the error for a write that would change the ledger `wallet`.
const PROTECTED: &str = "ERR this would change the ledger 'wallet'";

/// A node with the ledger of [`open_wallet`].
fn wallet() -> (Node, Client) {
    let node = Node::start();
    let mut client = node.client();
    open_wallet(&mut client);
    (node, client)
}

/// Opens the ledger `wallet`, in which `ann` has 100 and `bob` nothing. Its journal has four entries.
fn open_wallet(client: &mut Client) {
    let accounts = [
        ("LEDGER.OPEN wallet bank EUR OVERDRAFT UNLIMITED", "1"),
        ("LEDGER.OPEN wallet ann EUR", "1"),
        ("LEDGER.OPEN wallet bob EUR", "1"),
    ];
    expect(client, &accounts);
    book(client, "LEDGER.TRANSFER wallet deposit bank ann 100");
}

/// Sends a line that must answer with the id of a journal entry, and returns that.
fn book(client: &mut Client, line: &str) -> String {
    let reply = client.ask(line);
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let parts = reply.split_once('-');
    let is_entry = parts.is_some_and(|(time, count)| is_number(time) && is_number(count));
    assert!(is_entry, "{line}: {reply}");
    reply
}

/// Sends each line, and checks that its reply contains the text.
fn expect_parts(client: &mut Client, cases: &[(&str, &str)]) {
    for (line, part) in cases {
        let reply = client.ask(line);
        assert!(reply.contains(part), "{line}: {reply}");
    }
}

/// Runs a transaction, and returns the reply of EXEC.
fn transact(client: &mut Client, lines: &[&str]) -> String {
    expect(client, &[("MULTI", "OK")]);
    for line in lines {
        expect(client, &[(line, "QUEUED")]);
    }
    client.ask("EXEC")
}

/// Waits for this many journal entries, without a call of the ledger.
fn await_entries(client: &mut Client, count: usize) {
    eventually("the journal grows", || {
        client.ask(JOURNAL_LENGTH) == count.to_string()
    });
}
