//! `zot serve` without a file: writes a configuration from the flags, and serves that. Every other
//! command takes the same file.

use std::{
    fs::{DirBuilder, File, TryLockError},
    io::{self, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use tempfile::NamedTempFile;
use zot_config::{ListenAddressError, try_listening};
use zot_node::OpenStoreError;
use zot_process::{open_access, output};

use super::{
    HTTP_PORT, config_text,
    directory::{CONFIG, RegistryDirectory, StoreContent},
    dropped_mirrors, generated, parse_address, parse_mirror, shell_word,
};

/// The settings of a registry without a configuration file.
#[derive(Debug, Args)]
#[command(next_help_heading = "Without a configuration file")]
pub(crate) struct ServeFlags {
    /// The directory for the images. The default is `zot` in $XDG_DATA_HOME, or else in
    /// ~/.local/share, or on macOS in ~/Library/Application Support.
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// The port to listen on.
    #[arg(long, default_value_t = HTTP_PORT)]
    port: u16,
    /// The address to listen on. With 0.0.0.0, everyone on the network can push and delete images.
    #[arg(long, value_name = "IP", value_parser = parse_address, default_value_t = Ipv4Addr::LOCALHOST.into())]
    address: IpAddr,
    /// Cache an upstream registry, such as docker.io or http://host:5000, below its own name:
    /// docker.io/library/alpine, host_5000/app. A host without http:// means HTTPS. Repeatable.
    #[arg(long, value_name = "HOST", value_parser = parse_mirror)]
    mirror: Vec<String>,
}

/// Serves until a signal to stop.
pub(crate) fn serve(flags: &ServeFlags) -> ExitCode {
    match prepare(flags) {
        Ok((directory, _lock, dropped)) => crate::serve::serve_with(
            Path::new(&directory.generated_config()),
            &|| introduce(&directory, &dropped),
            name_the_flag,
        ),
        Err(error) if flags.dir.is_none() && Path::new(CONFIG).exists() => {
            output::failed(&anyhow!("{error:#}. To use ./{CONFIG}, run `zot serve {CONFIG}`"))
        }
        Err(error) => output::failed(&error),
    }
}

/// Serves a configuration file. The generated one has no login, so it gets the checks of `--dir`.
pub(crate) fn serve_file(path: &Path) -> ExitCode {
    match check_file(path) {
        Ok(_lock) => crate::serve::serve(path),
        Err(error) => output::failed(&error),
    }
}

/// Returns the lock of the directory, if the file is a generated one.
fn check_file(path: &Path) -> anyhow::Result<Option<File>> {
    if path.is_dir() {
        let config = path.join(CONFIG);
        let (flag, target) =
            if config.exists() { ("", config.as_path()) } else { ("--dir ", path) };
        bail!(
            "`{}` is a directory: run `zot serve {flag}{}`",
            path.display(),
            shell_word(&target.to_string_lossy())
        );
    }
    if !generated::is_generated(path) {
        return Ok(None);
    }
    let directory = RegistryDirectory::at(&path.with_file_name("."))?;
    check_is_open(&directory)?;
    lock(&directory).map(Some)
}

/// Writes the configuration. Returns the directory, its lock, and the mirrors that only the last
/// start had.
fn prepare(flags: &ServeFlags) -> anyhow::Result<(RegistryDirectory, File, Vec<String>)> {
    let directory =
        flags.dir.as_deref().map_or_else(RegistryDirectory::of_user, RegistryDirectory::at)?;
    let listen = SocketAddr::new(flags.address, flags.port);
    check_address(listen)?;
    check_is_open(&directory)?;
    let path = directory.generated_config();
    ensure!(
        Path::new(&path).symlink_metadata().is_err() || generated::is_generated(path.as_ref()),
        "`{path}` is unreadable or was not written by `zot serve`: move it away, or choose another \
         directory with `--dir`"
    );
    let lock = lock(&directory)?;
    let dropped = dropped_mirrors(generated::mirrors(&directory), &flags.mirror);
    let text = config_text::without_login(listen, &flags.mirror);
    let write = || {
        let mut file = NamedTempFile::new_in(directory.path())?;
        file.write_all(text.as_bytes())?;
        file.persist(&path).map_err(|error| error.error)
    };
    write().with_context(|| format!("write `{path}`"))?;
    Ok((directory, lock, dropped))
}

fn check_address(listen: SocketAddr) -> anyhow::Result<()> {
    match try_listening(&listen.to_string()) {
        Err(ListenAddressError::Refused { source, .. })
            if source.kind() == io::ErrorKind::PermissionDenied =>
        {
            bail!("cannot listen on {listen}: {source}; choose a `--port` above 1023")
        }
        checked => checked.context("`--address` must be an address of this machine"),
    }
}

/// Refuses a directory whose images somebody may have protected with a login.
fn check_is_open(directory: &RegistryDirectory) -> anyhow::Result<()> {
    let (config, store) = (directory.config(), directory.store());
    ensure!(
        !Path::new(&config).exists(),
        "`{}` has a configuration file: run `zot serve {}`, or choose another directory with `--dir`",
        directory.path(),
        shell_word(&config)
    );
    match directory.store_content()? {
        StoreContent::OtherFiles => {
            bail!("`{store}` has files of another program: choose another directory with `--dir`")
        }
        StoreContent::Registry if !open_access::marker(store.as_ref()).exists() => bail!(
            "`{store}` was served with a configuration file, and may hold images that need a login: \
             run `zot serve CONFIG`, or choose another directory with `--dir`"
        ),
        StoreContent::Registry | StoreContent::Nothing => Ok(()),
    }
}

/// Creates the marker of an open store, and locks it. The store's own lock comes too late: a running
/// registry would reload the configuration that a second start has written.
fn lock(directory: &RegistryDirectory) -> anyhow::Result<File> {
    let (path, marker) = (directory.path(), open_access::marker(directory.store().as_ref()));
    let create = || {
        let parent = marker.parent().unwrap_or(&marker);
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        File::options().append(true).create(true).open(&marker)
    };
    let file = create().map_err(|error| {
        anyhow!("cannot write to `{path}`: {error}; choose another directory with `--dir`")
    })?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!(
            "another `zot serve` is using `{path}`: stop it, or give this one its own `--dir` and `--port`"
        ),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("lock `{}`", marker.display()))
        }
    }
}

