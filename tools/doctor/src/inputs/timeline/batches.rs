//! Splits the body of a batch into its effects.

use holdfast_engine::control::is_control;
use holdfast_engine::effects::{Piece, next_piece};

/// Gets the database and the words of an effect.
type EachChange<'e, E> = &'e mut dyn FnMut(u32, &[&[u8]]) -> Result<(), E>;

/// Visits the effects of a batch, except for control effects. Returns false if the rest of the body
/// is malformed.
pub(crate) fn for_each_change<E>(mut body: &[u8], each: EachChange<'_, E>) -> Result<bool, E> {
    let (mut words, mut database) = (Vec::new(), 0);
    while !body.is_empty() {
        words.clear();
        let Ok((piece, length)) = next_piece(body, &mut words) else {
            return Ok(false);
        };
        match piece {
            Piece::Database(number) => database = number.0,
            Piece::Command if is_control(&words) => {}
            Piece::Command => each(database, &words)?,
        }
        body = body.get(length..).unwrap_or_default();
    }
    Ok(true)
}
