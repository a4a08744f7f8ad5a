//! Staged faults that hit subscribers, watchers and caches at every node. The rule: while its
//! connection stays open, a client cannot tell the cluster from one server, except by delay. A
//! transfer closes no connection.

use super::*;
use crate::clients::{Console, Reply};

/// How long each upset lasts, and how long the cluster then gets to settle.
const UPSET_MS: u64 = 2500;
const SETTLE_MS: u64 = 1500;
/// For how long of a transfer one follower's core stands still.
const STALL_MS: u64 = 150;
/// The pause between two messages of a publisher.
const PUBLISH_INTERVAL_MS: u64 = 20;
/// How long a reply or a message may take in a settled cluster.
const REPLY_MS: u64 = 500;
/// A TTL that ends during the upset.
const SHORT_TTL_MS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Upset {
    Transfer,
    FollowerPaused,
    LeaderCutOff,
    LeaderKilled,
}

const UPSETS: [Upset; 4] = [
    Upset::Transfer,
    Upset::FollowerPaused,
    Upset::LeaderCutOff,
    Upset::LeaderKilled,
];

/// A connection that lasts through an upset.
struct Connection {
    node: u64,
    console: Console,
    /// The replies and messages so far.
    received: Vec<Reply>,
    is_closed: bool,
}

impl Connection {
    fn read(&mut self, now_ms: u64) {
        while !self.is_closed {
            match self.console.receive(now_ms) {
                Ok(None) => return,
                Ok(Some(Reply::Error(text))) if text.starts_with("UNKNOWN") => {
                    self.is_closed = true;
                }
                Ok(Some(reply)) => self.received.push(reply),
                Err(what) => self.received.push(Reply::Error(what)),
            }
        }
    }

    /// The last elements of the push messages of one kind.
    fn pushed(&self, kind: &str) -> Vec<&Reply> {
        let kind = Reply::Value(Some(kind.into()));
        let messages = self.received.iter().filter_map(|reply| match reply {
            Reply::Array(parts) if parts.first() == Some(&kind) => parts.last(),
            _ => None,
        });
        messages.collect()
    }
}

impl World {
    /// A subscriber gets each acknowledged message once and in order, until it is closed.
    pub(super) fn subscribers_move(&mut self, late_ms: u64) {
        for upset in UPSETS {
            let mut subscribers = self.connect_everywhere(|_| vec!["SUBSCRIBE news".to_owned()]);
            let mut publishers = self.connect_everywhere(|_| Vec::new());
            let mut sent_counts = vec![0; publishers.len()];
            let mut due_ms = 0;
            self.upset(upset, late_ms, &mut |now_ms| {
                if now_ms < due_ms {
                    return;
                }
                due_ms = now_ms + PUBLISH_INTERVAL_MS;
                for (publisher, sent_count) in publishers.iter_mut().zip(&mut sent_counts) {
                    publisher.read(now_ms);
                    if !publisher.is_closed && publisher.received.len() == *sent_count {
                        let command = format!("PUBLISH news {}.{sent_count}", publisher.node);
                        publisher.console.send_more(&[command]);
                        *sent_count += 1;
                    }
                }
            });
            self.read_all(&mut publishers);
            self.read_all(&mut subscribers);
            for subscriber in &subscribers {
                self.judge_closing(upset, subscriber);
                for publisher in &publishers {
                    if let Some(what) = message_fault(subscriber, publisher) {
                        self.blame(upset, subscriber, &what);
                    }
                }
            }
        }
    }

    /// EXEC runs exactly if its watched key has neither changed nor expired.
    pub(super) fn watches_move(&mut self, late_ms: u64) {
        for upset in UPSETS {
            // The oracle expects each value, and each key with a TTL, to be written once.
            let key = |name: &str, node: u64| format!("{name}{upset:?}{node}");
            let mut create = |name: &str, ttl: &str| {
                self.connect_everywhere(|node| vec![format!("SET {0} {0}{ttl}", key(name, node))])
            };
            let mut groups = [
                ("kept", create("kept", "")),
                ("changed", create("changed", "")),
                ("expired", create("expired", &format!(" PX {SHORT_TTL_MS}"))),
            ];
            for (name, watchers) in &groups {
                for watcher in watchers {
                    let command = format!("WATCH {}", key(name, watcher.node));
                    watcher.console.send_more(&[command]);
                }
            }
            self.pass(REPLY_MS);
            self.connect_everywhere(|node| vec![format!("SET {0} new{0}", key("changed", node))]);
            self.upset(upset, late_ms, &mut |_| {});
            for (name, watchers) in &mut groups {
                for watcher in watchers.iter() {
                    let transaction = ["MULTI", "INCR transactions", "EXEC"];
                    watcher.console.send_more(&transaction);
                }
                self.read_all(watchers);
                for watcher in watchers.iter() {
                    self.judge_closing(upset, watcher);
                    match (*name, watcher.received.last()) {
                        _ if watcher.is_closed => {}
                        ("kept", Some(Reply::Array(_)))
                        | ("changed" | "expired", Some(Reply::Value(None))) => {}
                        (_, reply) => {
                            let what = format!("gets {reply:?} from EXEC for a {name} key");
                            self.blame(upset, watcher, &what);
                        }
                    }
                }
            }
        }
    }

