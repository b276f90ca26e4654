//! Which connections the peer transport passes on to the replica.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::fs;

use fermata_replica::environment::{Accept, Transport};
use fermata_server::PeerTransport;
use fermata_server::TlsMode::{self, Allowed, Off, Preferred, Required};
use fermata_tls::{Authority, Identity};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::TIMEOUT;

/// The first CA signs the certificate, and all are trusted.
fn transport(cas: &[&Authority], mode: TlsMode) -> PeerTransport {
    let dir = tempfile::tempdir().unwrap();
    let [certificate, key, ca] = ["cert", "key", "ca"].map(|name| dir.path().join(name));
    let issued = cas[0].issue("n", &["127.0.0.1".into()], 1).unwrap();
    let bundle: String = cas.iter().map(|ca| ca.certificate_pem()).collect();
    fs::write(&certificate, issued.certificate_pem).unwrap();
    fs::write(&key, issued.key_pem).unwrap();
    fs::write(&ca, bundle).unwrap();
    PeerTransport::new(
        Some(Identity::load(&certificate, &key, Some(&ca)).unwrap()),
        mode,
    )
}

async fn listen(ca: &Authority, mode: TlsMode) -> Box<dyn Accept> {
    transport(&[ca], mode)
        .listen(([127, 0, 0, 1], 0).into())
        .await
        .unwrap()
}

/// Whether the listener yields the connection instead of closing it.
async fn is_admitted(dialer: &PeerTransport, listener: &dyn Accept) -> bool {
    let address = listener.address().unwrap().to_string();
    let closed = async {
        let mut stream = dialer.connect(&address).await?;
        stream.write.write_u8(1).await?;
        stream.write.flush().await?;
        stream.read.read_to_end(&mut Vec::new()).await
    };
    let admitted = async {
        let mut stream = listener.accept().await.unwrap();
        assert_eq!(stream.read.read_u8().await.unwrap(), 1);
    };
    tokio::select! {
        _ = closed => false,
        admitted = timeout(TIMEOUT, admitted) => admitted.map(|()| true).unwrap(),
    }
}

#[tokio::test]
async fn each_mode_admits_the_modes_next_to_it() {
    let ca = Authority::generate().unwrap();
    for (mode, expected) in [
        (Off, [true, true, false, false]),
        (Allowed, [true; 4]),
        (Preferred, [true; 4]),
        (Required, [false, false, true, true]),
    ] {
        let listener = listen(&ca, mode).await;
        for (from, expected) in [Off, Allowed, Preferred, Required]
            .into_iter()
            .zip(expected)
        {
            let admitted = is_admitted(&transport(&[&ca], from), &*listener).await;
            assert_eq!(admitted, expected, "{from:?} to {mode:?}");
        }
    }
}

#[tokio::test]
async fn a_foreign_certificate_never_reaches_the_replica() {
    let [ca, foreign] = [(); 2].map(|()| Authority::generate().unwrap());
    let dialer = transport(&[&foreign, &ca], Required);
    for mode in [Allowed, Preferred, Required] {
        assert!(!is_admitted(&dialer, &*listen(&ca, mode).await).await);
    }
}

#[tokio::test]
async fn stalled_handshakes_do_not_keep_a_peer_out() {
    let ca = Authority::generate().unwrap();
    let listener = listen(&ca, Required).await;
    let mut stalled = Vec::new();
    for _ in 0..100 {
        stalled.push(
            TcpStream::connect(listener.address().unwrap())
                .await
                .unwrap(),
        );
    }
    assert!(is_admitted(&transport(&[&ca], Required), &*listener).await);
    // The oldest made room, and the newest has not timed out yet.
    let is_closed = |stream: TcpStream| stream.into_std().unwrap().peek(&mut [0]).is_ok();
    assert!(is_closed(stalled.remove(0)));
    assert!(!is_closed(stalled.pop().unwrap()));
}
