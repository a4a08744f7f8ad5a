//! Processes that gather facts as the transport does, and obey the real decisions.

use std::collections::{BTreeMap, BTreeSet};

use crate::transport::guards::{
    Decision, Facts, Members, Peer, Place, Placement, Refusal, Start, Subject, Test, Verdict,
    decide,
};
use crate::transport::membership_status::MembershipAt;
use crate::types::inquiry::Case;
use crate::types::replies::{Moment, Replies};
use crate::{ClusterId, Listed, Node, Presence};

/// The list and the membership with which the cluster was founded.
pub(super) const FOUNDED: &str = "A1 A2 A3";
/// No check of a peer needs more attempts than this.
const ATTEMPTS_COUNT_MAX: usize = 40;

/// Who answers at each address, and where that process has its members.
pub(super) type Network = BTreeMap<String, (Presence, Vec<String>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Checking,
    Serving,
    Stopped,
    Barred,
}

/// In which order attempts end that run at one time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    Ascending,
    Descending,
}

pub(super) const ORDERS: [Order; 2] = [Order::Ascending, Order::Descending];

#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) presence: Presence,
    pub(super) state: State,
    pub(super) has_served: bool,
    pub(super) start: Start,
    /// The addresses that accepted peers have named.
    pub(super) heard: BTreeSet<String>,
    /// When each running attempt began.
    pub(super) attempts: BTreeMap<String, Moment>,
    pub(super) order: Order,
    list: Vec<Listed>,
    originals: Option<Vec<String>>,
    replies: Replies,
}

/// A process that has just started with this list and this membership. It is the list's first entry.
pub(super) fn process(list: &str, log: &str) -> Process {
    let listed = |address: &str| Listed {
        id: id_of(address).into(),
        peer_address: address.to_owned(),
        client_address: String::new(),
    };
    let log = members(log);
    Process {
        presence: Presence {
            dir_id: [id_of(list); 16],
            cluster: Some(cluster(0)),
            is_copy: false,
            was_forced: false,
            process: list.to_owned(),
            list: list.split(' ').map(str::to_owned).collect(),
        },
        state: State::Checking,
        has_served: false,
        start: Start {
            first: log.clone(),
            former: log.clone(),
            latest: log.clone(),
            committed: log,
            ..Start::default()
        },
        heard: BTreeSet::new(),
        attempts: BTreeMap::new(),
        order: Order::Ascending,
        list: list.split(' ').map(listed).collect(),
        originals: None,
        replies: Replies::default(),
    }
}

pub(super) fn members(addresses: &str) -> Members {
    let member = |address: &str| {
        let node = Node {
            address: address.to_owned(),
            dir_id: [id_of(address); 16],
            ..Node::default()
        };
        (u64::from(id_of(address)), node)
    };
    addresses.split(' ').map(member).collect()
}

/// The processes at their own addresses.
pub(super) fn network<'a>(running: impl IntoIterator<Item = &'a Process>) -> Network {
    let running = running.into_iter().filter(|it| it.state != State::Stopped);
    running
        .map(|it| (it.address().to_owned(), it.answer()))
        .collect()
}

/// Every way to choose one of the `choices` for each of `count` places.
pub(super) fn products<T: Copy>(choices: &[T], count: usize) -> Vec<Vec<T>> {
    (0..count).fold(vec![Vec::new()], |shorter, _| {
        let longer =
            |it: &Vec<T>| Vec::from_iter(choices.iter().map(|last| [it, &[*last][..]].concat()));
        shorter.iter().flat_map(longer).collect()
    })
}

fn id_of(address: &str) -> u8 {
    address.as_bytes()[1] - b'0'
}

const fn cluster(id: u8) -> ClusterId {
    let id = [id; 16];
    ClusterId { id, seed: 0 }
}

impl Process {
    /// The same start with `--force-new-cluster`.
    pub(super) fn forced(mut self) -> Self {
        let alone = members(self.address());
        (self.presence.was_forced, self.presence.cluster) = (true, Some(cluster(1)));
        self.start.first = alone.clone();
        (self.start.latest, self.start.committed) = (alone.clone(), alone);
        self
    }

    /// It does not know yet that its membership is committed, and has this one before it.
    pub(super) fn after(mut self, former: &str) -> Self {
        (self.start.former, self.start.committed) = (members(former), members(former));
        self
    }

    /// Another process with the same list.
    pub(super) fn twin(mut self) -> Self {
        self.presence.process.push('\'');
        self
    }

    pub(super) fn mark(&mut self, originals: Vec<String>) {
        (self.presence.is_copy, self.originals) = (true, Some(originals));
    }

    pub(super) fn commit(&mut self, log: Members) {
        (self.start.latest, self.start.committed) = (log.clone(), log);
    }

    pub(super) fn address(&self) -> &str {
        self.presence.address()
    }

    pub(super) fn answer(&self) -> (Presence, Vec<String>) {
        let members_at = self.start.latest.values().map(|it| it.address.clone());
        (self.presence.clone(), members_at.collect())
    }

    /// The addresses that the address book would have.
    pub(super) fn known(&self) -> Vec<String> {
        let logged = self.start.latest.values().map(|it| &it.address);
        logged.chain(&self.heard).cloned().collect()
    }

