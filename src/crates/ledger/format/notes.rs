//! `Notes`: what a call says of a payment or a hold beside its legs.

use crate::format::codec::{Reader, Writer};
use crate::format::date::Date;

const HAS_REFERENCE: u8 = 1;
const HAS_DATE: u8 = 2;
const IS_FORCED: u8 = 4;

/// A text that was not given is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Notes<'a> {
    /// MEMO.
    pub memo: &'a [u8],
    /// REF, the application's own number.
    pub reference: &'a [u8],
    /// DATE, the value date.
    pub date: Option<Date>,
    /// FORCE, which passes overdrafts and frozen accounts.
    pub is_forced: bool,
}

impl<'a> Notes<'a> {
    /// Whether release 0.7.0 knows all of them.
    pub(crate) const fn is_only_memo(&self) -> bool {
        self.reference.is_empty() && self.date.is_none() && !self.is_forced
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        let has_reference = !self.reference.is_empty();
        writer.text(self.memo);
        writer.number(
            u8::from(has_reference) * HAS_REFERENCE
                + u8::from(self.date.is_some()) * HAS_DATE
                + u8::from(self.is_forced) * IS_FORCED,
        );
        if has_reference {
            writer.text(self.reference);
        }
        if let Some(date) = self.date {
            writer.number(date.number());
        }
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let (memo, flags) = (reader.text()?, reader.number::<u8>()?);
        let mut notes = Self {
            memo,
            is_forced: flags & IS_FORCED != 0,
            ..Self::default()
        };
        if flags & HAS_REFERENCE != 0 {
            notes.reference = reader.text()?;
        }
        if flags & HAS_DATE != 0 {
            notes.date = Some(Date::of_number(reader.number()?)?);
        }
        Some(notes)
    }
}
