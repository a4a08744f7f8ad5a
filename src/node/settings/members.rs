//! Compares this node's options with those of the other members, which name theirs in the answers
//! to probes. Clients are limited to the databases that every member has.

use std::collections::BTreeSet;

use holdfast_config::options::{self, Scope};
use holdfast_wal::mutants::{Mutant, has};

use crate::node::access::users::loan;
use crate::node::cluster::description::MemberOptions;
use crate::node::core::Core;

impl MemberOptions {
    /// What this node says.
    pub(crate) fn own(core: &Core) -> Self {
        let values = values(core).map(|(name, value)| (name.to_owned(), value));
        // Until a difference is logged, it may only mean that this node is catching up.
        let is_lasting = |name: &&&str| core.settings.reported.contains(name);
        let differing = super::replicated_differing(core).iter().filter(is_lasting);
        Self {
            values: values.collect(),
            lent_password: loan::announced(core),
            databases_count: Some(core.group.keyspace().databases_count()),
            differing: differing.map(|name| (*name).to_owned()).collect(),
        }
    }

    /// The options that must agree, and for which it has another value than this node.
    pub(super) fn disagreements(&self, core: &Core) -> impl Iterator<Item = &'static str> {
        let differs =
            |(name, own): (&'static str, String)| (*self.values.get(name)? != own).then_some(name);
        values(core).filter_map(differs)
    }
}

fn values(core: &Core) -> impl Iterator<Item = (&'static str, String)> {
    options::of_scope(Scope::MustAgree)
        .map(|(index, option)| (option.name, core.config.settings.at(index).string()))
        .chain(super::password::compared_value(core))
}

/// The options that are not the same on all members. One that is down counts with its last answer,
/// except for the replicated options, which it may get from the log before it serves again.
pub(crate) fn differences(core: &Core) -> Vec<&'static str> {
    let probes = &core.cluster.probes;
    let mut names = BTreeSet::from_iter(super::replicated_differing(core).iter().copied());
    for (id, member) in probes.options() {
        names.extend(member.disagreements(core));
        if !probes.has_failed(id) {
            let known = |name: &String| Some(options::find(name.as_bytes())?.1.name);
            names.extend(member.differing.iter().filter_map(known));
        }
    }
    names.into_iter().collect()
}

/// Closes the databases that another member lacks, on followers too, so that all nodes answer alike.
/// Called after probes, and after entries have been applied, whose keys may open a database again.
pub(crate) fn limit_databases(core: &mut Core) {
    // A request keeps its databases to its end.
    if core.execution.scripts().is_busy() {
        return;
    }
    let members = core.cluster.probes.options();
    let mut fewest_count = members.filter_map(|(_, it)| it.databases_count).min();
    if has(Mutant::MemberLacksDatabase) {
        fewest_count = None;
    }
    core.group.keyspace_mut().limit_databases(fewest_count);
}
