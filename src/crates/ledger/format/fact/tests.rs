//! Every form of a fact has a recording, which the engine's `tests/facts.rs` replays.
//!
//! A new kind, variant or field does not compile here until it has a pattern, and that fails until
//! a recorded fact matches it. So no pattern may stand for several variants.

use super::{Derived, Fact};
use crate::error::Reason;
use crate::format::codec::{Reader, Writer};
use crate::format::journal::Standing;
use crate::format::notes::Notes;
use crate::format::occasion::Occasion;
use crate::format::order::{Booking, Kind};
use crate::format::record::{Ending, Record};
use crate::format::route::Route;
use crate::format::spelling::UuidText;
use crate::format::volume::Listed;

const RECORDINGS: [&str; 2] = [
    include_str!("../../../../../tests/fixtures/release-0.8.0/facts.txt"),
    include_str!("../../../../../tests/fixtures/facts-level-10.txt"),
];

/// Each pattern matches one of the values, and those after `never` match none. Together they must
/// be exhaustive.
macro_rules! assert_forms {
    ($values:expr, [$($form:pat $(if $guard:expr)?,)+] $(never $never:pat)?) => {
        let values: Vec<_> = $values.collect();
        for value in &values {
            #[allow(unreachable_patterns)]
            match value {
                $($form $(if $guard)? => {})+
                $($never => panic!("no release logs {value:?}"),)?
            }
        }
        $(assert!(
            values.iter().any(|it| matches!(it, $form $(if $guard)?)),
            "no recorded fact has {}",
            stringify!($form $(if $guard)?)
        );)+
    };
}

#[test]
fn every_kind_of_fact_is_recorded() {
    with_facts(|facts| {
        assert_forms!(facts.iter().map(|it| &it.1), [
            Fact::Open { account: _, asset: _, decimals: 0, overdraft: None },
            Fact::Open { decimals: 1.., overdraft: None, .. },
            Fact::Open { overdraft: Some(..=0), .. },
            Fact::Open { overdraft: Some(1..), .. },
            Fact::Set { account: _, overdraft: None, standing: _ },
            Fact::Set { overdraft: Some(_), .. },
            Fact::Set { standing: Standing { is_frozen: false, is_closed: false }, .. },
            Fact::Set { standing: Standing { is_frozen: false, is_closed: true }, .. },
            Fact::Set { standing: Standing { is_frozen: true, is_closed: false }, .. },
            Fact::Set { standing: Standing { is_frozen: true, is_closed: true }, .. },
            Fact::Book(Booking { id: _, orders: _, notes: _, kind: _ }, Derived { deadline: None, reversed: _ }),
            Fact::Book(_, Derived { deadline: Some(_), .. }),
            Fact::Book(_, Derived { deadline: Some((log_ms, shown_ms)), .. }) if log_ms != shown_ms,
            Fact::Book(_, Derived { reversed, .. }) if reversed.len() > 1,
            Fact::Book(booking, _) if booking.orders.len() > 1,
            Fact::Capture(_, _, None),
            Fact::Capture(_, _, Some(_)),
            Fact::Release(_, Ending::Voided),
            Fact::Release(_, Ending::Expired),
            Fact::Release(_, Ending::Released),
            Fact::Refuse(_, Record::Refused { call: _, reason: _, leg: 0 }),
            Fact::Refuse(_, Record::Refused { leg: 1.., .. }),
            Fact::Refuse(_, Record::Voided),
            Fact::Forget(_, None),
            Fact::Forget(_, Some(_)),
            Fact::Step(_, _),
            Fact::Step(step, _) if step.size_ms() > 0,
            Fact::Step(step, _) if step.size_ms() < 0,
            Fact::Convert,
            Fact::Close(_, _),
            Fact::Prepend(_, 0),
            Fact::Prepend(_, 1..),
            Fact::Allow(Route { user: _, from: _, to: _, is_forcing: false }),
            Fact::Allow(Route { is_forcing: true, .. }),
            Fact::Revoke(_),
            Fact::Seal(_),
            Fact::IndexHolds,
            Fact::Relist(Listed { volume: _, earlier_count: _, is_gap: true }),
            Fact::Relist(Listed { is_gap: false, .. }),
        ] never Fact::Release(_, Ending::UsedUp) | Fact::Refuse(
            _,
            Record::Booked(..) | Record::Held(_) | Record::Captured { .. } | Record::Released { .. }
        ));
    });
}

