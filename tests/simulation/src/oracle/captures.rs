//! The change stream of the workload `changes`, as a consumer would apply it. After each batch, its copy must equal the data.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::string::IntegerText;

use super::replica::Replica;
use super::versions::{Content, Place};

const STREAM: &str = "changes";
/// They cover keys of every type, of most workloads.
const PREFIXES: [&str; 11] = [
    "{a}text",
    "{a}count",
    "{a}list",
    "{a}hash",
    "{a}stream",
    "{a}session",
    "{b}",
    "{c}session",
    "{c}any:",
    "{c}wallet",
    "{d}",
];
/// `holdfast-changes-value-bytes-max` of a simulated node.
const VALUE_BYTES_MAX: usize = 8 << 10;

#[derive(Debug, Default)]
pub(super) struct Captures {
    /// The keys according to the entries so far.
    copy: BTreeMap<Place, Value>,
    /// The keys at the end of the last batch.
    contents: BTreeMap<Place, Content>,
    /// Of this batch: the keys that its effects may have changed, and those that have an entry.
    named: BTreeSet<Place>,
    told: BTreeSet<Place>,
    /// The `tx` of the last entry, and its `left`, unless that is 0.
    open: Option<(String, u64)>,
}

/// A value as an entry shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Value {
    type_name: String,
    /// By what follows `old` or `new` in their names. An omitted value has none.
    fields: BTreeMap<String, String>,
}

/// The command that creates the stream.
pub(crate) fn capture_command() -> String {
    let prefixes = PREFIXES.join(" PREFIX ");
    format!(
        "CHANGES CREATE {STREAM} PREFIX {prefixes} OPS put,ttl,del,expired,evicted VALUES BOTH MAXLEN 20"
    )
}

/// Whether an effect adds an entry to the stream.
pub(crate) fn is_capture(words: &[&[u8]]) -> bool {
    matches!(*words, [b"XADD", name, ..] if name == STREAM.as_bytes())
}

impl Captures {
    /// Takes the keys of another effect.
    pub(super) fn note_keys(&mut self, places: Vec<Place>, replica: &Replica) {
        let rules = &replica.keyspace.change_rules;
        if rules.named(DatabaseIndex(0), STREAM.as_bytes()).is_some() {
            let is_covered = |it: &Place| {
                it.database == 0 && PREFIXES.iter().any(|prefix| it.key.starts_with(prefix))
            };
            self.named.extend(places.into_iter().filter(is_covered));
        }
    }

    /// Takes the XADD of an entry.
    pub(super) fn note_entry(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let pairs = words[3..].as_chunks().0.iter();
        let entry = BTreeMap::from_iter(pairs.map(|[name, value]| (text_of(name), text_of(value))));
        let fault = self.apply(&text_of(words[2]), &entry).err();
        fault.map_or(Ok(()), |it| {
            Err(format!("an entry {it}: {:.400}", format!("{entry:?}")))
        })
    }

    fn apply(&mut self, id: &str, entry: &BTreeMap<String, String>) -> Result<(), &'static str> {
        let field = |name: &str| entry.get(name).map_or("", String::as_str);
        let left = field("left").parse().map_err(|_| "has no `left`")?;
        let (first_id, count) = self.open.take().unwrap_or((id.to_owned(), left + 1));
        (field("tx") == first_id && count == left + 1)
            .ok_or("does not continue its transaction")?;
        self.open = (left > 0).then_some((first_id, left));

        let place = Place::of(0, field("key").as_bytes()).filter(|it| self.named.contains(it));
        let place = place.ok_or("is of a key that its batch does not change")?;
        let (has_user, operation) = (entry.contains_key("user"), field("op"));
        let is_removal = ["del", "expired", "evicted"].contains(&operation);
        (!is_removal || has_user == (operation == "del"))
            .ok_or("mistakes who has removed its key")?;

        let fields_of = |label: &str| {
            let named = entry
                .iter()
                .filter_map(|it| Some((it.0.strip_prefix(label)?, it.1)));
            BTreeMap::from_iter(named.map(|it| (it.0.to_owned(), it.1.clone())))
        };
        let (type_name, fields) = (field("type").to_owned(), fields_of("new"));
        let before = match is_removal {
            true => self.copy.remove(&place),
            false => self.copy.insert(place.clone(), Value { type_name, fields }),
        };
        self.told.insert(place);
        let old = before.map(|it| it.fields).unwrap_or_default();
        (operation == "evicted" || old == fields_of("old"))
            .ok_or("does not continue the last of its key")
    }

    /// Ends a batch. The stream must have all of its changes.
    pub(super) fn end_batch(&mut self, replica: &Replica) -> Result<(), String> {
        let told = std::mem::take(&mut self.told);
        for place in std::mem::take(&mut self.named) {
            let (entry, key) = (replica.entry(&place), &place.key);
            let content = Content::of(entry);
            let before = self.contents.insert(place.clone(), content);
            if before.unwrap_or(Content::Nothing) != content && !told.contains(&place) {
                return Err(format!("{key} changes without an entry in its batch"));
            }
            let (value, copy) = (entry.map(Value::of), self.copy.get(&place));
            if value.as_ref() != copy {
                let [value, copy] = [value.as_ref(), copy].map(|it| format!("{it:?}"));
                return Err(format!(
                    "{key} is {value:.300}, and the change stream says {copy:.300}"
                ));
            }
        }
        let open = self.open.take();
        open.map_or(Ok(()), |it| {
            Err(format!("the transaction {} lacks its last entry", it.0))
        })
    }
}

impl Value {
    fn of(entry: &Entry) -> Self {
        let whole = |bytes: &[u8]| {
            let fits = bytes.len() <= VALUE_BYTES_MAX;
            BTreeMap::from_iter(fits.then(|| (String::new(), text_of(bytes))))
        };
        let fields = match entry.value() {
            ValueRef::String(string) => whole(string.bytes(&mut IntegerText::default())),
            ValueRef::Json(document) => whole(&document.to_text()),
            ValueRef::Hash(hash) => BTreeMap::from_iter(hash.iter().map(|(name, value)| {
                (
                    format!(":{}", text_of(&name.to_vec())),
                    text_of(&value.to_vec()),
                )
            })),
            _ => BTreeMap::new(),
        };
        let type_name = entry.value().type_name().to_owned();
        Self { type_name, fields }
    }
}

fn text_of(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}
