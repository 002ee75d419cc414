//! Binds the addresses on which a process listens.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rustix::net::sockopt::set_ipv6_v6only;
use tokio::net::{TcpSocket, lookup_host};

/// The number of connections that may wait to be accepted, as far as the system allows
/// (`net.core.somaxconn`). The usual 128 are too few when a whole fleet pulls at the same moment: a
/// client without a place retries after a second.
pub const BACKLOG: u32 = 4096;

/// Binds the first free address of a `host:port`. The system refuses connections until the socket
/// listens.
///
/// `0.0.0.0` means all addresses of this machine, also those of IPv6, as with zot. Such a socket
/// shows the addresses of IPv4 clients in the form of IPv6: `::ffff:192.0.2.1`.
///
/// # Errors
/// The host has no address, or none that is free and belongs to this machine.
pub async fn bind(address: &str) -> io::Result<TcpSocket> {
    let mut failed = io::Error::new(io::ErrorKind::InvalidInput, "the host has no address");
    for address in lookup_host(address).await? {
        let everywhere = (address.ip() == Ipv4Addr::UNSPECIFIED)
            .then(|| SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port())));
        // IPv4 alone is next, because the machine may have no IPv6, or another process may have the
        // port there.
        for address in everywhere.into_iter().chain([address]) {
            match bind_one(address) {
                Ok(socket) => return Ok(socket),
                Err(error) => failed = error,
            }
        }
    }
    Err(failed)
}

fn bind_one(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // The system's default may be IPv6 alone (`net.ipv6.bindv6only`).
        set_ipv6_v6only(&socket, false)?;
    }
    // Connections that a stopped process leaves behind must not keep the next one from binding.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn connections_are_refused_before_it_is_listened_on() {
        let socket = bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(
            TcpStream::connect(address).await.unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
        let listener = socket.listen(BACKLOG).unwrap();
        assert!(TcpStream::connect(address).await.is_ok());
        listener.accept().await.unwrap();
    }

    #[tokio::test]
    async fn an_address_in_use_is_noticed_at_once() {
        let taken = bind("127.0.0.1:0").await.unwrap().listen(BACKLOG).unwrap();
        let refused = bind(&taken.local_addr().unwrap().to_string()).await;
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert!(bind("127.0.0.1").await.is_err());
    }

    #[tokio::test]
    async fn all_addresses_are_those_of_ipv4_and_ipv6() {
        let listener = bind("0.0.0.0:0").await.unwrap().listen(BACKLOG).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok());
        let has_ipv6 = bind("[::1]:0").await.is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.is_ok(), has_ipv6);
    }

    #[tokio::test]
    async fn ipv4_is_served_alone_where_ipv6_cannot_be() {
        let port = bind("0.0.0.0:0").await.unwrap().local_addr().unwrap().port();
        // Without IPv6, there is nothing to take.
        let _taken = bind(&format!("[::1]:{port}")).await.and_then(|socket| socket.listen(BACKLOG));
        let listener = bind(&format!("0.0.0.0:{port}")).await.unwrap().listen(BACKLOG).unwrap();
        assert!(listener.local_addr().unwrap().is_ipv4());
        assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok());
    }
}
