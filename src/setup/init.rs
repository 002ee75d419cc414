//! `zot init`: writes a configuration with an administrator, projects and optionally a certificate.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use zot_process::output;

use super::{
    HTTP_PORT,
    certificate::{self, CertificateHost},
    config_text::{self, InitSettings},
    directory::{RegistryDirectory, StoreContent},
    dropped_mirrors, generated,
    new_files::NewFiles,
    parse_address, parse_mirror, shell_word,
};
use crate::users::Password;

const ADMINISTRATOR: &str = "admin";
const HTTPS_PORT: u16 = 8443;

/// The mode of secrets, and of the configuration, to which users add secrets.
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// The arguments.
#[derive(Debug, Args)]
pub(crate) struct InitArguments {
    /// The directory for the configuration and the images, by default the working directory. In
    /// that of `zot serve`, the images stay.
    directory: Option<PathBuf>,
    /// Serve HTTPS, with a new certificate for this host name or IP address, and for localhost.
    #[arg(long, value_name = "HOST", value_parser = CertificateHost::parse)]
    tls: Option<CertificateHost>,
    /// The port to listen on: 8080 by default, or 8443 with --tls.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The address to listen on: loopback by default, or all addresses if --tls names a host beyond
    /// loopback.
    #[arg(long, value_name = "IP", value_parser = parse_address)]
    address: Option<IpAddr>,
    /// Cache an upstream registry, such as docker.io, below its own name. A host means HTTPS; write
    /// http://host:5000 for plain HTTP. Repeatable. The default is the mirrors of the last `zot serve`
    /// in the directory.
    #[arg(long, value_name = "HOST", value_parser = parse_mirror)]
    mirror: Vec<String>,
}

impl InitArguments {
    fn listen(&self) -> SocketAddr {
        let address =
            self.tls.as_ref().map_or(Ipv4Addr::LOCALHOST.into(), CertificateHost::listen_address);
        let port = if self.tls.is_some() { HTTPS_PORT } else { HTTP_PORT };
        SocketAddr::new(self.address.unwrap_or(address), self.port.unwrap_or(port))
    }

    /// The URL that clients use, if it is known. Docker needs it to pull from public projects.
    fn external_url(&self) -> Option<String> {
        match self.tls {
            Some(_) => Some(format!("https://{}", self.registry())),
            None if self.listen().ip().is_unspecified() => None,
            None => Some(format!("http://{}", self.registry())),
        }
    }

    /// The `host:port` that clients use.
    fn registry(&self) -> String {
        let listen = self.listen();
        match &self.tls {
            Some(host) => host.reachable_at(listen.ip()).with_port(listen.port()),
            None if listen.ip().is_unspecified() => format!("localhost:{}", listen.port()),
            None => listen.to_string(),
        }
    }
}

/// Runs the command.
pub(crate) fn init(arguments: &InitArguments) -> ExitCode {
    write_setup(arguments).map_or_else(|error| output::failed(&error), |()| ExitCode::SUCCESS)
}

