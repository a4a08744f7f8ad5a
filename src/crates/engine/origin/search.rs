//! The commands of RediSearch and valkey-search. Most change only an index, and can be left out.

use super::Doubt;
use crate::newer::Omitted;

/// What a command does to the index or alias in its first argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexChange {
    /// Creates the index.
    Create,
    /// Adds fields.
    Alter,
    /// Adds synonyms.
    AddSynonyms,
    /// Drops the index, and keeps its keys.
    Drop,
    /// Adds or moves the alias.
    SetAlias,
    /// Removes the alias.
    DropAlias,
}

pub(super) fn change(verb: &[u8], words: &[&[u8]]) -> Option<IndexChange> {
    omitted(verb, words).ok()?;
    Some(match verb {
        b"create" | b"createifnx" => IndexChange::Create,
        b"alter" | b"alterifnx" => IndexChange::Alter,
        b"synupdate" => IndexChange::AddSynonyms,
        b"drop" | b"dropifx" | b"dropindex" | b"dropindexifx" => IndexChange::Drop,
        b"aliasadd" | b"aliasaddifnx" | b"aliasupdate" => IndexChange::SetAlias,
        b"aliasdel" | b"aliasdelifx" => IndexChange::DropAlias,
        _ => return None,
    })
}

/// What follows the prefix of a search command's lower-case name.
pub(super) fn verb(name: &[u8]) -> Option<&[u8]> {
    let name = name.trim_prefix(b"_");
    let verb = name.strip_prefix(b"ft.")?;
    Some(verb.trim_prefix(b"_"))
}

/// What is lost without the command.
pub(super) fn omitted(verb: &[u8], words: &[&[u8]]) -> Result<Omitted, Doubt> {
    let has = |option: &[u8]| {
        words
            .iter()
            .skip(2)
            .any(|it| it.eq_ignore_ascii_case(option))
    };
    let changes_keys = match verb {
        b"add" | b"safeadd" | b"del" => true,
        // The source has logged a DEL for each document.
        _ if has(b"_FORCEKEEPDOCS") => false,
        b"drop" | b"dropifx" => !has(b"KEEPDOCS"),
        b"dropindex" | b"dropindexifx" => has(b"DD"),
        _ => false,
    };
    if changes_keys {
        return Err(Doubt::Unreproducible(
            "a search command that changes the indexed keys",
        ));
    }
    Ok(Omitted::Data(match verb {
        _ if verb.starts_with(b"sug") => "a suggestion dictionary of the search module",
        _ if verb.starts_with(b"dict") => "the search dictionary",
        _ if verb.starts_with(b"alias") => "the search alias",
        _ => "the search index",
    }))
}
