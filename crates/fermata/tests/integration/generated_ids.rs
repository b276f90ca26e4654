//! Commands tell the cluster which IDs they generated, so that it holds only chosen ones for long.

use std::net::TcpListener;

use tempfile::TempDir;

use crate::compatibility::receive;
use crate::harness::{Process, fermata, wait_for, words};

#[test]
fn requests_are_marked_unless_the_user_chose_the_id() {
    let directory = TempDir::new().expect("a directory");
    for command in ["job submit e", "job submit e --count 2", "quota charge q"] {
        for (id, is_marked) in [(&[][..], true), (&["--id", "monday"], false)] {
            let node = TcpListener::bind("127.0.0.1:0").expect("a free port");
            node.set_nonblocking(true).expect("a socket");
            let mut client = fermata();
            let url = format!("http://{}", node.local_addr().expect("bound"));
            client.env("FERMATA_URL", url).args(words(command)).args(id);
            let _client = Process::start(&mut client, directory.path().join("log"));
            let head = wait_for("a write", || {
                let (head, _) = receive(&node.accept().ok()?.0).ok()?;
                head.starts_with("POST").then_some(head)
            });
            assert_eq!(head.contains("prefer: generated-ids"), is_marked, "{head}");
        }
    }
}