fn write_setup(arguments: &InitArguments) -> anyhow::Result<()> {
    let directory =
        RegistryDirectory::at(arguments.directory.as_deref().unwrap_or(Path::new(".")))?;
    let earlier_mirrors = generated::mirrors(&directory);
    let password = Password::generate();
    let issued =
        arguments.tls.as_ref().map(|host| certificate::issue(host, arguments.listen().ip()));
    let issued = issued.transpose().context("create the certificate")?;
    let settings = InitSettings {
        listen: arguments.listen(),
        has_tls: issued.is_some(),
        external_url: arguments.external_url(),
        administrator: ADMINISTRATOR,
        mirrors: if arguments.mirror.is_empty() { &earlier_mirrors } else { &arguments.mirror },
    };
    let mut files = vec![
        (directory.config(), config_text::with_login(&settings), PRIVATE),
        (directory.htpasswd(), format!("{ADMINISTRATOR}:{}\n", password.hash()?), PRIVATE),
    ];
    if let Some(issued) = &issued {
        files.push((directory.ca_certificate(), issued.ca.clone(), PUBLIC));
        files.push((directory.server_certificate(), issued.certificate.clone(), PUBLIC));
        files.push((directory.server_key(), issued.key.clone(), PRIVATE));
    }
    for (path, ..) in &files {
        ensure!(
            fs::symlink_metadata(path).is_err(),
            "`{path}` exists, and `zot init` overwrites nothing: name another directory. \
             To replace a lost password, run `zot user passwd`"
        );
    }
    let (store, content) = (directory.store(), directory.store_content()?);
    ensure!(
        content != StoreContent::OtherFiles,
        "`{store}` has files of another program, so it cannot hold the images: name another directory"
    );

    // The configuration comes last: if it exists, so do the files that it names.
    let mut created = NewFiles::default();
    for (path, text, mode) in files.iter().rev() {
        created.create(path, text, *mode)?;
    }
    let mut report: String = files.iter().map(|(path, ..)| format!("Created {path}\n")).collect();
    if content == StoreContent::Registry {
        report += &format!(
            "Kept the images in {store}. If their registry is running, stop it: it does not know these users.\n"
        );
    }
    report += &mirror_note(earlier_mirrors, &arguments.mirror);
    if arguments.directory.is_none() {
        report += &open_registry_note().unwrap_or_default();
    }
    report += &login_steps(&directory, &password);
    report += &match &issued {
        Some(issued) => tls_client_steps(&directory, &arguments.registry(), &issued.expiry),
        None => plain_client_steps(arguments),
    };
    // Without its password, the setup is useless.
    output::print(&report).context("print the password")?;
    created.keep();
    // The setup is complete, and `zot serve` refuses the file from now on.
    if let Err(error) = generated::remove_if_unused(&directory) {
        output::print_stderr(format_args!("Warning: {error:#}"));
    }
    Ok(())
}

/// Says what becomes of the mirrors of the last `zot serve`.
fn mirror_note(earlier: Vec<String>, given: &[String]) -> String {
    let hosts = dropped_mirrors(earlier, given).join(", ");
    if hosts.is_empty() {
        String::new()
    } else if given.is_empty() {
        format!("Kept the pull-through cache of {hosts}.\n")
    } else {
        format!("Dropped the pull-through cache of {hosts}: its tags are no longer updated.\n")
    }
}

/// Points to the registry of a bare `zot serve`, which the user may have meant to protect.
fn open_registry_note() -> Option<String> {
    let other = RegistryDirectory::of_user().ok()?;
    let is_open = generated::is_generated(other.generated_config().as_ref())
        && !Path::new(&other.config()).exists();
    is_open.then(|| {
        format!(
            "This is a separate registry. That of `zot serve` still needs no login; to protect it, run `zot init {}`.\n",
            shell_word(other.path())
        )
    })
}

fn login_steps(directory: &RegistryDirectory, password: &Password) -> String {
    let (config, password) = (shell_word(&directory.config()), password.reveal());
    format!(
        "
The administrator's password is shown only now:
  User:     {ADMINISTRATOR}
  Password: {password}

Start the registry, and add more users:
  zot serve {config}
  zot user add {config} NAME
"
    )
}

fn plain_client_steps(arguments: &InitArguments) -> String {
    let registry = shell_word(&arguments.registry());
    let warning = if arguments.listen().ip().is_loopback() {
        ""
    } else {
        "\nWarning: without TLS, passwords cross the network in clear text.\n"
    };
    format!(
        "
Log in:
  docker login -u {ADMINISTRATOR} {registry}
  oras login --plain-http -u {ADMINISTRATOR} {registry}
{warning}"
    )
}

fn tls_client_steps(directory: &RegistryDirectory, registry: &str, expiry: &str) -> String {
    let ca = shell_word(&directory.ca_certificate());
    // oras assumes plain HTTP for this name, even with a CA.
    let https = if registry.starts_with("localhost:") { " --plain-http=false" } else { "" };
    let (trusted, registry) =
        (shell_word(&format!("/etc/docker/certs.d/{registry}")), shell_word(registry));
    format!(
        "
The certificate expires on {expiry}. Clients on other machines need a copy of ca.crt.

Make Docker trust it, and log in. Docker Desktop reads ~/.docker/certs.d instead, after a restart:
  sudo mkdir -p {trusted}
  sudo cp {ca} {trusted}/ca.crt
  docker login -u {ADMINISTRATOR} {registry}

oras takes it with every command:
  oras login{https} --ca-file {ca} -u {ADMINISTRATOR} {registry}
"
    )
}
