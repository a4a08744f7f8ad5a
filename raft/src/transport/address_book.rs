//! The candidate addresses of each member: from the membership, from the last successful
//! connection, and as reported by peers.
//!
//! When several nodes move, any of these can be stale, so a node tries them in turn. A wrong
//! address is harmless, because the handshake verifies who answers. Clients verify nothing, so they
//! are told only of addresses that are *proven*.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Node;
use crate::types::StoredMembers;

/// How many reported addresses are kept per data directory.
const REPORTED_COUNT_MAX: usize = 3;
/// The limit on advertised address bytes, because a handshake frame has a size limit.
const ADVERTISED_BYTES_MAX: usize = 1 << 10;
/// The encoded size of a directory id.
const DIRECTORY_BYTES: usize = 70;

/// Addresses by data directory. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook(Arc<Mutex<BTreeMap<[u8; 16], Known>>>);

#[derive(Debug, Default)]
struct Known {
    /// The address of the last successful connection.
    reached: Option<String>,
    /// The address in the latest membership.
    member_at: String,
    /// Addresses that peers reported, newest first.
    reported: Vec<String>,
    /// The last address that the member has called its own.
    own: Option<String>,
}

impl Known {
    /// The most likely first.
    fn addresses(&self) -> impl Iterator<Item = &String> {
        let reached = self.reached.iter();
        reached.chain([&self.member_at]).chain(&self.reported)
    }
}

impl AddressBook {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<[u8; 16], Known>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the addresses from the latest membership, and forgets non-members.
    pub(crate) fn members_changed(&self, stored: &StoredMembers) {
        let mut all = self.lock();
        let mut known = std::mem::take(&mut *all);
        for (_, node) in stored.membership().nodes() {
            let mut one = known.remove(&node.dir_id).unwrap_or_default();
            one.member_at.clone_from(&node.address);
            all.insert(node.dir_id, one);
        }
    }

    /// Records a successful connection to a member.
    pub(crate) fn reached(&self, dir_id: &[u8; 16], address: &str) {
        if let Some(known) = self.lock().get_mut(dir_id) {
            known.reached = Some(address.to_owned());
        }
    }

    /// Records that an accepted process has this directory and this address.
    pub(crate) fn prove(&self, dir_id: &[u8; 16], address: &str) {
        if let Some(known) = self.lock().get_mut(dir_id)
            && known.own.as_ref() != Some(&known.member_at)
        {
            known.own = Some(address.to_owned());
        }
    }

    /// Whether this process has met the member at the address of this record.
    pub(crate) fn is_proven(&self, node: &Node) -> bool {
        let is_there = |it: &Known| [&it.reached, &it.own].contains(&&Some(node.address.clone()));
        self.lock().get(&node.dir_id).is_some_and(is_there)
    }

    /// Every address of the members for which `is_wanted` holds.
    pub(crate) fn all(&self, is_wanted: impl Fn(&[u8; 16]) -> bool) -> Vec<String> {
        let all = self.lock();
        let wanted = all.iter().filter(|(dir_id, _)| is_wanted(dir_id));
        wanted.flat_map(|(_, it)| it.addresses()).cloned().collect()
    }

    /// Records an address that a peer reported for a member.
    pub(crate) fn reported(&self, dir_id: &[u8; 16], address: &str) {
        if let Some(known) = self.lock().get_mut(dir_id)
            && !address.is_empty()
            && !known.reported.iter().any(|reported| reported == address)
        {
            known.reported.insert(0, address.to_owned());
            known.reported.truncate(REPORTED_COUNT_MAX);
        }
    }

    /// The addresses to try for a member, most likely first. `listed` is its address in the node
    /// list.
    pub(crate) fn of(&self, node: &Node, listed: Option<&str>) -> Vec<String> {
        let all = self.lock();
        let known = all.get(&node.dir_id);
        let of_known = known.into_iter().flat_map(Known::addresses);
        let mut addresses: Vec<String> = Vec::new();
        for address in of_known
            .map(String::as_str)
            .chain([node.address.as_str()])
            .chain(listed)
        {
            if !address.is_empty() && !addresses.iter().any(|known| known == address) {
                addresses.push(address.to_owned());
            }
        }
        addresses
    }

    /// The member addresses to send in a handshake, for peers whose own are stale.
    pub(crate) fn advertised(&self) -> Vec<([u8; 16], String)> {
        let all = self.lock();
        let addresses = all.iter().map(|(dir_id, known)| {
            let address = known.reached.as_ref().unwrap_or(&known.member_at);
            (*dir_id, address.clone())
        });
        let mut left = ADVERTISED_BYTES_MAX;
        addresses
            .take_while(|(_, address)| {
                let bytes = address.len() + DIRECTORY_BYTES;
                let has_room = bytes <= left;
                left = left.saturating_sub(bytes);
                has_room
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Members;

    #[test]
    fn the_last_working_address_comes_first_and_non_members_are_ignored() {
        let node = Node {
            address: "member".to_owned(),
            dir_id: [1; 16],
            ..Node::default()
        };
        let members = Members::new(vec![[1].into()], BTreeMap::from([(1, node.clone())]));
        let address_book = AddressBook::default();
        address_book.members_changed(&StoredMembers::new(None, members.expect("one voter")));
        assert_eq!(address_book.of(&node, Some("listed")), ["member", "listed"]);
        for number in 0..9 {
            address_book.reported(&[1; 16], &format!("heard{number}"));
            address_book.reported(&[2; 16], "elsewhere");
        }
        address_book.reached(&[1; 16], "heard7");
        assert_eq!(
            address_book.of(&node, None),
            ["heard7", "member", "heard8", "heard6"]
        );
        assert_eq!(address_book.advertised(), [([1; 16], "heard7".to_owned())]);
    }
}
