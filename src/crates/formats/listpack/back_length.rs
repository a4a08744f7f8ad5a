//! The three entry sizes whose back length servers encode in two ways.
//!
//! A `Listpack` has the padded form, with a leading zero group, and nothing else is written. Some
//! releases of Redis 8.8 to 8.10 and of Valkey 9.1 left that group out. Both projects have withdrawn
//! this short form, which is still read. A server may crash on the form that it does not write.

use super::{Element, HEADER_BYTES, Listpack, ListpackRef, entry};

/// The entry sizes that fill their 7-bit groups exactly.
const DISPUTED_BYTES: [usize; 3] = [(1 << 14) - 1, (1 << 21) - 1, (1 << 28) - 1];
/// The encoding byte and the length of a long string.
const STRING_HEAD_BYTES: usize = 5;
/// The bytes in which the forms of a back length differ.
const PADDED_START: &[u8] = &[0x00, 0xff];
const SHORT_START: &[u8] = &[0x7f];

impl ListpackRef<'_> {
    /// Whether it has a string of 16,378, 2,097,146 or 268,435,450 bytes, on whose back length
    /// servers disagree.
    #[must_use]
    pub fn is_disputed(self) -> bool {
        self.bytes_len() > DISPUTED_BYTES[0] && self.iter().any(is_disputed)
    }
}

impl Listpack {
    /// Splits a list node so that each element with a disputed back length is alone, and can be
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

/// Pads the short back lengths of unvalidated bytes. `None` if there are none.
pub(super) fn pad(bytes: &[u8]) -> Option<Vec<u8>> {
    let (mut converted, mut copied, mut at) = (Vec::new(), 0, HEADER_BYTES);
    while let Some(data) = entry::data_bytes(bytes.get(at..)?) {
        at = at.checked_add(data)?;
        let mut back = entry::back_bytes(data);
        if DISPUTED_BYTES.contains(&data) && bytes.get(at..)?.starts_with(SHORT_START) {
            converted.extend_from_slice(bytes.get(copied..at)?);
            converted.extend_from_slice(PADDED_START);
            at = at.checked_add(SHORT_START.len())?;
            copied = at;
            back = back.checked_sub(PADDED_START.len())?;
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
