//! Conditional writes of strings, MSETEX, and the BITOP operators of Redis 8.2.

use super::{Output, counted, is, is_any};
use crate::value::ValueRef;
use crate::values::string::IntegerText;

const EXPIRY_OPTIONS: [&str; 4] = ["EX", "PX", "EXAT", "PXAT"];
const CONDITIONS: [&str; 4] = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"];

/// `SET key value ... IFEQ|IFNE|IFDEQ|IFDNE operand ...`
pub(super) fn set(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let mut at = 3;
    while !is_any(words.get(at)?, &CONDITIONS) {
        at += if is_any(words[at], &EXPIRY_OPTIONS) {
            2
        } else {
            1
        };
    }
    if holds(out, words[1], words[at], words.get(at + 1)?)? {
        out.push(&[&words[..at], &words[at + 2..]].concat());
    }
    Some(())
}

/// `DELEX key [condition operand]`
pub(super) fn delex(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let is_deleted = match *words {
        [_, _] => true,
        [_, key, condition, operand] if is_any(condition, &CONDITIONS) => {
            holds(out, key, condition, operand)?
        }
        _ => return None,
    };
    if is_deleted {
        out.push(&[b"DEL", words[1]]);
    }
    Some(())
}

/// `DELIFEQ key value`
pub(super) fn delifeq(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [name, key, value] = *words else {
        return None;
    };
    delex(out, &[name, key, b"IFEQ", value])
}

/// Whether a condition holds. `None` if the key is not a string.
fn holds(out: &Output<'_>, key: &[u8], condition: &[u8], operand: &[u8]) -> Option<bool> {
    let is_equal = match out.value(key) {
        None => false,
        Some(ValueRef::String(string)) => string.bytes(&mut IntegerText::default()) == operand,
        Some(_) => return None,
    };
    // Digests are not computed. A server logs the command only if its condition held.
    Some(is_any(condition, &["IFDEQ", "IFDNE"]) || is_equal == is(condition, "IFEQ"))
}

/// `MSETEX count key value ... [NX|XX] [expiry]`
pub(super) fn msetex(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (pairs, options) = counted(&words[1..], 2)?;
    let (conditions, expiry): (Vec<&[u8]>, Vec<&[u8]>) =
        options.iter().partition(|word| is_any(word, &["NX", "XX"]));
    match expiry[..] {
        [] => {}
        [option] if is(option, "KEEPTTL") => {}
        [option, _] if is_any(option, &EXPIRY_OPTIONS) => {}
        _ => return None,
    }
    let holds = |condition: &&[u8]| {
        pairs
            .iter()
            .step_by(2)
            .all(|key| out.value(key).is_some() == is(condition, "XX"))
    };
    if conditions.iter().all(holds) {
        for pair in pairs.chunks(2) {
            out.push(&[&[&b"SET"[..]], pair, &expiry].concat());
        }
    }
    Some(())
}

/// `BITOP DIFF|DIFF1|ANDOR|ONE destination key ...`
pub(super) fn bitop(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, operator, destination, first, others @ ..] = words else {
        return None;
    };
    // From a byte of the first key, the bits set in any other key, and those set in several.
    let combine: fn(u8, u8, u8) -> u8 = match &operator.to_ascii_uppercase()[..] {
        b"ONE" => |first, any, several| (first ^ any) & !several,
        _ if others.is_empty() => return None,
        b"DIFF" => |first, any, _| first & !any,
        b"DIFF1" => |first, any, _| !first & any,
        b"ANDOR" => |first, any, _| first & any,
        _ => return None,
    };
    let bytes_of = |key: &[u8]| match out.value(key) {
        None => Some(Vec::new()),
        Some(ValueRef::String(string)) => Some(string.bytes(&mut IntegerText::default()).to_vec()),
        Some(_) => None,
    };
    let mut result = bytes_of(first)?;
    let mut seen = vec![(0, 0); result.len()];
    for key in others {
        let bytes = bytes_of(key)?;
        seen.resize(seen.len().max(bytes.len()), (0, 0));
        for ((any, several), byte) in seen.iter_mut().zip(bytes) {
            *several |= *any & byte;
            *any |= byte;
        }
    }
    result.resize(seen.len(), 0);
    for (byte, (any, several)) in result.iter_mut().zip(seen) {
        *byte = combine(*byte, any, several);
    }
    match result.is_empty() {
        true => out.push(&[b"DEL", destination]),
        false => out.push(&[b"SET", destination, &result]),
    }
    Some(())
}
