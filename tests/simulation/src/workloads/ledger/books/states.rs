//! What LEDGER.GET must show of each id.

use super::super::calls::{ACCOUNTS, Basis, Call, Leg, amount};
use super::{Books, Sending, field, require, time_of};
use crate::clients::Reply;

/// The names and values of a reply.
pub(super) type Fields = Vec<(String, String)>;

/// The server shows a deadline by its present clock, so only its presence is compared.
const SOME_DEADLINE: &str = "set";

impl Books {
    /// Notes the states that the last entry, which is of this call, has changed.
    pub(super) fn note_states(&mut self, call: Call) {
        let Some(number) = call.payment() else {
            return;
        };
        let position = self.entries.len() - 1;
        let basis = match (call, self.payments[number].basis) {
            (Call::Pay(_), Some(Basis::Against(it) | Basis::Reverse(it, _))) => Some(it),
            _ => None,
        };
        for changed in [Some(number), self.hold_of(call)].into_iter().flatten() {
            self.latest.insert(changed, position);
        }
        for changed in [Some(number), basis].into_iter().flatten() {
            let state = self.state_of(changed);
            self.states
                .entry(changed)
                .or_default()
                .push((position, state));
        }
    }

    /// The id has an entry.
    fn state_of(&self, number: usize) -> Fields {
        let (payment, last) = (&self.payments[number], &self.entries[self.latest[&number]]);
        let text_in = |entry: &[String], name| field(entry, name).unwrap_or_default().to_owned();
        let first_of = |it| &self.entries[self.entered[&Call::Pay(it)]][..];
        let state = match (payment.hold, field(last, "kind")) {
            (None, _) => "booked",
            _ if self.is_held(number) => "held",
            (_, Some("capture")) => "captured",
            (_, Some("void")) => "voided",
            (_, Some("expire")) => "expired",
            _ => "spent",
        };
        let mut fields = vec![
            ("state", state.to_owned()),
            ("entry", last[0].clone()),
            ("time", shown_time_of(last).to_string()),
            ("user", text_in(last, "user")),
            ("ref", text_in(first_of(number), "ref")),
        ];
        fields.extend(payment.notes(if state == "captured" {
            Call::Capture(number)
        } else {
            Call::Pay(number)
        }));
        fields.extend(payment.is_forced.then(|| ("forced", "1".to_owned())));
        fields.extend(payment.basis.map(|basis| match basis {
            Basis::Against(it) => ("against", text_in(first_of(it), "id")),
            Basis::Reverse(it, _) => ("original", text_in(first_of(it), "id")),
        }));
        match state {
            "booked" | "captured" => fields.push(("legs", self.legs_of(number))),
            "held" => {
                let (cents, deadline) = (self.rests[&number], payment.lifetime_ms());
                fields.extend(fields_of(Leg {
                    cents,
                    ..payment.legs[0]
                }));
                fields.push((
                    "deadline",
                    deadline.map_or("nil", |_| SOME_DEADLINE).to_owned(),
                ));
            }
            _ => fields.extend(fields_of(payment.legs[0])),
        }
        fields.sort();
        Vec::from_iter(fields.into_iter().map(|it| (it.0.to_owned(), it.1)))
    }

    fn legs_of(&self, number: usize) -> String {
        let leg = |(paid, left): (&Leg, &Leg)| {
            let fields = fields_of(*paid).map(|(name, value)| format!("{name} {value}"));
            let reversed = amount(paid.cents - left.cents);
            format!("[{} reversed {reversed}]", fields.join(" "))
        };
        let legs = self.paid[&number].iter().zip(&self.reversible[&number]);
        format!("[{}]", Vec::from_iter(legs.map(leg)).join(" "))
    }

    /// The reply must be right for some moment between its sending and now.
    pub(super) fn check_state(
        &mut self,
        number: usize,
        sending: Sending,
        reply: &Reply,
    ) -> Result<(), String> {
        let (shown, pay) = (shown_in(reply), Call::Pay(number));
        let words = shown.iter().flat_map(|(name, value)| [&**name, &**value]);
        match Vec::from_iter(words)[..] {
            [] if *reply == Reply::Value(None) => require(
                self.lacked(pay, sending) && !sending.was_declined,
                "the id was used",
            ),
            ["entry", "nil", "state", "voided"] => {
                let is_right = self.is_permitted(Call::Void(number)) && !self.has_entry(pay);
                require(is_right, "no VOID has come first")?;
                self.answer_finally(Call::Void(number), number, &Reply::Status("OK".to_owned()))
            }
            ["entry", "nil", "reason", reason, "state", "refused"] => {
                require(self.tried.contains_key(&pay), "its call was never sent")?;
                self.answer_finally(pay, number, &Reply::Error(format!("REFUSED {reason}")))
            }
            _ => {
                let states = self.states.get(&number).map_or(&[][..], Vec::as_slice);
                let earlier_count = states.partition_point(|it| it.0 < sending.position);
                let states = &states[earlier_count.saturating_sub(1)..];
                let is_right = states.iter().any(|it| it.1 == shown);
                require(is_right, &format!("its states were {states:?}"))
            }
        }
    }
}

/// In the order of their names.
fn shown_in(reply: &Reply) -> Fields {
    let Reply::Array(all) = reply else {
        return Vec::new();
    };
    let pair = |[name, value]: &[Reply; 2]| match (name.to_string(), value) {
        (name, Reply::Number(_)) if name == "deadline" => (name, SOME_DEADLINE.to_owned()),
        (name, _) => (name, value.to_string()),
    };
    let mut fields = Vec::from_iter(all.as_chunks().0.iter().map(pair));
    fields.sort();
    fields
}

fn fields_of(Leg { from, to, cents }: Leg) -> [(&'static str, String); 3] {
    [
        ("from", ACCOUNTS[from].0.to_owned()),
        ("to", ACCOUNTS[to].0.to_owned()),
        ("amount", amount(cents)),
    ]
}

/// After a clock was set back, the second part of an entry's id has its time.
fn shown_time_of(entry: &[String]) -> i64 {
    let sequence = entry[0].split('-').nth(1).and_then(|it| it.parse().ok());
    let sequence = sequence.filter(|it: &i64| *it >= 10_i64.pow(15));
    sequence.map_or_else(|| time_of(entry), |it| it / 1_000_000)
}
