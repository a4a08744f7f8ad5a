//! Finds one command's reply within that of EXEC.

use std::ops::Range;

use holdfast_resp::Token;

/// Where an element of an array reply lies.
pub(super) fn element(reply: &[u8], index: usize) -> Option<Range<usize>> {
    let mut rest = reply;
    Token::take(&mut rest).ok()?;
    let from = skip(rest, index)?;
    Some(reply.len() - from.len()..reply.len() - skip(from, 1)?.len())
}

/// The input after `count` values. Push messages do not count as values.
fn skip(mut input: &[u8], mut count: usize) -> Option<&[u8]> {
    while count > 0 {
        let token = Token::take(&mut input).ok()?;
        if !matches!(token, Token::Push(_)) {
            count -= 1;
        }
        count = count.checked_add(token.children_count())?;
    }
    Some(input)
}
