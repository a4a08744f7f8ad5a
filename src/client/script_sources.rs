//! [`ScriptSources`]: one copy of each script that any connection of this node keeps.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use holdfast_engine::scripts::ScriptSha;

/// The estimated memory of a script apart from its text.
const OVERHEAD_BYTES: usize = 200;

/// A script's source code. It leaves the table with its last connection.
#[derive(Debug)]
pub(crate) struct ScriptSource {
    pub(crate) sha: ScriptSha,
    pub(crate) body: Box<[u8]>,
    table: Rc<RefCell<Table>>,
}

impl Drop for ScriptSource {
    fn drop(&mut self) {
        let mut table = self.table.borrow_mut();
        table.sources.remove(&self.sha);
        table.bytes -= self.body.len() + OVERHEAD_BYTES;
    }
}

#[derive(Debug, Default)]
struct Table {
    sources: BTreeMap<ScriptSha, Weak<ScriptSource>>,
    bytes: usize,
}

/// The source code of all kept scripts.
#[derive(Debug, Default)]
pub(crate) struct ScriptSources(Rc<RefCell<Table>>);

impl ScriptSources {
    pub(crate) fn bytes(&self) -> usize {
        self.0.borrow().bytes
    }

    /// Returns the one copy of a script, and makes it if there is none.
    pub(crate) fn share(&self, body: &[u8]) -> Rc<ScriptSource> {
        let (mut table, sha) = (self.0.borrow_mut(), ScriptSha::of(body));
        if let Some(source) = table.sources.get(&sha).and_then(Weak::upgrade) {
            return source;
        }
        let source = Rc::new(ScriptSource {
            sha,
            body: body.into(),
            table: Rc::clone(&self.0),
        });
        table.sources.insert(sha, Rc::downgrade(&source));
        table.bytes += body.len() + OVERHEAD_BYTES;
        source
    }
}
