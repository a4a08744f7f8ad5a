//! Builds a new record from the intact elements of a damaged one.

use std::collections::HashSet;
use std::io;

use holdfast_formats::rdb::{
    Completeness, Compression, KeyRecord, RdbWriter, Salvaged, SalvagedKind,
};

use super::header::HEADER_BYTES;

/// The size of the EOF opcode and the checksum.
const END_BYTES: usize = 9;

/// An encoded RDB record built from salvaged elements.
#[derive(Debug)]
pub(crate) struct Rebuilt {
    pub(crate) bytes: Vec<u8>,
    pub(crate) completeness: Completeness,
}

/// The record of a key with these elements; `None` if there are none that any server would load.
pub(crate) fn record(key: &KeyRecord, salvaged: Salvaged) -> Option<Rebuilt> {
    let (elements, completeness) =
        distinct(salvaged.kind, salvaged.elements, salvaged.completeness);
    if elements.is_empty() {
        return None;
    }
    let file = write(key, salvaged.kind, &elements).expect("memory takes every write");
    let records = usize::try_from(HEADER_BYTES).ok()?..file.len().checked_sub(END_BYTES)?;
    Some(Rebuilt {
        bytes: file.get(records)?.to_vec(),
        completeness,
    })
}

/// Removes duplicate members and members with invalid scores.
fn distinct(
    kind: SalvagedKind,
    elements: Vec<Vec<u8>>,
    completeness: Completeness,
) -> (Vec<Vec<u8>>, Completeness) {
    let step = match kind {
        SalvagedKind::List => return (elements, completeness),
        SalvagedKind::Set => 1,
        SalvagedKind::Hash | SalvagedKind::Zset => 2,
    };
    let before = elements.len();
    let mut seen = HashSet::new();
    let is_good = |item: &&[Vec<u8>]| {
        let has_score = kind != SalvagedKind::Zset || score(&item[1]).is_some();
        has_score && seen.insert(item[0].clone())
    };
    let kept: Vec<Vec<u8>> = elements
        .chunks_exact(step)
        .filter(is_good)
        .flatten()
        .cloned()
        .collect();
    if kept.len() == before {
        (kept, completeness)
    } else {
        (kept, Completeness::Part)
    }
}

fn score(text: &[u8]) -> Option<f64> {
    let score: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (!score.is_nan()).then_some(score)
}

fn write(key: &KeyRecord, kind: SalvagedKind, elements: &[Vec<u8>]) -> io::Result<Vec<u8>> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf)?;
    let mut value = writer.key(&key.key, key.attributes())?;
    match kind {
        SalvagedKind::List => {
            value.list_elements(elements.len())?;
            for element in elements {
                value.element(element)?;
            }
        }
        SalvagedKind::Set => {
            value.set_members(elements.len())?;
            for member in elements {
                value.member(member)?;
            }
        }
        SalvagedKind::Hash => {
            value.hash_pairs(elements.len() / 2)?;
            for [field, text] in elements.as_chunks().0 {
                value.pair(field, text)?;
            }
        }
        SalvagedKind::Zset => {
            value.zset_pairs(elements.len() / 2)?;
            for [member, text] in elements.as_chunks().0 {
                let score = score(text).expect("only numbers were kept");
                value.scored(member, score)?;
            }
        }
    }
    value.finish();
    writer.finish()
}
