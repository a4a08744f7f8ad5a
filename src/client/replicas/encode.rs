//! The effects of one command, EXEC or script, as the replication stream of Redis 7.0 has them.

use std::collections::HashMap;

use bytes::BytesMut;
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;

#[derive(Clone)]
struct Effect<'a> {
    database: DatabaseIndex,
    words: Vec<&'a [u8]>,
    bytes: &'a [u8],
}

/// A unit of effects as Redis's replication stream has it. `database` holds up to its first section.
pub(super) fn encode_unit(
    database: Option<DatabaseIndex>,
    unit: &[u8],
    may_be_transaction: bool,
    selected: &mut Option<DatabaseIndex>,
) -> BytesMut {
    let mut commands = Vec::new();
    let mut database = database.unwrap_or_default();
    let mut rest = unit;
    while !rest.is_empty() {
        let mut words = Vec::new();
        let (piece, len) =
            next_piece(rest, &mut words).expect("effects that were recorded here are well-formed");
        let (bytes, after) = rest.split_at(len);
        match piece {
            Piece::Database(index) => database = index,
            // Redis's replicas have users and loaded scripts of their own.
            Piece::Command if matches!(words.first().copied(), Some(b"ACL" | b"SCRIPT")) => {}
            Piece::Command => commands.push(Effect {
                database,
                words,
                bytes,
            }),
        }
        rest = after;
    }
    let counters = take_counters(&mut commands);
    let mut stream = BytesMut::new();
    let is_transaction = may_be_transaction && commands.len() > 1;
    for (at, effect) in commands.iter().chain(&counters).enumerate() {
        if *selected != Some(effect.database) {
            select(effect.database, selected, &mut stream);
        }
        if is_transaction && at == 0 {
            encode_command(&[b"MULTI"], &mut stream);
        }
        stream.extend_from_slice(effect.bytes);
        if is_transaction && at + 1 == commands.len() {
            encode_command(&[b"EXEC"], &mut stream);
        }
    }
    stream
}

/// Redis 7.0 sends what XREADGROUP has delivered as XCLAIMs alone, and its replicas count `entries-read` wrong. Here an XGROUP SETID
/// follows them, which changes that counter and nothing else. Of a unit that holds only deliveries this takes them out, and returns
/// the last of each group, to be sent behind it: the transaction is Redis's, and the counter right.
fn take_counters<'a>(effects: &mut Vec<Effect<'a>>) -> Vec<Effect<'a>> {
    let is_claim = |effect: &Effect<'_>| effect.words.first() == Some(&&b"XCLAIM"[..]);
    let mut last_of_group = HashMap::new();
    let mut delivery = None;
    for (at, effect) in effects.iter().enumerate() {
        match effect.words[..] {
            [b"XCLAIM", key, group, .., b"LASTID", id]
                if delivery.is_none_or(|open| open == (effect.database.0, key, group, id)) =>
            {
                delivery = Some((effect.database.0, key, group, id));
            }
            [b"XGROUP", b"SETID", key, group, id, ..]
                if delivery.take() == Some((effect.database.0, key, group, id)) =>
            {
                last_of_group.insert((effect.database.0, key, group), at);
            }
            _ => return Vec::new(),
        }
    }
    if delivery.is_some() {
        return Vec::new();
    }
    let mut places: Vec<usize> = last_of_group.into_values().collect();
    places.sort_unstable();
    let counters = places.iter().map(|&at| effects[at].clone()).collect();
    effects.retain(is_claim);
    counters
}

pub(super) fn select(
    database: DatabaseIndex,
    selected: &mut Option<DatabaseIndex>,
    stream: &mut BytesMut,
) {
    *selected = Some(database);
    let number = database.0.to_string();
    encode_command(&[b"SELECT", number.as_bytes()], stream);
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_engine::effects::Effects;

    #[test]
    fn counters_follow_deliveries_unless_anything_else_is_among_them() {
        let sent = |lines: &[&str]| {
            let mut effects = Effects::default();
            for line in lines {
                let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
                effects.push(DatabaseIndex(0), &words);
            }
            let (database, unit) = effects.take_unit();
            let stream = encode_unit(database, unit, true, &mut Some(DatabaseIndex(0)));
            let text = String::from_utf8_lossy(&stream).into_owned();
            let words = text.lines().filter(|line| !line.starts_with(['*', '$']));
            words.collect::<Vec<_>>().join(" ")
        };
        let (one, read_one) = ("XCLAIM s g LASTID 1", "XGROUP SETID s g 1");
        let (two, read_two) = ("XCLAIM s g LASTID 2", "XGROUP SETID s g 2");
        assert_eq!(sent(&[one, read_one]), format!("{one} {read_one}"));
        assert_eq!(
            sent(&[one, read_one, two, read_two]),
            format!("MULTI {one} {two} EXEC {read_two}")
        );
        for lines in [
            &[one, read_one, "DEL s"][..],
            &[one, read_one, two],
            &[two, read_one],
        ] {
            assert_eq!(sent(lines), format!("MULTI {} EXEC", lines.join(" ")));
        }
    }

    #[test]
    fn a_unit_of_several_effects_is_a_transaction_and_names_its_databases() {
        let mut effects = Effects::default();
        let mut selected = None;
        let mut feed = |effects: &mut Effects| {
            let (database, unit) = effects.take_unit();
            let stream = encode_unit(database, unit, true, &mut selected);
            String::from_utf8_lossy(&stream).replace("\r\n", " ")
        };
        effects.push(DatabaseIndex(9), &[b"SET", b"a", b"1"]);
        assert_eq!(feed(&mut effects), "*2 $6 SELECT $1 9 *3 $3 SET $1 a $1 1 ");
        effects.push(DatabaseIndex(9), &[b"SET", b"a", b"2"]);
        assert_eq!(feed(&mut effects), "*3 $3 SET $1 a $1 2 ");
        effects.push(DatabaseIndex(9), &[b"DEL", b"a"]);
        effects.push(DatabaseIndex(0), &[b"DEL", b"b"]);
        assert_eq!(
            feed(&mut effects),
            "*1 $5 MULTI *2 $3 DEL $1 a *2 $6 SELECT $1 0 *2 $3 DEL $1 b *1 $4 EXEC "
        );
        assert_eq!(feed(&mut effects), "");
    }
}
