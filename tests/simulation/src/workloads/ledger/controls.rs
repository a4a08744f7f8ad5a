//! The routes and seals of the ledger workload, and the user whom the routes bind.

use std::fmt;

use crate::chance::Chance;

/// That user's name.
pub(super) const TELLER: &str = "teller";
pub(super) const CREATION: &str = "ACL SETUSER teller on nopass ~* &* +@all -ledger.set";
pub(super) const LOGIN: &str = "AUTH teller any";
/// The user, the payers and the payees of each route. A pattern is a name, or a prefix and `*`.
pub(super) const ROUTES: [[&str; 3]; 6] = [
    ["*", "*", "*"],
    [TELLER, "b*", "*"],
    [TELLER, "*", "bank"],
    [TELLER, "ann", "bob"],
    ["*", "eve", "*"],
    ["guest", "*", "*"],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Control {
    /// With the number of a route, and whether it has FORCE.
    Allow(usize, bool),
    Revoke(usize),
    Seal(Day),
}

/// A day of the month before the world begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Day(u64);

impl Control {
    /// Seals move on with time, and leave some days open.
    pub(super) fn draw(now_ms: u64, chance: &mut Chance) -> Self {
        let route = chance.below(ROUTES.len() as u64) as usize;
        match chance.below(10) {
            0..5 => Self::Allow(route, chance.percent(30)),
            5..8 => Self::Revoke(chance.any(&[0, route])),
            _ => Self::Seal(Day(chance.between(10, (11 + now_ms / 1000).min(24)))),
        }
    }

    /// All that may be drawn.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let of_route = |it| {
            [
                Self::Allow(it, false),
                Self::Allow(it, true),
                Self::Revoke(it),
            ]
        };
        let seals = (10..=24).map(Day).map(Self::Seal);
        (0..ROUTES.len()).flat_map(of_route).chain(seals)
    }

    /// Its name and its arguments.
    pub(super) fn command(self) -> (&'static str, String) {
        match self {
            Self::Allow(route, false) => ("ALLOW", ROUTES[route].join(" ")),
            Self::Allow(route, true) => ("ALLOW", ROUTES[route].join(" ") + " FORCE"),
            Self::Revoke(route) => ("REVOKE", ROUTES[route].join(" ")),
            Self::Seal(day) => ("SEAL", day.to_string()),
        }
    }
}

impl Day {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        Self(chance.between(10, 31))
    }
}

impl fmt::Display for Day {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "2023-10-{}", self.0)
    }
}
