//! Takeovers of a backup in a directory. All worlds have the same log id, like copies of one node.

use std::fs;

use serde_json::Value;

use super::{SEED, Scene};
use crate::world::World;

const TAKE_OVER: &[&str] = &["--take-over"];

impl Scene {
    /// The node `old` has the backup, and `new` has diverged from it.
    fn diverged() -> (Self, World) {
        let scene = Self::new();
        scene.node("old", 30);
        scene.backup("old", &[]);
        let new = World::live(&scene.path("new"), SEED + 2, 15);
        (scene, new)
    }

    fn upload(&self, node: &str, options: &[&str], status: i32) -> String {
        let (data, archive) = (format!("{node}/data"), format!("{node}/archive"));
        let arguments = ["backup", &data, "--archive", &archive, "--to", "backup"];
        self.run(&[&arguments, options].concat(), status)
    }

    fn manifest(&self, folder: &str) -> Value {
        let text = fs::read_to_string(self.path(folder).join("holdfast-manifest")).expect("there");
        serde_json::from_str(text.lines().next().expect("a line")).expect("JSON")
    }
}

fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[test]
fn the_old_log_with_the_same_id_gets_neither_the_new_generation_nor_the_location() {
    let (scene, new) = Scene::diverged();
    let said = scene.upload("new", TAKE_OVER, 0);
    assert_has(&said, "now belongs");
    assert_has(&said, "lacks the end of the earlier backup");
    for _ in ["before the first upload", "after it"] {
        for options in [&[], TAKE_OVER] {
            assert_has(&scene.upload("old", options, 4), "has taken this backup");
        }
        assert_has(&scene.upload("new", TAKE_OVER, 0), "already belongs");
        scene.upload("new", &[], 0);
        let restored = scene.run(&["restore", "backup", "--json"], 0);
        assert_has(&restored, &new.state(new.last_index()).digest);
    }
}

#[test]
fn a_new_generation_keeps_the_recovery_key() {
    let scene = Scene::new();
    scene.run(&["keygen", "--output", "own.key"], 0);
    let made = scene.run(&["keygen", "--output", "recovery.key"], 0);
    let recovery = made.split_whitespace().next().expect("a public key");
    let both = ["--key-file", "own.key", "--recipient", recovery];
    scene.node("old", 30);
    scene.backup("old", &both);
    let new = World::live(&scene.path("new"), SEED + 2, 15);
    scene.upload("new", &["--key-file", "own.key", "--take-over"], 0);
    assert_has(&scene.upload("new", &both[..2], 4), "--drop-recipient");
    scene.upload("new", &both, 0);
    let restored = scene.run(
        &["restore", "backup", "--key-file", "recovery.key", "--json"],
        0,
    );
    assert_has(&restored, &new.state(new.last_index()).digest);
}

#[test]
fn check_and_trial_fail_until_the_new_generation_is_complete() {
    let (scene, _) = Scene::diverged();
    scene.upload("new", TAKE_OVER, 0);
    assert_has(&scene.run(&["check", "backup"], 1), "is unfinished");
    assert_has(&scene.run(&["trial", "backup"], 1), "has no backup yet");
    assert!(!scene.path("backup/holdfast-trial").exists());
    scene.upload("new", &[], 0);
    for command in ["check", "trial"] {
        scene.run(&[command, "backup"], 0);
    }
}

#[test]
fn a_location_is_a_backup_without_its_first_generation() {
    let (scene, new) = Scene::diverged();
    scene.upload("new", TAKE_OVER, 0);
    scene.upload("new", &[], 0);
    let root = || fs::read(scene.path("backup/holdfast-backup")).expect("there");
    let before = root();
    for object in scene.objects() {
        fs::remove_file(object).expect("removed");
    }
    scene.run(&["check", "backup"], 0);
    scene.assert_restores(&new, new.last_index());
    scene.upload("new", &[], 0);
    assert_eq!(root(), before);
}

#[test]
fn an_unknown_retention_is_inherited_as_unknown() {
    let (scene, _) = Scene::diverged();
    scene.upload("new", TAKE_OVER, 0);
    fs::remove_file(scene.path("backup/holdfast-manifest")).expect("removed");
    let before = scene.objects();
    for _ in 0..2 {
        scene.upload("new", &[], 0);
        assert_eq!(
            scene.manifest("backup/generations/2")["keep_ms"],
            Value::Null
        );
    }
    assert_eq!(scene.objects(), before);
}
