//! Every handshake between originals, their copies, and what a move has left behind.

use super::model::{FOUNDED, ORDERS, Process, State, handshake, network, process, products};
use crate::transport::guards::{Refusal, Test, is_of_guard};

/// The three members at one place, each with a list of that place.
fn group(place: char) -> [Process; 3] {
    ["_1 _2 _3", "_2 _1 _3", "_3 _1 _2"]
        .map(|list| process(&list.replace('_', &place.to_string()), FOUNDED))
}

fn chosen<'a>(all: &'a [Process], choice: &'a [bool]) -> impl Iterator<Item = &'a Process> {
    (all.iter().zip(choice)).filter_map(|(it, is_chosen)| is_chosen.then_some(it))
}

/// What comes of a handshake in either direction, and in either order of the answers.
fn outcomes(one: &Process, other: &Process, running: &[&Process]) -> Vec<Result<(), Refusal>> {
    let network = network(running.iter().copied());
    let pairs = [(one, other), (other, one)].into_iter();
    let cases = pairs.flat_map(|pair| ORDERS.map(|order| (pair, order)));
    Vec::from_iter(cases.map(|((caller, answerer), order)| {
        let (mut caller, mut answerer) = (caller.clone(), answerer.clone());
        (caller.order, answerer.order) = (order, order);
        let outcome = handshake(&mut caller, &mut answerer, &network);
        outcome.inspect_err(|refusal| assert!(is_of_guard(&refusal.to_string()), "{refusal}"))
    }))
}

/// Any directories are copied. Any originals run when the copies start, and any when they meet.
#[test]
fn a_copy_with_its_own_list_never_gets_in() {
    let subsets = products(&[false, true], 3);
    for choice in products(&[0, 1, 2, 3, 4, 5, 6, 7], 3) {
        let [copied, before, after] = [0, 1, 2].map(|at| &subsets[choice[at]]);
        let (originals, mut copies) = (group('A'), group('C'));
        let at_start = network(chosen(&originals, before).chain(chosen(&copies, copied)));
        (copies.iter_mut()).for_each(|it| it.start_in(&at_start));
        let running = Vec::from_iter(chosen(&originals, after).chain(chosen(&copies, copied)));
        let is_double = |up: &[bool]| (0..3).any(|at| up[at] && copied[at]);
        for copy in chosen(&copies, copied) {
            assert_eq!(copy.presence.is_copy, is_double(before), "{copy:#?}");
            assert_eq!(copy.state, State::Serving);
            for original in chosen(&originals, after) {
                for outcome in outcomes(original, copy, &running) {
                    assert!(outcome.is_err(), "{original:#?} {copy:#?}");
                }
                let moved = (original.clone()).admits(copy, Test::Moved, &network(running.clone()));
                let is_known_copy = is_double(before) || is_double(after);
                assert_eq!(moved.is_err(), is_known_copy, "{original:#?} {copy:#?}");
            }
        }
        for side in [chosen(&originals, after), chosen(&copies, copied)].map(Vec::from_iter) {
            if let [one, other, ..] = side[..] {
                assert!(outcomes(one, other, &running).iter().all(Result::is_ok));
            }
        }
    }
}

#[test]
fn a_copy_that_has_only_inherited_its_mark_stays_out_too() {
    let ([original, ..], [_, mut copy, _]) = (group('A'), group('C'));
    copy.mark(Vec::new());
    assert!(outcomes(&original, &copy, &[]).iter().all(Result::is_err));
    let refusal = original.clone().admits(&copy, Test::Moved, &network([]));
    assert_eq!(refusal, Err(Refusal::Marked("C2".to_owned())));
}

#[test]
fn a_call_back_admits_the_process_that_answers_and_names_the_cause_otherwise() {
    let [own, caller, _] = group('A');
    let unconfirmed = |failure: Option<&str>| {
        let (address, failure) = ("A2".to_owned(), failure.map(str::to_owned));
        Err(Refusal::Unconfirmed { address, failure })
    };
    let answers = [
        (network([&caller]), Ok(())),
        (network([&caller.clone().twin()]), unconfirmed(None)),
        (network([]), unconfirmed(Some("no route to A2"))),
    ];
    let others = ["A0".to_owned(), "B2".to_owned()];
    for (earlier, order) in answers
        .iter()
        .flat_map(|it| ORDERS.map(|order| (it, order)))
    {
        for (network, expected) in &answers {
            let mut own = own.clone();
            own.order = order;
            own.start_in(&earlier.0);
            // An answer to the question of its start serves as well.
            let expected = earlier.1.clone().or(expected.clone());
            assert_eq!(
                own.admits(&caller, Test::Caller(&others), network),
                expected
            );
        }
    }
}

#[test]
fn a_process_is_refused_only_at_an_address_that_a_committed_membership_has_replaced() {
    const MOVED: &str = "A1 A2 B3";
    let informed = process("A1 A2 A3", MOVED);
    let leftover = process("A3 A1 A2", FOUNDED);
    for (member, third, is_refused) in [
        (&informed, leftover.clone(), true),
        (&process("A1 A2 A3", "A1 A2 D3"), leftover.clone(), true),
        (&informed.clone().after(FOUNDED), leftover.clone(), false),
        (&process("A1 A2 A3", "A1 B2 A3"), leftover, false),
        (&informed, process("B3 A1 A2", FOUNDED), false),
        (&informed, process("B3 A1 A2", MOVED), false),
        // It has moved on, or back.
        (&informed, process("D3 A1 A2", FOUNDED), false),
        (&informed, process("A3 A1 A2", MOVED), false),
        (
            &process("A1 A2 A3", FOUNDED),
            process("B3 A1 A2", MOVED),
            false,
        ),
        // The entry with its new address was lost with its leader.
        (
            &process("A1 A2 A3", "A1 D2 A3"),
            process("B3 A1 A2", MOVED).after(FOUNDED),
            false,
        ),
    ] {
        for outcome in outcomes(member, &third, &[member, &third]) {
            match outcome {
                Err(Refusal::Leftover { old, .. }) => assert!(is_refused && old == "A3"),
                outcome => assert!(!is_refused && outcome.is_ok(), "{outcome:?} {third:#?}"),
            }
        }
    }
}
