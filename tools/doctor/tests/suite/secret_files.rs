//! A file with a password or a key that cannot be used is refused with the reason, and without its secret.

use crate::inputs::{folder_of, run};
use crate::program::doctor;

#[test]
fn a_password_file_that_could_be_misread_is_refused_before_any_connection() {
    for (name, bytes, want) in [
        ("file", &b"sesame \n"[..], "a space before or after"),
        ("file", b"\tsesame", "a space before or after"),
        ("file", b"# production\nsesame\n", "several lines"),
        ("file", b"\r\n", "is empty"),
        ("file", b"\xff\xfes\0e\0", "not plain UTF-8"),
        ("other", b"sesame", "No such file"),
    ] {
        let folder = folder_of(&[(name, bytes)]);
        for line in [
            "ledger audit redis://127.0.0.1:1 wallet --password-file file",
            "diff redis://127.0.0.1:1 redis://127.0.0.1:2 --second-password-file file",
            "migrate redis://127.0.0.1:1 redis://127.0.0.1:2 --sentinel-password-file file",
        ] {
            let (status, said) = run(folder.path(), line);
            assert_eq!(status, 4, "{line}: {said}");
            assert!(said.contains(want) && !said.contains("sesame"), "{said}");
        }
    }
}

#[test]
fn a_public_key_in_place_of_the_private_one_is_named() {
    let folder = folder_of(&[]);
    let made = doctor(&["keygen", "--output", "key"], folder.path());
    std::fs::write(folder.path().join("public"), made.stdout).expect("a file");
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/fixtures/journal-1/encrypted"
    );
    let checked = doctor(&["check", archive, "--key-file", "public"], folder.path());
    let said = String::from_utf8_lossy(&checked.stderr);
    assert_eq!(checked.status.code(), Some(4), "{said}");
    assert!(
        said.contains("line 1 is not a private key, but a public one"),
        "{said}"
    );
}
