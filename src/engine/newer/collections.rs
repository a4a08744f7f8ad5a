//! Hash field TTL commands with options after their fields, and AGGREGATE COUNT.

use std::collections::BTreeMap;

use super::{Output, counted, is};
use crate::number::parse_f64;
use crate::value::ValueRef;

/// `HSETEX key FIELDS count field value ... option ...`
pub(super) fn hsetex(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    options_first(out, words, 2)
}

/// `HPEXPIREAT key time FIELDS count field ... condition`, and its kin.
pub(super) fn hexpire(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    options_first(out, words, 1)
}

/// Moves the options that follow the fields, of `width` words each, in front of FIELDS.
fn options_first(out: &mut Output<'_>, words: &[&[u8]], width: usize) -> Option<()> {
    let at = 2 + words.get(2..)?.iter().position(|word| is(word, "FIELDS"))?;
    let (_, options) = counted(&words[at + 1..], width).filter(|(_, rest)| !rest.is_empty())?;
    out.push(
        &[
            &words[..at],
            options,
            &words[at..words.len() - options.len()],
        ]
        .concat(),
    );
    Some(())
}

/// `ZUNIONSTORE|ZINTERSTORE destination count key ... [WEIGHTS weight ...] AGGREGATE COUNT`: a
/// member's score is the sum of the weights of the keys that have it.
pub(super) fn aggregate_count(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (keys, mut options) = counted(words.get(2..)?, 1)?;
    let (mut weights, mut is_count) = (vec![1.0; keys.len()], false);
    while let [option, rest @ ..] = options {
        if is(option, "WEIGHTS") {
            let (texts, rest) = rest.split_at_checked(keys.len())?;
            weights = texts
                .iter()
                .map(|text| parse_f64(text))
                .collect::<Option<_>>()?;
            options = rest;
        } else {
            let (function, rest) = rest.split_first().filter(|_| is(option, "AGGREGATE"))?;
            is_count = is(function, "COUNT");
            options = rest;
        }
    }
    if !is_count {
        return None;
    }
    let mut found: BTreeMap<Vec<u8>, (usize, f64)> = BTreeMap::new();
    for (key, weight) in keys.iter().zip(weights) {
        let members: Vec<Vec<u8>> = match out.value(key) {
            None => Vec::new(),
            Some(ValueRef::Set(set)) => set.iter().map(holdfast_formats::Element::to_vec).collect(),
            Some(ValueRef::SortedSet(set)) => {
                set.iter().map(|(member, _)| member.to_vec()).collect()
            }
            Some(_) => return None,
        };
        for member in members {
            let (count, score) = found.entry(member).or_default();
            *count += 1;
            *score = Some(*score + weight)
                .filter(|sum| !sum.is_nan())
                .unwrap_or(0.0);
        }
    }
    let count_min = if is(words[0], "ZINTERSTORE") {
        keys.len()
    } else {
        1
    };
    out.push(&[b"DEL", words[1]]);
    for (member, (_, score)) in found.iter().filter(|(_, (count, _))| *count >= count_min) {
        out.push(&[b"ZADD", words[1], format!("{score:e}").as_bytes(), member]);
    }
    Some(())
}
