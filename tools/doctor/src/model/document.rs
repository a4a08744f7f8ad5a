//! JSON documents, which files store as module values in several encodings.

use holdfast_engine::values::json::Document;
use holdfast_formats::rdb::{JSON_ID, JSON_TYPE, json_payload, json_text, module_version};

use super::Value;

/// The text that `JSON.GET` gives for a value, if it is a valid document. It is the same for every
/// encoding of the document.
pub(crate) fn text_of(value: &Value) -> Option<Vec<u8>> {
    let Value::Module { id, payload } = value else {
        return None;
    };
    let text = json_text(module_version(*id, JSON_TYPE)?, payload).ok()?;
    Some(Document::from_text(&text).ok()?.to_text())
}

/// The module payload of the document with this text, for [`JSON_ID`].
///
/// # Errors
/// Why the text is not a document.
pub(crate) fn payload_of(text: &[u8]) -> Result<Vec<u8>, String> {
    let document = Document::from_text(text).map_err(|error| format!("its document: {error}"))?;
    Ok(json_payload(&document.to_text()))
}

/// A document in the encoding that every JSON module loads. `None` if the value has that encoding
/// already, or is no document.
pub(crate) fn portable(value: &Value) -> Option<Value> {
    if matches!(value, Value::Module { id: JSON_ID, .. }) {
        return None;
    }
    text_of(value).map(|text| Value::Module {
        id: JSON_ID,
        payload: json_payload(&text),
    })
}
