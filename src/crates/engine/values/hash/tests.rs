//! Compares hashes with a model, in each of their forms and across the changes between them.

use std::collections::BTreeMap;

use holdfast_formats::rdb::{Part, ValueSink};
use proptest::prelude::*;

use super::*;
use crate::keyspace::Entry;
use crate::saved::ValueBuilder;
use crate::value::{Collection, Value};
use crate::values::string::StringValue;

#[test]
fn a_hash_without_field_ttls_has_no_memory_overhead() {
    // A key holds a `Value`, which is as large as its largest type: a hash adds nothing to it.
    assert_eq!(size_of::<Value>(), size_of::<StringValue>());
    let encodings = Encodings::default();
    let (mut hash, mut plain) = (HashValue::new(), PlainHash::new());
    for number in 0..1000_u32 {
        hash.set(number.to_string().as_bytes(), b"value", &encodings);
        plain.set(number.to_string().as_bytes(), b"value", &encodings);
    }
    assert!(!hash.set_deadline(b"none", Some(1), encodings.seed));
    assert!(hash.set_deadline(b"7", None, encodings.seed));
    assert_eq!(
        hash.as_ref().allocated_bytes(),
        plain.view().allocated_bytes()
    );
}

#[test]
fn setting_or_removing_a_field_clears_its_ttl() {
    let encodings = Encodings::default();
    let mut hash = HashValue::new();
    for name in [b"a", b"b", b"c"] {
        hash.set(name, b"1", &encodings);
        assert!(hash.set_deadline(name, Some(50), encodings.seed));
    }
    assert_eq!(hash.as_ref().encoding_name(), "listpackex");
    hash.set_value(b"a", b"2", &encodings);
    assert_eq!(hash.as_ref().deadline(b"a"), Some(50));
    hash.set(b"a", b"3", &encodings);
    assert!(hash.remove(b"b"));
    assert_eq!(
        hash.as_ref().deadlines().collect::<Vec<_>>(),
        [(Element::Text(b"c"), 50)]
    );
    assert!(hash.take_due(49, 9).is_empty());
    assert_eq!(hash.take_due(50, 9), [Box::from(*b"c")]);
    assert_eq!(
        (hash.as_ref().len(), hash.as_ref().ttls().first()),
        (1, None)
    );
}

#[test]
fn a_loaded_hash_pays_for_ttls_only_if_it_has_one() {
    let encodings = Encodings::default();
    for (count, last_ms, encoding) in [
        (100, None, "listpack"),
        (100, Some(9), "listpackex"),
        (200, None, "hashtable"),
        (200, Some(9), "hashtable"),
    ] {
        let mut builder = ValueBuilder::new(&encodings);
        builder.part(Part::HashStart { count_hint: count }).unwrap();
        let mut add = |number: usize, expires_at_ms| {
            builder.part(Part::HashField {
                field: format!("f{number}").as_bytes(),
                value: b"v",
                expires_at_ms,
            })
        };
        (1..count).for_each(|number| add(number, None).unwrap());
        add(count, last_ms).unwrap();
        assert!(add(count - 1, None).is_err());
        let Some(Value::Hash(hash)) = builder.finish() else {
            panic!("no hash of {count}")
        };
        assert_eq!(matches!(hash.0, Inner::Plain(_)), last_ms.is_none());
        let hash = hash.as_ref();
        assert_eq!((hash.len(), hash.encoding_name()), (count, encoding));
        let found_ms = hash.deadline(format!("f{count}").as_bytes());
        assert_eq!(found_ms, last_ms.map(u64::cast_signed));
    }
}

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<i64>)>;

#[derive(Clone, Debug)]
enum Step {
    Set(String),
    SetKeepingTtl(String),
    SetWithTtl(String, i64),
    Remove,
    Deadline(Option<i64>),
    TakeDue(i64, usize),
}

/// Steps with the names of their fields. The hash grows to about a hundred fields.
fn steps() -> impl Strategy<Value = Vec<(String, Step)>> {
    let value = || "[0-9]{1,5}|[a-z]{0,12}";
    let step = prop_oneof![
        6 => value().prop_map(Step::Set),
        6 => value().prop_map(Step::SetKeepingTtl),
        4 => (value(), 0_i64..50).prop_map(|(value, at_ms)| Step::SetWithTtl(value, at_ms)),
        2 => Just(Step::Remove),
        8 => prop::option::weighted(0.9, 0_i64..50).prop_map(Step::Deadline),
        1 => (0_i64..50, 0_usize..4).prop_map(|(now_ms, count)| Step::TakeDue(now_ms, count)),
    ];
    prop::collection::vec(("f?[0-6][0-9]", step), 1..400)
}

