//! Text files as editors save them. This is the lowest crate that reads one: a PEM file.

/// Skips the UTF-8 byte order marks that some Windows editors put at the start of a file.
pub fn without_byte_order_marks(mut text: &[u8]) -> &[u8] {
    while let Some(rest) = text.strip_prefix(b"\xef\xbb\xbf") {
        text = rest;
    }
    text
}
