//! The errors of the JSON commands. The texts are RedisJSON's, some of which have no error code.

use thiserror::Error;

/// Why a JSON command fails, or why a text is not a document.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum JsonError {
    // Keys and arguments.
    #[error("Existing key has wrong Redis type")]
    KeyType,
    #[error("ERR could not perform this operation on a key that doesn't exist")]
    NoKey,
    #[error("ERR new objects must be created at the root")]
    NotAtRoot,
    #[error("Couldn't parse as UTF-8 string")]
    NotUtf8,
    #[error("Couldn't parse as integer")]
    NotAnInteger,
    #[error("{0}")]
    Text(Box<str>),
    #[error("ERR {0}")]
    Operand(Box<str>),
    #[error("ERR wrong format")]
    InputFormat,
    #[error("ERR FORMAT BSON is not supported; send the value as JSON")]
    Bson,
    #[error("ERR invalid FPHA type")]
    Precision,
    #[error("ERR wrong reply format")]
    ReplyFormat,
    #[error("ERR FORMAT argument is not supported on RESP2")]
    FormatNeedsResp3,
    #[error("Legacy paths are supported only with FORMAT STRINGS")]
    FormatNeedsJsonPath,

    // Paths.
    #[error(
        "Error occurred at position {at}, Error at position {at}: expected one of the following: {expected}"
    )]
    PathSyntax { at: u32, expected: &'static str },
    #[error("ERR Path does not exist")]
    NoMatch,
    #[error("ERR Path does not exist or {0}")]
    NoMatchOr(&'static str),
    #[error("WRONGTYPE wrong type of path value - expected {0}")]
    ValueType(&'static str),
    #[error("Err wrong static path")]
    NotStatic,
    #[error("ERR array index out of range")]
    NoElement,
    #[error("ERR index out of bounds")]
    InsertIndex,

    // Arithmetic.
    #[error("bad input number")]
    NotANumber,
    #[error("ERR numeric overflow")]
    Overflow,
    #[error("ERR result is not a number")]
    NotFinite,

    // Limits.
    #[error("ERR recursion limit exceeded; see holdfast-json-depth-max")]
    TooDeep,
    #[error("ERR the document would be larger than holdfast-json-bytes-max allows")]
    TooLarge,
    #[error("ERR the path needs more work than holdfast-json-path-steps-max allows")]
    TooManySteps,
}
