//! Type-specific validation of listpacks that hold a hash, a set or a sorted set.
//!
//! It runs before a packed part reaches the sink, so the engine can store the listpack unchanged.

use crate::integer::{DecimalBuffer, size_from_u32};
use crate::listpack::{Element, Listpack};

/// The order of a valid packed sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ZsetOrder {
    /// Ascending by score, then member: as servers keep it.
    Ascending,
    /// The pairs are valid but not in ascending order.
    Other,
}

/// The end byte of a listpack or a ziplist.
pub(super) const BLOCK_END: u8 = 0xff;

/// Up to this many elements, the duplicate check compares hashes before it sorts.
const HASHED_MAX: usize = 1024;
/// Up to this many, their table is on the stack.
const ON_STACK_MAX: usize = 32;
/// That table is at most a quarter full.
const SLOTS_PER_HASH: usize = 4;

/// Whether no two of `elements` are equal.
pub(super) fn all_differ<'a>(
    elements: impl Iterator<Item = Element<'a>> + Clone,
    count: usize,
) -> bool {
    if count <= HASHED_MAX && all_hashes_differ(elements.clone(), count) {
        return true;
    }
    // Normalize numbers that are stored as text, so that they equal their integer encoding.
    let mut keys: Vec<(Option<i64>, &[u8])> = Vec::with_capacity(count);
    for element in elements {
        keys.push(match (element, element.as_integer()) {
            (_, Some(value)) => (Some(value), &[]),
            (Element::Text(text), None) => (None, text),
            (Element::Integer(value), None) => (Some(value), &[]),
        });
    }
    keys.sort_unstable();
    keys.array_windows().all(|[one, two]| one != two)
}

/// Whether the `count` elements have different hashes, which proves that there are no duplicates.
/// Loading checks every small hash, and sorting their fields would take a third of the load time.
fn all_hashes_differ<'a>(elements: impl Iterator<Item = Element<'a>>, count: usize) -> bool {
    let (mut on_stack, mut on_heap);
    let slots: &mut [u32] = if count <= ON_STACK_MAX {
        on_stack = [0; ON_STACK_MAX * SLOTS_PER_HASH];
        &mut on_stack
    } else {
        on_heap = vec![0; count.saturating_mul(SLOTS_PER_HASH).next_power_of_two()];
        &mut on_heap
    };
    let mask = slots.len().saturating_sub(1);
    for element in elements {
        let digest = match (element, element.as_integer()) {
            (_, Some(value)) | (Element::Integer(value), None) => mix(value.cast_unsigned()),
            (Element::Text(text), None) => hash_of_text(text),
        };
        let hash = u32::try_from(mix(digest) >> 32).unwrap_or(0);
        let (mut at, mark) = (size_from_u32(hash), hash.max(1));
        loop {
            match slots.get_mut(at & mask) {
                Some(slot @ 0) => break *slot = mark,
                Some(slot) if *slot != mark => at = at.wrapping_add(1),
                _ => return false,
            }
        }
    }
    true
}

#[inline]
fn hash_of_text(text: &[u8]) -> u64 {
    let Some(&last) = text.last_chunk() else {
        return mix(text
            .iter()
            .fold(1, |sum, byte| (sum << 8) | u64::from(*byte)));
    };
    let words = text.as_chunks().0.iter();
    let hash = words.fold(0, |hash, &word| mix(hash ^ u64::from_le_bytes(word)));
    mix(hash ^ u64::from_le_bytes(last))
}

