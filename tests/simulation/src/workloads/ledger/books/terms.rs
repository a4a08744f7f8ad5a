//! Judges LEDGER.SET. It has no id, so each of its sendings may make an entry.

use super::super::calls::{ACCOUNTS, Call, Setting, cents_of};
use super::postings::{Account, Sums};
use super::{Books, field, require};

impl Books {
    /// The accounts after an entry of the kind `set`.
    pub(super) fn after_setting(&mut self, entry: &[String]) -> Result<Sums, String> {
        let number = ACCOUNTS
            .iter()
            .position(|it| field(entry, "account") == Some(it.0));
        let (number, mut sums) = (
            number.ok_or("names no account")?,
            self.sums[self.entries.len()],
        );
        let account = sums[number].as_mut().ok_or("precedes its account")?;
        let shown = [
            Setting::Overdraft(field(entry, "overdraft").and_then(cents_of)),
            Setting::Frozen(field(entry, "frozen") == Some("yes")),
            Setting::Closed(field(entry, "closed") == Some("yes")),
        ];
        let [setting] = Vec::from_iter(shown.into_iter().filter(|it| !account.has(*it)))[..] else {
            return Err("must change exactly one term".to_owned());
        };
        match setting {
            Setting::Overdraft(cents) => account.overdraft = cents,
            Setting::Frozen(is_frozen) => account.is_frozen = is_frozen,
            Setting::Closed(is_closed) => account.is_closed = is_closed,
        }
        require(
            !account.is_closed || account.is_idle(),
            "closes an account with money or holds",
        )?;
        self.count_entry(Call::Set(number, setting)).map(|()| sums)
    }

    /// Notes an entry of a call that has no id.
    pub(super) fn count_entry(&mut self, call: Call) -> Result<(), String> {
        let count = self.settings_counts.entry(call).or_default();
        *count += 1;
        require(
            self.sent.get(&call) >= Some(count),
            "is of no call that was sent",
        )
    }

    /// Whether LEDGER.SET may get a reply with this code, in some state from a position on.
    pub(super) fn may_answer_setting(
        &self,
        account: usize,
        setting: Setting,
        code: &str,
        position: usize,
    ) -> bool {
        self.sums[position..]
            .iter()
            .any(|sums| match (sums[account], code) {
                (Some(it), "") => it.has(setting),
                (Some(it), "CONFLICT") => setting == Setting::Closed(true) && !it.is_idle(),
                (None, "NOACCOUNT") => true,
                _ => false,
            })
    }
}

impl Account {
    fn has(self, setting: Setting) -> bool {
        match setting {
            Setting::Overdraft(cents) => self.overdraft == cents,
            Setting::Frozen(is_frozen) => self.is_frozen == is_frozen,
            Setting::Closed(is_closed) => self.is_closed == is_closed,
        }
    }

    fn is_idle(self) -> bool {
        [self.balance, self.held, self.incoming] == [0; 3]
    }
}
