//! The words of a line. A word that begins with `"` ends with the next one, and has the escapes of `redis-cli`.

use holdfast_resp::split_inline;

/// The words of a line, with their quotes.
pub(crate) fn words_of(line: &str) -> impl Iterator<Item = &str> {
    let mut rest = line.trim_start();
    std::iter::from_fn(move || {
        let (mut is_quoted, mut is_escaped) = (rest.starts_with('"'), true);
        let end = rest.find(|it: char| {
            is_quoted &= is_escaped || it != '"';
            is_escaped = !is_escaped && it == '\\';
            !is_quoted && it.is_whitespace()
        });
        let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after.trim_start();
        Some(word).filter(|it| !it.is_empty())
    })
}

/// The bytes that a word stands for.
///
/// # Errors
/// Its quotes are unbalanced.
pub(crate) fn unquoted(word: &str) -> Result<Vec<u8>, String> {
    if !word.starts_with('"') {
        return Ok(word.into());
    }
    let mut bytes = Vec::new();
    let result = split_inline(word.as_bytes(), &mut bytes, |_, _| {});
    result.map_or_else(
        |_| Err(format!("{word} has unbalanced quotes")),
        |()| Ok(bytes),
    )
}

/// The arguments of a command whose quotes are balanced.
pub(crate) fn arguments_in(line: &str) -> Vec<Vec<u8>> {
    let arguments = words_of(line).map(|it| unquoted(it).expect("the quotes are balanced"));
    arguments.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_count_only_at_the_start_of_a_word() {
        let arguments = arguments_in(r#" SET  "a \" ; #\n\\" "" f('x') {"a":1} "#);
        let wanted = ["SET", "a \" ; #\n\\", "", "f('x')", r#"{"a":1}"#];
        assert_eq!(arguments, wanted.map(str::as_bytes));
        assert!(unquoted("\"a b").is_err() && unquoted("\"a\"b").is_err());
    }
}
