//! Reads a ledger's routes. They stay decoded, so that a payment passes over each in a few instructions.

use holdfast_formats::Element;

use crate::books::source::Table;
use crate::books::{Books, EDITED, broken, for_each_in};
use crate::error::LedgerError;
use crate::format::codec::Reader;
use crate::format::part::Part;
use crate::format::route::Route;

/// The user of a route that is for all.
const ANY_USER: &[u8] = b"*";

/// All routes of a ledger, in order.
#[derive(Debug, Default)]
pub struct Routes(Vec<Known>);

#[derive(Debug)]
struct Known {
    /// Those of its payers and of its payees.
    prefixes: [Prefix; 2],
    names: [Box<[u8]>; 3],
    is_forcing: bool,
}

/// Up to 16 bytes with which every match of a pattern begins.
#[derive(Clone, Copy, Debug)]
struct Prefix {
    bits: u128,
    mask: u128,
}

impl Routes {
    /// Those of a stored table.
    pub fn of(table: &dyn Table) -> Result<Self, LedgerError> {
        let mut stored = Vec::new();
        for_each_in(table, &mut |field, value| {
            if field != Element::Text(b"") {
                stored.push([field.to_vec(), value.to_vec()].concat());
            }
        });
        let routes = stored.iter().map(|it| Reader::whole(it, Route::read));
        let routes: Option<Vec<_>> = routes.collect();
        let mut routes = routes.ok_or_else(|| broken(Part::Routes, EDITED))?;
        routes.sort_unstable();
        Ok(Self(routes.into_iter().map(Known::of).collect()))
    }

    /// By user, payer and payee.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Route<'_>> {
        self.0.iter().map(Known::route)
    }

    /// Those of one user that may match a payer and a payee.
    fn candidates(&self, user: &[u8], starts: [u128; 2]) -> impl Iterator<Item = Route<'_>> {
        let rest = &self.0[self.0.partition_point(|it| *it.names[0] < *user)..];
        let own = &rest[..rest.partition_point(|it| *it.names[0] == *user)];
        let fits =
            move |it: &&Known| it.prefixes[0].fits(starts[0]) && it.prefixes[1].fits(starts[1]);
        own.iter().filter(fits).map(Known::route)
    }
}

impl Known {
    fn of(route: Route<'_>) -> Self {
        Self {
            prefixes: [route.from, route.to].map(Prefix::of),
            names: [route.user, route.from, route.to].map(Box::from),
            is_forcing: route.is_forcing,
        }
    }

    fn route(&self) -> Route<'_> {
        let [user, from, to] = &self.names;
        Route {
            user,
            from,
            to,
            is_forcing: self.is_forcing,
        }
    }
}

impl Prefix {
    fn of(pattern: &[u8]) -> Self {
        let literal = pattern.iter().take_while(|it| !b"*?[\\".contains(it));
        let len = literal.count();
        Self {
            bits: start_of(&pattern[..len]),
            mask: start_of(&vec![u8::MAX; len]),
        }
    }

    const fn fits(self, start: u128) -> bool {
        start & self.mask == self.bits
    }
}

/// The first 16 bytes, filled up with zeros.
fn start_of(name: &[u8]) -> u128 {
    let mut bytes = [0; 16];
    let len = name.len().min(bytes.len());
    bytes[..len].copy_from_slice(&name[..len]);
    u128::from_le_bytes(bytes)
}

impl<'a> Books<'a> {
    /// Whether the ledger has ever had a route.
    pub(crate) const fn has_routes(&self) -> bool {
        self.head.len(Part::Routes) > 0
    }

    /// All that it has now.
    pub fn routes(&self) -> Result<&'a Routes, LedgerError> {
        if let Some(known) = self.routes.get() {
            return Ok(known);
        }
        let routes = self.table(Part::Routes)?.map(Routes::of).transpose()?;
        Ok(self.routes.get_or_init(|| routes.unwrap_or_default()))
    }

    /// The stored route with the same user and patterns.
    pub(crate) fn route<'r>(&self, like: Route<'r>) -> Result<Option<Route<'r>>, LedgerError> {
        let is_forcing = self.field(Part::Routes, &like.field(), Reader::flag)?;
        Ok(is_forcing.map(|is_forcing| Route { is_forcing, ..like }))
    }

    /// Whether a route covers a leg, which has names in place of patterns.
    pub(crate) fn has_route_for(&self, leg: Route<'_>) -> Result<bool, LedgerError> {
        let (routes, starts) = (self.routes()?, [leg.from, leg.to].map(start_of));
        let covers = |it: Route<'_>| {
            (it.is_forcing || !leg.is_forcing)
                && self.source.matches(it.from, leg.from)
                && self.source.matches(it.to, leg.to)
        };
        let has_one = |user| routes.candidates(user, starts).any(covers);
        Ok(has_one(leg.user) || has_one(ANY_USER))
    }
}
