//! The three entry sizes whose back length servers encode in two ways.
//!
//! A server steps over an entry by its own rule, so the other form crashes it. A `Listpack` always
//! has the padded form, which every release of Holdfast reads.

use std::borrow::Cow;

use super::{Element, HEADER_BYTES, Listpack, ListpackRef, entry};

/// The entry sizes that fill their 7-bit groups exactly.
const DISPUTED_BYTES: [usize; 3] = [(1 << 14) - 1, (1 << 21) - 1, (1 << 28) - 1];
/// The encoding byte and the length of a long string.
const STRING_HEAD_BYTES: usize = 5;

/// How a listpack ends a string of 16,378, 2,097,146 or 268,435,450 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackLength {
    /// With a leading zero group, as before Redis 8.8 and Valkey 9.1.
    Padded,
    /// Without it, as since those versions.
    Minimal,
}

impl BackLength {
    /// The bytes in which the forms differ.
    const fn start(self) -> &'static [u8] {
        match self {
            Self::Padded => &[0x00, 0xff],
            Self::Minimal => &[0x7f],
        }
    }
}

impl<'a> ListpackRef<'a> {
    /// Whether it has an element on whose [`BackLength`] servers disagree.
    #[must_use]
    pub fn is_disputed(self) -> bool {
        self.bytes_len() > DISPUTED_BYTES[0] && self.iter().any(is_disputed)
    }

    /// The encoded bytes, for a server that expects `form`.
    pub(crate) fn bytes_in(self, form: BackLength) -> Cow<'a, [u8]> {
        let differs = form == BackLength::Minimal && self.is_disputed();
        let converted = differs.then(|| convert(self.bytes(), BackLength::Padded, form));
        converted
            .flatten()
            .map_or(Cow::Borrowed(self.bytes()), Cow::Owned)
    }
}

impl Listpack {
    /// Splits a list node so that each element with a disputed [`BackLength`] is alone, and can be
    /// written as a plain node. `None` if there is nothing to split.
    #[must_use]
    pub fn isolate_disputed(&self) -> Option<Vec<Self>> {
        (self.view().is_disputed() && self.len() > 1).then(|| {
            let elements: Vec<_> = self.iter().collect();
            let runs = elements.chunk_by(|one, next| !is_disputed(*one) && !is_disputed(*next));
            runs.map(Self::from_elements).collect()
        })
    }
}

fn is_disputed(element: Element<'_>) -> bool {
    matches!(element, Element::Text(text)
        if DISPUTED_BYTES.contains(&text.len().saturating_add(STRING_HEAD_BYTES)))
}

/// Rewrites the disputed back lengths of unvalidated bytes. `None` if none has the form `from`.
pub(super) fn convert(bytes: &[u8], from: BackLength, to: BackLength) -> Option<Vec<u8>> {
    let (mut converted, mut copied, mut at) = (Vec::new(), 0, HEADER_BYTES);
    while let Some(data) = entry::data_bytes(bytes.get(at..)?) {
        at = at.checked_add(data)?;
        let mut back = entry::back_bytes(data);
        if DISPUTED_BYTES.contains(&data) && bytes.get(at..)?.starts_with(from.start()) {
            converted.extend_from_slice(bytes.get(copied..at)?);
            converted.extend_from_slice(to.start());
            at = at.checked_add(from.start().len())?;
            copied = at;
            back = back.checked_sub(BackLength::Padded.start().len())?;
        }
        at = at.checked_add(back)?;
    }
    if converted.is_empty() {
        return None;
    }
    converted.extend_from_slice(bytes.get(copied..)?);
    *converted.first_chunk_mut()? = u32::try_from(converted.len()).ok()?.to_le_bytes();
    Some(converted)
}
