//! Every HTTP route, metric and field of `/status.json` of the last release still exists.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::fixtures::{NEWEST_RELEASE, json_lines, lines, words};
use crate::nodes::Nodes;

#[test]
fn every_route_answers_with_its_status_and_content_type() {
    let mut nodes = Nodes::single(NEWEST_RELEASE);
    nodes.clients();
    nodes.wait_for(|nodes| (nodes.get(1, "/ready").body == "ready\n").then_some(()));
    for route in json_lines(&format!("{NEWEST_RELEASE}/routes.jsonl")) {
        let [path, status, content_type] = words(&route)[..] else {
            panic!("not a route: {route}");
        };
        let head = nodes.get(1, path).head;
        assert_eq!(head.split(' ').nth(1), Some(status), "{path}: {head}");
        let header = format!("content-type: {content_type}");
        assert!(head.lines().any(|line| line == header), "{path}: {head}");
    }
}

#[test]
fn a_single_node_has_every_metric_and_status_field() {
    check_names(Nodes::single(NEWEST_RELEASE), "single");
}

#[test]
fn a_leader_has_every_metric_and_status_field() {
    check_names(Nodes::cluster(NEWEST_RELEASE), "leader");
}

#[test]
fn a_shard_has_every_metric_and_status_field() {
    check_names(Nodes::shard(&format!("{NEWEST_RELEASE}/shard-1")), "shard");
}

fn check_names(mut nodes: Nodes, role: &str) {
    // Some figures exist only after a snapshot, and others only while there are writes.
    for mut client in nodes.clients() {
        assert_eq!(client.ask(&["SAVE"]), "OK");
    }
    let recorded = lines(&format!("{NEWEST_RELEASE}/http-{role}.txt"));
    // The pages lag behind the node, and the charts need a few seconds for their first point.
    nodes.wait_for(|nodes| {
        let mut client = nodes.try_clients()?.remove(0);
        client.ask(&["INCR", "{stays}polls"]);
        let leader = client.info_field("raft_node_id");
        let found = names(nodes, leader.parse().expect("an id"));
        let missing: Vec<_> = recorded.iter().filter(|it| !found.contains(*it)).collect();
        println!("missing: {missing:?}");
        missing.is_empty().then_some(())
    });
}

/// In the form of `http_names` in `record/interface.py`.
fn names(nodes: &Nodes, id: usize) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for line in nodes.get(id, "/metrics").body.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            names.insert(name_and_type.to_owned());
        } else if !line.starts_with('#') {
            let (name, rest) = line.split_once(['{', ' ']).expect("a sample");
            let labels = rest.split(',').filter_map(|label| label.split_once('='));
            names.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
            names.insert(name.to_owned());
        }
    }
    let status = serde_json::from_str(&nodes.get(id, "/status.json").body);
    add_fields("status", &status.expect("JSON"), &mut names);
    names
}

fn add_fields(path: &str, value: &Json, names: &mut BTreeSet<String>) {
    names.insert(path.to_owned());
    for (name, field) in value.as_object().into_iter().flatten() {
        add_fields(&format!("{path}.{name}"), field, names);
    }
    for item in value.as_array().into_iter().flatten() {
        add_fields(path, item, names);
    }
}
