//! Reads `FIELDS numfields field ...` with options on either side of it, for HEXPIRE, HGETEX and
//! HSETEX.
//!
//! Redis changed the error texts of these commands when it allowed options after the fields.
//! `holdfast-compatibility 7` keeps the earlier texts.

use crate::args::Args;
use crate::error::{CommandError, DataError};
use crate::number::parse_i64;
use crate::options::Compatibility;

/// The command whose arguments are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// HEXPIRE and its variants.
    Expire,
    /// HGETEX.
    Get,
    /// HSETEX, where a value follows each field.
    Set,
}

impl Form {
    /// Reads all remaining arguments and returns the words after `numfields`. `read_option` reads
    /// the next option and returns whether it knew it.
    pub(super) fn read<'a>(
        self,
        args: &mut Args<'a>,
        mode: Compatibility,
        mut read_option: impl FnMut(&mut Args<'a>) -> Result<bool, CommandError>,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        let mut fields = None;
        while let Some(word) = args.peek() {
            let error = if args.accept("FIELDS") {
                if fields.is_none() {
                    fields = Some(self.read_counted(args, mode)?);
                    continue;
                }
                DataError::FieldsRepeated.into()
            } else if read_option(args)? {
                continue;
            } else {
                CommandError::UnknownArgument(String::from_utf8_lossy(word).into())
            };
            return Err(match fields {
                _ if mode.is_eight() => error,
                Some(_) => self.older_mismatch(),
                None if self == Self::Set => error,
                None => CommandError::FieldsMissing,
            });
        }
        fields.ok_or_else(|| match self {
            _ if mode.is_eight() => DataError::FieldsAbsent.into(),
            Self::Set => self.older_mismatch(),
            Self::Expire | Self::Get => CommandError::FieldsMissing,
        })
    }

    fn read_counted<'a>(
        self,
        args: &mut Args<'a>,
        mode: Compatibility,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        match (self, args.remaining()) {
            _ if !mode.is_eight() => {}
            (Self::Expire, 0 | 1) => return Err(DataError::FieldsEmpty.into()),
            (Self::Get, 0) => return Err(CommandError::WrongArity("hgetex".into())),
            (Self::Set, 0) => return Err(CommandError::WrongArity("hsetex".into())),
            _ => {}
        }
        let count = args.next().ok().and_then(parse_i64);
        let count = count.filter(|&count| count > 0 && count <= i32::MAX.into());
        let Some(count) = count.and_then(|count| usize::try_from(count).ok()) else {
            return Err(match self {
                Self::Expire => CommandError::FieldsParameter,
                Self::Get if !mode.is_eight() => CommandError::FieldsCount,
                Self::Get | Self::Set => CommandError::FieldsCountInvalid,
            });
        };
        let words_count = if self == Self::Set { 2 * count } else { count };
        args.take(words_count).map_err(|_| match mode {
            Compatibility::Seven => self.older_mismatch(),
            Compatibility::Eight => DataError::FieldsTooFew.into(),
        })
    }

    /// The earlier error for a count that does not match the rest of the line.
    fn older_mismatch(self) -> CommandError {
        match self {
            Self::Set => CommandError::WrongArity("hsetex".into()),
            Self::Expire | Self::Get => CommandError::FieldsMismatch,
        }
    }
}
