//! The address of the control socket: a file beside the lock of a store that only one process can
//! open.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::{
        fs::{DirBuilderExt, PermissionsExt},
        net,
    },
    path::{Path, PathBuf},
};

use tokio::net::{UnixListener, UnixStream};
use zot_config::Config;

use crate::stores;

/// The name of the socket in its directory.
const NAME: &str = "control.sock";

/// The longest path of a socket. Linux allows 107 bytes, and other systems a few less.
const PATH_BYTES_MAX: usize = 100;

/// Returns the directory of the socket: that of the first store that only one process can open, or
/// of downloads from upstreams. There is none if other processes can open all stores, and need no
/// socket.
pub(super) fn directory(config: &Config) -> Option<PathBuf> {
    let own = config.storage.stores().find_map(|(_, store)| stores::own_directory(config, store));
    let downloads =
        || config.extensions.sync.as_ref().filter(|sync| sync.enable)?.download_dir.clone();
    own.or_else(downloads).map(|directory| directory.join("_zot"))
}

/// A listening socket. Its file is removed when this is dropped.
#[derive(Debug)]
pub(super) struct ControlSocket {
    pub(super) listener: UnixListener,
    path: PathBuf,
}

impl ControlSocket {
    /// Listens in a directory, which must belong to this process. Only the user of this process can
    /// connect.
    pub(super) fn listen(directory: &Path) -> io::Result<Self> {
        if !directory.is_dir() {
            DirBuilder::new().mode(0o700).create(directory)?;
        }
        let path = directory.join(NAME);
        match fs::remove_file(&path) {
            // A killed process left it.
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        let listener = addressed(directory, |address| UnixListener::bind(address))?;
        let socket = Self { listener, path };
        fs::set_permissions(&socket.path, fs::Permissions::from_mode(0o600))?;
        Ok(socket)
    }

    /// Waits for a caller that has the permissions of this process.
    pub(super) async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            let caller = stream.peer_cred()?.uid();
            // Before the file had its permissions, others may have connected.
            if caller == 0 || caller == rustix::process::geteuid().as_raw() {
                return Ok(stream);
            }
        }
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        fs::remove_file(&self.path).ok();
    }
}

/// Connects to the socket in a directory. Returns nothing if no process listens.
pub(super) async fn connect(directory: &Path) -> io::Result<Option<UnixStream>> {
    match addressed(directory, |address| net::UnixStream::connect(address)) {
        Ok(stream) => {
            stream.set_nonblocking(true)?;
            UnixStream::from_std(stream).map(Some)
        }
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Calls `with` the address of the socket in a directory. If its path is too long for an address,
/// it leads through a shorter path to the directory.
fn addressed<T>(directory: &Path, with: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = directory.join(NAME);
    if path.as_os_str().len() <= PATH_BYTES_MAX {
        return with(&path);
    }
    let short = zot_os::current().short_path(directory)?;
    with(&short.join(NAME))
}
