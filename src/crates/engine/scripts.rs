//! The source code of loaded scripts and function libraries. It is replicated and snapshotted with
//! the keys. The server compiles and runs it.
//!
//! Scripts are keyed by SHA-1. Libraries are keyed by the name in their shebang, ignoring case.

mod header;

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use sha1::{Digest, Sha1};

pub use header::{Header, HeaderError, is_name as is_library_name};

/// The name of a script: the SHA-1 of its text in lower-case hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScriptSha([u8; 40]);

impl Hash for ScriptSha {
    /// A prefix of a digest is as good a hash as the whole.
    fn hash<H: Hasher>(&self, state: &mut H) {
        let mut start = [0; 16];
        for (to, from) in start.iter_mut().zip(self.0) {
            *to = from;
        }
        state.write_u128(u128::from_le_bytes(start));
    }
}

impl ScriptSha {
    /// Hashes a script.
    pub fn of(body: &[u8]) -> Self {
        let mut text = [0; 40];
        hex::encode_to_slice(Sha1::digest(body), &mut text).expect("a SHA-1 has 20 bytes");
        Self(text)
    }

    /// Parses a SHA-1 in either case. Returns `None` unless it has 40 bytes.
    pub fn read(text: &[u8]) -> Option<Self> {
        let mut name: [u8; 40] = text.try_into().ok()?;
        name.make_ascii_lowercase();
        Some(Self(name))
    }

    /// The hexadecimal digits.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

/// A function library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// The name in its original case.
    pub name: Box<[u8]>,
    /// The source code, including the shebang.
    pub code: Arc<[u8]>,
}

/// All stored scripts and libraries. A clone shares their source code.
#[derive(Clone, Debug, Default)]
pub struct ScriptStore {
    scripts: BTreeMap<ScriptSha, Arc<[u8]>>,
    /// By name in lower case.
    libraries: BTreeMap<Box<[u8]>, Library>,
    scripts_version: u64,
    libraries_version: u64,
    flushes_count: u64,
}

impl ScriptStore {
    /// The text of a script.
    pub fn script(&self, sha: &ScriptSha) -> Option<&Arc<[u8]>> {
        self.scripts.get(sha)
    }

    /// Every script, by name.
    pub fn scripts(&self) -> impl ExactSizeIterator<Item = (&ScriptSha, &Arc<[u8]>)> {
        self.scripts.iter()
    }

    /// The library with this name, ignoring case.
    pub fn library(&self, name: &[u8]) -> Option<&Library> {
        self.libraries.get(name.to_ascii_lowercase().as_slice())
    }

    /// Every library, by name.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.libraries.values()
    }

    /// Changes whenever scripts are removed, which invalidates compiled copies.
    pub const fn scripts_version(&self) -> u64 {
        self.scripts_version
    }

    /// Changes whenever a library is added, removed or replaced.
    pub const fn libraries_version(&self) -> u64 {
        self.libraries_version
    }

    /// How often SCRIPT FLUSH has run. Unlike the versions, it is replicated.
    pub const fn flushes_count(&self) -> u64 {
        self.flushes_count
    }

    /// Sets [`Self::flushes_count`].
    pub const fn set_flushes_count(&mut self, count: u64) {
        self.flushes_count = count;
    }

    /// Stores a script. Returns whether it is new.
    pub fn put_script(&mut self, body: &[u8]) -> bool {
        let sha = ScriptSha::of(body);
        let is_new = !self.scripts.contains_key(&sha);
        if is_new {
            self.scripts.insert(sha, body.into());
        }
        is_new
    }

    /// Removes all scripts. Returns whether there were any.
    pub(crate) fn clear_scripts(&mut self) -> bool {
        self.scripts_version += 1;
        !std::mem::take(&mut self.scripts).is_empty()
    }

    /// Stores a library, replacing one of the same name. Returns `None` if its shebang is invalid.
    pub fn put_library(&mut self, code: &[u8]) -> Option<()> {
        let header = Header::read_library(code).ok()?;
        let library = Library {
            name: header.name?.into(),
            code: code.into(),
        };
        self.libraries_version += 1;
        self.libraries
            .insert(library.name.to_ascii_lowercase().into(), library);
        Some(())
    }

    /// Removes a library. Returns whether it existed.
    pub(crate) fn remove_library(&mut self, name: &[u8]) -> bool {
        self.libraries_version += 1;
        self.libraries
            .remove(name.to_ascii_lowercase().as_slice())
            .is_some()
    }

    /// Removes all libraries. Returns whether there were any.
    pub(crate) fn clear_libraries(&mut self) -> bool {
        self.libraries_version += 1;
        !std::mem::take(&mut self.libraries).is_empty()
    }

    /// Whether both stores have the same contents.
    #[cfg(test)]
    pub(crate) fn holds_the_same(&self, other: &Self) -> bool {
        self.scripts == other.scripts && self.libraries == other.libraries
    }

    /// Replaces the contents with those of `other`.
    pub(crate) fn replace_by(&mut self, other: Self) {
        self.scripts = other.scripts;
        self.libraries = other.libraries;
        self.flushes_count = other.flushes_count;
        self.scripts_version += 1;
        self.libraries_version += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_named_by_their_digest() {
        let sha = ScriptSha::of(b"");
        assert_eq!(sha.as_str(), "da39a3ee5e6b4b0d3255bfef95601890afd80709");
        let upper = sha.as_str().to_ascii_uppercase();
        assert_eq!(ScriptSha::read(upper.as_bytes()), Some(sha));
        assert_eq!(ScriptSha::read(b"da39"), None);
    }

    #[test]
    fn libraries_are_found_in_any_case() {
        let mut store = ScriptStore::default();
        assert_eq!(store.put_library(b"#!lua name=Lib\nx"), Some(()));
        assert_eq!(store.put_library(b"#!lua\nx"), None);
        assert_eq!(
            store.library(b"lIB").map(|found| &*found.name),
            Some(&b"Lib"[..])
        );
        assert!(store.remove_library(b"lib"));
        assert!(!store.clear_libraries());
    }
}
