//! Free ports below the range that the system uses for outgoing connections, so that a restarted
//! server finds its port still free.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, Write as _},
    net::Ipv4Addr,
};

use tokio::net::TcpSocket;

/// The first port, and the number of ports. All of them, and the ports that lie [`PLANE`] above,
/// are below 32768, where Linux begins with outgoing connections. The two ranges must not
/// overlap.
const FIRST: u16 = 11_000;
const COUNT: u16 = PLANE;
/// The default distance between an all-in-one process's port for clients and its port for other
/// members of the cluster.
const PLANE: u16 = 10_000;

/// Returns a port of this machine that is free and that no test got recently. The port for other
/// members of a cluster is free too.
pub fn free() -> u16 {
    for _ in 0..COUNT {
        let port = FIRST + next().expect("the file that counts the ports");
        if [port, port + PLANE].into_iter().all(|port| probe(port).is_ok()) {
            return port;
        }
    }
    panic!("no free port on this machine");
}

/// Fails if a server listens on the port. The probe itself must not listen: a child that another
/// thread is starting has a copy of it for a moment, which would keep the port from its server.
fn probe(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

/// Returns the number of the next port, from 0. All test processes of a user count in one file: a
/// server takes its port a moment after its test got it, and until then the port looks free to the
/// tests of other processes.
fn next() -> io::Result<u16> {
    // Not below `TMPDIR`, which differs between test binaries.
    let path = format!("/tmp/zot-test-ports-{}", rustix::process::geteuid().as_raw());
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    file.lock()?;
    let mut last = String::new();
    file.read_to_string(&mut last)?;
    let number = last.parse::<u16>().map_or(0, |last| (last + 1) % COUNT);
    file.rewind()?;
    // The numbers have the same length, so each replaces the last one.
    write!(file, "{number:05}")?;
    Ok(number)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_finds_servers_and_keeps_none_from_its_port() {
        let port = free();
        let _copy_in_a_child = probe(port).unwrap();
        let _server = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(probe(port).is_err());
    }
}
