//! Documents against plain trees, on both sides of the size limit.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::values::json::tests::tree;
use crate::values::json::{Budget, Document, Form, Limits, Location, Path};

const SESSION: &str = concat!(
    r#"{"id":"00000000000000000000000000000007","user":{"id":1000007,"name":"Ada Lovelace","#,
    r#""email":"user0000007@example.com","roles":["customer","beta"]},"ip":"203.0.113.57","#,
    r#""agent":"Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0","locale":"en-GB","#,
    r#""created":1798000000,"seen":1798000420,"views":17,"mfa":true,"cart":["#,
    r#"{"sku":"A-1042","count":2,"price":19.99},{"sku":"B-2077","count":1,"price":5.5}]}"#,
);

#[test]
fn a_session_takes_about_the_size_of_its_text_even_after_it_was_large() {
    let mut document = Document::from_text(SESSION.as_bytes()).unwrap();
    assert_eq!((SESSION.len(), document.allocated_bytes()), (405, 397));
    let mut other = Node::String(Text::new(&[b'x'; TREE_BYTES_MAX]));
    let mut swap = || {
        document.update(&[Step::Name(Text::new(b"cart"))], &mut |node| {
            std::mem::swap(node, &mut other);
            Some(())
        });
        document.allocated_bytes()
    };
    assert!(swap() > TREE_BYTES_MAX);
    assert_eq!(swap(), 397);
}

#[test]
fn an_object_grows_and_shrinks_member_by_member() {
    let mut model = tree(b"{}");
    let mut document = Document::new(model.clone());
    for (value, is_packed) in [("1", false), ("null", true)] {
        for name in 0..100 {
            let patch = tree(format!("{{\"{name}\":{value}}}").as_bytes());
            model.merge(&patch);
            document.merge(&[], &patch);
            assert_eq!(document.to_text(), model.to_text());
            assert_eq!(document.tree_bytes(), model.bytes());
        }
        assert_eq!(matches!(document.form, Form::Packed(_)), is_packed);
    }
}

fn text() -> impl Strategy<Value = String> {
    const SCALARS: &[&str] = &[
        "null",
        "true",
        "false",
        "0",
        "-0.0",
        "0.0",
        "2.5e-300",
        r#""é\n\"""#,
    ];
    let scalar = prop_oneof![
        select(SCALARS).prop_map(str::to_owned),
        (any::<i64>(), 0..64_u32).prop_map(|(number, shift)| (number >> shift).to_string()),
        any::<u64>().prop_map(|number| number.to_string()),
        (0..5000_usize, 0..10_u32)
            .prop_map(|(len, shift)| format!("{:?}", "x".repeat(len >> shift))),
    ];
    scalar.prop_recursive(3, 40, 4, |inner| {
        let name = prop_oneof![select(&['a', 'b'][..]), prop::char::range('a', 'z')];
        let member = (name, inner.clone()).prop_map(|(name, it)| format!("\"{name}\":{it}"));
        prop_oneof![
            1 => prop::collection::vec(inner, 0..4).prop_map(|it| format!("[{}]", it.join(","))),
            3 => prop::collection::vec(member, 0..8).prop_map(|it| format!("{{{}}}", it.join(","))),
        ]
    })
}

const PATHS: &[&str] = &[
    "$",
    "$.a",
    "$.a.b",
    "$.a[0].b",
    "$['a','b'].a",
    "$.a..b",
    "$.*.a",
    "$.a[?(@.b)]",
    "$.a[?($.b)]",
    "$.a[?(@.z || @ < $.b)]",
    "$.a[?(@[?($.b)])]",
];

/// The matches of a path, and the steps that are left.
fn matches(path: &Path, root: &Node) -> (Vec<(Location, Vec<u8>)>, usize) {
    let mut budget = Budget::new(Limits::default());
    let found = path.locate(root, &mut budget).unwrap().into_iter();
    (
        found
            .map(|(location, node)| (location, node.to_text()))
            .collect(),
        budget.steps_left,
    )
}

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes(), &mut Budget::new(Limits::default())).unwrap()
}

proptest! {
    #[test]
    fn a_document_does_what_a_tree_does(
        start in text(),
        edits in prop::collection::vec((any::<Index>(), text(), any::<bool>()), 1..10),
    ) {
        let mut model = tree(start.as_bytes());
        let mut document = Document::new(model.clone());
        // Earlier locations stay, so some no longer exist or lead through another type.
        let mut locations = vec![Location::default()];
        for (index, text, is_merge) in edits {
            locations.extend(matches(&path("$..*"), &model).0.into_iter().map(|it| it.0));
            let (steps, new) = (&index.get(&locations).0, tree(text.as_bytes()));
            if is_merge {
                let merged = model.update(steps, &mut |old| {
                    old.merge(&new);
                    Some(())
                });
                prop_assert_eq!(document.merge(steps, &new), merged);
            } else {
                let set = &mut |old: &mut Node| Some(std::mem::replace(old, new.clone()).to_text());
                prop_assert_eq!(document.update(steps, set), model.update(steps, set));
            }

            prop_assert_eq!(document.to_text(), model.to_text());
            prop_assert_eq!(document.children_count(), model.children_count());
            prop_assert_eq!([document.tree_bytes(), document.root().bytes()], [model.bytes(); 2]);
            let is_packed = matches!(document.form, Form::Packed(_));
            prop_assert_eq!(is_packed, model.bytes() <= TREE_BYTES_MAX);
            let loaded = Document::from_text(&model.to_text()).unwrap();
            prop_assert_eq!(document.allocated_bytes(), loaded.allocated_bytes());
            for path in PATHS.iter().copied().map(path) {
                prop_assert_eq!(matches(&path, &document.root_for(&path)), matches(&path, &model));
            }
        }
    }
}
