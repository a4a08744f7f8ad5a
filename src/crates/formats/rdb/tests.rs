//! Tests of `rdb`: sample files with known contents, round trips, corruption, and loading the
//! writer's output into a real redis-server.

mod back_lengths;
mod hostile;
mod model;
mod newer;
mod positions;
mod real_server;
mod round_trip;
mod samples;
mod version_14;
