//! The hash templates of RDB 15: field names that many hashes share. Sinks get ordinary hashes.
//!
//! | code | layout |
//! |---|---|
//! | opcode 242 | id, count, names |
//! | type 29 | fields, then a listpack of an id and the values |
//! | type 30 | a listpack of the id and the values |
//! | type 31 | fields, then the values |
//! | type 32 | id, then the values |
//!
//! "Fields" are 0 and a listpack of names, or 1, a count and the names. Names ascend by length, then
//! by bytes. Files use ids, and DUMP payloads carry their fields.

use std::collections::BTreeMap;
use std::io::Read;

use super::codes::type_code as code;
use super::input::Input;
use super::part::{Part, ValueSink};
use super::value::{Content, Receiver, read_listpack};
use crate::error::FormatError;
use crate::listpack::Element;

/// The name of the `Record::Aux` that stands for a template's definition. Its value is the id.
pub const HASH_TEMPLATE: &[u8] = b"hash-template";

const FIELDS_PACKED: u64 = 0;
const FIELDS_PLAIN: u64 = 1;

type Strings = Vec<Vec<u8>>;

/// The field names of a file's templates, by id.
#[derive(Debug, Default)]
pub(super) struct Templates(BTreeMap<u64, Strings>);

impl Templates {
    /// Reads a definition, and returns its id. After a seek the same one may be read again.
    pub(super) fn define<R: Read>(&mut self, input: &mut Input<R>) -> Result<u64, FormatError> {
        let (id, count) = (input.length()?, input.length()?);
        let names = read_names(input, count)?;
        match *self.0.entry(id).or_insert_with(|| names.clone()) == names {
            true => Ok(id),
            false => Err(input.corrupt("two hash templates with one id")),
        }
    }

    /// Reads a hash of type 29 to 32.
    pub(super) fn read_hash<R: Read>(
        &self,
        input: &mut Input<R>,
        code: u8,
        sink: &mut dyn ValueSink,
    ) -> Result<Content, FormatError> {
        let receiver = &mut Receiver(sink);
        let own = matches!(code, code::TEMPLATE_LISTPACK | code::TEMPLATE_ARRAY)
            .then(|| read_fields(input, receiver))
            .transpose()?;
        let (id, packed) = match code {
            code::TEMPLATE_ARRAY => (None, None),
            code::TEMPLATE_ARRAY_BY_ID => (Some(input.length()?), None),
            _ => {
                let list = read_listpack(input, receiver)?;
                let Some(Element::Integer(id)) = list.get(0) else {
                    return Err(input.corrupt("a hash without the id of its template"));
                };
                (u64::try_from(id).ok(), Some(list))
            }
        };
        let names = own.as_ref().or_else(|| self.0.get(&id?));
        let names = names.ok_or_else(|| input.corrupt("a hash of an undefined template"))?;
        let count_hint = names.len();
        if packed
            .as_ref()
            .is_some_and(|list| list.len().saturating_sub(1) != count_hint)
        {
            return Err(input.corrupt("a hash that does not fit its template"));
        }
        receiver.part(input.position(), Part::HashStart { count_hint })?;
        let mut packed = packed.iter().flatten().skip(1);
        for field in names {
            let value = packed
                .next()
                .map_or_else(|| input.owned_string(), |it| Ok(it.to_vec()))?;
            let part = Part::HashField {
                field,
                value: &value,
                expires_at_ms: None,
            };
            receiver.part(input.position(), part)?;
        }
        Ok(Content::Some)
    }
}

fn read_fields<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Strings, FormatError> {
    match input.length()? {
        FIELDS_PACKED => {
            let list = read_listpack(input, receiver)?;
            ascending(input.position(), list.iter().map(|name| Ok(name.to_vec())))
        }
        FIELDS_PLAIN => input.length().and_then(|count| read_names(input, count)),
        _ => Err(input.corrupt("an unknown encoding of a hash template")),
    }
}

fn read_names<R: Read>(input: &mut Input<R>, count: u64) -> Result<Strings, FormatError> {
    ascending(input.position(), (0..count).map(|_| input.owned_string()))
}

/// Collects the names of the template at offset `at`.
fn ascending(
    at: u64,
    read: impl Iterator<Item = Result<Vec<u8>, FormatError>>,
) -> Result<Strings, FormatError> {
    let corrupt = |what| Err(FormatError::Corrupt { at, what });
    let mut names = Strings::new();
    for name in read {
        let name = name?;
        if names
            .last()
            .is_some_and(|last| (last.len(), last) >= (name.len(), &name))
        {
            return corrupt("a hash template whose fields are out of order");
        }
        names.push(name);
    }
    match names.is_empty() {
        true => corrupt("a hash template without fields"),
        false => Ok(names),
    }
}
