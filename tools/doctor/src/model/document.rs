//! JSON documents, which files store as module values in several encodings.

use std::collections::BTreeMap;

use holdfast_engine::values::json::Document;
use holdfast_formats::rdb::{JSON_ID, JSON_TYPE, json_payload, json_text, module_version};
use serde_json::value::{RawValue, to_raw_value};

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

/// A document with the members of each object sorted by name. `None` if the value is no document.
pub(crate) fn with_sorted_members(value: &Value) -> Option<Value> {
    let text = text_of(value)?;
    let root = serde_json::from_slice(&text).and_then(sorted).ok()?;
    Some(Value::Module {
        id: JSON_ID,
        payload: json_payload(root.get().as_bytes()),
    })
}

/// Parses one level at a time, because `serde_json::Value` rounds numbers and limits the depth.
fn sorted(node: &RawValue) -> serde_json::Result<Box<RawValue>> {
    let text = node.get();
    if text.starts_with('{') {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
        let members = members
            .into_iter()
            .map(|(name, it)| Ok((name, sorted(it)?)));
        to_raw_value(&members.collect::<serde_json::Result<BTreeMap<_, _>>>()?)
    } else if text.starts_with('[') {
        let elements: Vec<&RawValue> = serde_json::from_str(text)?;
        let elements = elements.into_iter().map(sorted);
        to_raw_value(&elements.collect::<serde_json::Result<Vec<_>>>()?)
    } else {
        Ok(node.to_owned())
    }
}