#[test]
fn every_form_of_a_booking_is_recorded() {
    with_facts(|facts| {
        let bookings = || {
            facts.iter().filter_map(|it| match &it.1 {
                Fact::Book(booking, _) => Some(booking),
                _ => None,
            })
        };
        assert_forms!(
            bookings().map(|it| (&it.kind, it.notes.is_only_memo())),
            [
                (Kind::Transfer, true),
                (Kind::Transfer, false),
                (Kind::Against(_), true),
                (Kind::Against(_), false),
                (Kind::Hold(None), true),
                (Kind::Hold(None), false),
                (Kind::Hold(Some(_)), true),
                (Kind::Hold(Some(_)), false),
                (Kind::Reverse(_, _), true),
                (Kind::Reverse(_, _), false),
                (Kind::Reverse(_, amounts), _) if amounts.is_empty(),
                (Kind::Reverse(_, amounts), _) if amounts.iter().any(|it| it.0 == 0),
            ]
        );
        assert_forms!(
            bookings().map(|it| it.notes),
            [
                Notes {
                    memo: [],
                    reference: [],
                    date: None,
                    is_forced: false
                },
                Notes { memo: [_, ..], .. },
                Notes {
                    reference: [_, ..],
                    ..
                },
                Notes { date: Some(_), .. },
                Notes {
                    is_forced: true,
                    ..
                },
            ]
        );
    });
}

#[test]
fn every_reason_of_a_refusal_is_recorded() {
    with_facts(|facts| {
        let reasons = facts.iter().filter_map(|it| match it.1 {
            Fact::Refuse(_, Record::Refused { reason, .. }) => Some(reason),
            _ => None,
        });
        assert_forms!(
            reasons,
            [
                Reason::NoFunds,
                Reason::NoAccount,
                Reason::Frozen,
                Reason::Assets,
                Reason::Decimals,
                Reason::Overflow,
                Reason::Voided,
                Reason::Expired,
                Reason::Spent,
                Reason::Exceeds,
                Reason::Closed,
            ]
        );
    });
}

#[test]
fn facts_are_recorded_with_and_without_a_user_and_at_a_wrong_clock() {
    with_facts(|facts| {
        assert_forms!(
            facts.iter().map(|it| it.0),
            [
                Occasion {
                    log_ms: _,
                    wall_ms: _,
                    id_ms: _,
                    user: [],
                    is_replay: _,
                    level: _,
                },
                Occasion { user: [_, ..], .. },
                Occasion { log_ms, wall_ms, .. } if wall_ms > log_ms,
                Occasion { log_ms, wall_ms, .. } if wall_ms < log_ms,
            ]
        );
    });
}

#[test]
#[should_panic(expected = "no recorded fact has Fact::Convert")]
fn a_kind_without_a_recording_fails() {
    with_facts(|facts| {
        let kinds = facts.iter().map(|it| &it.1);
        let others = kinds.filter(|it| !matches!(it, Fact::Convert));
        assert_forms!(others, [Fact::Convert, _,]);
    });
}

/// A node of the last release may have to read it.
#[test]
fn a_recorded_fact_is_written_as_it_was() {
    for bytes in recorded() {
        let (id, mut writer) = (&mut [0; _], Writer::default());
        let (now, fact) = read(&bytes, id);
        now.write(&mut writer);
        fact.write(&mut writer);
        assert_eq!(writer.0, bytes, "{fact:?}");
    }
}

fn with_facts(check: impl FnOnce(&[(Occasion<'_>, Fact<'_>)])) {
    let mut recorded: Vec<(_, UuidText)> = recorded().map(|it| (it, [0; _])).collect();
    let facts = recorded.iter_mut().map(|(bytes, id)| read(bytes, id));
    check(&facts.collect::<Vec<_>>());
}

fn read<'a>(bytes: &'a [u8], id: &'a mut UuidText) -> (Occasion<'a>, Fact<'a>) {
    let whole = Reader::whole(bytes, |it| Some((Occasion::read(it)?, Fact::read(it, id)?)));
    whole.expect("a recorded fact is valid")
}

fn recorded() -> impl Iterator<Item = Vec<u8>> {
    let lines = RECORDINGS.into_iter().flat_map(str::lines);
    lines.filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, "LEDGER.BOOK", _, fact] => Some(hex::decode(fact).expect("hexadecimal")),
        _ => None,
    })
}
