//! Tests of the precedence between local, replicated and configured values.

use holdfast_engine::settings::Change;

use super::*;

struct Node {
    config: Config,
    layers: Layers,
}

impl Node {
    fn with_maxmemory(bytes: &str) -> Self {
        let mut config = Config::default();
        let set = config.set(b"maxmemory", &[bytes.as_bytes()], Origin::First);
        set.expect("valid");
        let layers = Layers::new(&config);
        Self { config, layers }
    }

    /// Returns `maxmemory`.
    fn follow(&mut self, store: &SettingStore, replay: Replay) -> usize {
        self.layers.follow(store, replay);
        self.layers.resolve(&mut self.config);
        self.config.maxmemory
    }

    fn set_local(&mut self, bytes: &str) {
        let set = self
            .config
            .set(b"maxmemory", &[bytes.as_bytes()], Origin::Command);
        set.expect("valid");
        self.layers.keep_local(b"maxmemory", &self.config);
    }
}

fn set(store: &mut SettingStore, name: &str, value: &str) {
    let pair = (name.as_bytes().into(), value.as_bytes().into());
    store.apply(Change::Set(Values::from([pair])));
}

#[test]
fn a_local_value_lasts_until_the_log_names_the_option_again() {
    let (mut node, mut store) = (Node::with_maxmemory("1"), SettingStore::default());
    set(&mut store, "maxmemory", "2");
    assert_eq!(node.follow(&store, Replay::Done), 2);
    node.set_local("3");
    set(&mut store, "maxmemory-samples", "9");
    assert_eq!(node.follow(&store, Replay::Done), 3);
    assert_eq!(node.layers.local(), ["maxmemory"]);
    set(&mut store, "maxmemory", "2");
    assert_eq!(node.follow(&store, Replay::Done), 2);
    node.set_local("3");
    store.apply(Change::Unset(vec![b"maxmemory"[..].into()]));
    assert_eq!(node.follow(&store, Replay::Done), 1);
}

#[test]
fn replay_and_rollback_keep_a_local_value() {
    let (mut node, mut store) = (Node::with_maxmemory("1"), SettingStore::default());
    node.set_local("3");
    for replay in [Replay::Running, Replay::Running, Replay::Done] {
        set(&mut store, "maxmemory", "2");
        assert_eq!(node.follow(&store, replay), 3);
    }
    let mut rolled_back = SettingStore::default();
    assert_eq!(node.follow(&rolled_back, Replay::Done), 3);
    set(&mut rolled_back, "maxmemory", "4");
    assert_eq!(node.follow(&rolled_back, Replay::Done), 4);
}

#[test]
fn a_rollback_restores_the_previous_value() {
    let (mut node, mut store) = (Node::with_maxmemory("1"), SettingStore::default());
    set(&mut store, "maxmemory", "2");
    assert_eq!(node.follow(&store, Replay::Done), 2);
    assert_eq!(node.follow(&SettingStore::default(), Replay::Done), 1);
}

#[test]
fn unknown_options_and_values_are_skipped() {
    let (mut node, mut store) = (Node::with_maxmemory("1"), SettingStore::default());
    set(&mut store, "from-the-future", "yes");
    set(&mut store, "requirepass", "x");
    set(&mut store, "maxmemory-policy", "from-the-future");
    set(&mut store, "maxmemory", "2");
    assert_eq!(node.follow(&store, Replay::Done), 2);
    assert!(node.config.passwords.is_empty());
    assert_eq!(node.layers.replicated(), ["maxmemory"]);
    assert_eq!(node.layers.differing_from_leader(), ["maxmemory-policy"]);
}

#[test]
fn a_node_differs_only_if_the_leader_has_another_value() {
    let mut store = SettingStore::default();
    let leader = Node::with_maxmemory("1");
    store.apply(Change::Leader(leader.layers.leader_values()));
    for (bytes, want) in [("1", &[][..]), ("2", &["maxmemory"]), ("0", &["maxmemory"])] {
        let mut node = Node::with_maxmemory(bytes);
        node.follow(&store, Replay::Done);
        assert_eq!(node.layers.differing_from_leader(), want, "{bytes}");
    }
}
