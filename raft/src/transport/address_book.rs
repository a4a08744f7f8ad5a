//! Where other members may be reached: where the membership has them, where they were reached before, where they or others say
//! that they are. All of these may be out of date when several nodes move, so a node tries one after the other. A wrong address
//! does no harm: each greeting shows who answers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Node;
use crate::types::StoredMembers;

/// Addresses that are kept of hearsay for one directory.
const REPORTED_COUNT_MAX: usize = 3;
/// Bytes of addresses that one greeting tells, at most: a greeting is bounded itself.
const ADVERTISED_BYTES_MAX: usize = 1 << 10;
/// What a directory's id takes beside its address.
const DIRECTORY_BYTES: usize = 70;

/// By data directory. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook(Arc<Mutex<BTreeMap<[u8; 16], Known>>>);

#[derive(Debug, Default)]
struct Known {
    /// Where it was reached last.
    reached: Option<String>,
    /// By the newest membership.
    member_at: String,
    /// Newest first.
    reported: Vec<String>,
}

impl AddressBook {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<[u8; 16], Known>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest membership in this node's log. Who is no member is forgotten.
    pub(crate) fn members_changed(&self, stored: &StoredMembers) {
        let mut all = self.lock();
        let mut known = std::mem::take(&mut *all);
        for (_, node) in stored.membership().nodes() {
            let mut one = known.remove(&node.dir_id).unwrap_or_default();
            one.member_at.clone_from(&node.address);
            all.insert(node.dir_id, one);
        }
    }

    /// A member was reached there.
    pub(crate) fn reached(&self, dir_id: &[u8; 16], address: &str) {
        if let Some(known) = self.lock().get_mut(dir_id) {
            known.reached = Some(address.to_owned());
        }
    }

    /// Someone says that a member is there.
    pub(crate) fn reported(&self, dir_id: &[u8; 16], address: &str) {
        if let Some(known) = self.lock().get_mut(dir_id)
            && !address.is_empty()
            && !known.reported.iter().any(|reported| reported == address)
        {
            known.reported.insert(0, address.to_owned());
            known.reported.truncate(REPORTED_COUNT_MAX);
        }
    }

    /// Where to look for a member, the likeliest place first; `listed` is where the list of nodes has it.
    pub(crate) fn of(&self, node: &Node, listed: Option<&str>) -> Vec<String> {
        let all = self.lock();
        let known = all.get(&node.dir_id);
        let of_known = known.into_iter().flat_map(|known| {
            let reached = known.reached.iter();
            reached.chain([&known.member_at]).chain(&known.reported)
        });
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

    /// Where this node reaches the members, for others who may have lost them.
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
