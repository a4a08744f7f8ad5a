//! Describes what a module has saved beside its keys. A loaded module writes such a record even if
//! it has nothing to save.

use super::module_values::{ModuleReader, Saved, module_version};

/// How many names a description lists.
const NAMES_SHOWN_MAX: usize = 100;

/// The contents of a module's auxiliary record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleAux {
    /// What it holds, in printable words.
    pub description: String,
    /// Whether it is known to hold users' data. Otherwise it may be the module's own bookkeeping.
    pub is_data: bool,
}

impl ModuleAux {
    /// Reads the payload of a `Record::ModuleAux`. `None` if it holds nothing.
    #[must_use]
    pub fn of(id: u64, payload: &[u8]) -> Option<Self> {
        if values(payload).all(|value| value == Saved::Number(0)) {
            return None;
        }
        let is = |name: &[u8; 9]| module_version(id, *name).is_some();
        let search = if is(b"ft_index0") {
            list("search indexes", payload, starts_index)
        } else if is(b"scdtype00") {
            list("search dictionaries", payload, starts_dictionary)
        } else {
            None
        };
        Some(Self {
            is_data: search.is_some(),
            description: search.unwrap_or_else(|| {
                format!("auxiliary data of the module type {}", module_name(id))
            }),
        })
    }
}

/// The nine characters in the id of a module's type.
#[must_use]
pub fn module_name(id: u64) -> String {
    const CHARACTERS: &[u8; 64] =
        b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let character = |shift: u32| {
        let index = usize::try_from(id.checked_shr(shift)? & 63).ok()?;
        CHARACTERS.get(index).copied().map(char::from)
    };
    (10..64).step_by(6).rev().filter_map(character).collect()
}

fn values(payload: &[u8]) -> impl Iterator<Item = Saved> {
    let mut reader = ModuleReader::new(payload);
    std::iter::from_fn(move || reader.any())
}

/// An index's name is followed by its flags, its number of fields and the first field's name.
const fn starts_index(after_name: &[Saved]) -> bool {
    matches!(
        after_name,
        [Saved::Number(2..), Saved::Number(1..), Saved::Text(_)]
    )
}

/// A dictionary's name is followed by its number of words, and the first word with its score.
const fn starts_dictionary(after_name: &[Saved]) -> bool {
    matches!(after_name, [Saved::Number(_), Saved::Text(_), Saved::Float])
}

/// The payload is a count, and that many entries that each start with a name. The rest of an entry
/// differs between versions, so names after the first are shown only if exactly `count` are found.
fn list(kind: &str, payload: &[u8], starts_entry: fn(&[Saved]) -> bool) -> Option<String> {
    let mut values = values(payload);
    let (Saved::Number(count), Saved::Text(first)) = (values.next()?, values.next()?) else {
        return None;
    };
    let quoted = |name: &[u8]| {
        let name = name.trim_suffix(b"\0");
        format!("\"{:.128}\"", name.escape_ascii().to_string())
    };
    let mut names = vec![quoted(&first)];
    let mut window = [const { Saved::Float }; 4];
    for value in values {
        let [_, second, third, fourth] = window;
        window = [second, third, fourth, value];
        if let [Saved::Text(name), rest @ ..] = &window
            && starts_entry(rest)
        {
            names.push(quoted(name));
        }
    }
    let count = usize::try_from(count).ok()?;
    names.truncate(if names.len() == count {
        NAMES_SHOWN_MAX
    } else {
        1
    });
    let shown = names.join(", ");
    Some(match count.saturating_sub(names.len()) {
        0 => format!("the {kind} {shown}"),
        more => format!("the {kind} {shown} and {more} more"),
    })
}
