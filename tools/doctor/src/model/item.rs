//! `Item`: one key, function library or auxiliary field, as every reader yields them.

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
    /// The unique name and the content of a function library or auxiliary field.
    pub(crate) fn name_and_content(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        match self {
            Self::Key(_) | Self::Note(_) => None,
            // The shebang line contains the library's name.
            Self::Function(source) => {
                let line = source.split(|byte| *byte == b'\n').next();
                Some((line.unwrap_or_default().to_vec(), source.clone()))
            }
            Self::Beside(beside) => Some((beside.full_name(), beside.value.clone())),
        }
    }
}

/// Receives each item.
pub(crate) type Sink<'s> = &'s mut dyn FnMut(Item) -> Result<(), DoctorError>;
