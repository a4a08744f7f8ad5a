//! Reads `FIELDS numfields field ...` and `MEMBERS nummembers member ...`, with options on either
//! side of them.
//!
//! Redis changed the error texts of these commands when it allowed options after the fields.
//! `holdfast-compatibility 7` keeps the earlier texts for hashes.

use crate::args::Args;
use crate::commands::numbered_keys::read_positive;
use crate::error::{CommandError, DataError};
use crate::number::parse_i64;
use crate::options::Compatibility;
use crate::subkey::Subkey;

/// The command whose arguments are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum Form {
    /// HEXPIRE, SEXPIRE and their variants.
    Expire(Subkey),
    /// HGETEX.
    Get,
    /// HSETEX, where a value follows each field.
    Set,
    /// SADDEX.
    Add,
}

impl Form {
    /// Reads all remaining arguments and returns the words after `numfields`. `read_option` reads
    /// the next option and returns whether it knew it.
    pub(in crate::commands) fn read<'a>(
        self,
        args: &mut Args<'a>,
        mode: Compatibility,
        mut read_option: impl FnMut(&mut Args<'a>) -> Result<bool, CommandError>,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        let (subkey, mut fields) = (self.subkey(), None);
        let mode = match subkey {
            Subkey::Field => mode,
            Subkey::Member => Compatibility::Eight,
        };
        while let Some(word) = args.peek() {
            let error = if args.accept(subkey.words().keyword) {
                if fields.is_none() {
                    fields = Some(self.read_counted(args, mode)?);
                    continue;
                }
                DataError::FieldsRepeated(subkey).into()
            } else if read_option(args)? {
                continue;
            } else {
                CommandError::UnknownArgument(String::from_utf8_lossy(word).into())
            };
            return Err(match fields {
                _ if mode.is_eight() => error,
                Some(_) => self.older_mismatch(),
                None if self == Self::Set => error,
                None => CommandError::FieldsMissing(subkey),
            });
        }
        fields.ok_or_else(|| match self {
            _ if mode.is_eight() => DataError::FieldsAbsent(subkey).into(),
            Self::Set => self.older_mismatch(),
            _ => CommandError::FieldsMissing(subkey),
        })
    }

    fn read_counted<'a>(
        self,
        args: &mut Args<'a>,
        mode: Compatibility,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        match (self, args.remaining()) {
            _ if !mode.is_eight() => {}
            (Self::Expire(subkey), 0 | 1) => return Err(DataError::FieldsEmpty(subkey).into()),
            (Self::Get, 0) => return Err(CommandError::WrongArity("hgetex".into())),
            (Self::Set, 0) => return Err(CommandError::WrongArity("hsetex".into())),
            (Self::Add, 0) => return Err(CommandError::WrongArity("saddex".into())),
            _ => {}
        }
        let count = args.next().ok().and_then(parse_i64);
        let count = count.filter(|&count| count > 0 && count <= i32::MAX.into());
        let Some(count) = count.and_then(|count| usize::try_from(count).ok()) else {
            return Err(match self {
                Self::Expire(subkey) => CommandError::FieldsParameter(subkey),
                Self::Get if !mode.is_eight() => CommandError::FieldsCount(Subkey::Field),
                _ => CommandError::FieldsCountInvalid(self.subkey()),
            });
        };
        let words_count = if self == Self::Set { 2 * count } else { count };
        args.take(words_count).map_err(|_| match mode {
            Compatibility::Seven => self.older_mismatch(),
            Compatibility::Eight => DataError::FieldsTooFew.into(),
        })
    }

    const fn subkey(self) -> Subkey {
        match self {
            Self::Expire(subkey) => subkey,
            Self::Get | Self::Set => Subkey::Field,
            Self::Add => Subkey::Member,
        }
    }

    /// The earlier error for a count that does not match the rest of the line.
    fn older_mismatch(self) -> CommandError {
        match self {
            Self::Set => CommandError::WrongArity("hsetex".into()),
            _ => CommandError::FieldsMismatch(Subkey::Field),
        }
    }
}

/// Parses a list that has no options around it, and ends the command.
pub(in crate::commands) fn read_final_list<'a>(
    subkey: Subkey,
    args: &mut Args<'a>,
) -> Result<&'a [&'a [u8]], CommandError> {
    if !args.accept(subkey.words().keyword) {
        return Err(CommandError::FieldsMissing(subkey));
    }
    let count = read_positive(args).ok_or(CommandError::FieldsCount(subkey))?;
    (args.remaining() == count).ok_or(CommandError::FieldsMismatch(subkey))?;
    Ok(args.take_rest())
}
