//! Splits text into words, and normalizes them. Documents and queries follow the same rules.

use std::borrow::Cow;

use frostem::{Algorithm, Stemmer};

/// Shorter words are not stemmed, as in Redis. Longer ones are not English.
const STEMMED_BYTES: std::ops::RangeInclusive<usize> = 4..=64;

/// In ascending order.
const DEFAULT_STOPWORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it",
    "no", "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these",
    "they", "this", "to", "was", "will", "with",
];

/// The words of a text, in lower case and without escapes.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    std::iter::from_fn(move || {
        while word_len(text) == 0 {
            text = text.get(1..)?;
        }
        let word = text.split_off(..word_len(text))?;
        Some(match word.contains(&b'\\') {
            true => Cow::Owned(lowercase(&unescape(word)).into_owned()),
            false => lowercase(word),
        })
    })
}

/// The length of the word that `text` starts with. A backslash makes any byte part of a word.
pub(crate) fn word_len(text: &[u8]) -> usize {
    let mut rest = text;
    loop {
        rest = match rest {
            [b'\\', _, rest @ ..] => rest,
            [byte, rest @ ..] if is_word_byte(*byte) => rest,
            _ => return text.len() - rest.len(),
        };
    }
}

pub(crate) const fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Removes the backslashes that precede punctuation or white space.
pub(crate) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    loop {
        let (byte, rest) = match text {
            [b'\\', byte, rest @ ..] if !is_word_byte(*byte) || *byte == b'_' => (byte, rest),
            [byte, rest @ ..] => (byte, rest),
            [] => return plain,
        };
        plain.push(*byte);
        text = rest;
    }
}

/// Lowers each character by itself, so that a prefix stays a prefix. Bytes that are not UTF-8 stay.
pub(crate) fn lowercase(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() {
        return match text.iter().any(u8::is_ascii_uppercase) {
            true => Cow::Owned(text.to_ascii_lowercase()),
            false => Cow::Borrowed(text),
        };
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars().flat_map(char::to_lowercase) {
            lower.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend(chunk.invalid());
    }
    Cow::Owned(lower)
}

/// The English stem of a word, if it differs from the word.
pub(crate) fn stem(word: &[u8]) -> Option<Vec<u8>> {
    if !STEMMED_BYTES.contains(&word.len()) {
        return None;
    }
    let stemmer = Stemmer::new(Algorithm::English);
    let stem = stemmer.stem(std::str::from_utf8(word).ok()?);
    (stem.as_bytes() != word).then(|| stem.as_bytes().to_vec())
}

pub(crate) fn is_default_stopword(word: &[u8]) -> bool {
    DEFAULT_STOPWORDS
        .binary_search_by(|it| it.as_bytes().cmp(word))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_end_at_punctuation_unless_it_is_escaped() {
        let found: Vec<_> = words("Ab,c_d\nÉTÉ a\\.b\\ c--9\\".as_bytes()).collect();
        assert_eq!(found, ["ab", "c_d", "été", "a.b c", "9"].map(str::as_bytes));
    }

    #[test]
    fn the_default_stopwords_are_sorted() {
        assert!(DEFAULT_STOPWORDS.is_sorted());
    }
}
