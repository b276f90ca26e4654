//! Makes `[::]` mean every address of the machine, so that one setting fits IPv4, IPv6 and
//! dual-stack hosts.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

const BACKLOG: u32 = 1_024;

/// Listens on an address. `[::]` accepts both families, or only IPv4 on a kernel without IPv6.
///
/// # Errors
/// The address cannot be bound.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        bind_all(address.port(), TcpSocket::new_v6())
    } else {
        TcpListener::bind(address).await
    }
}

fn bind_all(port: u16, ipv6: io::Result<TcpSocket>) -> io::Result<TcpListener> {
    let (socket, address) = match ipv6 {
        Ok(socket) => {
            // The default depends on `net.ipv6.bindv6only`.
            SockRef::from(&socket).set_only_v6(false)?;
            (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
        }
        Err(error) => {
            tracing::info!(%error, port, "IPv6 is unavailable; listening on IPv4 only");
            let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
            (TcpSocket::new_v4()?, address)
        }
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{Ipv4Addr, Ipv6Addr};

    use socket2::SockRef;
    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::{bind, bind_all};

    #[tokio::test]
    async fn wildcard_accepts_both_families_despite_bindv6only() {
        let ipv6 = TcpSocket::new_v6();
        if let Ok(socket) = &ipv6 {
            SockRef::from(socket).set_only_v6(true).unwrap();
        }
        let listener = bind_all(0, ipv6).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .await
            .unwrap();
        // Containers often have no IPv6 address.
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
            TcpStream::connect((Ipv6Addr::LOCALHOST, port))
                .await
                .unwrap();
        }
        let conflict = bind((Ipv6Addr::UNSPECIFIED, port).into()).await;
        assert_eq!(conflict.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn wildcard_falls_back_to_ipv4_without_ipv6() {
        let listener = bind_all(0, Err(io::ErrorKind::Unsupported.into())).unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(address.ip(), Ipv4Addr::UNSPECIFIED);
        TcpStream::connect((Ipv4Addr::LOCALHOST, address.port()))
            .await
            .unwrap();
    }
}