fn apply(hash: &mut HashValue, model: &mut Model, name: &[u8], step: &Step, encodings: &Encodings) {
    match step {
        Step::Set(value) => {
            let old = model.insert(name.to_vec(), (value.clone().into_bytes(), None));
            let done = hash.set(name, value.as_bytes(), encodings);
            assert_eq!(done == SetField::Replaced, old.is_some());
        }
        Step::SetKeepingTtl(value) => {
            model.entry(name.to_vec()).or_default().0 = value.clone().into_bytes();
            hash.set_value(name, value.as_bytes(), encodings);
        }
        &Step::SetWithTtl(ref value, at_ms) => {
            model.insert(name.to_vec(), (value.clone().into_bytes(), Some(at_ms)));
            hash.set_with(name, value.as_bytes(), Ttl::At(at_ms), encodings);
        }
        Step::Remove => assert_eq!(hash.remove(name), model.remove(name).is_some()),
        &Step::Deadline(at_ms) => {
            let is_there = model.get_mut(name).map(|field| field.1 = at_ms).is_some();
            assert_eq!(hash.set_deadline(name, at_ms, encodings.seed), is_there);
        }
        &Step::TakeDue(now_ms, count) => {
            let mut due: Vec<_> = model.values().filter_map(|field| field.1).collect();
            due.retain(|&at_ms| at_ms <= now_ms);
            due.sort_unstable();
            for count_max in [count, usize::MAX] {
                let found = hash.as_ref().ttls().due_count(now_ms, count_max);
                assert_eq!(found, due.len().min(count_max));
            }
            due.truncate(count);
            let names = hash.take_due(now_ms, count);
            let taken = names
                .iter()
                .map(|name| model.remove(&**name).unwrap().1.unwrap());
            assert_eq!(taken.collect::<Vec<_>>(), due);
        }
    }
}

fn compare(hash: HashRef<'_>, model: &Model) {
    let fields = hash.in_order_timed();
    let fields = fields.map(|(name, value, at_ms)| (name.to_vec(), (value.to_vec(), at_ms)));
    assert_eq!(&fields.collect::<Model>(), model);
    for (name, field) in model {
        let (value, at_ms) = hash.get_timed(name).unwrap();
        assert_eq!(
            (&(value.to_vec(), at_ms), hash.get(name)),
            (field, Some(value))
        );
    }
    let deadlines: Vec<_> = model.values().filter_map(|field| field.1).collect();
    assert_eq!(hash.deadlines().count(), deadlines.len());
    assert_eq!(hash.ttls().any(), !deadlines.is_empty());
    let last = deadlines
        .iter()
        .max()
        .filter(|_| deadlines.len() == model.len());
    assert_eq!(hash.ttls().end().as_ref(), last);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The hash starts in its key's allocation. It may get an index, become a table, and shrink.
    #[test]
    fn a_stored_hash_with_ttls_behaves_like_a_map_in_every_form(
        steps in steps(),
        entries_max in 0_usize..200,
        value_max in 11_usize..20,
    ) {
        let encodings = Encodings {
            hash_max_listpack_entries: entries_max,
            hash_max_listpack_value: value_max,
            ..Encodings::default()
        };
        let mut entry = Entry::new(b"key", HashValue::new().into_value().into(), Some(7), 0);
        let mut model = Model::new();
        let removals = steps.iter().map(|(name, _)| (name, &Step::Remove));
        let all = steps.iter().map(|(name, step)| (name, step)).chain(removals);
        for (number, (name, step)) in all.enumerate() {
            let mut hash = entry.collection_mut::<HashValue>().unwrap();
            let noted_ms = (!matches!(hash.0, Inner::Plain(_))).then_some(-3);
            hash.set_noted_ms(noted_ms);
            apply(&mut hash, &mut model, name.as_bytes(), step, &encodings);
            drop(hash);
            let hash = HashValue::of(entry.value()).unwrap();
            prop_assert_eq!((hash.len(), hash.ttls().noted_ms()), (model.len(), noted_ms));
            prop_assert_eq!(hash.ttls().first(), model.values().filter_map(|it| it.1).min());
            if number % 16 == 0 {
                compare(hash, &model);
                compare(hash.to_value().as_ref(), &model);
            }
        }
        prop_assert_eq!(entry.expires_at_ms(), Some(7));
    }
}
