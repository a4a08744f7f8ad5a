//! The direction of iteration over an ordered value.

/// The direction of iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the first element, or the lowest score, up.
    Forward,
    /// From the last element, or the highest score, down.
    Backward,
}
