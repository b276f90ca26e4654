//! How clients choose between HTTP and HTTPS, and report certificate errors.

use fermata_client::Client;
use fermata_e2e::{BOOTSTRAP_KEY, Cluster, ClusterOptions, DEADLINE, Security, binary, wait_for};
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// The first byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

#[tokio::test(flavor = "multi_thread")]
async fn an_untrusted_certificate_fails_every_command_at_once() {
    let cluster = Cluster::secured(1).await;
    let other = Security::create(&cluster.directory().join("other"));
    for (line, code) in [
        ("job submit sync", 5),
        ("pool reset --all", 5),
        ("worker --server w -- true", 5),
        ("exec --key k --max 1 -- true", 125),
        ("exec --key k --max 1 --if-unreachable run -- true", 125),
    ] {
        let mut command = cluster.cli();
        command.env("FERMATA_CA_CERT", other.ca_file());
        command.env("FERMATA_DEADLINE_S", "3600").kill_on_drop(true);
        let output = timeout(DEADLINE, command.args(line.split(' ')).output()).await;
        let output = output.expect("no retries").unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}: {error}");
        assert!(error.contains("certificate"), "{line}: {error}");
        assert!(error.contains("--ca-cert"), "{line}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_hint_from_an_https_node_is_followed_with_tls() {
    let mut cluster = Cluster::secured(1).await;
    let client = cluster.client();
    let advertised = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", advertised.local_addr().unwrap());
    cluster.stop(1).await;
    let flags = ["--client-tls", "allowed", "--advertise", &url];
    cluster.set_binary(1, &binary(), &flags);
    cluster.start_node(1).await;
    wait_for("the node advertises its new URL", DEADLINE, async || {
        let response = cluster.api(1).get("/v1/settings").await;
        (response.header("fermata-members") == url).then_some(())
    })
    .await;
    client.settings().await.unwrap();
    cluster.kill(1).await;
    let first_byte = async { advertised.accept().await?.0.read_u8().await };
    tokio::select! {
        result = client.settings() => panic!("the hint was not used: {result:?}"),
        byte = first_byte => assert_eq!(byte.unwrap(), TLS_HANDSHAKE),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_client_survives_https_hints_that_it_cannot_verify() {
    let cluster = Cluster::secured_with(ClusterOptions {
        flags: ["--client-tls", "preferred"].map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    })
    .await;
    for url in cluster.urls() {
        assert!(url.starts_with("https:"));
        let builder = Client::builder([url.replace("https:", "http:")]);
        let client = builder.api_key(BOOTSTRAP_KEY).build().unwrap();
        for _ in 0..3 {
            let mut settings = client.settings().await.unwrap();
            // After an election, the retry of a conditional write can conflict with its first attempt.
            settings.revision = None;
            client.put_settings(&settings).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permit_for_an_event_needs_no_limits_right() {
    let cluster = Cluster::secured(1).await;
    cluster.define_event("sync", json!({})).await;
    let request = json!({"id": "app", "role": "submitter", "events": ["sync"]});
    let client = cluster.client_as(&cluster.create_key(request).await.1);
    assert_eq!(client.session().await.unwrap().key.as_deref(), Some("app"));
    let permit = client.submit("sync").permit().acquire().await.unwrap();
    assert!(permit.finish(0).send().await.unwrap().has_succeeded());
}
