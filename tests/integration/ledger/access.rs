//! Who may use the ledger, and within which limits.

use super::{JOURNAL_LENGTH, book, expect_parts, open_wallet};
use crate::harness::{Node, eventually, expect};

const OPEN_WITH_OVERDRAFT: &str = "LEDGER.OPEN wallet mint EUR OVERDRAFT 5";

#[test]
fn the_category_and_the_name_give_a_user_one_ledger_and_none_of_its_keys() {
    let node = Node::start();
    let mut client = node.client();
    let login = [
        ("ACL SETUSER app on nopass +@ledger ~wallet", "OK"),
        ("AUTH app x", "OK"),
    ];
    expect(&mut client, &login);
    open_wallet(&mut client);
    book(&mut client, "LEDGER.HOLD wallet card ann bob 10 EX 9000");
    book(&mut client, "LEDGER.CAPTURE wallet card");
    expect_parts(
        &mut client,
        &[
            ("LEDGER.STATEMENT wallet bob", "id card"),
            ("LEDGER.SCAN wallet 0 ACCOUNTS", "bob"),
            ("LEDGER.SET wallet bob FROZEN YES", "OK"),
            ("LEDGER.OPEN other ann EUR", "NOPERM"),
            ("DEL wallet", "NOPERM"),
            (JOURNAL_LENGTH, "NOPERM"),
        ],
    );
}

#[test]
fn an_overdraft_needs_the_right_to_run_ledger_set_on_that_ledger() {
    let node = Node::start();
    let (mut admin, mut app) = (node.client(), node.client());
    let rules = "ACL SETUSER app on nopass ~* +@all -ledger.set (~own +ledger.set)";
    expect(&mut admin, &[(rules, "OK")]);
    let denial = "no permissions to run the 'ledger.set' command";
    let script =
        "EVAL \"redis.call('LEDGER.OPEN','wallet','mint','EUR','overdraft','unlimited')\" 0";
    expect_parts(
        &mut app,
        &[
            ("AUTH app x", "OK"),
            (OPEN_WITH_OVERDRAFT, denial),
            (&format!("ONCE op 9000 {OPEN_WITH_OVERDRAFT}"), denial),
            (&format!("ACL DRYRUN app {OPEN_WITH_OVERDRAFT}"), denial),
            (script, denial),
            ("MULTI", "OK"),
            (OPEN_WITH_OVERDRAFT, denial),
            ("EXEC", "EXECABORT"),
            (
                "ACL LOG 1",
                "reason command context multi object ledger.set",
            ),
        ],
    );
    expect(
        &mut app,
        &[
            ("DBSIZE", "0"),
            ("LEDGER.OPEN wallet overdraft EUR", "1"),
            ("LEDGER.OPEN wallet ann EUR OVERDRAFT 0.00", "1"),
            ("LEDGER.OPEN own mint EUR OVERDRAFT 5", "1"),
            ("MULTI", "OK"),
            ("LEDGER.OPEN own bank EUR OVERDRAFT 5", "QUEUED"),
        ],
    );
    expect(&mut admin, &[("ACL SETUSER app clearselectors", "OK")]);
    expect_parts(&mut app, &[("EXEC", "[NOPERM")]);
}

#[test]
fn force_needs_the_right_to_run_ledger_set() {
    let node = Node::start();
    let (mut admin, mut app) = (node.client(), node.client());
    open_wallet(&mut admin);
    let rules = "ACL SETUSER app on nopass ~* +@all -ledger.set";
    expect(&mut admin, &[(rules, "OK")]);
    expect(&mut app, &[("AUTH app x", "OK")]);
    let forced = [
        "LEDGER.TRANSFER wallet fine bob bank 500 MEMO x force",
        "LEDGER.REVERSE wallet back deposit FORCE",
    ];
    let denial = "NOPERM the user may not run LEDGER.SET";
    for line in forced {
        let script = format!("EVAL \"return redis.call(unpack(ARGV))\" 0 {line}");
        expect_parts(
            &mut app,
            &[
                (line, denial),
                (&format!("ONCE op 9000 {line}"), denial),
                (&script, denial),
                ("MULTI", "OK"),
                (line, "QUEUED"),
                ("EXEC", denial),
            ],
        );
    }
    book(
        &mut app,
        "LEDGER.TRANSFER wallet FORCE ann bob 1 MEMO FORCE",
    );
    book(&mut app, "LEDGER.REVERSE wallet refund FORCE");
    expect(&mut admin, &[("ACL SETUSER app +ledger.set", "OK")]);
    for line in forced {
        book(&mut app, line);
    }
    expect(&mut app, &[("LEDGER.BALANCE wallet bob", "-500.00")]);
}

