//! The oracle of the ledger workload. It shares no code with the engine.
//!
//! It keeps its own books from the journal's entries as they commit. Each entry must be what a call gives that was not rolled back,
//! and each reply must agree with the books when it arrives. Every posting stays within one asset, so the balances that
//! the books accept add up to 0.

mod controls;
mod postings;
mod reads;
mod sendings;
mod states;
mod terms;

use std::collections::{BTreeMap, BTreeSet};

use super::calls::{ACCOUNTS, Basis, Call, Leg, List, MISUSES, Payment, spellings_of_reference};
use crate::clients::Reply;
use controls::Controls;
use postings::{Account, Funds, Posting, Sums};
pub(super) use sendings::Sending;
use states::Fields;

/// What the plan says about time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// No younger id may be forgotten.
    pub(super) memory_ms: u64,
    /// Whether no clock steps or drifts, so that the ids of entries can be compared with deadlines.
    pub(super) has_true_clocks: bool,
}

#[derive(Debug)]
pub(super) struct Books {
    pub(super) payments: Vec<Payment>,
    /// The id and the fields of each entry.
    entries: Vec<Vec<String>>,
    /// Before the first entry, and after each.
    sums: Vec<Sums>,
    /// The open holds, likewise.
    holds: Vec<BTreeSet<usize>>,
    /// The routes and seals, likewise.
    controls: Vec<Controls>,
    /// The position at which each call was first sent. Even a rollback may have recorded its refusal.
    tried: BTreeMap<Call, usize>,
    /// How often each was sent in a way that may take effect, and was not rolled back.
    sent: BTreeMap<Call, usize>,
    /// How often each may have been refused because of calls that were rolled back.
    doubts: BTreeMap<Call, usize>,
    /// How many entries each call without an id has made.
    settings_counts: BTreeMap<Call, usize>,
    /// Each cursor that a page has given, and how many items are older than that page.
    pub(super) cursors: Vec<(String, usize)>,
    /// The latest moment for which each account's balance has been told.
    told_until_ms: [i64; ACCOUNTS.len()],
    /// The position of each call's entry. That of an expiry counts as VOID's.
    entered: BTreeMap<Call, usize>,
    /// The final replies: an entry's id, OK, or REFUSED and its reason.
    finals: BTreeMap<Call, String>,
    /// The ids that were told `TOOOLD`.
    too_old: BTreeSet<usize>,
    /// The cents that each hold with an entry has left for a capture.
    rests: BTreeMap<usize, i64>,
    /// The legs of each id that has paid, with the cents that have not gone back.
    reversible: BTreeMap<usize, Vec<Leg>>,
    /// The same with the cents that they have paid.
    paid: BTreeMap<usize, Vec<Leg>>,
    /// The position of each id's latest entry. That of a parcel counts for its hold too.
    latest: BTreeMap<usize, usize>,
    /// What LEDGER.GET shows of each id after the entry at a position, oldest first.
    states: BTreeMap<usize, Vec<(usize, Fields)>>,
    pub(super) timing: Timing,
    pub(super) may_have_volumes: bool,
}

