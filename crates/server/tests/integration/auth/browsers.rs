//! The origin check and session cookies.

use http::Method;

use super::*;

#[tokio::test]
async fn foreign_origins_are_rejected_with_authentication_off() {
    let options = Options {
        public_urls: vec!["https://ops.example/fermata/".parse().unwrap()],
        ..Options::default()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    node.put("/v1/servers/s", json!({})).await;
    for (origin, status) in [
        ("http://other.example", 403),
        ("http://ops.example", 403),
        ("http://localhost:1", 403),
        ("null", 403),
        ("https://ops.example", 200),
        (&node.url, 200),
        (&node.url.replace("127.0.0.1", "localhost"), 200),
    ] {
        let headers = [("origin", origin), ("host", "ops.example")];
        let response = node
            .send(Method::POST, "/v1/servers/s/drain", &headers, "")
            .await;
        assert_eq!(response.status, status, "{origin}");
        assert_eq!(
            node.get("/v1/servers/s").await.json()["enabled"],
            status == 403
        );
    }
    let session = node.get("/v1/session").await.json();
    assert_eq!(
        json!([session["auth"], session["role"]]),
        json!(["off", "admin"])
    );
}

async fn login(node: &Node, key: &str, origin: &str) -> String {
    until("a login", || async {
        let response = node
            .json(
                Method::POST,
                "/v1/session",
                &[("origin", origin)],
                json!({"key": key}),
            )
            .await;
        response.header("set-cookie").map(str::to_owned)
    })
    .await
}

async fn reset(node: &Node, headers: &[(&str, &str)]) -> u16 {
    until("a response", || async {
        Some(
            node.send(Method::DELETE, "/v1/windows", headers, "")
                .await
                .status,
        )
        .filter(|it| *it != 503)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_works_on_every_node_until_its_key_is_revoked() {
    const CSRF: (&str, &str) = ("fermata-csrf", "1");
    let mut proxied = required();
    proxied.public_urls = vec!["https://ops.example".parse().unwrap()];
    let [first, second] = pair(proxied, required()).await;
    assert_eq!(
        first.expect(200, "", "GET /v1/session", json!({})).await["role"],
        Value::Null
    );
    first
        .expect(401, "", "POST /v1/session", json!({"key": "wrong"}))
        .await;
    assert!(
        login(&first, ROOT, "https://ops.example")
            .await
            .contains("; Secure")
    );

    let key = first.create_key("ops.1", json!({"role": "admin"})).await;
    let line = login(&first, &key, &first.url).await;
    let (cookie, attributes) = line.split_once("; ").unwrap();
    assert_eq!(attributes, "HttpOnly; SameSite=Strict; Max-Age=43200");
    assert!(!cookie.contains(&key));
    assert_eq!(reset(&second, &[("cookie", cookie)]).await, 403);
    assert_eq!(
        reset(&second, &[("cookie", &format!("a=b; {cookie}")), CSRF]).await,
        204
    );
    for altered in [
        cookie.replace("ops.1", "bootstrap"),
        cookie.replacen('.', ".1", 1),
    ] {
        assert_eq!(reset(&second, &[("cookie", &altered), CSRF]).await, 401);
    }
    first
        .send_as(ROOT, "DELETE /v1/keys/ops.1", json!({}))
        .await;
    first
        .send_as(
            ROOT,
            "POST /v1/keys",
            json!({"id": "ops.1", "role": "admin"}),
        )
        .await;
    assert_eq!(reset(&second, &[("cookie", cookie), CSRF]).await, 401);
    let logout = second.delete("/v1/session").await;
    assert!(logout.header("set-cookie").unwrap().ends_with("Max-Age=0"));
}
