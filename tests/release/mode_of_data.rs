//! The data of an earlier release keeps its compatibility mode.

use crate::fixtures::FIRST_RELEASE;
use crate::nodes::Nodes;

#[test]
fn data_without_a_recorded_mode_gets_7_and_keeps_a_configured_one() {
    let mut nodes = Nodes::unpack(&format!("{FIRST_RELEASE}/single"), 1);
    let eight = ["--holdfast-compatibility", "8"];
    for (options, version) in [(&[][..], "7.0.15"), (&eight, "8.8.0"), (&[], "8.8.0")] {
        nodes.restart_with(options);
        let client = &mut nodes.clients()[0];
        assert_eq!(client.ask(&["SET", "written", "now"]), "OK");
        assert_eq!(client.info_field("redis_version"), version, "{options:?}");
    }
}
