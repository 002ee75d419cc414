//! Finds out which process of this machine opened a connection.

use std::{
    fs,
    net::{SocketAddr, SocketAddrV4},
    sync::{Arc, Mutex},
};

use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use tokio::net::TcpStream;

/// The type of a request for one socket, and of the response if it exists. See `sock_diag(7)`.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// The position of the inode in `nlmsghdr` and `inet_diag_msg`.
const INODE_OFFSET: usize = 84;

/// A growing list of processes.
#[derive(Debug, Clone, Default)]
pub struct Processes(Arc<Mutex<Vec<u32>>>);

impl Processes {
    /// Adds the process that `start` starts. Its first connections wait until it is in the list.
    pub fn add(&self, start: impl FnOnce() -> u32) {
        let mut known = self.0.lock().expect("nobody failed here");
        known.push(start());
    }

    /// Returns whether one of the processes opened a connection that this process accepted.
    pub(crate) async fn made(&self, accepted: &TcpStream) -> bool {
        let (Ok(SocketAddr::V4(from)), Ok(SocketAddr::V4(to))) =
            (accepted.peer_addr(), accepted.local_addr())
        else {
            return false;
        };
        let Some(inode) = socket_inode(from, to) else { return false };
        let known = self.0.clone();
        let search = tokio::task::spawn_blocking(move || {
            let known = known.lock().expect("nobody failed here").clone();
            known.iter().any(|process| has_open(*process, &format!("socket:[{inode}]")))
        });
        search.await.expect("the search ends")
    }
}

/// Asks the kernel for the inode of the TCP socket between two addresses.
///
/// `/proc/net/tcp` has it too, but on a busy machine that table takes so long to read that
/// connections time out and their retries pile up.
fn socket_inode(from: SocketAddrV4, to: SocketAddrV4) -> Option<u32> {
    let socket = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )
    .expect("the kernel has sock_diag");
    net::send(&socket, &request(from, to), SendFlags::empty()).expect("the request is sent");
    let mut response = [0; 1024];
    net::recv(&socket, &mut response, RecvFlags::empty()).expect("the kernel responds");
    let exists = response[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    response[INODE_OFFSET..].first_chunk().filter(|_| exists).copied().map(u32::from_ne_bytes)
}

fn request(from: SocketAddrV4, to: SocketAddrV4) -> Vec<u8> {
    let (is_request, ipv4, tcp) = (1_u16, 2, 6);
    let (every_state, any_interface, no_cookie) = ([0xFF; 4], [0; 4], [0xFF; 8]);
    let padded = |address: SocketAddrV4| [&address.ip().octets()[..], &[0; 12]].concat();
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &is_request.to_ne_bytes(),
        // The sequence number and the sender.
        &[0; 8],
        &[ipv4, tcp, 0, 0],
        &every_state,
        &from.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &padded(from),
        &padded(to),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

fn has_open(process: u32, what: &str) -> bool {
    // A process that has ended has no open files.
    let Ok(open) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    open.flatten()
        .any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == what))
}
