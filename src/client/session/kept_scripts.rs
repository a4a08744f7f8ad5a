//! [`KeptScripts`]: the scripts that a connection has sent with EVAL.
//!
//! A library may send a script once per connection, and name it by its SHA-1 from then on. A
//! connection outlives leaders and their caches, so it keeps the source code itself.

use std::collections::VecDeque;
use std::rc::Rc;

use holdfast_engine::scripts::ScriptSha;

/// How many scripts from EVAL a node caches, as in Redis 7.4, and how many a connection keeps.
pub(crate) const EVALUATED_MAX: usize = 500;

/// A script's source code, shared by all connections that have sent it.
#[derive(Debug)]
pub(crate) struct ScriptSource {
    pub(crate) sha: ScriptSha,
    pub(crate) body: Box<[u8]>,
}

/// One script of one connection.
#[derive(Debug)]
pub(crate) struct KeptScript {
    pub(crate) source: Rc<ScriptSource>,
    /// The count of SCRIPT FLUSH when the script was sent. A follower's own count may lag, so it
    /// asks for the leader's.
    pub(crate) flushes_count: u64,
    /// On a follower: whether the client's session at the leader has it too.
    pub(crate) is_at_leader: bool,
}

/// A connection's scripts, the most recently used first.
#[derive(Debug, Default)]
pub(crate) struct KeptScripts {
    scripts: VecDeque<KeptScript>,
    bytes: usize,
}

impl KeptScripts {
    pub(crate) fn is_empty(&self) -> bool {
        self.scripts.is_empty()
    }

    /// The size of their source code.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Finds a script, and marks it as used.
    pub(crate) fn by_sha(&mut self, sha: &ScriptSha) -> Option<&mut KeptScript> {
        self.touch(|source| source.sha == *sha)
    }

    /// Like [`Self::by_sha`]. Comparing source code is faster than hashing it.
    pub(crate) fn by_body(&mut self, body: &[u8]) -> Option<&mut KeptScript> {
        self.touch(|source| *source.body == *body)
    }

    fn touch(&mut self, is_wanted: impl Fn(&ScriptSource) -> bool) -> Option<&mut KeptScript> {
        let at = self.scripts.iter().position(|it| is_wanted(&it.source))?;
        let script = self.scripts.remove(at)?;
        self.scripts.push_front(script);
        self.scripts.front_mut()
    }

    /// Adds a script that is not kept yet, and drops the least recently used beyond the limits.
    pub(crate) fn insert(&mut self, script: KeptScript, bytes_max: usize) {
        self.bytes += script.source.body.len();
        self.scripts.push_front(script);
        while (self.scripts.len() > EVALUATED_MAX || self.bytes > bytes_max)
            && let Some(dropped) = self.scripts.pop_back()
        {
            self.bytes -= dropped.source.body.len();
            // The session at the leader has not seen every use, so it may drop another one.
            self.forget_leader();
        }
    }

    /// Records that the leader may have none of the scripts.
    pub(crate) fn forget_leader(&mut self) {
        for script in &mut self.scripts {
            script.is_at_leader = false;
        }
    }
}
