//! Text in and out, and the containers against simple models.

use proptest::prelude::*;

use super::array::Array;
use super::object::Object;
use super::*;

pub(super) fn tree(text: &[u8]) -> Node {
    parse(text, Limits::WIDEST, None).unwrap()
}

fn reprinted(text: &str) -> String {
    match Document::from_text(text.as_bytes()) {
        Ok(document) => String::from_utf8(document.to_text()).unwrap(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn text_keeps_member_order_and_number_types() {
    for (text, printed) in [
        (
            r#" {"b" : 1, "a":[1.0, 1e2, -0], "b":2} "#,
            r#"{"b":2,"a":[1.0,100.0,-0.0]}"#,
        ),
        ("[1e16,1e-5,1e-7,5e-324]", "[1e16,0.00001,1e-7,5e-324]"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("18446744073709551615", "18446744073709551615"),
        ("18446744073709551616", "1.8446744073709552e19"),
        (
            r#""\u00e9\/\ud83d\ude00\u0001\b\"\\""#,
            r#""é/😀\u0001\b\"\\""#,
        ),
    ] {
        assert_eq!(reprinted(text), printed);
    }
}

#[test]
fn malformed_text_is_refused_with_its_position() {
    for (text, error) in [
        ("", "EOF while parsing a value at line 1 column 0"),
        ("abc", "expected value at line 1 column 1"),
        ("nul!", "expected ident at line 1 column 4"),
        ("[1,\n ]", "trailing comma at line 2 column 2"),
        ("[1 2]", "expected `,` or `]` at line 1 column 4"),
        ("[,1]", "expected value at line 1 column 2"),
        ("{1:2}", "key must be a string at line 1 column 2"),
        (r#"{"a" 2}"#, "expected `:` at line 1 column 6"),
        (
            r#"{"a":2"#,
            "EOF while parsing an object at line 1 column 6",
        ),
        ("01", "invalid number at line 1 column 2"),
        ("1.e3", "invalid number at line 1 column 3"),
        ("1e999", "number out of range at line 1 column 5"),
        ("1 1", "trailing characters at line 1 column 3"),
        (r#""\x""#, "invalid escape at line 1 column 3"),
        (
            r#""\udc00""#,
            "lone leading surrogate in hex escape at line 1 column 7",
        ),
    ] {
        assert_eq!(reprinted(text), error);
    }
    assert_eq!(
        Document::from_text(b"\"\xff\"").err(),
        Some(JsonError::NotUtf8)
    );
}

#[test]
fn a_write_after_a_clone_copies_only_its_own_path_and_only_once() {
    let mut document = tree(br#"{"a":[1,2],"b":[3]}"#);
    let captured = document.clone();
    let address = |document: &Node, name: &[u8]| {
        let member = document.as_object().unwrap().get(&Text::new(name));
        std::ptr::from_ref(member.unwrap().as_array().unwrap())
    };
    let pop = |document: &mut Node| {
        let steps = [Step::Name(Text::new(b"a"))];
        document.update(&steps, &mut |node| node.as_array_mut()?.remove(0));
        address(document, b"a")
    };
    let copy = pop(&mut document);
    assert_ne!(copy, address(&captured, b"a"));
    assert_eq!(pop(&mut document), copy);
    assert_eq!(address(&document, b"b"), address(&captured, b"b"));
    assert_eq!(document.to_text(), br#"{"a":[],"b":[3]}"#);
    assert_eq!(captured.to_text(), br#"{"a":[1,2],"b":[3]}"#);
}

#[test]
fn a_value_takes_two_words() {
    assert_eq!(size_of::<Node>(), 16);
}

/// Checks the text, and that the size is that of a freshly parsed copy.
fn check(node: Node, text: &str) {
    assert_eq!(node.to_text(), text.as_bytes());
    assert_eq!(
        node.bytes(),
        Document::from_text(text.as_bytes()).unwrap().tree_bytes()
    );
}

proptest! {
    #[test]
    fn floats_read_back_bit_for_bit(bits: u64) {
        let number = f64::from_bits(bits);
        prop_assume!(number.is_finite());
        let read = Document::from_text(&Node::Float(number).to_text()).unwrap().root().into_owned();
        prop_assert!(matches!(read, Node::Float(read) if read.to_bits() == bits));
    }

    #[test]
    fn any_text_or_path_is_accepted_or_refused(text in r#"[\[\]{}",:.\\u0-3deé$@?*()=~&|' -]{0,16}"#) {
        let budget = &mut Budget::new(Limits::default());
        let root = Document::from_text(br#"{"d":[1,{"e":"d"}]}"#).unwrap().root().into_owned();
        if let Ok(path) = Path::parse(format!("${text}").as_bytes(), budget) {
            let selected = path.select(&root, budget).unwrap();
            prop_assert_eq!(selected.len(), path.locate(&root, budget).unwrap().len());
        }
        if let Ok(document) = Document::from_text(text.as_bytes()) {
            let printed = String::from_utf8(document.to_text()).unwrap();
            check(document.root().into_owned(), &printed);
        }
    }

    #[test]
    fn an_object_keeps_the_order_of_its_members(
        edits in prop::collection::vec((0..60_usize, any::<bool>()), 0..300),
    ) {
        let (mut object, mut model) = (Object::default(), Vec::<(String, i64)>::new());
        for (number, (len, is_set)) in (0..).zip(edits) {
            let name = "n".repeat(len);
            let place = model.iter().position(|(own, _)| *own == name);
            let text = Text::new(name.as_bytes());
            // The first half mostly adds, so that the second half empties an indexed object.
            if is_set && number < 200 || number < 50 {
                object.set(text, Node::Integer(number));
                match place {
                    Some(place) => model[place].1 = number,
                    None => model.push((name, number)),
                }
            } else {
                object.remove(&text);
                model.retain(|(own, _)| *own != name);
            }
        }
        let members: Vec<_> = model.iter().map(|(name, it)| format!("\"{name}\":{it}")).collect();
        check(Node::Object(object.into()), &format!("{{{}}}", members.join(",")));
    }

    #[test]
    fn an_array_inserts_and_removes_anywhere(
        edits in prop::collection::vec((0..100_usize, 1..4_usize, any::<bool>()), 0..60),
    ) {
        let (mut array, mut model) = (Array::default(), Vec::new());
        for (number, (at, step, is_insert)) in (0..).zip(edits) {
            let at = at % (model.len() + 1);
            if is_insert {
                array.insert(at, &[number, -number, 0].map(Node::Integer));
                model.splice(at..at, [number, -number, 0]);
            } else {
                let indexes: Vec<_> = (at..model.len()).step_by(step).take(3).collect();
                array.remove_all(&indexes);
                for index in indexes.into_iter().rev() {
                    model.remove(index);
                }
            }
        }
        check(Node::Array(array.into()), &format!("{model:?}").replace(' ', ""));
    }
}