impl Books {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            payments: Vec::new(),
            entries: Vec::new(),
            sums: vec![Sums::default()],
            tried: BTreeMap::new(),
            holds: vec![BTreeSet::new()],
            controls: vec![Controls::default()],
            sent: BTreeMap::new(),
            doubts: BTreeMap::new(),
            settings_counts: BTreeMap::new(),
            cursors: Vec::new(),
            told_until_ms: [0; _],
            entered: BTreeMap::new(),
            finals: BTreeMap::new(),
            too_old: BTreeSet::new(),
            rests: BTreeMap::new(),
            reversible: BTreeMap::new(),
            paid: BTreeMap::new(),
            latest: BTreeMap::new(),
            states: BTreeMap::new(),
            timing,
            may_have_volumes: false,
        }
    }

    /// Begins again with the journal of a new database. It may have any call that was sent, and owes no reply.
    pub(super) fn forget_replies(&mut self) {
        let old = std::mem::replace(self, Self::new(self.timing));
        self.payments = old.payments;
        self.tried = old.tried.into_keys().map(|it| (it, 0)).collect();
        (self.sent, self.doubts) = (old.sent, old.doubts);
        self.may_have_volumes = old.may_have_volumes;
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

    /// Each with the cents that it has left.
    pub(super) fn open_holds(&self) -> Vec<(usize, i64)> {
        let open = self.holds[self.entries.len()].iter();
        open.map(|it| (*it, self.rests[it])).collect()
    }

    /// Judges the committed entries that it has not seen yet.
    pub(super) fn follow(&mut self, journal: &[Vec<String>]) -> Result<(), String> {
        while let Some(entry) = journal.get(self.entries.len()) {
            let call = self.call_of(entry);
            let sums = match field(entry, "kind") {
                Some("set") => self.after_setting(entry),
                _ if controls::control_of(entry).is_some() => Ok(self.sums[self.entries.len()]),
                _ => self.enter(call, entry),
            };
            let after = sums.and_then(|sums| Ok((sums, self.controls_after(entry)?)));
            let (sums, controls) =
                after.map_err(|what| format!("an entry {what}; it is {}", entry.join(" ")))?;
            self.sums.push(sums);
            self.controls.push(controls);
            self.holds.push(
                self.rests
                    .keys()
                    .copied()
                    .filter(|it| self.is_held(*it))
                    .collect(),
            );
            self.entries.push(entry.clone());
            call.into_iter().for_each(|it| self.note_states(it));
        }
        Ok(())
    }

    /// Returns the accounts after it.
    fn enter(&mut self, call: Option<Call>, entry: &[String]) -> Result<Sums, String> {
        let call =
            call.ok_or("is of no call that was sent, or only of ones that were rolled back")?;
        require(!self.has_entry(call), "repeats an earlier one")?;
        if let Call::Pay(number) | Call::Capture(number) = call {
            require(!self.is_declined(number), "follows REFUSED or VOID's OK")?;
        }
        if let Some(number) = call.payment().filter(|_| field(entry, "memo").is_some()) {
            check_notes(&self.payments[number], call, entry)?;
        }
        if let Some(number) = self.hold_of(call) {
            require(self.is_held(number), "needs a hold that is not open")?;
            self.check_deadline(number, entry)?;
            let is_void = field(entry, "kind") == Some("void");
            require(
                !is_void || !self.is_paid(number),
                "voids a hold that has paid",
            )?;
        }
        let mut sums = self.sums[self.entries.len()];
        if let Call::Open(account) = call {
            sums[account] = Some(Account {
                overdraft: ACCOUNTS[account].2,
                ..Account::default()
            });
        }
        let postings = self.postings(call).ok_or("pays more than is left")?;
        let all_sums = postings::run(&postings, sums, self.funds_of(call));
        let all_sums = all_sums.ok_or("has a leg that must be refused")?;
        for ((place, &posting), after) in (1..).zip(&postings).zip(all_sums) {
            sums = after;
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
        self.note_rests(call, &postings);
        self.entered.insert(call, self.entries.len());
        Ok(sums)
    }

    fn call_of(&self, entry: &[String]) -> Option<Call> {
        let has = |name, value: &str| field(entry, name) == Some(value);
        let is_named = |it: &Payment| it.spellings.iter().any(|id| has("id", id));
        let payment = || self.payments.iter().rposition(is_named);
        let call = match field(entry, "kind")? {
            "open" => Call::Open(ACCOUNTS.iter().position(|it| has("account", it.0))?),
            "transfer" | "hold" => Call::Pay(payment()?),
            "capture" | "release" => Call::Capture(payment()?),
            "void" => Call::Void(payment()?),
            "expire" => {
                let expiring = payment().filter(|it| self.payments[*it].lifetime_ms().is_some());
                return expiring.map(Call::Void);
            }
            _ => return None,
        };
        self.is_permitted(call).then_some(call)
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
            Some("capture" | "transfer") => {
                require(at_ms <= deadline_ms, "follows its hold's deadline")
            }
            _ => Ok(()),
        }
    }

    /// The hold that must be open for a call.
    fn hold_of(&self, call: Call) -> Option<usize> {
        match call {
            Call::Capture(number) | Call::Void(number) => Some(number),
            Call::Pay(number) if let Some(Basis::Against(hold)) = self.payments[number].basis => {
                Some(hold)
            }
            _ => None,
        }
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
            (_, "") if call.only_reads() => return self.check_read(sending, reply),
            // It removes nothing from a journal with volumes.
            (Call::Misuse(it), "") if self.may_have_volumes && MISUSES[it].starts_with("XTRIM") => {
                *reply == Reply::Number(0)
            }
            // The ledger may not exist yet.
            (Call::Misuse(_), "") if position == 0 && *reply == Reply::Number(0) => true,
            (Call::Misuse(_), _) => {
                let is_refused = reply.to_string().contains("would change the ledger");
                return require(is_refused, "only ledger commands may change it");
            }
            (
                Call::Balance(it)
                | Call::BalanceAt(it, _)
                | Call::Account(it)
                | Call::Holds(it)
                | Call::Statement(it)
                | Call::Period(it, ..)
                | Call::Page(List::Statement(it), _),
                "NOACCOUNT",
            ) => lacked(Call::Open(it)),
            (_, "ERR") if reply.to_string().contains("format level 10") => !sending.is_current,
            (_, "NOLEDGER") => position == 0,
            (Call::Control(it), _) => self.may_answer_control(it, reply, position),
            (_, code @ ("NOPERM" | "SEALED")) => self.may_stop(sending, code),
            (Call::Set(it, setting), code) => self.may_answer_setting(it, setting, code, position),
            (Call::Capture(it), "NOHOLD") => lacked(Call::Pay(it)) && !sending.is_repeat,
            (Call::Pay(it), "NOHOLD" | "NOPAYMENT") => {
                match (self.payments[it].basis, reply.code()) {
                    (Some(Basis::Against(hold)), "NOHOLD") => lacked(Call::Pay(hold)),
                    (Some(Basis::Reverse(original, _)), "NOPAYMENT") => {
                        lacked(self.paying_call(original))
                            || !self.reversible.contains_key(&original)
                    }
                    _ => false,
                }
            }
            (Call::Pay(it) | Call::Capture(it) | Call::Void(it) | Call::Get(it), "ERR")
                if self.payments[it].is_hashed && reply.to_string().contains("hash") =>
            {
                !sending.is_current
            }
            (Call::Capture(it), "ERR") => {
                self.rests.contains_key(&it) && self.postings(call).is_none()
            }
            (Call::Void(it), "CONFLICT") => self.is_paid(it),
            (Call::Pay(it) | Call::Capture(it) | Call::Void(it) | Call::Get(it), "TOOOLD") => {
                let is_old = |made_ms| now_ms >= made_ms + self.timing.memory_ms;
                let stayed_held = self.is_held(it) && !lacked(Call::Pay(it));
                let is_hidden = self.has_entry(Call::Pay(it));
                self.too_old
                    .extend(self.timing.has_true_clocks.then_some(it));
                self.payments[it].made_ms.is_some_and(is_old) && !stayed_held && !is_hidden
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
        // A capture of 0 has the entry that has ended its hold, whichever that is.
        let ending = self.latest.get(&number);
        let ending = ending.filter(|_| self.only_releases(call) && !self.is_held(number));
        let entry = self.entered.get(&call).or(ending);
        let entry = entry.map(|it| &self.entries[*it][0]);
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
        let is_voided = self.is_permitted(Call::Void(number));
        if call == Call::Capture(number) {
            let may_be_used = is_voided || self.tried.contains_key(&Call::Pay(number));
            return may_be_used && !self.is_held(number);
        }
        // A rollback may have taken back the entry of an expiry, but not the refusal that followed it.
        let may_expire = |it: usize| self.payments[it].lifetime_ms().is_some();
        if is_voided || self.is_doubted(call) || self.hold_of(call).is_some_and(may_expire) {
            return true;
        }
        // What is left of a hold or of an original only shrinks.
        let postings = self
            .postings(call)
            .filter(|_| self.hold_of(call).is_none_or(|it| self.is_held(it)));
        let Some(postings) = postings.filter(|_| !self.may_have_had_other_legs(number)) else {
            return true;
        };
        let fails =
            |at: usize| postings::run(&postings, self.sums[at], self.funds_of(call)).is_none();
        self.tried
            .get(&call)
            .is_some_and(|&position| (position..self.sums.len()).any(fails))
    }

    /// Whether it reverses all that is left, and some has gone back.
    fn may_have_had_other_legs(&self, number: usize) -> bool {
        let Some(Basis::Reverse(original, None)) = self.payments[number].basis else {
            return false;
        };
        let mut all = self.payments.iter().enumerate();
        all.any(|(other, it)| {
            matches!(it.basis, Some(Basis::Reverse(it, _)) if it == original)
                && self.has_entry(Call::Pay(other))
        })
    }

    fn funds_of(&self, call: Call) -> Funds {
        match call {
            Call::Pay(number) if !self.payments[number].is_forced => Funds::Checked,
            _ => Funds::Unchecked,
        }
    }

    /// Whether it is a capture of 0.
    fn only_releases(&self, call: Call) -> bool {
        let is_zero = |number: usize| self.payments[number].hold.and_then(|it| it.part) == Some(0);
        matches!(call, Call::Capture(it) if is_zero(it))
    }

    fn is_held(&self, number: usize) -> bool {
        let entered = [Call::Pay, Call::Capture, Call::Void].map(|it| self.has_entry(it(number)));
        self.payments[number].hold.is_some()
            && entered == [true, false, false]
            && self.rests[&number] > 0
    }

    fn paying_call(&self, number: usize) -> Call {
        self.payments[number]
            .hold
            .map_or(Call::Pay(number), |_| Call::Capture(number))
    }

    /// Whether it has moved money, itself or through a parcel.
    fn is_paid(&self, number: usize) -> bool {
        let whole = self.payments[number].legs[0].cents;
        self.reversible.contains_key(&number)
            || self.rests.get(&number).is_some_and(|it| *it < whole)
    }

    /// Whether a client was told that this id never moves money.
    fn is_declined(&self, number: usize) -> bool {
        self.too_old.contains(&number) || self.has_final_no(number)
    }

    fn has_final_no(&self, number: usize) -> bool {
        let calls = [Call::Pay, Call::Capture, Call::Void].into_iter();
        let mut replies = calls.filter_map(|it| self.finals.get(&it(number)));
        replies.any(|it| it == "OK" || it.starts_with("REFUSED"))
    }
}

/// Checks the fields of an entry that only record what calls have said.
fn check_notes(payment: &Payment, call: Call, entry: &[String]) -> Result<(), String> {
    for (name, wanted) in payment.notes(call) {
        let is_right = field(entry, name).unwrap_or_default() == wanted;
        require(is_right, &format!("should have {name} {wanted:?}"))?;
    }
    let is_right = match (payment.reference, field(entry, "ref")) {
        (Some(it), Some(text)) => spellings_of_reference(it).iter().any(|it| it == text),
        (number, text) => number.is_none() && text.is_none(),
    };
    require(is_right, "has another reference")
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
    holds.ok_or_else(|| otherwise.to_owned())
}

#[cfg(test)]
mod tests;
