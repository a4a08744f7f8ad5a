//! The leader's decision on whether a new index fits in `maxmemory`. It is replicated, because each
//! node measures its own memory a little differently.

use super::{DATABASE, Definition};
use crate::control::{BUILD, INDEX};
use crate::effects::Effects;
use crate::keyspace::Keyspace;

/// The auxiliary field of a snapshot for an index that is not simply accepted.
pub(crate) const FIELD: &str = "hf-index-build";

/// What the leader has decided about an index.
#[derive(Clone, Debug)]
pub(crate) enum Build {
    /// It has fit once. Every node builds it, whatever memory that takes.
    Accepted,
    /// Nodes build it only within `maxmemory`. After FT.ALTER, it has the definition to go back to.
    Pending(Option<Definition>),
    /// It did not fit. It has no contents, and does not leave its group.
    Failed(Definition),
    /// Accepted, after the fields that FT.ALTER had added did not fit.
    Reverted,
}

impl Build {
    /// Reads a state and a name, or a state and a definition. Returns the name too.
    pub(crate) fn parse<'a>(words: &[&'a [u8]]) -> Option<(&'a [u8], Self)> {
        let build = match words {
            [b"ACCEPTED", _] => Self::Accepted,
            [b"REVERTED", _] => Self::Reverted,
            [b"PENDING", _] => Self::Pending(None),
            [b"PENDING", rest @ ..] => Self::Pending(Some(Definition::parse(rest).ok()?)),
            [b"FAILED", rest @ ..] => Self::Failed(Definition::parse(rest).ok()?),
            _ => return None,
        };
        Some((*words.get(1)?, build))
    }

    /// Reads the value of [`FIELD`].
    pub(crate) fn decode(value: &[u8]) -> Option<(&[u8], Self)> {
        let mut words = Vec::new();
        let len = holdfast_resp::read_command(value, &mut words).ok()?;
        Self::parse(&words).filter(|_| len == value.len())
    }

    /// The value of [`FIELD`], if it needs one.
    pub(crate) fn encode(&self, name: &[u8]) -> Option<Vec<u8>> {
        let mut value = bytes::BytesMut::new();
        holdfast_resp::encode_command(&self.words(name), &mut value);
        (!matches!(self, Self::Accepted)).then(|| value.to_vec())
    }

    /// The arguments of the effect [`BUILD`].
    pub(crate) fn words<'a>(&'a self, name: &'a [u8]) -> Vec<&'a [u8]> {
        let (state, definition) = match self {
            Self::Accepted => ("ACCEPTED", None),
            Self::Pending(previous) => ("PENDING", previous.as_ref()),
            Self::Failed(definition) => ("FAILED", Some(definition)),
            Self::Reverted => ("REVERTED", None),
        };
        let rest = definition.map_or_else(|| vec![name], Definition::words);
        [vec![state.as_bytes()], rest].concat()
    }

    pub(crate) const fn is_pending(&self) -> bool {
        matches!(self, Self::Pending(_))
    }

    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self, Self::Failed(_))
    }

    pub(super) const fn warning(&self) -> Option<&'static str> {
        match self {
            Self::Accepted | Self::Pending(_) => None,
            Self::Failed(_) => {
                Some("its build failed at maxmemory; raise the limit and create the index again")
            }
            Self::Reverted => {
                Some("the build after FT.ALTER failed at maxmemory, so it lacks the added fields")
            }
        }
    }
}

/// On the leader, accepts the pending indexes that are complete, and logs that.
pub fn accept_built(keyspace: &mut Keyspace, effects: &mut Effects) {
    let built = keyspace.indexes().filter(|it| it.awaits_acceptance());
    for definition in Vec::from_iter(built.map(|it| it.definition.clone())) {
        log(keyspace, effects, definition.name(), Build::Accepted);
    }
}

/// On the leader, discards the largest pending index and logs that. Returns whether there was one.
pub fn fail_pending(keyspace: &mut Keyspace, effects: &mut Effects) -> bool {
    let pending = keyspace.indexes().filter(|it| it.build.is_pending());
    let Some(index) = pending.max_by_key(|it| it.visited_bytes) else {
        return false;
    };
    let (definition, previous) = (index.definition.clone(), index.fallback());
    fail(keyspace, effects, &definition, previous);
    true
}

/// Discards an index, or goes back to its previous definition, and logs that.
pub(super) fn fail(
    keyspace: &mut Keyspace,
    effects: &mut Effects,
    definition: &Definition,
    previous: Option<Definition>,
) {
    let name = definition.name();
    // Replicas and restores see only the effects on definitions.
    keyspace.drop_index(name);
    effects.push(DATABASE, &[INDEX, b"DROP", name]);
    let build = match previous {
        Some(previous) => {
            let effect = [&[INDEX, b"CREATE"], &previous.words()[..]].concat();
            effects.push(DATABASE, &effect);
            keyspace.create_index(previous.clone());
            Build::Reverted
        }
        None => Build::Failed(definition.clone()),
    };
    log(keyspace, effects, name, build);
}

fn log(keyspace: &mut Keyspace, effects: &mut Effects, name: &[u8], build: Build) {
    effects.push(DATABASE, &[&[BUILD], &build.words(name)[..]].concat());
    keyspace.set_index_build(name, build);
}
