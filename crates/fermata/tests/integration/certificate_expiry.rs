//! Expiring certificates in `cluster health`, and their renewal on SIGHUP.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::fs;
use std::time::Duration;

use jiff::Timestamp;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::harness::{Node, Outcome, capture, fermata, run, wait_for, words};

const DAY_S: i64 = 86_400;

/// A CA in a directory. All nodes share one key, so a renewal changes a single file.
struct Pki {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
    node_key: KeyPair,
}

impl Pki {
    fn new(ca_lifetime_s: i64) -> Self {
        let directory = TempDir::new().unwrap();
        let [ca_key, node_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let mut ca = params("ca", ca_lifetime_s);
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = ca.self_signed(&ca_key).unwrap().pem();
        fs::write(directory.path().join("ca.pem"), pem).unwrap();
        fs::write(directory.path().join("key.pem"), node_key.serialize_pem()).unwrap();
        Self {
            directory,
            issuer: Issuer::new(ca, ca_key),
            node_key,
        }
    }

    fn issue(&self, node: u64, lifetime_s: i64) {
        let signed = params("node", lifetime_s).signed_by(&self.node_key, &self.issuer);
        let path = self.directory.path().join(format!("{node}.pem"));
        fs::write(path, signed.unwrap().pem()).unwrap();
    }

    /// Clients use plain HTTP, as behind a proxy, so they can still connect after an expiry.
    fn start(&self, node: u64, lifetime_s: i64, start: &str) -> Node {
        self.issue(node, lifetime_s);
        let mut command = fermata();
        command.current_dir(&self.directory);
        let files = format!("--tls-ca ca.pem --tls-cert {node}.pem --tls-key key.pem");
        let flags = format!("{start} {files} --client-tls off");
        Node::start_from(command, self.directory.path(), node, &words(&flags))
    }
}

fn params(name: &str, lifetime_s: i64) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let end_s = Timestamp::now().as_second() + lifetime_s;
    params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(end_s.cast_unsigned());
    params
}

fn wait_for_health(node: &Node, code: i32, text: &str) -> Outcome {
    wait_for(text, || {
        let health = run(&["cluster", "health", "--strict", "--url", &node.url]);
        (health.code == Some(code) && health.stdout.contains(text)).then_some(health)
    })
}

#[test]
fn health_follows_a_peer_through_warning_expiry_and_renewal() {
    let pki = Pki::new(365 * DAY_S);
    let first = pki.start(1, 90 * DAY_S, "--bootstrap");
    let second = pki.start(2, 20 * DAY_S, &format!("--join {}", first.peer));
    wait_for_health(&first, 0, "warning: the certificate of node 2 expires at");

    // A node refuses a certificate that has expired by the time it is read.
    wait_for("the reload", || {
        let is_loaded = second.process.log().contains("reloaded TLS certificates");
        if !is_loaded {
            pki.issue(2, 1);
            second.process.signal_now(Signal::HUP);
        }
        is_loaded.then_some(())
    });
    wait_for_health(&second, 1, "the certificate of node 2 expired at");
    wait_for_health(&first, 1, "node 2 fail: certificate expired");

    pki.issue(2, 90 * DAY_S);
    second.process.signal_now(Signal::HUP);
    let health = wait_for_health(&first, 0, "healthy");
    assert!(!health.stdout.contains("warning"), "{health:?}");
}

#[test]
fn expired_ca_fails_strict_health() {
    let pki = Pki::new(-DAY_S);
    let node = pki.start(1, 90 * DAY_S, "--bootstrap");
    wait_for_health(&node, 1, "the CA of node 1 expired at");
    let run = |line| capture(fermata().env("FERMATA_URL", &node.url).args(words(line)));
    run("cluster health").assert_exit(0, "degraded");
    run("cluster status").assert_exit(0, "the CA of node 1 expired at");
}

#[test]
fn sighup_repeats_the_warning_about_unusable_files() {
    let pki = Pki::new(365 * DAY_S);
    let node = pki.start(1, 90 * DAY_S, "--bootstrap");
    fs::remove_file(pki.directory.path().join("1.pem")).unwrap();
    let warning = "keeping the previous TLS certificates";
    node.process.wait_for_log(warning);
    node.process.signal(Signal::HUP);
    wait_for("a second warning", || {
        (node.process.log().matches(warning).count() > 1).then_some(())
    });
    wait_for_health(&node, 0, "healthy");
}
