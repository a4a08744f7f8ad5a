//! The cluster secret, and the previous one that a node still accepts during a rotation.

/// The keys of a handshake.
#[derive(Clone, Copy)]
pub(crate) struct Secrets<'a> {
    pub(crate) current: &'a [u8],
    pub(crate) previous: Option<&'a [u8]>,
}

impl<'a> Secrets<'a> {
    /// A secret that is not being rotated.
    #[cfg(test)]
    pub(crate) const fn only(current: &'a [u8]) -> Self {
        Self {
            current,
            previous: None,
        }
    }

    /// The secrets that are accepted, the preferred one first.
    pub(super) fn accepted(self) -> impl Iterator<Item = &'a [u8]> {
        std::iter::once(self.current).chain(self.previous)
    }
}
