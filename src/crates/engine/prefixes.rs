//! The prefixes by which change streams and search indexes select their keys.

/// A warning if a prefix looks like a glob pattern. It is no error, since a key may contain any byte.
pub(crate) fn warning(prefixes: &[impl AsRef<[u8]>]) -> Option<&'static str> {
    let mut bytes = prefixes.iter().flat_map(AsRef::as_ref);
    bytes
        .any(|byte| b"*?[".contains(byte))
        .then_some("a PREFIX is not a pattern, so its *, ? or [ matches only that character")
}
