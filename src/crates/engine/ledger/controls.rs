//! What a restore does with a ledger's routes and seals: the present routes stay, and the later seals go.

use holdfast_ledger::rules::{controls, restoring};
use holdfast_ledger::{Date, LedgerError, Part, Routes, seals_in};

use super::keys::Name;
use super::store;
use crate::context::{ReadContext, WriteContext};

/// How the present ledger differs from the staged one. It may be broken.
pub(super) struct Controls {
    restored: Routes,
    /// `None` if it has never had a route.
    present: Option<Routes>,
    later_seals: Vec<Date>,
}

impl Controls {
    pub(super) fn compare(
        context: &ReadContext<'_>,
        live: Name<'_>,
        staged: Name<'_>,
    ) -> Result<Self, LedgerError> {
        let keyspace = context.keyspace;
        let table =
            |name: Name<'_>, part| keyspace.stored(context.database, keyspace.key(&name.key(part)));
        let routes = |name| table(name, Part::Routes).map(|it| Routes::of(it));
        let seals =
            |name| table(name, Part::Seals).map_or_default(|it| Vec::from_iter(seals_in(it)));
        let (kept, mut later) = (seals(staged), seals(live));
        later.retain(|it| kept.binary_search(it).is_err());
        Ok(Self {
            restored: routes(staged).transpose()?.unwrap_or_default(),
            present: routes(live).transpose()?,
            later_seals: later.into_iter().map(|it| it.0).collect(),
        })
    }

    /// Gives the restored ledger the present routes. Returns the days of the seals that it lacks.
    pub(super) fn keep_routes(
        self,
        context: &mut WriteContext<'_>,
        name: &[u8],
    ) -> Result<Vec<Date>, LedgerError> {
        if let Some(present) = &self.present {
            let [revoked, allowed] = restoring::route_changes(&self.restored, present);
            for route in revoked {
                store::run(context, name, |books, update| {
                    controls::revoke(books, update, route)
                })?;
            }
            for route in allowed {
                store::run(context, name, |books, update| {
                    restoring::allow(books, update, route)
                })?;
            }
            store::run(context, name, restoring::require_routes)?;
        }
        Ok(self.later_seals)
    }
}
