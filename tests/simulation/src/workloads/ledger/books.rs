//! The oracle of the ledger workload. It shares no code with the engine.
//!
//! It keeps its own books from the journal's entries as they commit. Each entry must be what one call of a client gives,
//! and each reply must agree with the books when it arrives. Every posting stays within one asset, so the balances that
//! the books accept add up to 0.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::{ACCOUNTS, Call, Leg, Payment, amount};
use crate::clients::Reply;

/// The balance and the held sum of each account that is open, in cents.
type Sums = [Option<(i64, i64)>; ACCOUNTS.len()];

/// What the plan says about time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// No younger id may be forgotten.
    pub(super) memory_ms: u64,
    /// Whether no clock steps or drifts, so that the ids of entries can be compared with deadlines.
    pub(super) has_true_clocks: bool,
}

/// One sending of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sending {
    pub(super) call: Call,
    /// How many entries had committed by then.
    position: usize,
    /// Whether the call had its final reply by then.
    is_repeat: bool,
}

#[derive(Debug)]
pub(super) struct Books {
    pub(super) payments: Vec<Payment>,
    /// The id and the fields of each entry.
    entries: Vec<Vec<String>>,
    /// Before the first entry, and after each.
    sums: Vec<Sums>,
    /// The position at which each call was first sent. Even a rollback may have recorded its refusal.
    tried: BTreeMap<Call, usize>,
    /// Those that were sent in a way that may take effect.
    sent: BTreeSet<Call>,
    /// The latest moment for which each account's balance has been told.
    told_until_ms: [i64; ACCOUNTS.len()],
    /// The position of each call's entry. That of an expiry counts as VOID's.
    entered: BTreeMap<Call, usize>,
    /// The final replies: an entry's id, OK, or REFUSED and its reason.
    finals: BTreeMap<Call, String>,
    pub(super) timing: Timing,
}

/// What a leg does: the cents that it moves, and those that it adds to its payer's holds.
struct Posting(Leg, i64, i64);

