//! Which peers are refused, and the reason that the operator sees.

use std::cell::OnceCell;

use super::*;
use crate::transport::address_book::AddressBook;
use crate::transport::frame::Link;
use crate::transport::link_pool::LinkPool;
use crate::transport::refusal_log::RefusalLog;
use crate::transport::vote_gate::VoteGate;
use crate::transport::{LocalNode, MembershipStatus, Purpose, starting};
use crate::types::ElectionTimeout;
use crate::types::queue;
use crate::types::{LogId, Members, StoredMembers};
use crate::{FORMAT_LEVEL_MAX, FormatLevels, UPGRADE_ADVICE};

/// A peer whose identity the test chooses.
pub(super) struct FakePeer {
    id: u64,
    dir_id: [u8; 16],
    secret: &'static [u8],
    cluster: Option<ClusterId>,
    format_levels: FormatLevels,
    pub(super) membership_status: MembershipStatus,
    /// Those of its first connection, so that all come from one process.
    options: OnceCell<PeerOptions>,
}

impl FakePeer {
    /// Has the identity of node 2.
    pub(super) fn second_of(cluster: &Cluster) -> Self {
        Self {
            id: 2,
            dir_id: [2; 16],
            secret: b"secret",
            cluster: *cluster.disks[&1].cluster.lock().expect("no panic"),
            format_levels: FormatLevels::default(),
            membership_status: MembershipStatus::default(),
            options: OnceCell::new(),
        }
    }

