//! The open holds of one account. A few holds are searched, and many have an index, [`Part::Parties`].

use holdfast_formats::Element;

use crate::books::{Books, EDITED, broken, first_rank, for_each_in};
use crate::error::LedgerError;
use crate::format::codec::{Reader, Writer};
use crate::format::occasion::Level;
use crate::format::part::Part;
use crate::format::record::{OpenHold, Record};

/// From so many open holds on they are indexed, until none is left.
const INDEXED_COUNT_MIN: u64 = 256;

/// The cursor of the next page, if there is one, and some ids.
type Page = (Option<Vec<u8>>, Vec<Vec<u8>>);

/// The member of the index for a hold and one of its accounts.
pub(crate) fn member_of(account: &[u8], field: &[u8]) -> Vec<u8> {
    let mut writer = Writer::with_capacity(account.len() + field.len() + 2);
    writer.text(account);
    writer.bytes(field);
    writer.0
}

impl Books<'_> {
    /// Up to `count` open holds that name an account. The first cursor is empty.
    pub fn holds_of(&self, name: &[u8], cursor: &[u8], count: usize) -> Result<Page, LedgerError> {
        let account = self.account(name)?.ok_or(LedgerError::NoAccount)?;
        let mut fields = Vec::new();
        if let Some(index) = self.table(Part::Parties)? {
            let (prefix, start) = (member_of(name, b""), member_of(name, cursor));
            let ranks = first_rank(index, |member, _| member.to_vec() >= start)..;
            let field_at = |rank| {
                Some(
                    index
                        .at_rank(rank)?
                        .0
                        .to_vec()
                        .strip_prefix(&*prefix)?
                        .to_vec(),
                )
            };
            fields.extend(ranks.map_while(field_at).take(count + 1));
        } else if account.held > 0 || account.incoming > 0 {
            self.for_each_hold(&mut |field, hold| {
                if field >= cursor && (hold.from == name || hold.to == name) {
                    fields.push(field.to_vec());
                }
            })?;
            fields.sort_unstable();
        }
        let ids = fields.iter().take(count).map(|it| self.spelling_of(it));
        Ok((fields.get(count).cloned(), ids.collect::<Result<_, _>>()?))
    }

    /// The id of an open hold as its entry has it.
    fn spelling_of(&self, field: &[u8]) -> Result<Vec<u8>, LedgerError> {
        match self.field(Part::Holds, field, Record::read)? {
            Some(Record::Held(hold)) => Ok(hold.spelling.unwrap_or(field).to_vec()),
            _ => Err(broken(Part::Parties, EDITED)),
        }
    }

    pub(crate) fn lacks_index_of_holds(&self) -> bool {
        self.head.len(Part::Holds) >= INDEXED_COUNT_MIN
            && self.head.len(Part::Parties) == 0
            && self.now().level >= Level::Ten
    }

    /// Visits each open hold with its field, in no order.
    pub(crate) fn for_each_hold(
        &self,
        visit: &mut dyn FnMut(&[u8], &OpenHold<'_>),
    ) -> Result<(), LedgerError> {
        if let Some(table) = self.table(Part::Holds)? {
            for_each_in(table, &mut |field, value| {
                if let Element::Text(bytes) = value
                    && let Some(Record::Held(hold)) = Reader::whole(bytes, Record::read)
                {
                    visit(&field.to_vec(), &hold);
                }
            });
        }
        Ok(())
    }
}