impl Books {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            payments: Vec::new(),
            entries: Vec::new(),
            sums: vec![Sums::default()],
            tried: BTreeMap::new(),
            sent: BTreeSet::new(),
            told_until_ms: [0; _],
            entered: BTreeMap::new(),
            finals: BTreeMap::new(),
            timing,
        }
    }

    /// Begins again with the journal of a new database. It may have any call that was sent, and owes no reply.
    pub(super) fn forget_replies(&mut self) {
        let old = std::mem::replace(self, Self::new(self.timing));
        self.payments = old.payments;
        self.tried = old.tried.into_keys().map(|it| (it, 0)).collect();
        self.sent = old.sent;
    }

    pub(super) fn has_entry(&self, call: Call) -> bool {
        self.entered.contains_key(&call)
    }

    /// An open hold that has a deadline.
    pub(super) fn expiring_hold(&self) -> Option<&Payment> {
        let mut all = self.payments.iter().enumerate();
        let found = all.find(|it| it.1.lifetime_ms().is_some() && self.is_held(it.0));
        found.map(|it| it.1)
    }

    /// Notes a call that is sent in a way that may take effect.
    pub(super) fn permit(&mut self, call: Call) {
        self.sent.insert(call);
    }

    pub(super) fn sending(&mut self, call: Call) -> Sending {
        self.tried.entry(call).or_insert(self.entries.len());
        Sending {
            call,
            position: self.entries.len(),
            is_repeat: self.finals.contains_key(&call),
        }
    }

    /// Whether it may have had to store something new, and so may get `OOM`.
    pub(super) fn may_need_memory(&self, sending: Sending) -> bool {
        let is_new = match sending.call {
            Call::Open(_) | Call::Pay(_) | Call::Misuse(_) => true,
            Call::Void(number) => self.lacked(Call::Pay(number), sending),
            _ => false,
        };
        is_new && !sending.is_repeat
    }

    /// Whether a call had no entry at a sending.
    fn lacked(&self, call: Call, sending: Sending) -> bool {
        let entered = self.entered.get(&call);
        entered.is_none_or(|it| *it >= sending.position)
    }

    /// Judges the committed entries that it has not seen yet.
    pub(super) fn follow(&mut self, journal: &[Vec<String>]) -> Result<(), String> {
        while let Some(entry) = journal.get(self.entries.len()) {
            self.enter(entry)
                .map_err(|what| format!("an entry {what}; it is {}", entry.join(" ")))?;
        }
        Ok(())
    }

    fn enter(&mut self, entry: &[String]) -> Result<(), String> {
        let call = self.call_of(entry).ok_or("is of no call that was sent")?;
        require(!self.has_entry(call), "repeats an earlier one")?;
        if let Call::Pay(number) | Call::Capture(number) = call {
            require(!self.is_declined(number), "follows REFUSED or VOID's OK")?;
        }
        if let Call::Capture(number) | Call::Void(number) = call {
            require(self.is_held(number), "ends no open hold")?;
            self.check_deadline(number, entry)?;
        }
        let mut sums = self.sums[self.entries.len()];
        if let Call::Open(account) = call {
            sums[account] = Some((0, 0));
        }
        for (place, posting) in (1..).zip(self.postings(call)) {
            sums = posting
                .after(sums)
                .ok_or("has a leg that must be refused")?;
            let Posting(Leg { from, to, .. }, moved, _) = posting;
            let told_until_ms = self.told_until_ms[from].max(self.told_until_ms[to]);
            let is_later = moved == 0 || time_of(entry) > told_until_ms;
            require(is_later, "changes a past balance that was told")?;
            for (name, wanted) in posting.fields(&sums) {
                let name = match place {
                    1 => name.to_owned(),
                    _ => format!("{name}.{place}"),
                };
                let is_right = field(entry, &name) == Some(&wanted);
                require(is_right, &format!("should have {name} {wanted}"))?;
            }
        }
        self.entered.insert(call, self.entries.len());
        self.entries.push(entry.to_vec());
        self.sums.push(sums);
        Ok(())
    }

    fn call_of(&self, entry: &[String]) -> Option<Call> {
        let has = |name, value: &str| field(entry, name) == Some(value);
        let is_named = |it: &Payment| it.spellings.iter().any(|id| has("id", id));
        let payment = || self.payments.iter().rposition(is_named);
        let call = match field(entry, "kind")? {
            "open" => Call::Open(ACCOUNTS.iter().position(|it| has("account", it.0))?),
            "transfer" | "hold" => Call::Pay(payment()?),
            "capture" => Call::Capture(payment()?),
            "void" => Call::Void(payment()?),
            "expire" => {
                let expiring = payment().filter(|it| self.payments[*it].lifetime_ms().is_some());
                return expiring.map(Call::Void);
            }
            _ => return None,
        };
        self.sent.contains(&call).then_some(call)
    }

    fn check_deadline(&self, number: usize, entry: &[String]) -> Result<(), String> {
        if !self.timing.has_true_clocks || self.payments[number].lifetime_ms().is_none() {
            return Ok(());
        }
        let hold = &self.entries[self.entered[&Call::Pay(number)]];
        let deadline_ms = field(hold, "deadline").and_then(|it| it.parse().ok());
        let deadline_ms: i64 = deadline_ms.ok_or("ends a hold that lacks its deadline")?;
        let at_ms = time_of(entry);
        match field(entry, "kind") {
            Some("expire") => require(at_ms >= deadline_ms, "precedes its hold's deadline"),
            Some("capture") => require(at_ms <= deadline_ms, "follows its hold's deadline"),
            _ => Ok(()),
        }
    }

    fn postings(&self, call: Call) -> Vec<Posting> {
        let (Call::Pay(number) | Call::Capture(number) | Call::Void(number)) = call else {
            return Vec::new();
        };
        let Payment { legs, hold, .. } = &self.payments[number];
        let posting = |&leg: &Leg| match (call, hold) {
            (_, None) => Posting(leg, leg.cents, 0),
            (Call::Pay(_), _) => Posting(leg, 0, leg.cents),
            (Call::Capture(_), Some(it)) => Posting(leg, it.part.unwrap_or(leg.cents), -leg.cents),
            _ => Posting(leg, 0, -leg.cents),
        };
        legs.iter().map(posting).collect()
    }

    /// Judges a reply that is no error of a fault.
    pub(super) fn answer(
        &mut self,
        sending: Sending,
        reply: &Reply,
        now_ms: u64,
    ) -> Result<(), String> {
        let Sending { call, position, .. } = sending;
        let lacked = |call| self.lacked(call, sending);
        let is_right = match (call, reply.code()) {
            (Call::Open(_), "") => match reply {
                _ if !self.has_entry(call) => return Err("the journal lacks its entry".to_owned()),
                Reply::Number(1) => lacked(call),
                _ => *reply == Reply::Number(0),
            },
            (Call::Balance(account) | Call::Account(account), "") => {
                let sums = self.sums[position..].iter().filter_map(|it| it[account]);
                return require(shows_one_of(reply, sums), "the account had no such sums");
            }
            (Call::BalanceAt(account, ms), "") => return self.check_past(account, ms, reply),
            (Call::Journal, "") => return self.check_journal(reply, position),
            (Call::Misuse(_), _) => {
                let is_refused = reply.to_string().contains("would change the ledger");
                return require(is_refused, "only ledger commands may change it");
            }
            (Call::Balance(it) | Call::BalanceAt(it, _) | Call::Account(it), "NOACCOUNT") => {
                lacked(Call::Open(it))
            }
            (_, "NOLEDGER") => position == 0,
            (Call::Capture(it), "NOHOLD") => lacked(Call::Pay(it)) && !sending.is_repeat,
            (Call::Void(it), "CONFLICT") => self.is_paid(it),
            (Call::Pay(it) | Call::Capture(it) | Call::Void(it), "TOOOLD") => {
                let is_old = |made_ms| now_ms >= made_ms + self.timing.memory_ms;
                let stayed_held = self.is_held(it) && !lacked(Call::Pay(it));
                self.payments[it].made_ms.is_some_and(is_old) && !stayed_held
            }
            (Call::Pay(it) | Call::Capture(it), "" | "REFUSED") | (Call::Void(it), "") => {
                return self.answer_finally(call, it, reply);
            }
            _ => false,
        };
        require(is_right, "the books give no cause for that")
    }

    fn answer_finally(&mut self, call: Call, number: usize, reply: &Reply) -> Result<(), String> {
        let text = Vec::from_iter(reply.to_string().split(' ').take(2)).join(" ");
        let first = self.finals.entry(call).or_insert_with(|| text.clone());
        require(*first == text, &format!("its final reply was {first}"))?;
        let entry = self.entered.get(&call).map(|it| &self.entries[*it][0]);
        match (call, reply.code()) {
            (Call::Void(_), _) => {
                let is_over = !self.is_paid(number) && !self.is_held(number);
                require(is_over && text == "OK", "its money is paid or held")
            }
            (_, "") => require(entry == Some(&text), "the journal lacks that entry for it"),
            _ => {
                require(entry.is_none(), "the journal has an entry for it")?;
                require(self.may_refuse(call, number), "nothing stood in its way")
            }
        }
    }

    fn may_refuse(&self, call: Call, number: usize) -> bool {
        if self.sent.contains(&Call::Void(number)) {
            return true;
        }
        if call == Call::Capture(number) {
            let may_expire = self.payments[number].lifetime_ms().is_some();
            return may_expire || !self.has_entry(Call::Pay(number));
        }
        let postings = self.postings(call);
        let fails = |sums: &Sums| postings.iter().try_fold(*sums, |sums, it| it.after(sums));
        let since = |position: &usize| self.sums[*position..].iter().any(|it| fails(it).is_none());
        self.tried.get(&call).is_some_and(since)
    }

    /// The clocks are true. No later entry may change the answer.
    fn check_past(&mut self, account: usize, ms: i64, reply: &Reply) -> Result<(), String> {
        self.told_until_ms[account] = self.told_until_ms[account].max(ms);
        let position = self.entries.partition_point(|it| time_of(it) <= ms);
        let balance = amount(self.sums[position][account].unwrap_or_default().0);
        require(reply.to_string() == balance, &format!("it was {balance}"))
    }

    fn check_journal(&self, reply: &Reply, position: usize) -> Result<(), String> {
        let Reply::Array(found) = reply else {
            return Err("that is no journal".to_owned());
        };
        let is_whole = (position..=self.entries.len()).contains(&found.len());
        require(is_whole, &format!("the log has {position} entries"))?;
        found.iter().zip(&self.entries).try_for_each(|(found, it)| {
            let logged = format!("[{} [{}]]", it[0], it[1..].join(" "));
            let is_same = found.to_string() == logged;
            require(is_same, &format!("the log has {logged}"))
        })
    }

    fn is_held(&self, number: usize) -> bool {
        let entered = [Call::Pay, Call::Capture, Call::Void].map(|it| self.has_entry(it(number)));
        self.payments[number].hold.is_some() && entered == [true, false, false]
    }

    fn is_paid(&self, number: usize) -> bool {
        self.has_entry(match self.payments[number].hold {
            Some(_) => Call::Capture(number),
            None => Call::Pay(number),
        })
    }

    /// Whether a client was told that this id never moves money.
    fn is_declined(&self, number: usize) -> bool {
        let calls = [Call::Pay, Call::Capture, Call::Void].into_iter();
        let mut replies = calls.filter_map(|it| self.finals.get(&it(number)));
        replies.any(|it| it == "OK" || it.starts_with("REFUSED"))
    }
}

