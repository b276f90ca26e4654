//! Handshakes and reloads over in-memory connections.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose as Usage, date_time_ymd};
use rustls::ClientConfig;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use tempfile::{TempDir, tempdir};
use tokio::io::duplex;
use tokio_rustls::TlsConnector;

use crate::peer_verifier::PeerVerifier;
use crate::provider::provider;
use crate::{Authority, Identity, Issued, TlsError, certificate_hosts, handshake_failure, pem};

fn issue(ca: &Authority, days: u32) -> Issued {
    ca.issue("n", &["n.test".into(), "::1".into()], days)
        .unwrap()
}

fn unusual(ca: &Authority, change: impl FnOnce(&mut CertificateParams)) -> Issued {
    let mut params = CertificateParams::new(["n.test".to_owned()]).unwrap();
    change(&mut params);
    ca.sign(&params).unwrap()
}

fn directory(ca: &Authority, issued: &Issued) -> TempDir {
    let dir = tempdir().unwrap();
    fs::write(dir.path().join("ca"), ca.certificate_pem()).unwrap();
    write_pair(dir.path(), &issued.certificate_pem, &issued.key_pem);
    dir
}

fn write_pair(dir: &Path, certificate: &str, key: &str) {
    fs::write(dir.join("cert"), certificate).unwrap();
    fs::write(dir.join("key"), key).unwrap();
}

fn load(dir: &Path) -> Result<Identity, TlsError> {
    Identity::load(&dir.join("cert"), &dir.join("key"), Some(&dir.join("ca")))
}

