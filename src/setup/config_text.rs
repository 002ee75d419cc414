//! The text of the generated configuration files. Templates keep the comments that a serializer
//! would lack.

use std::net::SocketAddr;

use serde_json::Value;

use super::{directory::RegistryDirectory, generated::HEADER};

/// The configuration of `zot serve` without a file.
pub(super) fn without_login(listen: SocketAddr, mirrors: &[String]) -> String {
    let directory = RegistryDirectory::placeholder();
    let (store, address) = (quoted(&directory.store()), quoted(&listen.ip().to_string()));
    let (port, extensions) = (listen.port(), extensions(mirrors));
    format!(
        "\
{HEADER} from its flags at every start. Commands such as
# `zot gc` and `zot backup` read it. For a configuration of your own, run `zot init` here.
storage:
  rootDirectory: {store}
http:
  address: {address}
  port: {port}
log:
  level: info
  format: text
{extensions}"
    )
}

/// The choices in the configuration of `zot init`.
#[derive(Debug)]
pub(super) struct InitSettings<'a> {
    pub(super) listen: SocketAddr,
    pub(super) has_tls: bool,
    pub(super) external_url: Option<String>,
    pub(super) administrator: &'a str,
    pub(super) mirrors: &'a [String],
}

/// The configuration of `zot init`.
pub(super) fn with_login(settings: &InitSettings<'_>) -> String {
    let directory = RegistryDirectory::placeholder();
    let InitSettings { listen, administrator, mirrors, .. } = settings;
    let (store, htpasswd) = (quoted(&directory.store()), quoted(&directory.htpasswd()));
    let (address, port) = (quoted(&listen.ip().to_string()), listen.port());
    let (tls, extensions) = (tls(&directory, settings), extensions(mirrors));
    format!(
        r#"# The configuration of a zot registry. `zot verify CONFIG` checks it, and `zot schema` describes
# every key. Changes to `auth`, `accessControl`, `projects` and `sync` need no restart.
# ${{configDir}} is the directory of this file, so you can move or copy that directory.

storage:
  # Images and metadata. `zot backup` copies them while the registry runs.
  rootDirectory: {store}

http:
  # 127.0.0.1 serves only this machine, and 0.0.0.0 every network. Use TLS for that.
  address: {address}
  port: {port}
{tls}  auth:
    # Users and password hashes. `zot user` changes them.
    htpasswd:
      path: {htpasswd}
    # Users can create API keys for scripts in the web UI.
    apikey: true
  accessControl:
    # Administrators can do everything, and create projects.
    adminPolicy:
      users: [{administrator}]
      actions: [read, create, update, delete]
    # Outside of projects, other users can only pull. To allow that without a login, add
    # `anonymousPolicy: [read]`.
    repositories:
      "**":
        defaultPolicy: [read]

# Teams manage the members and robot accounts of their projects: see `zot help project`.
projects:
  enable: true
  # Give every user a namespace to push to, users/NAME:
  # personal: {{enable: true, prefix: users}}

log:
  level: info
  # Or json, for a log collector.
  format: text

{extensions}"#
    )
}

fn tls(directory: &RegistryDirectory, settings: &InitSettings<'_>) -> String {
    let (cert, key) = (quoted(&directory.server_certificate()), quoted(&directory.server_key()));
    let off = if settings.has_tls { "" } else { "# " };
    let external_url = settings
        .external_url
        .as_deref()
        .map(|url| format!("  # The URL that clients use. Change it together with `address`, `port` and `tls`.\n  externalUrl: {}\n", quoted(url)));
    let external_url = external_url.unwrap_or_default();
    format!(
        "{external_url}  # The certificate chain and its key, in PEM format. Replacing them needs no restart.
  {off}tls:
  {off}  cert: {cert}
  {off}  key: {key}
"
    )
}

/// `hosts` puts each upstream below its own name, so that none can shadow another, or a pushed image.
fn extensions(mirrors: &[String]) -> String {
    let (off, hosts) = match mirrors {
        [] => ("# ", Value::from(["docker.io"])),
        mirrors => ("", Value::from(mirrors)),
    };
    format!(
        "\
extensions:
  # The web UI, and the search that it needs.
  search: {{enable: true}}
  ui: {{enable: true}}
  # A pull-through cache. Names begin with the upstream, as in docker.io/library/alpine.
  {off}sync:
  {off}  registries:
  {off}    - hosts: {hosts}
  {off}      onDemand: true
"
    )
}

/// A JSON string is a YAML string too, in which no character is special.
fn quoted(text: &str) -> Value {
    Value::from(text)
}

#[cfg(test)]
mod tests {
    use zot_config::Config;

    use super::*;

    #[test]
    fn the_settings_in_comments_are_valid() {
        let settings = InitSettings {
            listen: "127.0.0.1:8080".parse().unwrap(),
            has_tls: false,
            external_url: None,
            administrator: "admin",
            mirrors: &[],
        };
        let mut text = with_login(&settings).replace("  #   ", "    ");
        for key in ["tls:", "personal:", "sync:"] {
            text = text.replace(&format!("# {key}"), key);
        }
        let loaded = Config::parse("config.yaml".as_ref(), &text).unwrap();
        assert_eq!(loaded.warnings, []);
        assert!(loaded.config.http.tls.is_some() && loaded.config.extensions.sync.is_some());
    }
}
