//! Encodes the effects of one command, transaction or script as Redis's replication stream.

use std::collections::HashMap;

use bytes::BytesMut;
use holdfast_engine::control::is_control;
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::options::Compatibility;
use holdfast_engine::state::{Kind, Route};
use holdfast_resp::encode_command;

use super::options::SentState;

#[derive(Clone)]
struct Effect<'a> {
    database: DatabaseIndex,
    arguments: Vec<&'a [u8]>,
    bytes: &'a [u8],
}

/// Encodes the effects of one command, transaction or script. `database` applies until the effects
/// select another. `selected` tracks the database that the stream has selected.
pub(super) fn encode_unit(
    database: Option<DatabaseIndex>,
    unit: &[u8],
    may_be_transaction: bool,
    compatibility: Compatibility,
    state: SentState,
    selected: &mut Option<DatabaseIndex>,
) -> BytesMut {
    let mut commands = Vec::new();
    let mut database = database.unwrap_or_default();
    let mut rest = unit;
    while !rest.is_empty() {
        let mut arguments = Vec::new();
        let (piece, len) = next_piece(rest, &mut arguments)
            .expect("effects that were recorded here are well-formed");
        let (bytes, after) = rest.split_at(len);
        match piece {
            Piece::Database(index) => database = index,
            Piece::Command if !is_sent(&arguments, state) => {}
            Piece::Command => commands.push(Effect {
                database,
                arguments,
                bytes,
            }),
        }
        rest = after;
    }
    let counters = take_counters(&mut commands);
    let mut stream = BytesMut::new();
    let is_transaction = may_be_transaction && commands.len() > 1;
    for (at, effect) in commands.iter().chain(&counters).enumerate() {
        if is_transaction && at == 0 {
            // Redis 7.0 selects the first database before MULTI, and Redis 8.8 after it.
            if *selected != Some(effect.database) && !compatibility.is_eight() {
                select(effect.database, selected, &mut stream);
            }
            encode_command(&[b"MULTI"], &mut stream);
        }
        if *selected != Some(effect.database) {
            select(effect.database, selected, &mut stream);
        }
        stream.extend_from_slice(effect.bytes);
        if is_transaction && at + 1 == commands.len() {
            encode_command(&[b"EXEC"], &mut stream);
        }
    }
    stream
}

fn is_sent(effect: &[&[u8]], state: SentState) -> bool {
    let kind = match effect {
        [b"ACL", ..] => Some(Kind::Users),
        [b"SCRIPT", ..] => Some(Kind::Scripts),
        [name, ..] if is_control(effect) => Kind::of_effect(name),
        _ => return true,
    };
    state == SentState::All && kind.is_some_and(|kind| kind.takes(Route::Replica))
}

/// Separates the `entries-read` counters from XREADGROUP's deliveries.
///
/// Redis 7.0 replicates deliveries as XCLAIMs alone, which leaves `entries-read` wrong on its
/// replicas. Holdfast logs an XGROUP SETID after them that changes only that counter. If the
/// effects consist of deliveries only, this removes the SETIDs and returns the last one of each
/// group. They are sent after EXEC, so the transaction matches Redis's and the counter is right.
fn take_counters<'a>(effects: &mut Vec<Effect<'a>>) -> Vec<Effect<'a>> {
    let is_claim = |effect: &Effect<'_>| effect.arguments.first() == Some(&&b"XCLAIM"[..]);
    let mut last_of_group = HashMap::new();
    let mut delivery = None;
    for (at, effect) in effects.iter().enumerate() {
        match effect.arguments[..] {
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
    let mut positions: Vec<usize> = last_of_group.into_values().collect();
    positions.sort_unstable();
    let counters = positions.iter().map(|&at| effects[at].clone()).collect();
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
                let arguments: Vec<_> = line.split(' ').map(str::as_bytes).collect();
                effects.push(DatabaseIndex(0), &arguments);
            }
            let (database, unit) = effects.take_unit();
            let stream = encode_unit(
                database,
                unit,
                true,
                Compatibility::Seven,
                SentState::Libraries,
                &mut Some(DatabaseIndex(0)),
            );
            let text = String::from_utf8_lossy(&stream).into_owned();
            let arguments = text.lines().filter(|line| !line.starts_with(['*', '$']));
            arguments.collect::<Vec<_>>().join(" ")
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
    fn in_mode_8_a_transaction_begins_before_it_selects() {
        let mut effects = Effects::default();
        effects.push(DatabaseIndex(9), &[b"DEL", b"a"]);
        effects.push(DatabaseIndex(9), &[b"DEL", b"b"]);
        let (database, unit) = effects.take_unit();
        let stream = encode_unit(
            database,
            unit,
            true,
            Compatibility::Eight,
            SentState::Libraries,
            &mut None,
        );
        assert_eq!(
            String::from_utf8_lossy(&stream).replace("\r\n", " "),
            "*1 $5 MULTI *2 $6 SELECT $1 9 *2 $3 DEL $1 a *2 $3 DEL $1 b *1 $4 EXEC "
        );
    }

    #[test]
    fn several_effects_form_a_transaction_that_selects_its_databases() {
        let mut effects = Effects::default();
        let mut selected = None;
        let mut feed = |effects: &mut Effects| {
            let (database, unit) = effects.take_unit();
            let stream = encode_unit(
                database,
                unit,
                true,
                Compatibility::Seven,
                SentState::Libraries,
                &mut selected,
            );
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
