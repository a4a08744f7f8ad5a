//! `Route`: who may move money between which accounts.

use crate::format::codec::{Reader, Writer};

/// What LEDGER.ALLOW grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route<'a> {
    /// An ACL user, or `*` for all.
    pub user: &'a [u8],
    /// A glob pattern of payers.
    pub from: &'a [u8],
    /// A glob pattern of payees.
    pub to: &'a [u8],
    /// The user may force its legs.
    pub is_forcing: bool,
}

impl<'a> Route<'a> {
    /// Its field in the table. The value says whether it has FORCE.
    pub(crate) fn field(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.write(&mut writer);
        writer.0.pop();
        writer.0
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        for name in [self.user, self.from, self.to] {
            writer.text(name);
        }
        writer.number(self.is_forcing);
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            user: reader.text()?,
            from: reader.text()?,
            to: reader.text()?,
            is_forcing: reader.flag()?,
        })
    }
}
