//! What the server reports: INFO, command logs and the HTTP port.

mod command_reports;
mod http;
mod info;
mod latency;
mod profiling;
