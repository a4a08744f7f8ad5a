//! The HTTP port: probes, Prometheus metrics and the status page.
