//! `Item`: one key, function library or auxiliary field, as every reader yields them.

use holdfast_engine::state::{Entry, Field, Kind};

use super::aux_fields::AuxField;
use super::value::Key;
use crate::base::error::DoctorError;

/// One item read from an input.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// A key with its value.
    Key(Key),
    /// The source of a function library.
    Function(Vec<u8>),
    /// An auxiliary field that holds data.
    Beside(AuxField),
    /// A description of data that cannot be represented.
    Note(String),
}

impl Item {
    /// The entries of a well-formed function library or auxiliary field.
    pub(crate) fn entries(&self) -> Option<Vec<Entry>> {
        let field = match self {
            Self::Key(_) | Self::Note(_) => None,
            Self::Function(source) => Field::parse(Kind::Libraries, source),
            Self::Beside(field) => field.parse(),
        };
        field.map(|it| it.entries())
    }
}

/// Receives each item.
pub(crate) type Sink<'s> = &'s mut dyn FnMut(Item) -> Result<(), DoctorError>;
