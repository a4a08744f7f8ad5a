//! Compares sets with a model, in each of their forms and across the changes between them.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::values::ttls::Expiring as _;

fn contents(set: SetRef<'_>) -> BTreeSet<Vec<u8>> {
    set.iter().map(Element::to_vec).collect()
}

/// The pages of a whole scan, each with the position after it.
fn pages(set: SetRef<'_>, count: usize) -> Vec<(Vec<Vec<u8>>, Option<u64>)> {
    let (mut pages, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let mut page = Vec::new();
        next = set.scan(from, count, &mut |member| page.push(member.to_vec()));
        pages.push((page, next));
    }
    pages
}

/// Members to add or remove. Some sequences exceed each limit of a block.
fn steps() -> impl Strategy<Value = Vec<(String, bool)>> {
    let of = |members: &'static str| {
        prop::collection::vec((members, prop::bool::weighted(0.75)), 1..400)
    };
    prop_oneof![
        of("[0-9]{1,2}|[a-z]{0,2}"),
        of("[1-9][0-9]{0,2}"),
        of("[a-z]|[a-z]x{250,254}"),
        of("[a-z]{1,2}|x{254,256}"),
    ]
}

proptest! {
    #[test]
    fn a_set_behaves_like_a_set_in_every_form(steps in steps(), integers_max in 0_usize..200) {
        let encodings = Encodings { set_max_intset_entries: integers_max, ..Encodings::default() };
        let mut set = SetValue::new();
        let mut model = BTreeSet::new();
        for (member, is_added) in steps {
            let member = member.into_bytes();
            if is_added {
                prop_assert_eq!(set.add(&member, &encodings), model.insert(member.clone()));
            } else {
                prop_assert_eq!(set.remove(&member), model.remove(&member));
            }
            prop_assert_eq!(set.as_ref().len(), model.len());
            prop_assert_eq!(set.as_ref().contains(&member), model.contains(&member));
        }
        prop_assert_eq!(contents(set.as_ref()), model.clone());
        prop_assert_eq!(contents(set.as_ref().to_value().as_ref()), model);
    }

    #[test]
    fn a_block_is_read_exactly_like_a_table(
        steps in steps(),
        seed in any::<u64>().prop_map(HashSeed),
        count in 0_usize..140,
        has_ttls in any::<bool>(),
    ) {
        let mut small = SetValue(Inner::Block(Block::new(seed)));
        let mut table = SetValue(Inner::Table(Box::new(Members::new(seed))));
        for ((member, is_added), number) in steps.into_iter().zip(0..) {
            for set in [&mut small, &mut table] {
                match is_added {
                    true => set.add_text(member.as_bytes(), seed),
                    false => set.remove(member.as_bytes()),
                };
                let at_ms = (has_ttls && number % 3 > 0).then_some(number * 7 % 401);
                prop_assert_eq!(set.set_deadline(member.as_bytes(), at_ms, seed), is_added);
            }
        }
        prop_assert_eq!(small.take_due(200, count), table.take_due(200, count));
        let (small, table) = (small.as_ref(), table.as_ref());
        for member in contents(table) {
            prop_assert_eq!(small.get_timed(&member), table.get_timed(&member));
        }
        prop_assert!(small.in_order().eq(table.in_order()));
        prop_assert_eq!(pages(small, count), pages(table, count));
        let peaks = |set: SetRef<'_>| match set.0 {
            View::Integers(_) => None,
            View::Block(block) => Some(block.peaks()),
            View::Table(members) => Some(members.peaks),
            View::Timed(table) => Some(table.lasting.peaks),
        };
        prop_assert_eq!(peaks(small), peaks(table));
    }
}

#[test]
fn encodings_change_at_the_threshold_and_with_the_first_text() {
    let encodings = Encodings::default();
    let mut set = SetValue::new();
    for number in 0..512_u32 {
        set.add(number.to_string().as_bytes(), &encodings);
    }
    assert_eq!(set.as_ref().encoding_name(), "intset");
    set.add(b"512", &encodings);
    assert_eq!(set.as_ref().encoding_name(), "hashtable");
    let mut text = SetValue::new();
    text.add(b"01", &encodings);
    assert_eq!(text.as_ref().encoding_name(), "hashtable");
}

#[test]
fn every_set_that_redis_packs_takes_two_bytes_more_per_member() {
    let encodings = Encodings::default();
    let mut set = SetValue::new();
    for number in (0..128).chain(0..1) {
        set.add(format!("m{number:063}").as_bytes(), &encodings);
    }
    assert_eq!(set.as_ref().allocated_bytes(), 11 + 128 * (64 + 2));
    let draw = |nth| set.as_ref().random(&mut || nth).unwrap().to_vec();
    let drawn: BTreeSet<_> = (0..128).map(draw).collect();
    assert_eq!(drawn, contents(set.as_ref()));
    set.add(b"one more", &encodings);
    assert_eq!(set.as_ref().weight(), 129);
}
