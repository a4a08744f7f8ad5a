//! The model test of search indexes. A scan of all keys, which evaluates each query directly, must
//! agree with the leader's index and with a follower's. In between come random commands, expiry,
//! eviction, rollbacks, rebuilds and failovers.

use holdfast_resp::{Protocol, Reply};

use super::{Random, templates};
use crate::commands::CommandTable;
use crate::commands::testing::Harness;
use crate::context::Caller;
use crate::effects::Effects;
use crate::execute::Engine;
use crate::keyspace::{Entry, EvictionPolicy, Keyspace};
use crate::search::DATABASE;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::json::Node;

const INDEXES: [(&str, &str); 2] = [
    (
        "h",
        "PREFIX 3 hash: key: H: SCHEMA f0 AS t TAG INDEXMISSING f1 AS n NUMERIC f2 AS x TEXT",
    ),
    (
        "j",
        "ON JSON SCHEMA $.b AS t TAG INDEXMISSING $.a AS n NUMERIC $.c AS x TEXT",
    ),
];

/// These keep enough documents in the indexes.
const WRITES: &[&str] = &[
    "HSET m f0 v f1 i f2 v",
    "HSET k f0 w1,W2,w1 f2 w1.w2.w3",
    "HSET H f1 d f2 w2.w1",
    "HPEXPIRE m t FIELDS 2 f1 q",
    "HPEXPIRE k t FIELDS 2 f0 f2",
    "PEXPIRE m t",
    "PEXPIRE J t",
    "RENAME m other",
    "RENAME other m",
    r#"JSON.SET J $ {"a":[1,7],"b":["w1",true],"c":["w1.w2","w3"]}"#,
    r#"JSON.SET k $ {"a":-3,"c":"w2.w3"}"#,
    "JSON.SET J $.a i",
    r#"JSON.SET J $.a "2.50""#,
];

#[derive(Default)]
struct Document {
    tags: Option<Vec<String>>,
    numbers: Vec<f64>,
    texts: Vec<String>,
}

type Condition = Box<dyn Fn(&Document) -> bool>;

#[test]
fn indexes_agree_with_a_scan_of_all_keys() {
    for (seed, templates) in
        (0x5eed_5100..).zip([templates::VALUES, templates::COLLECTIONS, templates::JSON])
    {
        let (mut random, table) = (Random(seed), CommandTable::default());
        let mut harness = Harness::new();
        let mut found_count = 0;
        for step in 0..3000 {
            harness.note = format!("seed {seed:#x}, step {step}");
            let (name, schema) = INDEXES[random.index(2)];
            if harness.keyspace.index(name.as_bytes()).is_none() {
                assert!(harness.changes(&format!("FT.CREATE {name} {schema}")));
            }
            change(&mut harness, &mut random, templates);
            harness.wait_ms(random.below(20).cast_signed());
            found_count += compare(&mut harness, &mut random, &table, name);
        }
        assert!(found_count > 1000, "only {found_count} documents matched");
    }
}

fn change(harness: &mut Harness, random: &mut Random, templates: &[&str]) {
    let template = random.template(templates, WRITES);
    let words = random.words(template, harness);
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let is_reversible = !["FLUSH", "SWAPDB", "FT."]
        .iter()
        .any(|it| template.starts_with(it));
    match random.below(50) {
        0 => rebuild(&mut harness.keyspace),
        1 => rebuild(&mut harness.replica),
        2 => {
            harness.replica.go_back_to_ms(harness.keyspace.now_ms());
            std::mem::swap(&mut harness.keyspace, &mut harness.replica);
        }
        3 => drop(
            harness
                .keyspace
                .evict_one(&mut harness.effects, EvictionPolicy::AllKeysLru, 5),
        ),
        4 => {
            harness.expire_due(2);
        }
        5..12 if is_reversible => {
            let mark = harness.effects.mark();
            harness.keyspace.open_undo_log();
            harness.execute_unreplicated(&words);
            harness.execute_unreplicated(&[b"FT.SEARCH", b"h", b"*"]);
            harness.effects.truncate(mark);
            let restored = harness.keyspace.undo();
            harness
                .keyspace
                .expire_restored(&mut harness.effects, restored);
        }
        _ => drop(harness.execute_unreplicated(&words)),
    }
    harness.follow();
}

/// Empties the indexes, as a restart does. They fill again between the next commands.
fn rebuild(keyspace: &mut Keyspace) {
    for definition in keyspace.index_definitions().cloned().collect::<Vec<_>>() {
        keyspace.create_index(definition);
    }
}

/// Runs one random query on both nodes. Returns the number of documents that they found.
fn compare(harness: &mut Harness, random: &mut Random, table: &CommandTable, name: &str) -> usize {
    let (query, condition) = query(random, 3);
    let (count, wanted) = scan(&harness.keyspace, name, &condition);
    let options = "NOCONTENT SORTBY n LIMIT 0 100 DIALECT 2".split(' ');
    let words: Vec<&[u8]> = ["FT.SEARCH", name, &query]
        .into_iter()
        .chain(options)
        .map(str::as_bytes)
        .collect();
    let (handler, skip) = table.find(&words).expect("a command");
    harness.replica.go_back_to_ms(harness.keyspace.now_ms());
    harness.replica.hides_only = true;
    let (mut unlogged, mut found_count) = (Effects::default(), 0);
    for (keyspace, effects) in [
        (&mut harness.replica, &mut unlogged),
        (&mut harness.keyspace, &mut harness.effects),
    ] {
        keyspace.build_index(name.as_bytes(), 5);
        keyspace.discarded.clear();
        let is_built = keyspace
            .index(name.as_bytes())
            .is_some_and(|it| it.build_position.is_none());
        if is_built && random.below(3) > 0 {
            let mut reply = Reply::new(Protocol::Resp2);
            Engine { keyspace, effects }.execute(
                handler,
                &words,
                skip,
                DATABASE,
                Caller::default(),
                &mut reply,
            );
            assert_eq!(
                String::from_utf8_lossy(reply.joined()),
                wanted,
                "{name} {query}, {}",
                harness.note
            );
            found_count += count;
        }
    }
    assert!(unlogged.is_empty(), "a follower has removed a key");
    harness.replica.hides_only = false;
    harness.follow();
    found_count
}

