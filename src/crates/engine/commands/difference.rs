//! Keeps the cost of SDIFF and ZDIFF in proportion to the number of members, however many keys there are.

use holdfast_formats::{DecimalBuffer, Element};

use crate::values::encodings::Encodings;
use crate::values::set::SetValue;

/// Takes the small sets out of `others`, and returns their union. Each member of the first set then
/// needs one lookup for all of them.
pub(super) fn unite_small<'a, Set: Copy, Members: Iterator<Item = Element<'a>>>(
    (first, others): (Set, &mut Vec<Set>),
    (len, members): (impl Fn(Set) -> usize, impl Fn(Set) -> Members),
    encodings: &Encodings,
) -> SetValue {
    // Adding a member costs about as much as four lookups.
    let is_small = |set: &Set| len(*set) < len(first) / 4;
    if others.iter().filter(|set| is_small(set)).count() < 2 {
        return SetValue::new();
    }
    let small = others.extract_if(.., |set| is_small(set));
    set_of(small.flat_map(members), encodings)
}

/// The set of these members.
pub(super) fn set_of<'a>(
    members: impl Iterator<Item = Element<'a>>,
    encodings: &Encodings,
) -> SetValue {
    let (mut all, mut text) = (SetValue::new(), DecimalBuffer::new());
    for member in members {
        all.add(member.to_bytes(&mut text), encodings);
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;

    #[test]
    fn small_and_large_sets_are_all_subtracted() {
        let mut harness = Harness::new();
        let sets = [
            ("a", 0..400),
            ("large", 3..380),
            ("one", 380..390),
            ("two", 388..399),
            ("three", 1..3),
        ];
        for (key, numbers) in sets {
            for number in numbers {
                harness.run(&format!("SADD {key} m{number}"));
            }
        }
        harness.expect(&[
            ("SDIFFSTORE d a one large none two three", ":2"),
            ("SMISMEMBER d m0 m399", "*2|:1|:1"),
            ("ZDIFF 6 a one large none two three", "*2|$2|m0|$4|m399"),
        ]);
    }
}
