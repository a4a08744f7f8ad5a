//! The options that change what a command does. Nodes may differ in them, so a request may run under any of a plan's values.

use holdfast_engine::Keyspace;
use holdfast_engine::options::Compatibility;

use crate::plan::Plan;

type Apply = fn(&mut Keyspace, u32);

/// Each option, its value in a simulated node that is given none, and how the engine takes it.
const OPTIONS: [(&str, u32, Apply); 5] = [
    ("databases", 2, |to, it| to.limit_databases(Some(it))),
    (Compatibility::OPTION, 7, |to, it| {
        to.options.compatibility = match it {
            7 => Compatibility::Seven,
            _ => Compatibility::Eight,
        };
    }),
    ("holdfast-json-depth-max", 127, |to, it| {
        to.options.json.depth_max = it as usize;
    }),
    ("hll-sparse-max-bytes", 3000, |to, it| {
        to.encodings.hll_sparse_max_bytes = it as usize;
    }),
    ("stream-idmp-maxsize", 100, |to, it| {
        to.options.idempotence.ids_max = it.into();
    }),
];

/// A value of each option.
#[derive(Debug)]
pub(super) struct Settings(Vec<u32>);

impl Settings {
    pub(super) fn all_of(plan: &Plan) -> Vec<Self> {
        let mut all = vec![Self(Vec::new())];
        for (name, default, _) in OPTIONS {
            let with = |value| {
                all.iter()
                    .map(move |it| Self([&it.0[..], &[value]].concat()))
            };
            all = values_of(plan, name, default)
                .into_iter()
                .flat_map(with)
                .collect();
        }
        all
    }

    pub(super) fn databases_count(&self) -> u32 {
        self.0[0]
    }

    pub(super) fn apply_to(&self, keyspace: &mut Keyspace) {
        for ((.., apply), value) in OPTIONS.iter().zip(&self.0) {
            apply(keyspace, *value);
        }
    }
}

/// The values that a node of the plan may have.
fn values_of(plan: &Plan, name: &str, default: u32) -> Vec<u32> {
    let has_default = !plan.gives_all(&format!("{name} "));
    let mut values = Vec::from_iter(
        plan.numbers_after(name)
            .chain(has_default.then_some(default)),
    );
    values.sort_unstable();
    values.dedup();
    match (name, &values[..]) {
        // A node adds the databases whose keys it applies.
        ("databases", &[fewest, .., most]) => (fewest..=most).collect(),
        _ => values,
    }
}
