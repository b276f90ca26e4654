//! Start actions over HTTPS, and the list of allowed hosts.

use std::fs;
use std::path::Path;

use fermata_e2e::{Cluster, DEADLINE, binary, wait_for};
use fermata_tls::{Authority, Identity};
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

/// Starts an HTTPS server that vetoes every start, which shows in the job's description.
async fn receiver(ca: &Authority, dir: &Path) -> u16 {
    let issued = ca.issue("hook", &["127.0.0.1".into()], 1).unwrap();
    let file = dir.join("hook.pem");
    fs::write(&file, issued.certificate_pem + &issued.key_pem).unwrap();
    let identity = Identity::load(&file, &file, None).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(mut stream) = identity.accept_client(stream).await {
                let response = b"HTTP/1.1 409 No\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
                stream.read_u8().await.unwrap();
                stream.write_all(response).await.unwrap();
                stream.flush().await.unwrap();
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        }
    });
    port
}

async fn restart(cluster: &mut Cluster, flags: &[&str]) {
    cluster.stop(1).await;
    cluster.set_binary(1, &binary(), flags);
    cluster.start_node(1).await;
    cluster.leader().await;
}

async fn assert_fails(cluster: &Cluster, job: &str, event: &str, expected: &str) {
    let api = cluster.api(1);
    api.submit_by_caller(job, event).await;
    let description = wait_for("the action fails", DEADLINE, async || {
        let job = api.get(&format!("/v1/jobs/{job}")).await.json;
        job["description"].as_str().map(str::to_owned)
    })
    .await;
    assert!(description.contains(expected), "{job}: {description}");
}

#[tokio::test(flavor = "multi_thread")]
async fn start_actions_verify_the_receiver_and_obey_the_host_list() {
    let mut cluster = Cluster::with_nodes(1).await;
    let [ca, other] = [(); 2].map(|()| Authority::generate().unwrap());
    let port = receiver(&ca, cluster.directory()).await;
    let event = |host| json!({"on_start": {"url": format!("https://{host}:{port}/")}});
    cluster.define_event("ip", event("127.0.0.1")).await;
    cluster.define_event("name", event("localhost")).await;
    assert_fails(&cluster, "system-roots", "ip", "trusted CA").await;

    let file = cluster.directory().join("hook-ca.pem");
    let trust = format!("--start-action-ca={}", file.display());
    fs::write(&file, other.certificate_pem()).unwrap();
    restart(&mut cluster, &[&trust]).await;
    assert_fails(&cluster, "other-ca", "ip", "trusted CA").await;
    fs::write(&file, ca.certificate_pem()).unwrap();
    assert_fails(&cluster, "reloaded", "ip", "returned 409").await;
    assert_fails(&cluster, "wrong-name", "name", "not valid for name").await;

    restart(&mut cluster, &[&trust, "--start-action-hosts=127.0.0.1"]).await;
    assert_fails(&cluster, "listed", "ip", "returned 409").await;
    assert_fails(&cluster, "unlisted", "name", "--start-action-hosts").await;
    let saved = cluster
        .api(1)
        .put("/v1/events/new", &event("localhost"))
        .await;
    assert_eq!(saved.status, 400);
    assert_eq!(saved.json["field"], "on_start.url");
}