/// Why `node` rejects a peer that trusts `ca` and presents `issued`, if it does.
async fn rejection(node: &Identity, ca: &Authority, issued: Option<&Issued>) -> Option<String> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(pem::roots(ca.certificate_pem().as_bytes()).unwrap());
    let config = match issued {
        Some(issued) => {
            let chain = pem::certificates(issued.certificate_pem.as_bytes()).unwrap();
            let key = pem::private_key(issued.key_pem.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let (near, far) = duplex(1 << 16);
    let connecting =
        TlsConnector::from(Arc::new(config)).connect("n.test".try_into().unwrap(), near);
    let (accepted, _) = tokio::join!(node.accept_peer(far), connecting);
    accepted
        .err()
        .map(|error| handshake_failure(&error).unwrap())
}

#[tokio::test]
async fn peer_needs_valid_node_certificate() {
    let ca = Authority::generate().unwrap();
    let node = load(directory(&ca, &issue(&ca, 1)).path()).unwrap();
    assert_eq!(rejection(&node, &ca, Some(&issue(&ca, 1))).await, None);
    let anonymous = rejection(&node, &ca, None).await;
    assert_eq!(anonymous.unwrap(), "no certificate was presented");
    let only = |usage| unusual(&ca, |params| params.extended_key_usages = vec![usage]);
    let expired = unusual(&ca, |params| params.not_after = date_time_ymd(2020, 1, 1));
    for (issued, expected) in [
        (issue(&Authority::generate().unwrap(), 1), "trusted CA"),
        (only(Usage::ClientAuth), "for server authentication"),
        (only(Usage::ServerAuth), "for client authentication"),
        (expired, "expired"),
    ] {
        let reason = rejection(&node, &ca, Some(&issued)).await.unwrap();
        assert!(reason.contains(expected), "{reason}");
        assert!(load(directory(&ca, &issued).path()).is_err(), "{expected}");
    }
}

#[tokio::test]
async fn the_dialer_checks_the_host() {
    let ca = Authority::generate().unwrap();
    let node = load(directory(&ca, &issue(&ca, 1)).path()).unwrap();
    for (address, is_valid) in [("n.test:1", true), ("[::1]:1", true), ("m.test:1", false)] {
        let (near, far) = duplex(1 << 16);
        let (connected, _) = tokio::join!(node.connect_peer(address, near), node.accept_peer(far));
        assert_eq!(connected.is_ok(), is_valid, "{address}");
    }
}

#[test]
fn unusable_files_keep_the_previous_certificate() {
    let ca = Authority::generate().unwrap();
    let (old, new) = (issue(&ca, 1), issue(&ca, 2));
    let foreign = issue(&Authority::generate().unwrap(), 3);
    let misnamed = ca.issue("m", &["m.test".into()], 4).unwrap();
    let dir = directory(&ca, &old);
    let node = load(dir.path()).unwrap();
    node.require_address("n.test:1").unwrap();
    let reload = |certificate: &str, key: &str| {
        write_pair(dir.path(), certificate, key);
        node.reload();
        (node.expires_at_s(), node.is_reload_failing())
    };
    let kept = (old.expires_at_s, true);
    assert_eq!(reload(&new.certificate_pem, &old.key_pem), kept);
    assert_eq!(reload(&new.certificate_pem[..200], &new.key_pem), kept);
    assert_eq!(reload(&new.certificate_pem, ""), kept);
    assert_eq!(reload(&foreign.certificate_pem, &foreign.key_pem), kept);
    assert_eq!(reload(&misnamed.certificate_pem, &misnamed.key_pem), kept);
    assert_eq!(
        reload(&new.certificate_pem, &new.key_pem),
        (new.expires_at_s, false)
    );
}

/// Kubernetes updates a mounted secret by pointing a symlink to a new directory.
#[tokio::test]
async fn a_symlink_swap_replaces_the_certificate_and_the_ca() {
    let [old, new] = [(); 2].map(|()| Authority::generate().unwrap());
    let [before, after] = [&old, &new].map(|ca| directory(ca, &issue(ca, 1)));
    let mount = tempdir().unwrap();
    let data = mount.path().join("..data");
    symlink(&before, &data).unwrap();
    for name in ["cert", "key", "ca"] {
        symlink(data.join(name), mount.path().join(name)).unwrap();
    }
    let node = load(mount.path()).unwrap();
    fs::remove_file(&data).unwrap();
    symlink(&after, &data).unwrap();
    node.reload();
    assert_eq!(rejection(&node, &new, Some(&issue(&new, 1))).await, None);
    assert!(
        rejection(&node, &new, Some(&issue(&old, 1)))
            .await
            .is_some()
    );
}

#[test]
fn a_loaded_ca_issues_certificates_that_do_not_outlive_it() {
    let [other, ca] = [(); 2].map(|()| Authority::generate().unwrap());
    let dir = tempdir().unwrap();
    let (certificate, key) = (dir.path().join("cert"), dir.path().join("key"));
    write_pair(dir.path(), other.certificate_pem(), &ca.key_pem());
    assert!(Authority::load(&certificate, &key).is_err());
    fs::write(
        &certificate,
        [other.certificate_pem(), ca.certificate_pem()].concat(),
    )
    .unwrap();
    let issued = issue(&Authority::load(&certificate, &key).unwrap(), u32::MAX);
    let dir = directory(&ca, &issued);
    let node = load(dir.path()).unwrap();
    assert_eq!(node.ca_expires_at_s(), Some(node.expires_at_s()));
    assert_eq!(
        certificate_hosts(&dir.path().join("cert")).unwrap(),
        ["n.test", "::1"]
    );
}

#[test]
fn appended_ca_needs_no_newline() {
    let [first, second] = [(); 2].map(|()| Authority::generate().unwrap());
    let (one, two) = (first.certificate_pem().trim_end(), second.certificate_pem());
    for (bundle, count) in [
        (format!("{one}{two}"), 2),
        (format!("\u{feff}{one}\r\n\u{feff}{two}"), 2),
        (format!("{one}\n  {}", two.replace('\n', "\n  ")), 2),
        (format!("{one}\n# {}", two.replace('\n', "\n# ")), 1),
    ] {
        assert_eq!(
            pem::roots(bundle.as_bytes()).unwrap().len(),
            count,
            "{bundle}"
        );
    }
}

#[test]
fn p521_ca_is_named_in_the_error() {
    let file = include_bytes!("../tests/data/p521.pem");
    let verifier = PeerVerifier::new(Arc::new(pem::roots(file).unwrap())).unwrap();
    for leaf in &pem::certificates(file).unwrap()[1..] {
        let issued_s = pem::parse(leaf).unwrap().validity().not_before.timestamp();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(issued_s.cast_unsigned()));
        let error = verifier.verify_client_cert(leaf, &[], now).unwrap_err();
        let reason = handshake_failure(&error).unwrap();
        assert!(reason.contains("P-521"), "{reason}");
    }
}

#[test]
fn unrelated_ca_does_not_affect_the_expiry() {
    let ca = Authority::generate().unwrap();
    let dir = directory(&ca, &issue(&ca, 1));
    let expected = load(dir.path()).unwrap().ca_expires_at_s();
    let expired = unusual(&ca, |params| params.not_after = date_time_ymd(2020, 1, 1));
    let bundle = expired.certificate_pem + ca.certificate_pem();
    fs::write(dir.path().join("ca"), bundle).unwrap();
    assert_eq!(load(dir.path()).unwrap().ca_expires_at_s(), expected);
}
