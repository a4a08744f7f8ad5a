//! Histories that the oracle of the books must accept or reject.

use super::super::calls::Hold;
use super::*;

const PAID: &str =
    "kind transfer id pay from bank to ann amount 5.00 from-balance -5.00 to-balance 5.00";
const HELD: &str = "kind hold id hold from bank to ann amount 5.00 held 5.00 deadline 50";
const CAPTURED: &str = "kind capture id hold from bank to ann amount 5.00 \
    from-balance -5.00 to-balance 5.00 held 0.00";
const EXPIRED: &str = "kind expire id hold from bank to ann amount 5.00 held 0.00";
const VOIDED: &str = "kind void id hold from bank to ann amount 5.00 held 0.00";
const SHOWN_AS_EXPIRED: &str =
    "[state,expired,entry,50-0,time,50,user,,memo,,ref,,date,,from,bank,to,ann,amount,5.00]";
const VOID: Call = Call::Void(1);
const PAY: Call = Call::Pay(0);
const OVERDRAW: Call = Call::Pay(2);

enum Event {
    /// An entry commits in this millisecond.
    Entry(u64, &'static str),
    Sent(Call),
    RolledBack(Call),
    /// A call is sent, and gets this reply.
    Answer(Call, &'static str),
}
use Event::{Answer, Entry, RolledBack, Sent};

/// The first fault in a history that begins with two open accounts, once every payment has been sent.
fn fault_of(events: &[Event]) -> Option<String> {
    let mut books = Books::new(Timing {
        memory_ms: 1000,
        has_true_clocks: true,
    });
    let hold = Hold {
        lifetime_ms: Some(47),
        part: None,
    };
    for (id, from, hold) in [("pay", 0, None), ("hold", 0, Some(hold)), ("over", 1, None)] {
        let (to, cents) = (1 - from, 500);
        books.payments.push(Payment {
            spellings: vec![id.to_owned(), id.to_uppercase()],
            made_ms: Some(0),
            legs: vec![Leg { from, to, cents }],
            hold,
            ..Payment::default()
        });
    }
    for id in ["back", "again"] {
        books.payments.push(Payment {
            spellings: vec![id.to_owned()],
            legs: books.payments[0].legs.clone(),
            basis: Some(Basis::Reverse(0, Some(300))),
            ..Payment::default()
        });
    }
    let calls = [
        Call::Pay(3),
        Call::Pay(4),
        Call::Open(0),
        Call::Open(1),
        Call::Pay(1),
        Call::Capture(1),
    ];
    calls.into_iter().for_each(|it| books.permit(it));
    let mut journal = Vec::new();
    let opening = [
        Entry(1, "kind open account bank"),
        Entry(2, "kind open account ann"),
        Sent(PAY),
        Sent(Call::Pay(1)),
        Sent(OVERDRAW),
    ];
    let mut results = opening.iter().chain(events).map(|event| match *event {
        Entry(ms, fields) => {
            let words = format!("{ms}-0 {fields}");
            journal.push(Vec::from_iter(words.split(' ').map(str::to_owned)));
            books.follow(&journal)
        }
        Sent(call) => {
            books.permit(call);
            books.sending(call, true);
            Ok(())
        }
        RolledBack(call) => books.take_back(call),
        Answer(call, text) => {
            books.permit(call);
            let sending = books.sending(call, true);
            books.answer(sending, &reply_of(text), 100)
        }
    });
    results.find_map(Result::err)
}

fn reply_of(text: &str) -> Reply {
    match text {
        "OK" => Reply::Status(text.to_owned()),
        "nil" => Reply::Value(None),
        _ if let Some(items) = text.strip_prefix('[') => {
            let items = items.trim_end_matches(']').split_terminator(',');
            Reply::Array(items.map(reply_of).collect())
        }
        _ if text.starts_with(char::is_uppercase) => Reply::Error(text.to_owned()),
        _ => Reply::Value(Some(text.into())),
    }
}

#[test]
fn right_books_pass() {
    let events = [
        Answer(OVERDRAW, "REFUSED nofunds"),
        Entry(3, PAID),
        Answer(PAY, "3-0"),
        Answer(OVERDRAW, "REFUSED nofunds"),
        Answer(Call::Void(0), "CONFLICT"),
        Entry(4, HELD),
        Entry(50, EXPIRED),
        Answer(Call::Capture(1), "REFUSED expired"),
        Sent(VOID),
        RolledBack(VOID),
        Answer(Call::Get(1), SHOWN_AS_EXPIRED),
        Answer(Call::Get(2), "[state,refused,entry,nil,reason,nofunds]"),
        Answer(Call::Get(3), "nil"),
        Answer(Call::Balance(1), "5.00"),
        Answer(Call::BalanceAt(1, 2), "0.00"),
        Answer(Call::BalanceAt(1, 3), "5.00"),
        Answer(Call::Misuse(0), "ERR this would change the ledger"),
    ];
    assert_eq!(fault_of(&events), None);
}

#[test]
fn each_wrong_history_is_found() {
    let overdrawn = "kind transfer id over from ann to bank amount 5.00";
    let miscounted =
        "kind transfer id pay from bank to ann amount 5.00 from-balance -5.00 to-balance 6.00";
    let respelled = "kind transfer id PAY from bank to ann amount 5.00";
    let back =
        "kind transfer id back from ann to bank amount 3.00 from-balance 2.00 to-balance -2.00";
    let refused = || Answer(OVERDRAW, "REFUSED nofunds");
    #[rustfmt::skip]
    let cases: [(&[Event], &str); 32] = [
        (&[Entry(3, HELD), Sent(VOID), Entry(4, VOIDED), RolledBack(VOID)], "that was rolled back"),
        (&[Entry(3, HELD), Sent(VOID), RolledBack(VOID), Entry(4, VOIDED)], "were rolled back"),
        (&[Entry(3, HELD), Answer(Call::Capture(1), "REFUSED spent")], "nothing stood in its way"),
        (&[Sent(VOID), RolledBack(VOID), Answer(Call::Get(1), "[state,voided,entry,nil]")], "no VOID"),
        (&[Answer(Call::Get(0), "[state,refused,entry,nil,reason,nofunds]")], "nothing stood in its way"),
        (&[refused(), Answer(Call::Get(2), "nil")], "the id was used"),
        (&[Entry(3, PAID), Answer(Call::Get(0), "nil")], "the id was used"),
        (&[Entry(3, HELD), Entry(51, EXPIRED), Answer(Call::Get(1), SHOWN_AS_EXPIRED)], "its states were"),
        (&[Entry(3, PAID), Entry(4, back), Entry(5, "kind transfer id again")], "more than is left"),
        (&[Entry(3, PAID), Answer(Call::Pay(3), "NOPAYMENT")], "no cause"),
        (&[Entry(3, PAID), Answer(Call::Get(0), "[]")], "its states were"),
        (&[Entry(3, PAID), Entry(4, respelled)], "repeats an earlier one"),
        (&[Entry(3, PAID), Answer(Call::BalanceAt(1, 2), "5.00")], "it was 0.00"),
        (&[Answer(Call::BalanceAt(1, 3), "0.00"), Entry(3, PAID)], "changes a past balance"),
        (&[Answer(Call::Misuse(0), "OK")], "only ledger commands"),
        (&[Entry(3, PAID), Entry(4, PAID)], "repeats an earlier one"),
        (&[refused(), Entry(3, PAID), Entry(4, overdrawn)], "follows REFUSED"),
        (&[Answer(Call::Void(0), "OK"), Entry(3, PAID)], "or VOID's OK"),
        (&[Answer(PAY, "3-0")], "lacks that entry"),
        (&[Entry(3, PAID), Answer(Call::Journal, "[]")], "the log has 3 entries"),
        (&[Entry(3, PAID), Answer(PAY, "3-0"), Answer(PAY, "4-0")], "final reply was 3-0"),
        (&[Entry(3, PAID), Answer(PAY, "REFUSED nofunds")], "has an entry"),
        (&[Entry(3, HELD), Answer(Call::Void(1), "OK")], "paid or held"),
        (&[Answer(PAY, "REFUSED nofunds")], "nothing stood in its way"),
        (&[Entry(3, "kind void id hold")], "no call that was sent"),
        (&[Entry(3, overdrawn)], "must be refused"),
        (&[Entry(3, miscounted)], "should have to-balance 5.00"),
        (&[Entry(3, PAID), Answer(Call::Balance(1), "0.00")], "no such sums"),
        (&[Entry(3, HELD), Entry(49, EXPIRED)], "precedes its hold's deadline"),
        (&[Entry(3, HELD), Entry(51, CAPTURED)], "follows its hold's deadline"),
        (&[Answer(PAY, "TOOOLD")], "no cause"),
        (&[Answer(PAY, "BROKEN")], "no cause"),
    ];
    for (events, wanted) in cases {
        let fault = fault_of(events).unwrap_or_default();
        assert!(fault.contains(wanted), "{wanted:?} is not in {fault:?}");
    }
}