const fn mix(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

/// Whether `list` consists of complete pairs with unique keys.
#[must_use]
pub fn is_map(list: &Listpack) -> bool {
    let count = list.len();
    count.is_multiple_of(2) && all_differ(list.iter().step_by(2), count / 2)
}

/// Whether `list` has no element twice.
pub(super) fn is_set(list: &Listpack) -> bool {
    all_differ(list.iter(), list.len())
}

/// Validates a packed sorted set. `None` for an incomplete pair, a duplicate member or a bad score.
pub(super) fn zset_order(list: &Listpack) -> Option<ZsetOrder> {
    if !is_map(list) {
        return None;
    }
    let mut order = ZsetOrder::Ascending;
    let mut previous: Option<(f64, Element<'_>)> = None;
    let mut elements = list.iter();
    while let Some(member) = elements.next() {
        let score = score_of(elements.next()?)?;
        if let Some((previous_score, previous_member)) = previous
            && (previous_score > score
                || (previous_score == score && !is_below(previous_member, member)))
        {
            order = ZsetOrder::Other;
        }
        previous = Some((score, member));
    }
    Some(order)
}

/// Whether the bytes of `one` sort before those of `two`.
fn is_below(one: Element<'_>, two: Element<'_>) -> bool {
    let (mut one_buffer, mut two_buffer) = (DecimalBuffer::new(), DecimalBuffer::new());
    one.to_bytes(&mut one_buffer) < two.to_bytes(&mut two_buffer)
}

/// The elements of `list` two by two.
pub(super) fn pairs(list: &Listpack) -> impl Iterator<Item = (Element<'_>, Element<'_>)> {
    let mut elements = list.iter();
    std::iter::from_fn(move || Some((elements.next()?, elements.next()?)))
}

/// Parses a score. `None` if it is malformed or NaN.
#[inline]
pub(super) fn score_of(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Integer(value) => match i32::try_from(value) {
            Ok(small) => Some(f64::from(small)),
            // Parsing the text rounds a large integer to the nearest double.
            Err(_) => parse_score(DecimalBuffer::new().format(value)),
        },
        Element::Text(text) => parse_score(text),
    }
}

/// Parses a score. `None` if it is malformed or NaN.
pub(super) fn parse_score(text: &[u8]) -> Option<f64> {
    let score: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (!score.is_nan()).then_some(score)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(elements: &[&str]) -> Listpack {
        let mut list = Listpack::new();
        for element in elements {
            list.push_back(element.as_bytes());
        }
        list
    }

    #[test]
    fn maps_have_whole_pairs_and_no_key_twice() {
        assert!(is_map(&pack(&["a", "1", "b", "1"])));
        assert!(!is_map(&pack(&["a", "1", "a", "2"])));
        assert!(!is_map(&pack(&["1", "1", "1", "2"])));
        assert!(!is_map(&pack(&["a", "1", "b"])));
    }

    #[test]
    fn duplicate_members_are_detected_at_any_set_size() {
        for count in [1usize, 2, 10, 15, 16, 17, 200, 511, 512, 600] {
            let mut list = Listpack::new();
            for index in 0..count {
                list.push_back(format!("the same start {index} the same end").as_bytes());
                list.push_back_integer(i64::try_from(index).expect("small"));
            }
            assert!(is_set(&list), "{count}");
            for twice in [0, count - 1] {
                let mut list = list.clone();
                list.push_back(format!("the same start {twice} the same end").as_bytes());
                assert!(!is_set(&list), "{count}");
            }
            list.push_back(b"0");
            assert!(!is_set(&list), "{count}");
        }
    }

    #[test]
    fn a_number_kept_as_text_is_the_same_member() {
        // The second "5" is encoded as text, which happens only in crafted input.
        let bytes = [12, 0, 0, 0, 2, 0, 0x05, 1, 0x81, b'5', 2, 0xff];
        let list = Listpack::from_bytes_checked(&bytes).expect("well formed");
        assert!(!is_set(&list));
    }

    #[test]
    fn zset_order_distinguishes_sorted_unsorted_and_invalid() {
        use ZsetOrder::{Ascending, Other};
        for (elements, want) in [
            (&["a", "1", "b", "1", "c", "1.5"][..], Some(Ascending)),
            (&["a", "-inf", "b", "inf"], Some(Ascending)),
            (&["b", "1", "a", "1"], Some(Other)),
            (&["a", "2", "b", "1"], Some(Other)),
            (&["a", "nan"], None),
            (&["a", "x"], None),
            (&["a", ""], None),
            (&["a", "1", "a", "2"], None),
            (&["a", "1", "b"], None),
        ] {
            assert_eq!(zset_order(&pack(elements)), want, "{elements:?}");
        }
    }
}
