//! Compares keys with a sample's ground truth file.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_doctor::model::{Key, Value, entries};
use serde_json::Value as Json;

/// The keys of a truth file by database and name.
pub(crate) struct Truth(pub(crate) BTreeMap<(u64, Vec<u8>), Json>);

impl Truth {
    /// Reads a truth file.
    pub(crate) fn read(path: &Path) -> Self {
        let text =
            std::fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let json: Json = serde_json::from_slice(&text).expect("JSON");
        let mut keys = BTreeMap::new();
        for (database, of_database) in json["dbs"].as_object().expect("databases") {
            let database = database.parse().expect("a number");
            for (key, value) in of_database.as_object().expect("keys") {
                keys.insert((database, bytes(key)), value.clone());
            }
        }
        Self(keys)
    }

    /// Whether the ground truth has this key, with the same value and TTL.
    pub(crate) fn holds(&self, key: &Key) -> bool {
        let Some(want) = self.0.get(&(key.database, key.name.clone())) else {
            return false;
        };
        // Servers before 7.0 do not tell when a key expires, only that it does: `null`.
        let is_in_time = match (want.get("expire_at_ms"), key.expires_at_ms) {
            (Some(Json::Null), found) => found.is_some(),
            (want, found) => want.and_then(Json::as_i64) == found,
        };
        is_in_time && want["type"] == *key.value.type_name() && is_equal(&want["value"], &key.value)
    }
}

/// Strings of truth files hold bytes as the characters U+0000 to U+00FF.
fn bytes(text: &str) -> Vec<u8> {
    let byte = |character| u8::try_from(u32::from(character)).expect("a byte");
    text.chars().map(byte).collect()
}

fn text(json: &Json) -> Vec<u8> {
    bytes(json.as_str().expect("text"))
}

fn list(json: &Json) -> Vec<Vec<u8>> {
    json.as_array().expect("a list").iter().map(text).collect()
}

fn is_equal(want: &Json, found: &Value) -> bool {
    match found {
        Value::String(found) => text(want) == *found,
        Value::List(found) => list(want) == *found,
        Value::Set(found) => {
            let (mut want, mut found) = (
                list(want),
                Vec::from_iter(found.iter().map(|it| it.name.clone())),
            );
            want.sort();
            found.sort();
            want == found
        }
        Value::Hash(found) => {
            let want = want.as_object().expect("fields");
            want.len() == found.len()
                && found.iter().all(|field| {
                    let name: String = field.name.iter().copied().map(char::from).collect();
                    want.get(&name)
                        .is_some_and(|want| text(want) == field.value)
                })
        }
        Value::Zset(found) => {
            let want = want.as_object().expect("members");
            want.len() == found.len()
                && found.iter().all(|(member, score)| {
                    let name: String = member.iter().copied().map(char::from).collect();
                    let want = want.get(&name).and_then(Json::as_str);
                    want.and_then(|want| want.parse::<f64>().ok()) == Some(*score)
                })
        }
        Value::Stream(stream) => {
            let want = want.as_array().expect("entries");
            let found: Vec<_> = entries(stream).collect();
            want.len() == found.len()
                && want.iter().zip(&found).all(|(want, entry)| {
                    let id = format!("{}-{}", entry.id.ms, entry.id.sequence);
                    let pairs = entry.pairs.iter();
                    let flat: Vec<_> = pairs.flat_map(|(a, b)| [a.clone(), b.clone()]).collect();
                    want[0] == id && list(&want[1]) == flat
                })
        }
        Value::Module { .. } => false,
    }
}
