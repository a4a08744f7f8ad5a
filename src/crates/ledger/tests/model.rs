//! The rules of payments, as the manual states them. It shares no code with the ledger, and expires holds at once.

use std::collections::BTreeMap;

use super::OVERDRAFT;
use crate::Reason;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leg {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount: i128,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Terms {
    /// With FORCE or without.
    Transfer(Vec<Leg>, bool),
    Hold(Leg, Option<i64>),
    Against(usize, Leg),
    Reverse(usize, Option<i128>),
}

impl Terms {
    pub(super) const fn basis(&self) -> Option<usize> {
        match *self {
            Self::Against(id, _) | Self::Reverse(id, _) => Some(id),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Call {
    Book(usize, Terms),
    Capture(usize, Option<i128>),
    Void(usize),
    Freeze(usize, bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Done,
    Refused(Reason),
    Conflict,
    /// Any error that records nothing.
    Invalid,
}

#[derive(Clone, Debug)]
enum State {
    /// What may still go back of each leg. A captured hold also has what the capture may repeat.
    Paid(Vec<Leg>, Option<(i128, bool)>),
    Held {
        left: i128,
        deadline_ms: Option<i64>,
    },
    Ended(Reason),
    Refused(Reason),
}

#[derive(Clone, Debug)]
struct Id {
    /// `None` if VOID came first.
    terms: Option<Terms>,
    state: State,
    has_paid_against: bool,
    is_released: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    now_ms: i64,
    balances: [i128; 4],
    frozen: [bool; 4],
    ids: BTreeMap<usize, Id>,
}

impl Model {
    /// An account's balance, and what is held of it.
    pub(super) fn funds(&self, account: usize) -> (i128, i128) {
        let held = self.ids.values().map(|id| match (&id.terms, &id.state) {
            (Some(Terms::Hold(leg, _)), State::Held { left, .. }) if leg.from == account => *left,
            _ => 0,
        });
        (self.balances[account], held.sum())
    }

    pub(super) fn wait(&mut self, ms: i64) {
        self.now_ms += ms;
        for id in self.ids.values_mut() {
            if matches!(id.state, State::Held { deadline_ms: Some(at_ms), .. } if at_ms <= self.now_ms)
            {
                id.state = State::Ended(Reason::Expired);
            }
        }
    }

    pub(super) fn call(&mut self, call: &Call) -> Reply {
        match *call {
            Call::Book(id, ref terms) => self.book(id, terms),
            Call::Capture(id, wanted) => self.capture(id, wanted),
            Call::Void(id) => self.void(id),
            Call::Freeze(account, is_frozen) => {
                self.frozen[account] = is_frozen;
                Reply::Done
            }
        }
    }

    /// Records a refusal if its id is unused.
    pub(super) fn keep_refusal(&mut self, call: &Call, reason: Reason) {
        if let Call::Book(id, terms) = call {
            self.record(*id, Some(terms), State::Refused(reason));
        }
    }

    fn record(&mut self, id: usize, terms: Option<&Terms>, state: State) {
        self.ids.entry(id).or_insert(Id {
            terms: terms.cloned(),
            state,
            has_paid_against: false,
            is_released: false,
        });
    }

    fn book(&mut self, id: usize, terms: &Terms) -> Reply {
        if let Some(known) = self.ids.get(&id) {
            return match (&known.terms, &known.state) {
                (Some(first), _) if first != terms => Reply::Conflict,
                (_, State::Refused(reason)) => Reply::Refused(*reason),
                _ => Reply::Done,
            };
        }
        let mut after = self.clone();
        match after
            .accept(id, terms)
            .and_then(|()| after.check_funds(self, terms))
        {
            Ok(()) => *self = after,
            Err(Reply::Refused(reason)) => self.record(id, Some(terms), State::Refused(reason)),
            Err(reply) => return reply,
        }
        self.book(id, terms)
    }

    fn accept(&mut self, id: usize, terms: &Terms) -> Result<(), Reply> {
        let (legs, passes_frozen) = match *terms {
            Terms::Transfer(ref legs, is_forced) => (legs.clone(), is_forced),
            Terms::Hold(leg, lifetime_ms) => {
                self.admit(leg, false)?;
                let deadline_ms = lifetime_ms.map(|ms| self.now_ms + ms);
                self.record(
                    id,
                    Some(terms),
                    State::Held {
                        left: leg.amount,
                        deadline_ms,
                    },
                );
                return Ok(());
            }
            Terms::Against(hold, leg) => (vec![self.take_from_hold(hold, leg)?], true),
            Terms::Reverse(original, amount) => (self.take_back(original, amount)?, false),
        };
        for &leg in &legs {
            self.admit(leg, passes_frozen)?;
            self.pay(leg);
        }
        self.record(id, Some(terms), State::Paid(legs, None));
        Ok(())
    }

    fn admit(&self, leg: Leg, passes_frozen: bool) -> Result<(), Reply> {
        match (self.frozen.get(leg.from), self.frozen.get(leg.to)) {
            (None, _) | (_, None) => Err(Reply::Refused(Reason::NoAccount)),
            (Some(true), _) | (_, Some(true)) if !passes_frozen => {
                Err(Reply::Refused(Reason::Frozen))
            }
            _ => Ok(()),
        }
    }

    const fn pay(&mut self, leg: Leg) {
        self.balances[leg.from] -= leg.amount;
        self.balances[leg.to] += leg.amount;
    }

    fn check_funds(&self, before: &Self, terms: &Terms) -> Result<(), Reply> {
        let available = |model: &Self, account| model.funds(account).0 - model.funds(account).1;
        let is_short = |(account, overdraft): (usize, i128)| {
            available(self, account) < available(before, account).min(-overdraft)
        };
        let is_paid = matches!(terms, Terms::Transfer(_, true))
            || ![(1, OVERDRAFT), (2, 0), (3, 0)].into_iter().any(is_short);
        is_paid.ok_or(Reply::Refused(Reason::NoFunds))
    }

    fn take_from_hold(&mut self, hold: usize, leg: Leg) -> Result<Leg, Reply> {
        let hold = self.ids.get_mut(&hold).ok_or(Reply::Invalid)?;
        matches!(hold.terms, Some(Terms::Hold(own, _)) if (own.from, own.to) == (leg.from, leg.to))
            .ok_or(Reply::Invalid)?;
        match &mut hold.state {
            State::Refused(_) => return Err(Reply::Invalid),
            State::Paid(..) => return Err(Reply::Refused(Reason::Spent)),
            State::Ended(reason) => return Err(Reply::Refused(*reason)),
            State::Held { left, .. } if *left < leg.amount => {
                return Err(Reply::Refused(Reason::Exceeds));
            }
            State::Held { left, .. } if *left > leg.amount => *left -= leg.amount,
            State::Held { .. } => hold.state = State::Ended(Reason::Spent),
        }
        hold.has_paid_against = true;
        Ok(leg)
    }

    fn take_back(&mut self, original: usize, amount: Option<i128>) -> Result<Vec<Leg>, Reply> {
        let Some(Id {
            state: State::Paid(legs, _),
            terms,
            ..
        }) = self.ids.get_mut(&original)
        else {
            return Err(Reply::Invalid);
        };
        if matches!(terms, Some(Terms::Reverse(..))) || amount.is_some() && legs.len() > 1 {
            return Err(Reply::Invalid);
        }
        let mut back = Vec::new();
        for leg in legs.iter_mut().rev() {
            let amount = amount.unwrap_or(leg.amount);
            leg.amount -= amount;
            back.extend((amount > 0).then_some(Leg {
                from: leg.to,
                to: leg.from,
                amount,
            }));
        }
        let is_within = !back.is_empty() && legs.iter().all(|it| it.amount >= 0);
        is_within
            .then_some(back)
            .ok_or(Reply::Refused(Reason::Exceeds))
    }

    fn capture(&mut self, id: usize, wanted: Option<i128>) -> Reply {
        let Some(hold) = self.ids.get_mut(&id) else {
            return Reply::Invalid;
        };
        match (&hold.terms, &hold.state) {
            (_, &State::Refused(reason)) => Reply::Refused(reason),
            (_, State::Ended(_)) if wanted == Some(0) => Reply::Done,
            (_, State::Ended(_)) if hold.is_released => Reply::Conflict,
            (_, &State::Ended(reason)) => Reply::Refused(reason),
            (_, &State::Paid(_, Some((amount, is_whole)))) => {
                match wanted.map_or(is_whole, |it| it == amount) {
                    true => Reply::Done,
                    false => Reply::Conflict,
                }
            }
            (_, State::Held { .. }) if wanted == Some(0) => {
                (hold.state, hold.is_released) = (State::Ended(Reason::Spent), true);
                Reply::Done
            }
            (&Some(Terms::Hold(leg, _)), &State::Held { left, .. }) if wanted <= Some(left) => {
                let amount = wanted.unwrap_or(left);
                hold.state =
                    State::Paid(vec![Leg { amount, ..leg }], Some((amount, amount == left)));
                self.pay(Leg { amount, ..leg });
                Reply::Done
            }
            _ => Reply::Invalid,
        }
    }

    fn void(&mut self, id: usize) -> Reply {
        self.record(id, None, State::Refused(Reason::Voided));
        let id = self.ids.get_mut(&id).unwrap();
        if id.has_paid_against || matches!(id.state, State::Paid(..)) {
            return Reply::Conflict;
        }
        if let State::Held { .. } = id.state {
            id.state = State::Ended(Reason::Voided);
        }
        Reply::Done
    }
}
