//! The errors of the search commands. Client libraries match on the texts that have no error code.

use thiserror::Error;

/// How much of a client's text an error repeats.
const EXCERPT_BYTES_MAX: usize = 64;

/// Why a search command fails. `Display` gives the text on the wire.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum SearchError {
    // Indexes.
    #[error("Index already exists")]
    IndexExists,
    #[error("Unknown index name")]
    UnknownIndex,
    #[error("ERR no such index")]
    NoSuchIndex,
    #[error("LOADING the index is being built")]
    Building,
    #[error("OOM the build of this index failed at maxmemory; raise the limit and create it again")]
    BuildFailed,
    #[error("Cannot create index on db != 0")]
    CreateInOtherDatabase,
    #[error("ERR search indexes exist only in database 0")]
    OtherDatabase,
    #[error("ERR database 0 has search indexes, so it cannot be swapped")]
    Swap,
    #[error("ERR search indexes need a deployment with one shard")]
    Sharded,
    #[error("NOPERM this user has no permissions to access all keys with the index's prefixes")]
    Denied,

    // Arguments.
    #[error("ERR {0} is not supported")]
    Unsupported(String),
    #[error("ERR unknown argument '{0}'")]
    UnknownArgument(String),
    #[error("ERR missing or invalid value for {0}")]
    BadValue(&'static str),
    #[error("Duplicate field in schema - {0}")]
    DuplicateField(String),
    #[error("ERR invalid JSONPath '{0}'")]
    BadPath(String),
    #[error("Property `{0}` not loaded nor in schema")]
    NotSortable(String),

    // Queries.
    #[error("Syntax error at offset {at} near {near}")]
    Syntax { at: usize, near: String },
    #[error("Unknown field at offset {at} near {name}")]
    UnknownField { at: usize, name: String },
    #[error("No such parameter `{0}`")]
    NoParameter(String),
    #[error("ERR this query needs the field '{field}' to be defined with {needed}")]
    FieldLacks { field: String, needed: &'static str },
    #[error("Use `INDEXEMPTY` in field creation to search '{0}' for an empty string")]
    EmptyNotIndexed(String),
    #[error("ERR the query vector must be {0} finite FLOAT32 numbers of 4 bytes each")]
    BadVector(usize),
    #[error("Property `{0}` already exists in schema")]
    NameTaken(String),

    // Limits.
    #[error("ERR there would be more indexes than holdfast-search-indexes-max allows")]
    TooManyIndexes,
    #[error("ERR the index has more fields or prefixes than holdfast-search-fields-max allows")]
    TooManyFields,
    #[error("ERR the query nests deeper than holdfast-search-depth-max allows")]
    TooDeep,
    #[error("ERR the search needs more work than {0} allows")]
    TooManySteps(&'static str),

    // FT.AGGREGATE and FT.TAGVALS.
    #[error("Property `{0}` specified more than once")]
    DuplicateProperty(String),
    #[error("ERR cannot reduce '{value}' of {owner}: it is not a decimal number")]
    NotANumber { value: String, owner: String },
    #[error("ERR cannot reduce a JSONPath that has several matches in {0}")]
    SeveralMatches(String),
    #[error(
        "ERR a total could be incomplete: {key} is not indexed, because '{field}' does not fit"
    )]
    LeftOut { key: String, field: String },
    #[error("ERR cannot load '{0}' from JSON: it is neither an indexed field nor a JSONPath")]
    NotInJson(String),
    #[error("ERR cannot load '{0}': no document of the index has it")]
    NotInDocuments(String),
    #[error("ERR cannot load '{0}': no match has it, and the index is too large to check the name")]
    NotInMatches(String),
    #[error("No such field")]
    NoField,
    #[error("Not a tag field")]
    NotTagField,
}

impl SearchError {
    /// The error for a field or a RETURN item that is not a JSONPath.
    #[must_use]
    pub fn bad_path(path: &[u8]) -> Self {
        Self::BadPath(excerpt(path))
    }

    /// The error for a name that no document has.
    #[must_use]
    pub fn not_in_documents(name: &[u8]) -> Self {
        Self::NotInDocuments(excerpt(name))
    }

    /// The error for a name that was not found before a limit was reached.
    #[must_use]
    pub fn not_in_matches(name: &[u8]) -> Self {
        Self::NotInMatches(excerpt(name))
    }

    pub(crate) fn unsupported(what: &str, value: &[u8]) -> Self {
        Self::Unsupported(format!("{what} {}", excerpt(value)))
    }
}

/// The start of a client's text, on one line.
pub(crate) fn excerpt(text: &[u8]) -> String {
    let start = &text[..text.len().min(EXCERPT_BYTES_MAX)];
    String::from_utf8_lossy(start).replace(char::is_control, " ")
}
