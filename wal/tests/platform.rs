//! The build script's platform check.

#[path = "../build.rs"]
#[expect(dead_code, reason = "only Cargo calls the script's `main`")]
mod build_script;

#[test]
fn only_linux_builds() {
    assert_eq!(build_script::unsupported_message("linux"), None);
    for target_os in ["macos", "windows", "freebsd", "android"] {
        let message = build_script::unsupported_message(target_os).expect("an error");
        assert!(message.contains("Linux only"), "{message}");
        assert!(message.contains(target_os), "{message}");
        assert_eq!(message.lines().count(), 1, "Cargo takes one line");
    }
}
