//! Which certificates a member takes at a reload, and what `--check-config` says of them.

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use holdfast_net::tls::{Settings, Tls, TlsError};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

use crate::authority::{Authority, Signed};

fn settings(own: &Signed, trusted: &str) -> Settings {
    Settings {
        cert_file: own.certificate.clone(),
        key_file: own.key.clone(),
        ca_cert_file: trusted.to_owned(),
        ..Settings::default()
    }
}

fn with_client(settings: &Settings, client: Signed) -> Settings {
    Settings {
        client_cert_file: client.certificate,
        client_key_file: client.key,
        ..settings.clone()
    }
}

fn replace(in_use: &Settings, next: &Settings) -> Result<(), TlsError> {
    let mut tls = Tls {
        secures_cluster: true,
        ..Tls::default()
    };
    let [in_use, next] = [in_use, next].map(|settings| {
        tls.settings = settings.clone();
        tls.load().expect("readable files").expect("TLS is enabled")
    });
    tls.credentials.replace(in_use);
    tls.credentials.check_replacement(&next)
}

#[test]
fn working_files_are_replaced_only_by_working_ones() {
    let (ca, other) = (Authority::new(), Authority::new());
    let of = |signed| settings(&signed, &ca.file);
    let good = of(ca.sign("node"));
    let tomorrow = UNIX_EPOCH.elapsed().expect("a time") + Duration::from_secs(86_400);
    let early = of(ca.sign_between("node", tomorrow, 3000));
    let rsa_only = Settings {
        protocols: "TLSv1.2".to_owned(),
        ciphers: "ECDHE-RSA-AES128-GCM-SHA256".to_owned(),
        ..good.clone()
    };
    for (next, reason) in [
        (of(ca.sign_for(ServerAuth)), "wrong key usage"),
        (of(ca.sign_for(ClientAuth)), "wrong key usage"),
        (of(ca.sign_until("node", 2001)), "has expired"),
        (early.clone(), "not valid yet"),
        (of(other.sign("node")), "no trusted authority"),
        (
            settings(&ca.sign("node"), &other.file),
            "no trusted authority",
        ),
        (
            with_client(&good, other.sign("node")),
            "tls-client-cert-file",
        ),
        (rsa_only, "with these options"),
    ] {
        let error = replace(&good, &next).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert!(replace(&good, &early).is_err_and(|it| it.is_early()));
    let split = with_client(&of(ca.sign_for(ServerAuth)), ca.sign_for(ClientAuth));
    for next in [split, settings(&other.sign("node"), &other.file)] {
        replace(&good, &next).expect("it works");
    }
}

#[test]
fn a_node_that_trusts_only_the_ca_of_the_others_can_renew() {
    let (own, theirs) = (Authority::new(), Authority::new());
    let of = |signed| settings(&signed, &theirs.file);
    let (in_use, renewed) = (of(own.sign("node")), of(own.sign("node")));
    replace(&in_use, &renewed).expect("no worse");
    replace(&of(own.sign_until("node", 2001)), &renewed).expect("better");
    for next in [own.sign_for(ServerAuth), own.sign_until("node", 2001)] {
        replace(&in_use, &of(next)).expect_err("nobody accepts it");
    }
}

#[test]
fn the_check_fails_only_for_a_certificate_that_no_node_can_accept() {
    const TWO: &str = "1=127.0.0.1:1/2 2=127.0.0.1:3/4";
    let (ca, other) = (Authority::new(), Authority::new());
    let folder = tempfile::tempdir().expect("a folder");
    for (signed, cluster, status, text) in [
        (ca.sign("node"), TWO, 0, ""),
        (ca.sign_for(ServerAuth), TWO, 1, "wrong key usage"),
        (ca.sign_until("node", 2001), TWO, 1, "has expired"),
        (other.sign("node"), TWO, 0, "no trusted authority"),
        (
            ca.sign_for(ServerAuth),
            "1=127.0.0.1:1/2",
            0,
            "wrong key usage",
        ),
        (ca.sign_for(ServerAuth), "", 0, ""),
        (
            ca.sign("node"),
            "1=127.0.0.1:1",
            0,
            "do not find its `tls-port` 2",
        ),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_holdfast"))
            .args("--check-config --port 1 --tls-port 2 --tls-replication yes".split(' '))
            .args(["--cluster", cluster, "--tls-ca-cert-file", &ca.file])
            .args(["--tls-cert-file", &signed.certificate])
            .args(["--tls-key-file", &signed.key])
            .current_dir(folder.path())
            .output()
            .expect("the server runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{text}: {errors}");
        assert!(errors.contains(text), "{text}: {errors}");
        assert_eq!(errors.is_empty(), text.is_empty(), "{errors}");
    }
}
