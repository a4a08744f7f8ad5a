//! Stops a build for any system other than Linux with one message.
//!
//! Both binaries depend on this crate, and a build script runs before the crate is compiled. A `compile_error!` would be
//! reported together with every missing system call.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target_os = std::env::var("CARGO_CFG_TARGET_OS").unwrap_or_default();
    if let Some(message) = unsupported_message(&target_os) {
        println!("cargo::error={message}");
    }
}

/// The build error for `target_os`, unless it is supported.
pub(crate) fn unsupported_message(target_os: &str) -> Option<String> {
    (target_os != "linux").then(|| {
        format!(
            "Holdfast runs on Linux only, but this build targets {target_os}. \
             Build and run it in a Linux container or virtual machine."
        )
    })
}