#[test]
fn routes_bind_a_user_in_scripts_and_transactions_too() {
    let node = Node::start();
    let (mut admin, mut app) = (node.client(), node.client());
    open_wallet(&mut admin);
    let rules = "ACL SETUSER app on nopass ~* +@all -ledger.set (~other +ledger.set)";
    expect(
        &mut admin,
        &[(rules, "OK"), ("LEDGER.ALLOW wallet app ann *", "OK")],
    );
    let (theft, denial) = (
        "LEDGER.TRANSFER wallet theft bank bob 1000000",
        "lacks a route",
    );
    let no_right = "no permissions to run the 'ledger.set' command";
    expect_parts(
        &mut app,
        &[
            ("AUTH app x", "OK"),
            ("LEDGER.ALLOW wallet app * *", no_right),
            ("LEDGER.REVOKE wallet app ann *", no_right),
            ("LEDGER.SEAL wallet 2020-01-01", no_right),
            (theft, denial),
            (
                "ACL LOG 1",
                "reason key context toplevel object wallet username app",
            ),
            (&format!("ONCE op 9000 {theft}"), denial),
            (
                &format!("EVAL \"return redis.call(unpack(ARGV))\" 0 {theft}"),
                denial,
            ),
            ("MULTI", "OK"),
            ("SET paid yes", "QUEUED"),
            (theft, "QUEUED"),
            ("EXEC", denial),
            ("EXISTS paid", "0"),
            ("LEDGER.GET wallet theft", "nil"),
        ],
    );
    book(&mut app, "LEDGER.TRANSFER wallet rent ann bob 1");
    // A route that was rolled back grants nothing.
    expect_parts(
        &mut admin,
        &[
            ("MULTI", "OK"),
            ("LEDGER.ALLOW wallet app * *", "QUEUED"),
            ("LEDGER.ROUTES wallet", "QUEUED"),
            ("SET paid yes", "QUEUED"),
            ("INCR paid", "QUEUED"),
            ("EXEC", "not an integer"),
        ],
    );
    expect_parts(&mut app, &[(theft, denial)]);
    book(&mut admin, theft);
    book(&mut admin, "LEDGER.SEAL wallet 2020-01-31");
    let late = "ONCE late 9000 LEDGER.TRANSFER wallet late ann bob 1 DATE";
    expect_parts(&mut app, &[(&format!("{late} 2020-01-31"), "SEALED")]);
    book(&mut app, &format!("{late} 2020-02-01"));
}

#[test]
fn the_options_limit_legs_names_memos_and_the_memory_for_ids() {
    let node = Node::start();
    let mut client = node.client();
    open_wallet(&mut client);
    let long_id = format!("LEDGER.TRANSFER wallet {} ann bob 1", "x".repeat(37));
    for (option, low, line) in [
        (
            "legs-max",
            1,
            "LEDGER.TRANSFER wallet two ann bob 1 AND bob ann 1",
        ),
        (
            "memo-bytes-max",
            3,
            "LEDGER.TRANSFER wallet memo ann bob 1 MEMO four",
        ),
        ("name-bytes-max", 36, long_id.as_str()),
    ] {
        let option = format!("holdfast-ledger-{option}");
        let lower = format!("CONFIG SET {option} {low}");
        let raise = format!("CONFIG SET {option} {}", low + 1);
        expect_parts(
            &mut client,
            &[(&lower, "OK"), (line, &option), (&raise, "OK")],
        );
        book(&mut client, line);
    }
    let id = "01890000-0000-7000-8000-000000000000";
    let old = format!("LEDGER.TRANSFER wallet {id} ann bob 1");
    expect(
        &mut client,
        &[("CONFIG SET holdfast-ledger-id-seconds 1", "OK")],
    );
    let entry = book(&mut client, &old);
    let unused = format!("LEDGER.GET wallet {}", id.replace("8000", "9000"));
    eventually("the id is forgotten", || {
        client.ask(&unused).starts_with("TOOOLD")
    });
    expect(&mut client, &[(&old, &entry), (JOURNAL_LENGTH, "8")]);
}
