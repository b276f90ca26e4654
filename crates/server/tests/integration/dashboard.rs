//! The embedded dashboard files.

use http::Method;

use crate::harness;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_have_security_headers_and_are_revalidated() {
    let node = harness::single_node().await;
    for (path, media_type) in [
        ("/", "text/html; charset=utf-8"),
        ("/assets/app.js", "text/javascript; charset=utf-8"),
        ("/assets/app.css", "text/css; charset=utf-8"),
        ("/assets/icon.svg", "image/svg+xml"),
    ] {
        let file = node.get(path).await;
        assert_eq!(file.header("content-type"), Some(media_type));
        assert_eq!(file.header("x-content-type-options"), Some("nosniff"));
        let policy = file.header("content-security-policy").unwrap();
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
        let tags = format!("\"old\", {}", file.header("etag").unwrap());
        for (tags, status) in [(tags.as_str(), 304), ("\"old\"", 200)] {
            let headers = [("if-none-match", tags)];
            let again = node.send(Method::GET, path, &headers, "").await;
            assert_eq!(again.status, status, "{path}");
        }
    }
    let missing = node.get("/assets/other.js").await;
    assert_eq!(missing.outcome(), (404, "not_found".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gzip_is_sent_only_if_accepted() {
    let node = harness::single_node().await;
    for path in ["/assets/app.js", "/assets/app.css"] {
        let headers = [("accept-encoding", "br, gzip;q=0")];
        let plain = node.send(Method::GET, path, &headers, "").await;
        assert_eq!(plain.header("content-encoding"), None);
        let headers = [("accept-encoding", "br, gzip")];
        let gzip = node.send(Method::GET, path, &headers, "").await;
        assert_eq!(gzip.header("content-encoding"), Some("gzip"));
        // A gzip file ends with its uncompressed length.
        let length = u32::try_from(plain.bytes.len()).unwrap();
        assert!(gzip.bytes.ends_with(&length.to_le_bytes()), "{path}");
    }
}
