//! The definition of an index. The log and snapshots store it as the arguments of FT.CREATE.

use std::sync::Arc;

use bytes::BytesMut;
use holdfast_search::{FieldKind, KeyType, Schema, SearchError};

use crate::error::{CommandError, JsonError};
use crate::ledger;
use crate::values::json::{Budget, Limits, Path};

/// The auxiliary field of a snapshot that holds one definition.
pub const FIELD: &str = "hf-index";

/// The name and the schema of an index. Clones share them.
#[derive(Clone, Debug)]
pub struct Definition(Arc<Parsed>);

#[derive(Debug)]
struct Parsed {
    words: Vec<Vec<u8>>,
    schema: Schema,
    /// For JSON, the path of each field.
    paths: Vec<Path>,
}

impl Definition {
    /// Parses the arguments of FT.CREATE, starting with the name. No configured limit applies.
    ///
    /// # Errors
    /// They are malformed, or ask for something that is not supported.
    pub fn parse(words: &[&[u8]]) -> Result<Self, CommandError> {
        Self::parse_within(words, Limits::WIDEST)
    }

    /// Like [`Self::parse`], for a client's command. Its paths share one budget.
    pub(crate) fn parse_within(words: &[&[u8]], limits: Limits) -> Result<Self, CommandError> {
        let mut budget = Budget::new(limits);
        let schema = Schema::parse(words.get(1..).unwrap_or_default())?;
        let fields = schema
            .fields
            .iter()
            .filter(|_| schema.key_type == KeyType::Json);
        let paths = fields
            .map(|field| parse_path(&field.identifier, &mut budget))
            .collect::<Result<_, _>>()?;
        let words = words.iter().map(|word| word.to_vec()).collect();
        Ok(Self(Arc::new(Parsed {
            words,
            schema,
            paths,
        })))
    }

    /// The definition after FT.ALTER with these arguments, which follow the name of the index.
    ///
    /// # Errors
    /// They are malformed, or ask for something that is not supported.
    pub fn altered(&self, arguments: &[&[u8]]) -> Result<Self, CommandError> {
        self.altered_within(arguments, Limits::WIDEST)
    }

    /// Like [`Self::altered`], for a client's command.
    pub(crate) fn altered_within(
        &self,
        arguments: &[&[u8]],
        limits: Limits,
    ) -> Result<Self, CommandError> {
        let is = |word: &[u8], keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
        let fields = match arguments {
            [schema, add, fields @ ..] if is(schema, "SCHEMA") && is(add, "ADD") => fields,
            [option, ..] if is(option, "SKIPINITIALSCAN") => {
                return Err(SearchError::Unsupported("FT.ALTER SKIPINITIALSCAN".into()).into());
            }
            _ => return Err(SearchError::BadValue("SCHEMA ADD").into()),
        };
        let own = self.words();
        let separated = Self::parse_within(&[&own, arguments].concat(), limits)?;
        // Without the separator, it is the definition that FT.CREATE gives for these fields.
        Ok(match Self::parse_within(&[&own, fields].concat(), limits) {
            Ok(joined) if joined.schema().fields == separated.schema().fields => joined,
            _ => separated,
        })
    }

    /// Reads the value of [`FIELD`].
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut words = Vec::new();
        let len = holdfast_resp::read_command(value, &mut words).ok()?;
        Self::parse(&words).ok().filter(|_| len == value.len())
    }

    /// The value of [`FIELD`]: the arguments as a RESP array.
    #[must_use]
    pub fn encode(&self) -> BytesMut {
        let mut value = BytesMut::new();
        holdfast_resp::encode_command(&self.0.words, &mut value);
        value
    }

    /// The FT.CREATE command that makes this index.
    #[must_use]
    pub fn to_command(&self) -> Vec<Vec<u8>> {
        [&[b"FT.CREATE".to_vec()], &self.0.words[..]].concat()
    }

    /// The name of the index.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.0.words[0]
    }

    /// Whether a key of this name may be a document. The tables of a ledger are none.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.schema().covers(key) && ledger::owner_of(key).is_none()
    }

    /// The prefixes of its keys.
    #[must_use]
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.0.schema.prefixes
    }

    /// Whether the path of a vector field can have several matches, all of which Redis would index.
    #[must_use]
    pub fn may_select_several_vectors(&self) -> bool {
        let mut fields = self.0.schema.fields.iter().zip(&self.0.paths);
        fields.any(|(field, path)| matches!(field.kind, FieldKind::Vector(_)) && !path.is_static())
    }

    /// The arguments of FT.CREATE.
    pub(crate) fn words(&self) -> Vec<&[u8]> {
        self.0.words.iter().map(Vec::as_slice).collect()
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.0.schema
    }

    pub(super) fn path(&self, position: usize) -> &Path {
        &self.0.paths[position]
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name() && self.schema() == other.schema()
    }
}

fn parse_path(text: &[u8], budget: &mut Budget) -> Result<Path, CommandError> {
    let is_path = text.starts_with(b"$") && std::str::from_utf8(text).is_ok();
    match is_path.then(|| Path::parse(text, budget)) {
        None | Some(Err(JsonError::PathSyntax { .. })) => Err(SearchError::bad_path(text).into()),
        Some(parsed) => Ok(parsed?),
    }
}
