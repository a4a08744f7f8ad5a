//! The text rules, one per file. `verify` runs them all.

mod cycles;
mod features;
mod folders;
mod imports;
mod layers;
mod places;
mod references;
mod shape;
mod unsafety;
mod vocabulary;

use crate::finding::Finding;
use crate::tree::Tree;

/// Every finding, in the order of the files.
pub(crate) fn all(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    cycles::check(tree, &mut findings);
    features::check(tree, &mut findings);
    folders::check(tree, &mut findings);
    imports::check(tree, &mut findings);
    layers::check(tree, &mut findings);
    places::check(tree, &mut findings);
    references::check(tree, &mut findings);
    shape::check(tree, &mut findings);
    unsafety::check(tree, &mut findings);
    vocabulary::check(tree, &mut findings);
    findings.sort();
    findings
}
