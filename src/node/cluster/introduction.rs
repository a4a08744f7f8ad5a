//! What a node says when it opens a connection to another member, or a channel for a client.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::client::acl::DEFAULT_USER;
use crate::client::acl::rule::digest_of;
use crate::client::forwarding::trunk::TrunkId;
use crate::client::session::Session;
use crate::node::core::Core;

/// The leader only displays a client's name and library, so it gets no more of each than this.
const LABEL_BYTES_MAX: usize = 1 << 10;

/// What another node's connection is for, sent as JSON when it opens.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Introduction {
    Trunk {
        trunk: TrunkId,
    },
    /// Asks whether the command thread runs, because this trunk is silent.
    Probe {
        probe: TrunkId,
    },
    /// The leader of this term briefs its successor.
    Briefing {
        briefing: u64,
    },
}

impl Introduction {
    pub(crate) fn encode(&self) -> Bytes {
        to_json(self)
    }
}

/// The identity of a forwarded client, sent as JSON when its channel opens. It has no password,
/// because the follower has authenticated the client.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ClientIdentity {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) user: Vec<u8>,
    pub(crate) name: Vec<u8>,
    pub(crate) library: (Vec<u8>, Vec<u8>),
    pub(crate) no_evict: bool,
    /// The digest of the user's logged passwords on the follower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) passwords: Option<String>,
}

impl ClientIdentity {
    /// Encodes the identity of a session.
    pub(crate) fn of(core: &Core, session: &Session) -> Bytes {
        let label = |text: &[u8]| text.get(..LABEL_BYTES_MAX).unwrap_or(text).to_vec();
        to_json(&Self {
            id: session.id.0,
            address: session.address(),
            user: session.user.name.to_vec(),
            name: label(&session.name),
            library: (label(&session.library.0), label(&session.library.1)),
            no_evict: session.no_evict,
            passwords: passwords_digest(core, &session.user.name),
        })
    }
}

/// `None` for the default user, which cannot be deleted, and for one that is not in the log.
pub(crate) fn passwords_digest(core: &Core, name: &[u8]) -> Option<String> {
    let store = core.clients.users().logged(&core.group.keyspace().users);
    let rules = store.rules(name).filter(|_| name != DEFAULT_USER)?;
    let words = rules.split(|byte| *byte == b' ');
    let passwords = words.filter(|word| word.starts_with(b"#") || *word == b"nopass");
    Some(digest_of(&Vec::from_iter(passwords).concat()))
}

fn to_json(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    json.expect("numbers and strings always serialize").into()
}
