//! `Item`: one key, function library or auxiliary field, as every reader yields them.

use super::aux_fields::AuxField;
use super::value::Key;
use crate::base::error::DoctorError;

/// What a source hands over.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// A key with its value.
    Key(Key),
    /// The source of a function library.
    Function(Vec<u8>),
    /// What stands in a field of the file.
    Beside(AuxField),
    /// Something that it cannot hand over, in words.
    Note(String),
}

impl Item {
    /// Of what a server has once by its name beside keys: that name, and all of it.
    pub(crate) fn name_and_content(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        match self {
            Self::Key(_) | Self::Note(_) => None,
            // The first line says the name.
            Self::Function(source) => {
                let line = source.split(|byte| *byte == b'\n').next();
                Some((line.unwrap_or_default().to_vec(), source.clone()))
            }
            Self::Beside(beside) => Some((beside.full_name(), beside.value.clone())),
        }
    }
}

/// Where items go.
pub(crate) type Sink<'s> = &'s mut dyn FnMut(Item) -> Result<(), DoctorError>;
