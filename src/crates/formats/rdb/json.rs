//! JSON documents as RedisJSON and valkey-json save them: the module type `ReJSON-RL`.
//!
//! The engine and the doctor convert between the payload of `Part::Module` and JSON text here.
//!
//! | version | written by | payload |
//! |---|---|---|
//! | 0 | RedisJSON 1, early ElastiCache and MemoryDB | one typed node after another (`nodes`) |
//! | 2 | previews of RedisJSON 2 | the text, then an optional search index name and field |
//! | 3 | RedisJSON 2 to 8.6, valkey-json, Holdfast | the text |
//! | 4 | Redis 8.8 | one CBOR item (`cbor`) |
//!
//! Holdfast writes version 3, the newest that both modules load.

mod cbor;
mod nodes;
mod text;

use super::module_values::{ModuleReader, ModuleWriter, module_id};
use super::part::Refused;

/// The name of the module type.
pub const JSON_TYPE: [u8; 9] = *b"ReJSON-RL";

/// The module id that goes with [`json_payload`].
pub const JSON_ID: u64 = module_id(JSON_TYPE, 3);

/// The encoding versions that [`json_text`] reads.
pub const JSON_VERSIONS: [u16; 4] = [0, 2, 3, 4];

const MALFORMED: Refused = Refused("a truncated or malformed JSON document");
const UNKNOWN_VERSION: Refused = Refused("a JSON document in an unknown encoding version");

/// The module payload of the document with this JSON text.
#[must_use]
pub fn json_payload(text: &[u8]) -> Vec<u8> {
    let mut writer = ModuleWriter::default();
    writer.string(text);
    writer.finish()
}

/// The JSON text of a module payload in this encoding version.
///
/// Member order is kept, and a float always has a fraction or an exponent. The caller's parser
/// validates the text and limits its depth.
///
/// # Errors
/// If the version is unknown or the payload does not have its layout.
pub fn json_text(version: u16, payload: &[u8]) -> Result<Vec<u8>, Refused> {
    let mut reader = ModuleReader::new(payload);
    let text = match version {
        0 => text::print(&mut nodes::Nodes(&mut reader)),
        2 => text_before_index(&mut reader),
        3 => reader.string(),
        4 => reader.string().and_then(|item| cbor::to_text(&item)),
        _ => return Err(UNKNOWN_VERSION),
    };
    reader.finish().and(text).ok_or(MALFORMED)
}

/// Reads version 2. RedisJSON itself discards the index.
fn text_before_index(reader: &mut ModuleReader<'_>) -> Option<Vec<u8>> {
    let text = reader.string()?;
    if reader.unsigned()? > 0 {
        reader.string()?;
        reader.string()?;
    }
    Some(text)
}

#[cfg(test)]
mod tests;