fn query(random: &mut Random, depth: u32) -> (String, Condition) {
    let word = format!("w{}", random.below(4));
    let has_tag = |test: Box<dyn Fn(&String) -> bool>| -> Condition {
        Box::new(move |it| it.tags.iter().flatten().any(&test))
    };
    let has_text = |part: String| -> Condition {
        Box::new(move |it| it.texts.iter().any(|text| text.contains(&part)))
    };
    match random.below(if depth == 0 { 8 } else { 14 }) {
        0 => ("(*)".into(), Box::new(|_| true)),
        1 => (
            format!("@t:{{{word}}}"),
            has_tag(Box::new(move |tag| *tag == word)),
        ),
        2 => (
            "@t:{*or*}".into(),
            has_tag(Box::new(|tag| tag.contains("or"))),
        ),
        3 => ("ismissing(@t)".into(), Box::new(|it| it.tags.is_none())),
        4 => (format!("@x:{word}"), has_text(format!(" {word} "))),
        5 => (format!("\"w2 {word}\""), has_text(format!(" w2 {word} "))),
        6 => ("w*".into(), has_text(" w".into())),
        7 => {
            let low = random.below(12) as f64 - 4.0;
            (
                format!("@n:[({low} 7]"),
                Box::new(move |it| it.numbers.iter().any(|&n| n > low && n <= 7.0)),
            )
        }
        operator => {
            let ((left, one), (right, other)) =
                (query(random, depth - 1), query(random, depth - 1));
            match operator % 3 {
                0 => (format!("-{left}"), Box::new(move |it| !one(it))),
                1 => (
                    format!("({left} {right})"),
                    Box::new(move |it| one(it) && other(it)),
                ),
                _ => (
                    format!("({left}|{right})"),
                    Box::new(move |it| one(it) || other(it)),
                ),
            }
        }
    }
}

/// The number of documents that match, and the reply.
fn scan(keyspace: &Keyspace, name: &str, condition: &Condition) -> (usize, String) {
    let mut found = Vec::new();
    for entry in keyspace
        .iter(DATABASE)
        .filter(|it| !it.is_expired(keyspace.now_ms()))
    {
        let document = if name == "h" {
            of_hash(entry, keyspace.now_ms())
        } else {
            of_json(entry)
        };
        if let Some(document) = document.filter(condition) {
            found.push((
                document.numbers.first().copied().unwrap_or(f64::INFINITY),
                text(entry.key()),
            ));
        }
    }
    found.sort_by(|a, b| a.partial_cmp(b).expect("numbers"));
    let keys: Vec<_> = found
        .iter()
        .map(|(_, key)| format!("${}\r\n{key}\r\n", key.len()))
        .collect();
    (
        keys.len(),
        format!(
            "*{}\r\n:{}\r\n{}",
            keys.len() + 1,
            keys.len(),
            keys.concat()
        ),
    )
}

fn of_hash(entry: &Entry, now_ms: i64) -> Option<Document> {
    let ValueRef::Hash(hash) = entry.value() else {
        return None;
    };
    let fields = UnexpiredFields::new(hash, now_ms);
    let get = |name: &str| {
        fields
            .get(name.as_bytes())
            .map(|it| text(&it.to_vec()).to_lowercase())
    };
    let has_prefix = ["hash:", "key:", "H:"]
        .iter()
        .any(|it| entry.key().starts_with(it.as_bytes()));
    (has_prefix && fields.len() > 0).then_some(Document {
        tags: get("f0").map(|it| it.split(',').map(str::to_owned).collect()),
        numbers: get("f1")
            .iter()
            .map(|it| it.parse().ok())
            .collect::<Option<_>>()?,
        texts: get("f2").as_deref().map(spaced).into_iter().collect(),
    })
}

fn of_json(entry: &Entry) -> Option<Document> {
    let ValueRef::Json(json) = entry.value() else {
        return None;
    };
    let mut document = Document::default();
    let Node::Object(object) = &*json.root() else {
        return Some(document);
    };
    for (name, member) in object.iter() {
        let values = match member {
            Node::Array(array) => array.iter().collect(),
            other => vec![other],
        };
        if name.as_bytes() == b"b" {
            document.tags = Some(Vec::new());
        }
        for value in values {
            match (name.as_bytes(), value) {
                (_, Node::Null) => {}
                (b"a", Node::String(it)) => {
                    let number = text(it.as_bytes()).parse::<f64>().ok();
                    document.numbers.push(number.filter(|it| it.is_finite())?);
                }
                (b"a", _) => document.numbers.push(value.as_f64()?),
                (b"b", Node::Bool(it)) => document.tags.as_mut()?.push(it.to_string()),
                (b"b", Node::String(it)) => document.tags.as_mut()?.push(text(it.as_bytes())),
                (b"c", Node::String(it)) => document.texts.push(spaced(&text(it.as_bytes()))),
                (b"b" | b"c", _) => return None,
                _ => {}
            }
        }
    }
    Some(document)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Puts a space on both sides of each word.
fn spaced(text: &str) -> String {
    format!(" {} ", text.replace(['.', '-'], " "))
}