    /// A tracking client hears of each change of a key that it has read, before and after the upset.
    pub(super) fn caches_move(&mut self, late_ms: u64) {
        for upset in UPSETS {
            let setup = ["HELLO 3", "CLIENT TRACKING ON", "GET cached"].map(str::to_owned);
            let mut caches = self.connect_everywhere(|_| setup.to_vec());
            self.upset(upset, late_ms, &mut |_| {});
            for _ in 0..2 {
                self.connect_everywhere(|_| vec!["INCR cached".to_owned()]);
                self.read_all(&mut caches);
                for cache in &mut caches {
                    self.judge_closing(upset, cache);
                    if !cache.is_closed && cache.pushed("invalidate").is_empty() {
                        self.blame(upset, cache, "keeps a stale value");
                    }
                    cache.received.clear();
                    cache.console.send_more(&["GET cached"]);
                }
                self.pass(REPLY_MS);
            }
        }
    }

    /// Opens a connection to each node, and waits for the replies to its commands.
    fn connect_everywhere(&mut self, commands: impl Fn(u64) -> Vec<String>) -> Vec<Connection> {
        let connect = |(&node, machine): (&u64, &mut Machine)| Connection {
            node,
            console: Console::send_all(machine, &commands(node), u64::MAX),
            received: Vec::new(),
            is_closed: false,
        };
        let founders = self.machines.range_mut(1..=FOUNDERS_COUNT);
        let mut connections: Vec<Connection> = founders.map(connect).collect();
        self.read_all(&mut connections);
        for connection in &connections {
            let (node, replies) = (connection.node, &connection.received);
            let has_error = replies.iter().any(|it| matches!(it, Reply::Error(_)));
            if has_error || connection.is_closed || replies.len() != commands(node).len() {
                let what = format!("not staged: n{node} answers {replies:?}");
                self.observer.oracle.violated(what);
            }
        }
        connections
    }

    fn read_all(&mut self, connections: &mut [Connection]) {
        self.pass(REPLY_MS);
        for connection in connections {
            connection.read(self.now_ms);
        }
    }

    /// Runs an upset and its repair. `act` is called with the time at each tick.
    fn upset(&mut self, upset: Upset, late_ms: u64, act: &mut dyn FnMut(u64)) {
        let Some(leader) = self.leader_of(0) else {
            return self.observer.oracle.violated("nobody leads".to_owned());
        };
        let successor = leader % FOUNDERS_COUNT + 1;
        let other = successor % FOUNDERS_COUNT + 1;
        self.pass_acting(PUBLISH_INTERVAL_MS + late_ms, act);
        self.note(format_args!("{upset:?}, while n{leader} leads"));
        match upset {
            Upset::Transfer => {
                if let Some(core) = self.machines.get(&leader).and_then(Machine::core) {
                    core.request_transfer(successor);
                }
                self.lag(other, 100);
                self.pass_acting(STALL_MS, act);
                self.lag(other, 0);
            }
            Upset::FollowerPaused => {
                if let Some(machine) = self.machines.get_mut(&other) {
                    machine.paused_until_ms = self.now_ms + UPSET_MS;
                }
            }
            Upset::LeaderCutOff => self.isolate(leader),
            Upset::LeaderKilled => self.stop(leader, Parting::Process),
        }
        self.pass_acting(UPSET_MS, act);
        if upset == Upset::LeaderKilled {
            self.restart(leader);
        }
        self.heal();
        self.pass_acting(SETTLE_MS, act);
        if upset == Upset::Transfer && !self.may_serve(successor) {
            let what = format!("not staged: n{successor} has not taken over");
            self.observer.oracle.violated(what);
        }
    }

    fn pass_acting(&mut self, time_ms: u64, act: &mut dyn FnMut(u64)) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            act(self.now_ms);
            self.tick();
        }
    }

    fn judge_closing(&mut self, upset: Upset, connection: &Connection) {
        if upset == Upset::Transfer && connection.is_closed {
            self.blame(upset, connection, "is closed");
        }
    }

    fn blame(&mut self, upset: Upset, connection: &Connection, what: &str) {
        let what = format!("{upset:?}: a client of n{} {what}", connection.node);
        self.observer.oracle.violated(what);
    }
}

/// How what a subscriber has heard from a publisher differs from what one server would deliver.
fn message_fault(subscriber: &Connection, publisher: &Connection) -> Option<String> {
    let prefix = format!("{}.", publisher.node);
    let number = |payload: &Reply| match payload {
        Reply::Value(Some(bytes)) => {
            let text = std::str::from_utf8(bytes).ok()?;
            text.strip_prefix(&prefix)?.parse::<usize>().ok()
        }
        _ => None,
    };
    let heard = Vec::from_iter(subscriber.pushed("message").into_iter().filter_map(number));
    if let Some([before, after]) = heard.windows(2).find(|pair| pair[0] >= pair[1]) {
        return Some(format!("hears message {prefix}{after} after {before}"));
    }
    let end = match subscriber.is_closed {
        true => heard.last().copied().unwrap_or(0),
        false => usize::MAX,
    };
    let mut replies = publisher.received.iter().enumerate().take(end);
    let missed = replies.find(|(at, it)| matches!(it, Reply::Number(_)) && !heard.contains(at));
    missed.map(|(at, _)| format!("misses message {prefix}{at}"))
}
