//! Parses the values whose elements have names: sets and hashes with their TTLs, and path hashes.

use std::collections::BTreeMap;

use holdfast_formats::rdb::{PATH_HASH_ID, Part, PathHash, ValueSink as _};
use serde_json::value::RawValue;

use super::{Bytes, Line, Pairs, read, refused, some};
use crate::base::report::characters;
use crate::model::ValueBuilder;

pub(super) fn put_set(
    line: &Line<'_>,
    value: &RawValue,
    builder: &mut ValueBuilder,
) -> Result<(), String> {
    let members: Vec<Bytes> = some(read(value)?, Vec::is_empty)?;
    let mut expiries = Expiries::of("member", line.member_expires_at_ms.as_ref())?;
    let mut part = |part: Part<'_>| builder.part(part).map_err(refused);
    part(Part::SetStart { count_hint: 0 })?;
    for member in &members {
        part(Part::SetMember {
            member: &member.0,
            expires_at_ms: expiries.unused.remove(member),
        })?;
    }
    expiries.finish("set")
}

pub(super) fn put_hash(
    line: &Line<'_>,
    value: &RawValue,
    builder: &mut ValueBuilder,
) -> Result<(), String> {
    let fields = some(read::<Pairs<Bytes>>(value)?.0, Vec::is_empty)?;
    let mut expiries = Expiries::of("field", line.field_expires_at_ms.as_ref())?;
    let mut part = |part: Part<'_>| builder.part(part).map_err(refused);
    part(Part::HashStart { count_hint: 0 })?;
    for (field, value) in &fields {
        part(Part::HashField {
            field: &field.0,
            value: &value.0,
            expires_at_ms: expiries.unused.remove(field),
        })?;
    }
    expiries.finish("hash")
}

pub(super) fn put_path_hash(value: &RawValue, builder: &mut ValueBuilder) -> Result<(), String> {
    let paths = distinct(read(value)?, |fields| {
        distinct(fields, |it: Bytes| Ok(it.0))
    })?;
    let (id, payload) = (PATH_HASH_ID, &PathHash(paths).to_bytes());
    builder.part(Part::Module { id, payload }).map_err(refused)
}

/// The members of an object that has at least one, and none twice.
fn distinct<T, U>(
    pairs: Pairs<T>,
    convert: impl Fn(T) -> Result<U, String>,
) -> Result<BTreeMap<Vec<u8>, U>, String> {
    let mut all = BTreeMap::new();
    for (name, value) in some(pairs.0, Vec::is_empty)? {
        if all.insert(name.0, convert(value)?).is_some() {
            return Err("a duplicate element".to_owned());
        }
    }
    Ok(all)
}

/// The expiry times of a line. Each must belong to one element.
struct Expiries<'l> {
    /// "field" or "member".
    element: &'static str,
    unused: BTreeMap<&'l Bytes, u64>,
}

impl<'l> Expiries<'l> {
    fn of(element: &'static str, given: Option<&'l Pairs<u64>>) -> Result<Self, String> {
        let mut unused = BTreeMap::new();
        for (name, at_ms) in given.into_iter().flat_map(|pairs| &pairs.0) {
            if unused.insert(name, *at_ms).is_some() {
                return Err(format!("`{element}_expires_at_ms` has a {element} twice"));
            }
        }
        Ok(Self { element, unused })
    }

    fn finish(self, kind: &str) -> Result<(), String> {
        self.unused.keys().next().map_or(Ok(()), |name| {
            let (element, name) = (self.element, characters(&name.0));
            Err(format!(
                "`{element}_expires_at_ms` has `{name}`, which the {kind} lacks"
            ))
        })
    }
}
