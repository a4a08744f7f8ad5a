//! A function library may use what release 0.1.0 could not load, even on that release's data.

use crate::fixtures::FIRST_RELEASE;
use crate::nodes::Nodes;

#[test]
fn a_library_reads_valkeys_constants_while_it_loads_and_when_it_is_called() {
    let at_load = "#!lua name=early\nredis.register_function(redis.SERVER_NAME, function() end)";
    let at_call = "#!lua name=late\n\
        redis.register_function('late', function() return redis.SERVER_NAME end)";
    let mut nodes = Nodes::single(FIRST_RELEASE);
    let mut client = nodes.clients().remove(0);
    assert_eq!(client.ask(&["FUNCTION", "LOAD", at_call]), "late");
    assert_eq!(client.ask(&["FCALL", "late", "0"]), "valkey");
    assert_eq!(client.ask(&["FUNCTION", "LOAD", at_load]), "early");
    nodes.restart();
    assert!(nodes.clients()[0].ask(&["FCALL", "valkey", "0"]).is_null());
}