impl Posting {
    /// `None` if an account is missing, the assets differ, or the payer's overdraft is exceeded.
    fn after(&self, mut sums: Sums) -> Option<Sums> {
        let Self(Leg { from, to, .. }, moved, held) = *self;
        sums[to].as_mut()?.0 += moved;
        let payer = sums[from].as_mut()?;
        *payer = (payer.0 - moved, payer.1 + held);
        let (_, asset, overdraft) = ACCOUNTS[from];
        let is_covered = overdraft.is_none_or(|it| payer.0 - payer.1 >= -it);
        (is_covered && asset == ACCOUNTS[to].1).then_some(sums)
    }

    /// What its entry must say, given the sums after it.
    fn fields(&self, sums: &Sums) -> Vec<(&'static str, String)> {
        let Self(Leg { from, to, .. }, moved, held) = *self;
        let [payer, payee] = [from, to].map(|it| sums[it].unwrap_or_default());
        let cents = if moved == 0 { held.abs() } else { moved };
        let mut fields = vec![
            ("from", ACCOUNTS[from].0.to_owned()),
            ("to", ACCOUNTS[to].0.to_owned()),
            ("amount", amount(cents)),
        ];
        if moved != 0 {
            fields.push(("from-balance", amount(payer.0)));
            fields.push(("to-balance", amount(payee.0)));
        }
        fields.extend((held != 0).then(|| ("held", amount(payer.1))));
        fields
    }
}

/// Whether the reply of BALANCE or ACCOUNT shows one of these balances, with its held sum.
fn shows_one_of(reply: &Reply, mut sums: impl Iterator<Item = (i64, i64)>) -> bool {
    let has = |name, cents| reply.field(name).map(Reply::to_string) == Some(amount(cents));
    sums.any(|(balance, held)| match reply {
        Reply::Array(_) => {
            has("balance", balance) && has("held", held) && has("available", balance - held)
        }
        _ => reply.to_string() == amount(balance),
    })
}

/// When an entry was written, if the clocks are true.
fn time_of(entry: &[String]) -> i64 {
    let ms = entry[0].split('-').next().and_then(|it| it.parse().ok());
    ms.expect("an entry begins with its id")
}

fn field<'e>(entry: &'e [String], name: &str) -> Option<&'e str> {
    let mut pairs = entry[1..].as_chunks().0.iter();
    pairs.find_map(|[it, value]| (it == name).then_some(value.as_str()))
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}

#[cfg(test)]
mod tests;
