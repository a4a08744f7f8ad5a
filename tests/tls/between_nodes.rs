//! When members use TLS with each other, which certificates a member takes at a reload,
//! and what `--check-config` says of them.

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use holdfast_net::tls::{Settings, Tls, TlsError};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

use crate::authority::{Authority, Signed};
use crate::client::Client;
use crate::node::{Node, eventually};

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

/// It becomes valid in this many seconds.
fn sign_early(ca: &Authority, seconds: u64) -> Signed {
    let now = UNIX_EPOCH.elapsed().expect("a time");
    ca.sign_between("node", now + Duration::from_secs(seconds), 3000)
}

/// The certificates keep their paths, as at a reload.
fn replace(in_use: &Settings, next: &Settings) -> Result<(), TlsError> {
    let folder = tempfile::tempdir().expect("a folder");
    switch([in_use, next].into_iter().map(|settings| {
        let mut copy = settings.clone();
        if copy.client_cert_file.is_empty() {
            copy.client_cert_file.clone_from(&settings.cert_file);
            copy.client_key_file.clone_from(&settings.key_file);
        }
        for (name, path) in [
            ("server", &mut copy.cert_file),
            ("client", &mut copy.client_cert_file),
            ("ca", &mut copy.ca_cert_file),
        ] {
            let fixed = folder.path().join(name);
            std::fs::copy(&*path, &fixed).expect("copied");
            *path = fixed.display().to_string();
        }
        copy
    }))
}

/// Loads each of the settings in turn, if it is accepted.
fn switch(steps: impl IntoIterator<Item = Settings>) -> Result<(), TlsError> {
    let mut tls = Tls {
        secures_cluster: true,
        ..Tls::default()
    };
    for settings in steps {
        tls.settings = settings;
        let next = tls.load().expect("readable files").expect("TLS is enabled");
        tls.credentials.check_replacement(&next)?;
        tls.credentials.replace(next);
    }
    Ok(())
}

#[test]
fn the_ca_can_be_changed_one_option_at_a_time() {
    let (old, new) = (Authority::new(), Authority::new());
    let of =
        |issuer: &Authority, trusted: &Authority| settings(&issuer.sign("node"), &trusted.file);
    for halfway in [of(&old, &new), of(&new, &old)] {
        switch([of(&old, &old), halfway, of(&new, &new)]).expect("only an alarm");
    }
    let unusable = settings(&old.sign_for(ServerAuth), &old.file);
    switch([of(&old, &old), unusable]).expect_err("nobody accepts it");
}

#[test]
fn the_only_member_needs_no_client_certificate() {
    let ca = Authority::new();
    let nodes = Node::cluster(&ca, 1, &[]);
    let Signed { certificate, key } = ca.sign_for(ServerAuth);
    let mut client = Client::connect(&nodes[0], &ca, Some("client")).expect("a connection");
    let reply = client.ask(&[
        "CONFIG",
        "SET",
        "tls-cert-file",
        &certificate,
        "tls-key-file",
        &key,
    ]);
    assert_eq!(reply, b"+OK\r\n");
}

#[test]
fn working_files_are_replaced_only_by_working_ones() {
    let (ca, other) = (Authority::new(), Authority::new());
    let of = |signed| settings(&signed, &ca.file);
    let good = of(ca.sign("node"));
    let early = of(sign_early(&ca, 86_400));
    replace(&good, &of(sign_early(&ca, 280))).expect("it is valid soon");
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
        (sign_early(&ca, 280), TWO, 0, "within minutes"),
        (sign_early(&ca, 86_400), TWO, 1, "not valid yet"),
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

#[test]
fn members_with_a_tls_port_use_tls_unless_told_otherwise() {
    let authority = Authority::new();
    let mut nodes = Node::members(&authority, 3, &[]);
    nodes[2].end();
    nodes[2].again(&[""; 0]).await_service();
    let _plain = nodes[2].again(&["--tls-replication", "no"]);
    eventually("a plain node is refused", || {
        nodes[0].log().contains("does not speak TLS")
    });
}

#[test]
fn the_default_does_not_switch_one_node_of_a_running_cluster() {
    let authority = Authority::new();
    let mut nodes = Node::members(&authority, 3, &["--tls-replication", "no"]);
    nodes[2].end();
    let refused = nodes[2].again_without("--tls-replication");
    eventually("it names the step", || {
        refused.log().contains("set `tls-replication no`")
    });
    drop(refused);
    nodes[2].again(&[""; 0]).await_service();

    nodes.iter_mut().for_each(Node::end);
    let switch = |it: &Node| it.again(&["--tls-replication", "yes"]);
    let mut switched = Vec::from_iter(nodes.iter().map(switch));
    switched.iter().for_each(Node::await_service);
    switched[2].end();
    nodes[2].again_without("--tls-replication").await_service();
}
