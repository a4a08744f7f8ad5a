//! Adds a piece to a staged value, in time proportional to the piece.

use holdfast_formats::rdb::{self, Part, Refused, RestoreError, ValueSink};

use super::VERSION_OF_MEMBER_TTLS;
use crate::error::CommandError;
use crate::saved::ValueBuilder;
use crate::value::Value;
use crate::values::encodings::Encodings;
use crate::values::hash::SetField;
use crate::values::list::End;
use crate::values::sorted_set::Inserted;
use crate::values::ttls::Expiring;

/// Decodes a piece as a value of its own.
pub(super) fn decode(piece: &[u8], encodings: &Encodings) -> Result<Value, CommandError> {
    let mut builder = ValueBuilder::new(encodings);
    read(piece, &mut builder)?;
    let value = builder
        .finish()
        .filter(|it| super::length(it.as_ref()).is_some());
    value.ok_or(CommandError::DumpData)
}

/// After an error, the value may have a part of the piece.
pub(super) fn add(
    value: &mut Value,
    piece: &[u8],
    encodings: &Encodings,
) -> Result<(), CommandError> {
    let Value::Stream(stream) = value else {
        return read(piece, &mut |part: Part<'_>| {
            let fits = add_element(value, &part, encodings);
            fits.ok_or(Refused("an element that is repeated, or of another type"))
        });
    };
    match decode(piece, encodings)? {
        Value::Stream(fragment) if stream.add_fragment(&fragment) => Ok(()),
        _ => Err(CommandError::DumpData),
    }
}

fn add_element(to: &mut Value, part: &Part<'_>, encodings: &Encodings) -> bool {
    match (to, part) {
        (_, Part::SetStart { .. } | Part::HashStart { .. } | Part::ZsetStart { .. }) => true,
        (Value::List(list), Part::ListElement(element)) => {
            list.push(End::Back, element, encodings);
            true
        }
        (
            Value::Set(set),
            Part::SetMember {
                member,
                expires_at_ms,
            },
        ) => set.add(member, encodings) && give_deadline(set, member, *expires_at_ms, encodings),
        (Value::SortedSet(set), Part::ZsetMember { member, score }) => {
            set.insert(member, *score, encodings) == Inserted::Added
        }
        (
            Value::Hash(hash),
            Part::HashField {
                field,
                value,
                expires_at_ms,
            },
        ) => {
            hash.set(field, value, encodings) == SetField::Added
                && give_deadline(hash, field, *expires_at_ms, encodings)
        }
        _ => false,
    }
}

fn give_deadline(
    to: &mut impl Expiring,
    name: &[u8],
    at_ms: Option<u64>,
    encodings: &Encodings,
) -> bool {
    at_ms
        .map(i64::try_from)
        .is_none_or(|at_ms| at_ms.is_ok() && to.set_deadline(name, at_ms.ok(), encodings.seed))
}

fn read(piece: &[u8], sink: &mut dyn ValueSink) -> Result<(), CommandError> {
    // A piece is logged as it is, and older nodes would refuse this one.
    if !matches!(
        rdb::payload_version(piece),
        Some(..=14 | VERSION_OF_MEMBER_TTLS | 80)
    ) {
        return Err(CommandError::DumpTrailer);
    }
    rdb::restore(piece, sink).map_err(|error| match error {
        RestoreError::VersionOrChecksum => CommandError::DumpTrailer,
        RestoreError::BadData(_) => CommandError::DumpData,
    })
}