    /// Decides about itself, and acts as `start_check` does.
    pub(super) fn check_itself(&mut self) {
        while matches!(self.state, State::Checking | State::Serving) {
            let Decision { verdict, ask } = self.decide(Subject::Own(&self.start));
            match verdict {
                Verdict::Proceed => (self.state, self.has_served) = (State::Serving, true),
                Verdict::Wait => assert!(!self.start.has_waited && !ask.is_empty(), "{self:#?}"),
                Verdict::Mark(originals) => {
                    assert_ne!(self.originals.as_ref(), Some(&originals));
                    self.mark(originals);
                    continue;
                }
                Verdict::Stop(_) => self.state = State::Stopped,
                Verdict::Bar(_) => self.state = State::Barred,
                Verdict::Refuse(refusal) => panic!("it refuses itself: {refusal}"),
            }
            return self.begin(ask);
        }
    }

    /// Ends these attempts one by one, and decides about itself after each.
    pub(super) fn end_attempts(&mut self, network: &Network, ends: impl Fn(&str) -> bool) {
        for address in self.running().into_iter().filter(|it| ends(it)) {
            self.end_attempt(&address, network);
            self.check_itself();
        }
    }

    /// A start at which every attempt ends in time.
    pub(super) fn start_in(&mut self, network: &Network) {
        self.check_itself();
        for _ in 0..3 {
            if self.state == State::Checking {
                self.end_attempts(network, |_| true);
            }
        }
        assert_ne!(self.state, State::Checking, "{self:#?}");
        self.attempts.clear();
    }

    /// Checks a peer as `PeerCheck` does. It decides after the end of each attempt, so any may come late.
    pub(super) fn admits(
        &mut self,
        other: &Self,
        test: Test<'_>,
        network: &Network,
    ) -> Result<(), Refusal> {
        let known = self.known();
        let both = [placement(other, self), placement(self, other)];
        let peer = Peer {
            presence: &other.presence,
            test,
            known: &known,
            placements: &Vec::from_iter(both.into_iter().flatten()),
            case: Case {
                since: self.replies.next_moment(),
                double: None,
            },
        };
        let mut ending = Vec::new();
        for _ in 0..ATTEMPTS_COUNT_MAX {
            let Decision { verdict, ask } = self.decide(Subject::Peer(&peer));
            self.begin(ask);
            match verdict {
                Verdict::Proceed => return Ok(()),
                Verdict::Refuse(refusal) => return Err(refusal),
                verdict => assert_eq!(verdict, Verdict::Wait),
            }
            // Each attempt has a time limit, so none is overtaken for ever.
            if ending.is_empty() {
                ending = self.running();
            }
            assert!(!ending.is_empty(), "it waits for no attempt");
            self.end_attempt(&ending.remove(0), network);
        }
        panic!("the check of {other:#?} does not end at {self:#?}");
    }

    pub(super) fn decide(&self, subject: Subject<'_>) -> Decision {
        let facts = Facts {
            own: &self.presence,
            list: &self.list,
            originals: self.originals.as_deref(),
            replies: &self.replies,
        };
        decide(&facts, subject)
    }

    /// The addresses with an attempt, in the order in which those end.
    fn running(&self) -> Vec<String> {
        let addresses = self.attempts.keys().cloned();
        match self.order {
            Order::Ascending => addresses.collect(),
            Order::Descending => addresses.rev().collect(),
        }
    }

    fn begin(&mut self, addresses: BTreeSet<String>) {
        for address in addresses {
            (self.attempts.entry(address)).or_insert_with(|| self.replies.next_moment());
        }
    }

    fn end_attempt(&mut self, address: &str, network: &Network) {
        let asked = self.attempts.remove(address).expect("it runs");
        let outcome = network.get(address).cloned();
        let outcome = outcome.ok_or_else(|| format!("no route to {address}"));
        self.replies.record(address, asked, outcome);
    }
}

/// The answerer checks first, as in the protocol. Each end that accepts the other records its addresses.
pub(super) fn handshake(
    caller: &mut Process,
    answerer: &mut Process,
    network: &Network,
) -> Result<(), Refusal> {
    answerer.admits(caller, Test::Caller(&[]), network)?;
    answerer.heard.insert(caller.address().to_owned());
    answerer.heard.extend(caller.answer().1);
    caller.admits(answerer, Test::Listed, network)?;
    caller.heard.insert(answerer.address().to_owned());
    caller.heard.extend(answerer.answer().1);
    Ok(())
}

/// Where the log of `subject` has it, and where that of `other` has.
fn placement(subject: &Process, other: &Process) -> Option<Placement> {
    let id = u64::from(id_of(subject.address()));
    // A membership is the later, the further its members have moved.
    let place = |log: &Members| {
        let index = log
            .values()
            .map(|it| u64::from(it.address.as_bytes()[0]))
            .sum();
        let address = log.get(&id)?.address.clone();
        let at = MembershipAt { term: 1, index };
        Some(Place { at, address })
    };
    (subject.presence.cluster == other.presence.cluster).then_some(Placement {
        listed: subject.address().to_owned(),
        found_at: None,
        logged: place(&subject.start.latest)?,
        is_logged_committed: subject.start.latest == subject.start.committed,
        committed: place(&other.start.committed)?,
    })
}
