//! The workload `tails`: a blocked `XREAD` with `$` must get the very next entry, even from another leader.
//!
//! In each round a reader blocks, and a second client waits until the reader's node shows that. Only then are entries
//! added, until the reader has its reply. Each has an id of its own, so it can be sent again blindly.

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, Reply};
use crate::machine::Machines;
use crate::oracle::Excuse;
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

const KEY: &str = "{c}tail";
/// The pause before a command is repeated, at most.
const RETRY_MS_MAX: u64 = 40;

#[derive(Debug)]
pub(super) struct Tails {
    reader: Option<Reader>,
    /// The second client's command, and its node.
    call: Option<(Call, u64, Console)>,
    /// The id of the next entry, and whether it has been sent.
    next_id: u64,
    is_next_sent: bool,
    rounds_count: usize,
    results_count: usize,
    pause_ms: u64,
    next_ms: u64,
    chance: Chance,
}

#[derive(Debug)]
struct Reader {
    node: u64,
    console: Console,
    /// The entry that it must get, once it is known to be blocked.
    wanted_id: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Look,
    Add,
}

impl Tails {
    pub(super) const fn new(pause_ms: u64, chance: Chance) -> Self {
        Self {
            reader: None,
            call: None,
            next_id: 1,
            is_next_sent: false,
            rounds_count: 0,
            results_count: 0,
            pause_ms,
            next_ms: 0,
            chance,
        }
    }

    /// Continues the round.
    fn proceed(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<()> {
        let writer = scene.writer_of(KEY, &mut self.chance)?;
        let (call, node, command) = match &self.reader {
            Some(Reader {
                node,
                wanted_id: None,
                ..
            }) => (Call::Look, *node, "CLIENT LIST NODE LOCAL".to_owned()),
            None if !self.is_next_sent => {
                self.rounds_count += 1;
                let name = format!("CLIENT SETNAME tail{}", self.rounds_count);
                let commands = [name, format!("XREAD COUNT 1 BLOCK 0 STREAMS {KEY} $")];
                let console = Console::send_all(machines.get_mut(&writer)?, &commands, u64::MAX);
                self.reader = Some(Reader {
                    node: writer,
                    console,
                    wanted_id: None,
                });
                return Some(());
            }
            _ => (
                Call::Add,
                writer,
                format!("XADD {KEY} MAXLEN 1000 {}-0 f v", self.next_id),
            ),
        };
        self.call = Some((
            call,
            node,
            Console::send(machines.get_mut(&node)?, &command, u64::MAX),
        ));
        self.is_next_sent |= matches!(call, Call::Add);
        Some(())
    }

    fn end_call(&mut self, call: Call, reply: &Reply, now_ms: u64) -> Result<(), String> {
        let (text, mut pause_ms) = (reply.to_string(), RETRY_MS_MAX);
        match (call, &mut self.reader) {
            _ if reply.failure().is_some() => {}
            (Call::Look, Some(reader)) => {
                let name = format!(" name=tail{} ", self.rounds_count);
                let line = text.split("\\n").find(|it| it.contains(&name));
                if line.is_some_and(|it| it.contains(" flags=b ")) {
                    (reader.wanted_id, pause_ms) = (Some(self.next_id), 2 * self.pause_ms);
                }
            }
            (Call::Look, None) => {}
            _ if text == format!("{}-0", self.next_id) || text.contains("equal or smaller") => {
                (self.next_id, self.is_next_sent) = (self.next_id + 1, false);
            }
            _ => return Err(format!("the XADD of {}-0 gets {text}", self.next_id)),
        }
        self.next_ms = now_ms + self.chance.below(pause_ms);
        Ok(())
    }
}

impl Workload for Tails {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        if self.call.is_none() && scene.now_ms >= self.next_ms {
            self.proceed(scene, machines);
        }
    }

    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        self.reader.as_ref()?.wanted_id?;
        self.send(scene, machines);
        Some("a blocked XREAD gets no entry".to_owned())
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        if let Some((call, _, console)) = &mut self.call
            && let Some(reply) = console.receive(scene.now_ms)?
        {
            let call = *call;
            self.call = None;
            // A paused client has the flag of a blocked one, although its command has not run.
            let (excuses, now) = (&scene.oracle.excuses, scene.now_ms..=scene.now_ms);
            if matches!(call, Call::Add) || !excuses.has(Excuse::ClientPause, now) {
                self.end_call(call, &reply, scene.now_ms)?;
            } else {
                self.next_ms = scene.now_ms + RETRY_MS_MAX;
            }
        }
        let Some(reader) = &mut self.reader else {
            return Ok(());
        };
        let Some(reply) = reader
            .console
            .receive(scene.now_ms)?
            .filter(|it| it.to_string() != "OK")
        else {
            return Ok(());
        };
        let what = format!("n{} answers a blocked XREAD with {reply}", reader.node);
        trace.add(scene.now_ms, format_args!("{what}"));
        let wanted = reader
            .wanted_id
            .map(|id| format!("[[{KEY} [[{id}-0 [f v]]]]]"));
        let is_wanted = wanted == Some(reply.to_string());
        self.results_count += usize::from(is_wanted);
        self.reader = None;
        let is_wrong = !is_wanted && reply.failure().is_none();
        Rule::History.forbid(is_wrong.then(|| format!("{what}, but the next entry is {wanted:?}")))
    }

    fn disconnect(&mut self, node: u64) {
        self.reader.take_if(|it| it.node == node);
        self.call.take_if(|it| it.1 == node);
    }

    /// A new entry commits before the next round, so that no lost one can appear in it.
    fn forget_past(&mut self) {
        (self.reader, self.call) = (None, None);
        (self.next_id, self.is_next_sent) = (self.next_id + 1, true);
    }

    fn results_count(&self) -> usize {
        self.results_count
    }
}
