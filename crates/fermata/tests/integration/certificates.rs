//! `fermata certs`, the security settings, and interoperability with OpenSSL and curl.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{Node, Outcome, capture, fermata, isolated, wait_for};

const KEY: &str = "bootstrap-key-for-tests-0123456789abcdef";
const TLS: &str = "--tls-cert n1.pem --tls-key n1-key.pem --tls-ca ca.pem";

/// A working directory with a CA, a certificate for `n1` and a bootstrap key.
struct Directory(TempDir);

impl Directory {
    fn new() -> Self {
        let dir = Self(tempfile::tempdir().unwrap());
        fs::write(dir.0.path().join("key"), KEY).unwrap();
        dir.run("certs --dir . --node n1=n1.test")
            .assert_exit(0, "created CA");
        dir
    }

    fn command(&self, line: &str) -> Command {
        let mut command = fermata();
        command.current_dir(&self.0).args(line.split_whitespace());
        command
    }

    fn run(&self, line: &str) -> Outcome {
        capture(&mut self.command(line))
    }

    fn shell(&self, script: &str) -> Outcome {
        capture(isolated("sh").current_dir(&self.0).args(["-ec", script]))
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn node(&self, id: u64, flags: &str) -> Node {
        let flags: Vec<_> = flags.split_whitespace().collect();
        Node::start_from(self.command(""), self.0.path(), id, &flags)
    }

    fn curl(&self, arguments: &str) -> Outcome {
        self.shell(&format!("curl -sSi -m 20 --noproxy '*' {arguments}"))
    }
}

#[test]
#[ignore = "needs openssl"]
fn certificates_are_private_strictly_valid_and_replaced_only_on_request() {
    let dir = Directory::new();
    let (ca, key) = (dir.read("ca.pem"), dir.read("n1-key.pem"));
    for (node, error) in [
        ("n1", "--renew"),
        ("n2", "only once"),
        ("ca", "not \"ca\""),
        ("n1-key", "does not end in"),
        ("../n3", "letters"),
        ("n3=host:7400", "without a port"),
    ] {
        dir.run(&format!("certs --dir . --node n2 --node {node}"))
            .assert_exit(2, error);
    }
    assert!(!dir.0.path().join("n2-key.pem").exists());
    assert_eq!(dir.read("n1-key.pem"), key);
    dir.run("certs --dir . --node n1 --renew")
        .assert_exit(0, "n1.test");
    assert_ne!(dir.read("n1-key.pem"), key);
    assert_eq!(dir.read("ca.pem"), ca);
    for name in ["ca-key.pem", "n1-key.pem"] {
        assert_eq!(
            dir.0.path().join(name).metadata().unwrap().mode() & 0o777,
            0o600
        );
    }
    dir.shell("openssl verify -x509_strict -purpose sslserver -CAfile ca.pem n1.pem")
        .assert_exit(0, "OK");
}

#[test]
fn keys_and_peer_tls_replace_insecure() {
    let dir = Directory::new();
    let base = "serve --check --data d --peer-listen 0.0.0.0:1 --peer-advertise n1.test:1";
    let check = |flags: &str| dir.run(&format!("{base} {flags}"));
    check(TLS).assert_exit(2, "--bootstrap-key-file");
    check("--bootstrap-key-file key").assert_exit(2, "peer TLS");
    let secure = format!("{TLS} --bootstrap-key-file key");
    check(&secure).assert_exit(0, "https://");
    check(&format!("{secure} --client-tls off")).assert_exit(0, "http://");
    for mode in [
        "--auth optional",
        "--peer-tls off",
        "--peer-tls allowed",
        "--peer-tls preferred",
        "--client-tls allowed",
        "--client-tls preferred",
    ] {
        check(&format!("{secure} {mode}")).assert_exit(2, "--insecure");
        check(&format!("{secure} {mode} --insecure")).assert_exit(0, "insecure = true");
    }
}

#[test]
fn inconsistent_settings_name_the_problem() {
    let dir = Directory::new();
    for (flags, error) in [
        ("--auth required", "--bootstrap-key-file"),
        ("--tls-ca ca.pem", "--tls-cert is required"),
        ("--tls-cert n1.pem", "--tls-key is required"),
        ("--tls-cert n1.pem --tls-key ca-key.pem", "does not match"),
        (
            "--tls-cert n1.pem --tls-key n1-key.pem --peer-tls allowed",
            "--tls-ca is required",
        ),
        (&format!("{TLS} --advertise http://n1.test:1"), "https://"),
        (&format!("{TLS} --peer-advertise n2.test:1"), "n1.test"),
        ("--start-action-hosts http://a", "--start-action-hosts"),
        ("--start-action-ca key", "expected a certificate"),
        ("--bootstrap-expect 2 --join a:1,a:1", "distinct"),
        ("--metrics-pools 10001", "0 to 10000"),
    ] {
        dir.run(&format!("serve --check --data d {flags}"))
            .assert_exit(2, error);
    }
}

#[test]
fn check_prints_a_reusable_file_without_secrets() {
    let dir = Directory::new();
    let private_key = dir.read("n1-key.pem");
    let check = |flags: &str| {
        let mut command = dir.command(&format!("serve --check --data d {flags}"));
        let outcome = capture(command.env("FERMATA_BOOTSTRAP_KEY", KEY));
        for secret in [KEY, private_key.lines().nth(1).unwrap()] {
            assert!(!format!("{outcome:?}").contains(secret), "{outcome:?}");
        }
        outcome
    };
    check("--help").assert_exit(0, "FERMATA_BOOTSTRAP_KEY");
    check("--bootstrap-key-file key --output json").assert_exit(0, "required");
    check("--config key").assert_exit(2, "line 1");
    let printed =
        check(&format!("{TLS} --start-action-hosts none")).assert_exit(0, "auth = \"required\"");
    let file = dir.0.path().join("file");
    fs::write(&file, &printed.stdout).unwrap();
    assert_eq!(check("--config file").stdout, printed.stdout);
    fs::write(&file, format!("\nbootstrap_key = \"{KEY}\"")).unwrap();
    check("--config file").assert_exit(2, "line 2");
}

/// An RSA root, an intermediate, and a leaf with a PKCS #1 key.
const OTHER_CA: &str = r#"
    new() { n=$1; shift; openssl req -config /dev/null -x509 -newkey rsa:2048 -nodes \
        -subj /CN=$n -keyout $n.key -out $n.pem "$@"; }
    new root -addext basicConstraints=critical,CA:true
    new middle -CA root.pem -CAkey root.key -addext basicConstraints=critical,CA:true
    new leaf -CA middle.pem -CAkey middle.key -addext subjectAltName=IP:127.0.0.1 \
        -addext extendedKeyUsage=serverAuth,clientAuth
    cat root.pem >> ca.pem
    cat leaf.pem middle.pem > n1.pem
    openssl rsa -in leaf.key -traditional -out n1-key.pem"#;

#[test]
#[ignore = "needs openssl and curl"]
fn running_node_switches_to_another_ca() {
    let dir = Directory::new();
    let node = dir.node(1, &format!("--bootstrap {TLS}"));
    let probe = |ca: &str| dir.curl(&format!("--cacert {ca} {}/livez", node.url));
    probe("ca.pem").assert_exit(0, "200 OK");
    let plain = dir.curl(&format!("http://{}/v1/jobs", node.address));
    plain
        .assert_exit(0, "400 Bad Request")
        .assert_exit(0, "use https://");

    dir.shell("truncate -s 100 n1.pem").assert_exit(0, "");
    node.process
        .wait_for_log("keeping the previous TLS certificates");
    probe("ca.pem").assert_exit(0, "200 OK");

    dir.shell(OTHER_CA).assert_exit(0, "");
    wait_for("the reload", || {
        (probe("root.pem").code == Some(0)).then_some(())
    });
    probe("root.pem --tls-max 1.2").assert_exit(0, "200 OK");
    let second = dir.node(2, &format!("--join {} {TLS}", node.peer));
    dir.run(&format!("job list --url {} --ca-cert root.pem", second.url))
        .assert_exit(0, "");
}
