//! Judges routes and seals: their own calls, and the payments that they must stop. Only a seal is final, so each sending
//! of the others may make an entry.

use std::collections::{BTreeMap, BTreeSet};

use super::super::calls::{ACCOUNTS, Basis, Call, Leg};
use super::super::controls::{Control, Day, ROUTES, TELLER};
use super::{Books, Sending, field, require};
use crate::clients::Reply;

/// The routes and seals after some entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Controls {
    /// Whether each has FORCE. `None` before the first.
    routes: Option<BTreeMap<usize, bool>>,
    /// The position of each seal's entry.
    seals: BTreeMap<Day, usize>,
}

impl Controls {
    /// Whether the teller may move money this way.
    fn permit(&self, [from, to]: [&str; 2], is_forced: bool) -> bool {
        let fits = |pattern: &str, name: &str| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        let covers = |(&route, &has_force): (&usize, &bool)| {
            let [user, payers, payees] = ROUTES[route];
            fits(user, TELLER)
                && fits(payers, from)
                && fits(payees, to)
                && (has_force || !is_forced)
        };
        self.routes
            .as_ref()
            .map_or(!is_forced, |it| it.iter().any(covers))
    }

    /// The position of the first seal that covers a day.
    fn seal_of(&self, day: Day) -> Option<usize> {
        self.seals.range(day..).next().map(|it| *it.1)
    }

    fn force_of(&self, route: usize) -> Option<bool> {
        self.routes.as_ref()?.get(&route).copied()
    }

    /// As LEDGER.ROUTES shows them.
    fn shown(&self) -> BTreeSet<String> {
        let show = |(&route, &has_force): (&usize, &bool)| {
            let ([user, from, to], force) = (ROUTES[route], u8::from(has_force));
            format!("[user {user} from {from} to {to} force {force}]")
        };
        self.routes.iter().flatten().map(show).collect()
    }
}

impl Books {
    /// The controls after an entry of any kind.
    pub(super) fn controls_after(&mut self, entry: &[String]) -> Result<Controls, String> {
        let mut controls = self.controls[self.entries.len()].clone();
        let Some(control) = control_of(entry) else {
            return check_payment(&controls, entry).map(|()| controls);
        };
        let is_change = match control {
            Control::Allow(route, has_force) => {
                controls
                    .routes
                    .get_or_insert_default()
                    .insert(route, has_force)
                    != Some(has_force)
            }
            Control::Revoke(route) => controls
                .routes
                .as_mut()
                .is_some_and(|it| it.remove(&route).is_some()),
            Control::Seal(day) => {
                controls.seal_of(day).is_none()
                    && controls.seals.insert(day, self.entries.len()).is_none()
            }
        };
        require(is_change, "changes nothing")?;
        self.count_entry(Call::Control(control)).map(|()| controls)
    }

    /// Whether the call of a control may get this reply, in some state since its sending.
    pub(super) fn may_answer_control(
        &self,
        control: Control,
        reply: &Reply,
        position: usize,
    ) -> bool {
        let states = &self.controls[position..];
        let had = |route, force| states.iter().any(|it| it.force_of(route) == force);
        match (control, reply) {
            (Control::Allow(route, has_force), Reply::Status(_)) => had(route, Some(has_force)),
            (Control::Revoke(route), Reply::Number(0)) => had(route, None),
            (Control::Revoke(_), Reply::Number(1)) => self.entries[position..]
                .iter()
                .any(|it| control_of(it) == Some(control)),
            (Control::Seal(day), _) => {
                let first = self.controls[self.entries.len()].seal_of(day);
                first.is_some_and(|it| self.entries[it][0] == reply.to_string())
            }
            _ => false,
        }
    }

    pub(super) fn check_routes(&self, reply: &Reply, position: usize) -> Result<(), String> {
        let Reply::Array(routes) = reply else {
            return Err("that is no list".to_owned());
        };
        let found = BTreeSet::from_iter(routes.iter().map(Reply::to_string));
        let mut states = self.controls[position..].iter();
        require(
            states.any(|it| it.shown() == found),
            "the ledger had other routes",
        )
    }

    /// Whether a call without a recorded answer may get `NOPERM` or `SEALED`.
    pub(super) fn may_stop(&self, sending: Sending, code: &str) -> bool {
        let (call, states) = (sending.call, &self.controls[sending.position..]);
        let Some(payment) = call.payment().map(|it| &self.payments[it]) else {
            return false;
        };
        let is_pay = matches!(call, Call::Pay(_));
        let is_reversal = is_pay && matches!(payment.basis, Some(Basis::Reverse(..)));
        let lacks_route = |&Leg { from, to, .. }: &Leg| {
            let names = if is_reversal { [to, from] } else { [from, to] }.map(|it| ACCOUNTS[it].0);
            states
                .iter()
                .any(|it| !it.permit(names, is_pay && payment.is_forced))
        };
        let is_sealed = |day| states.iter().any(|it| it.seal_of(day).is_some());
        let has_cause = match code {
            "NOPERM" => sending.is_by_teller && payment.legs.iter().any(lacks_route),
            _ => payment.date_of(call).is_some_and(is_sealed),
        };
        has_cause && !sending.is_repeat && self.lacked(call, sending)
    }
}

pub(super) fn control_of(entry: &[String]) -> Option<Control> {
    let names = ["grantee", "from", "to"].map(|name| field(entry, name));
    Control::all().find(|&control| match (field(entry, "kind"), control) {
        (Some("allow"), Control::Allow(route, has_force)) => {
            names == ROUTES[route].map(Some) && has_force == (field(entry, "force") == Some("yes"))
        }
        (Some("revoke"), Control::Revoke(route)) => names == ROUTES[route].map(Some),
        (Some("seal"), Control::Seal(day)) => field(entry, "date") == Some(&day.to_string()),
        _ => false,
    })
}

fn check_payment(controls: &Controls, entry: &[String]) -> Result<(), String> {
    let sealed = controls.seals.keys().next_back().map(Day::to_string);
    let is_open = field(entry, "date").is_none_or(|day| Some(day) > sealed.as_deref());
    require(is_open, "has a date that is sealed")?;
    let is_forced = field(entry, "forced").is_some();
    let suffixes = (1..).map(|leg| {
        if leg == 1 {
            String::new()
        } else {
            format!(".{leg}")
        }
    });
    let mut legs = suffixes.map_while(|it| {
        Some([
            field(entry, &format!("from{it}"))?,
            field(entry, &format!("to{it}"))?,
        ])
    });
    let is_permitted =
        field(entry, "user") != Some(TELLER) || legs.all(|it| controls.permit(it, is_forced));
    require(is_permitted, "has a leg without a route")
}