    /// Node 1's response to a handshake that expects node `to` with directory `expected`.
    async fn call(&self, cluster: &Cluster, to: u64, expected: [u8; 16]) -> String {
        match self
            .connect(cluster, 1, to, expected, Purpose::Append)
            .await
        {
            Ok(_) => "welcome".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    /// Connects to node `called`, expecting node `to` with directory `expected`.
    pub(super) async fn connect(
        &self,
        cluster: &Cluster,
        called: u64,
        to: u64,
        expected: [u8; 16],
        purpose: Purpose,
    ) -> io::Result<Link> {
        let local = self.local_node(cluster);
        let address = &local.listed(called).expect("a listed node").peer_address;
        let connecting = local.connect(to, address, Some(expected), purpose);
        tokio::select! {
            connected = connecting => connected.map(|(link, _)| link),
            ended = starting::listen(&local.options) => panic!("no call back: {ended:?}"),
        }
    }

    /// It listens at an address of its own, where it can be called back.
    fn new_options(&self, cluster: &Cluster) -> PeerOptions {
        let own = cluster.disks[&1].dir.path().to_owned();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let mut list = cluster.list.clone();
        list.retain(|it| it.id != self.id);
        list.push(Listed {
            id: self.id,
            peer_address: listener.local_addr().expect("an address").to_string(),
            client_address: format!("client-{}:1", self.id),
        });
        PeerOptions {
            list,
            founding: Founding::Asks,
            secret: self.secret.to_vec(),
            belonging: Arc::new(
                Belonging::new(self.cluster, Box::new(|_| Ok(())))
                    .with_member(self.id, self.dir_id)
                    .with_format_levels(self.format_levels.clone()),
            ),
            accept: Some(Arc::new(TcpAccept(vec![listener]))),
            dial: Arc::new(crate::TcpDial),
            seed: 0,
            dir: own,
            check_payload,
            snapshots: SNAPSHOTS,
            volumes: VOLUMES,
            transfer_bytes_per_second: 0,
            clocks: PeerClocks::new(|| 0),
        }
    }

    fn local_node(&self, cluster: &Cluster) -> LocalNode {
        let options = self
            .options
            .get_or_init(|| self.new_options(cluster))
            .clone();
        let (queue, _events) = queue::events(1 << 20);
        LocalNode {
            id: self.id,
            dir_id: self.dir_id,
            started_ms: 0,
            options,
            queue,
            membership_status: self.membership_status.clone(),
            address_book: AddressBook::default(),
            refusal_log: RefusalLog::default(),
            sentinel_ports: std::sync::Arc::default(),
            description: crate::transport::probe::Description::default(),
            election_timeout: ElectionTimeout::DEFAULT,
            vote_gate: VoteGate::new(Duration::ZERO),
            link_pool: LinkPool::default(),
            starting_peers: starting::StartingPeers::default(),
            repair_queue: crate::transport::repair::RepairQueue::default(),
            snapshot_suspected: Arc::default(),
            standing: crate::transport::standing::Standing::default(),
            terms: crate::storage::term_history::TermHistory::default(),
            is_shard: Arc::default(),
            init_commands_count: Arc::default(),
        }
    }
}

/// The status of a founding member that has seen no later membership.
fn member_of_old(id: u64, dir_id: [u8; 16]) -> MembershipStatus {
    named_at(LogId::new(0.into(), 0), id, dir_id)
}

/// The status of a node whose latest membership is at `log_id` and includes it.
pub(super) fn named_at(log_id: LogId, id: u64, dir_id: [u8; 16]) -> MembershipStatus {
    let node = crate::Node {
        dir_id,
        ..crate::Node::default()
    };
    let ids = std::collections::BTreeSet::from([id]);
    let members = Members::new(vec![ids], BTreeMap::from([(id, node)])).expect("one voter");
    let membership_status = MembershipStatus::default();
    membership_status.members_changed(&StoredMembers::new(Some(log_id), members), id, &dir_id);
    membership_status
}

#[test]
fn each_kind_of_invalid_peer_is_refused_with_its_reason() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    cluster.change(Change::Remove { id: 3 }).expect("removed");
    cluster.write("after", &[1, 2]);
    let ours = *cluster.disks[&1].cluster.lock().expect("no panic");
    let foreign = ours.map(|ours| ClusterId {
        id: [0xee; 16],
        ..ours
    });
    let member = || FakePeer::second_of(&cluster);
    let guessing = FakePeer {
        secret: b"guessed",
        ..member()
    };
    let of_another = FakePeer {
        cluster: foreign,
        ..member()
    };
    let wiped = FakePeer {
        dir_id: [9; 16],
        ..member()
    };
    let uninitialized = FakePeer {
        id: 4,
        dir_id: [4; 16],
        cluster: None,
        ..member()
    };
    let removed = FakePeer {
        id: 3,
        dir_id: [3; 16],
        membership_status: member_of_old(3, [3; 16]),
        ..member()
    };
    let cases: [(&FakePeer, u64, [u8; 16], &str); 8] = [
        (&removed, 1, [1; 16], "node 3 was removed from the cluster"),
        (&member(), 1, [1; 16], "welcome"),
        (&guessing, 1, [1; 16], "another cluster secret"),
        (&of_another, 1, [1; 16], "node 2 belongs to cluster eeee"),
        (
            &wiped,
            1,
            [1; 16],
            "node 2 is known by another data directory",
        ),
        (&uninitialized, 1, [1; 16], "node 4 is in no cluster"),
        (
            &member(),
            1,
            [7; 16],
            "node 1 runs on another data directory",
        ),
        (&member(), 3, [1; 16], "this is node 1, not node 3"),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    for (fake_peer, to, expected, words) in cases {
        let answer = runtime.block_on(fake_peer.call(&cluster, to, expected));
        assert!(answer.contains(words), "{answer:?} instead of {words:?}");
    }
}

fn at_level_eight() -> FormatLevels {
    FormatLevels::new(8, Box::new(|_| Ok(())))
}

#[test]
fn a_member_at_an_old_level_is_refused_in_both_directions_and_not_raised() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime");
    let old = FakePeer {
        format_levels: at_level_eight(),
        ..FakePeer::second_of(&cluster)
    };
    let answer = runtime.block_on(old.call(&cluster, 1, [1; 16]));
    let refusal = |id| format!("node {id} runs below format level 9; {UPGRADE_ADVICE}");
    assert_eq!(answer, refusal(2));

    cluster.stop(1);
    cluster.format_levels.insert(1, at_level_eight());
    cluster.start(1);
    let new = FakePeer::second_of(&cluster);
    let answer = runtime.block_on(new.call(&cluster, 1, [1; 16]));
    assert_eq!(answer, refusal(1));
    assert_eq!(cluster.format_levels[&1].directory(), 8);
}

#[test]
fn an_empty_node_that_announces_an_old_level_joins_and_is_raised() {
    let mut cluster = Cluster::of(3);
    cluster.format_levels.insert(3, at_level_eight());
    (1..=3).for_each(|id| cluster.start(id));
    cluster.write("first", &[1, 2, 3]);
    assert_eq!(cluster.format_levels[&3].directory(), FORMAT_LEVEL_MAX);
}