fn introduce(directory: &RegistryDirectory, dropped: &[String]) {
    if !dropped.is_empty() {
        tracing::warn!(
            "no longer mirroring {}: cached tags are served without updates; to resume, pass `--mirror` again",
            dropped.join(", ")
        );
    }
    if Path::new(CONFIG).exists() {
        tracing::warn!("ignoring ./{CONFIG}; to use it, run `zot serve {CONFIG}`");
    }
    tracing::info!("storing images in {}", directory.store());
    tracing::info!(
        "commands such as `zot gc` and `zot backup` take the configuration file {}",
        shell_word(&directory.generated_config())
    );
    tracing::info!(
        "no login is required; to add users, run `zot init {}`",
        shell_word(directory.path())
    );
}

/// Adds the flag that avoids a failure to its message.
fn name_the_flag(error: anyhow::Error) -> anyhow::Error {
    let advice = error.chain().find_map(|cause| {
        if cause.downcast_ref().and_then(OpenStoreError::locked).is_some() {
            return Some(" (`--dir`)");
        }
        let is_port_taken = cause.downcast_ref::<io::Error>()?.kind() == io::ErrorKind::AddrInUse;
        is_port_taken.then_some("; choose another port with `--port`")
    });
    match advice {
        Some(advice) => anyhow!("{error:#}{advice}"),
        None => error,
    }
}
