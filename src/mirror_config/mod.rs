//! `zot mirror-config`: prints the configuration that makes a container runtime use this registry
//! as its mirror.

mod embedded;

use std::{
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde_json::json;
use zot_config::{
    Config,
    extensions::{DOCKER_HUB, RepositoryNames, SyncRegistry},
};
use zot_process::output;

/// The host of an entry for all other upstreams, as k3s and Talos write it.
const ANY_HOST: &str = "*";

/// The arguments.
#[derive(Debug, Args)]
pub(crate) struct MirrorArguments {
    /// The container runtime to configure.
    #[arg(value_enum)]
    program: MirrorClient,
    /// The configuration file of the registry.
    #[arg(value_name = "CONFIG")]
    config: PathBuf,
    /// The URL at which clients reach the registry; by default `http.externalUrl`, or this host's
    /// name.
    #[arg(long)]
    url: Option<String>,
    /// Write the files below this directory instead of printing them; `/` to install them on this
    /// host.
    #[arg(long, value_name = "DIRECTORY")]
    write: Option<PathBuf>,
}

/// A container runtime that can use mirrors.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum MirrorClient {
    /// containerd, including in Kubernetes.
    Containerd,
    /// CRI-O, including in OpenShift.
    Crio,
    /// Podman, Buildah and Skopeo.
    Podman,
    /// Docker. It uses mirrors for Docker Hub only.
    Docker,
    /// k3s and k3d.
    K3s,
    /// RKE2.
    Rke2,
    /// Talos Linux: a patch for the machine configuration.
    Talos,
    /// kind: a cluster configuration, and the files that it mounts.
    Kind,
    /// BuildKit, including `docker buildx`.
    Buildkit,
}

/// A file for a machine.
#[derive(Debug, PartialEq, Eq)]
struct MachineFile {
    path: String,
    text: String,
}

/// An upstream whose images come through this registry.
struct MirroredRegistry {
    /// Its host in the names of images.
    host: String,
    /// Whether its URL has `http://`. Clients go there if the mirror fails.
    is_plain: bool,
    /// The beginnings of its repositories' names, and those of their names here.
    names: Vec<Option<(String, String)>>,
}

impl MirroredRegistry {
    /// The URL of the upstream itself.
    fn url(&self) -> String {
        let host = if self.host == DOCKER_HUB[0] { DOCKER_HUB[2] } else { &self.host };
        format!("{}://{host}", if self.is_plain { "http" } else { "https" })
    }
}

/// Returns the first entry for each host.
fn by_host(mirrored: &[MirroredRegistry]) -> impl Iterator<Item = &MirroredRegistry> {
    let is_first = move |(number, one): &(usize, &MirroredRegistry)| {
        mirrored[..*number].iter().all(|other| other.host != one.host)
    };
    mirrored.iter().enumerate().filter(is_first).map(|(_, registry)| registry)
}

/// Runs the command.
pub(crate) fn run(arguments: &MirrorArguments) -> ExitCode {
    let Some((config, _logs)) = output::begin_to_print(&arguments.config) else {
        return ExitCode::FAILURE;
    };
    match print(arguments, &config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => output::failed(&error),
    }
}

fn print(arguments: &MirrorArguments, config: &Config) -> anyhow::Result<()> {
    let mut mirrored = mirrored(config)?;
    add_wildcards(&mut mirrored, config, arguments.program);
    anyhow::ensure!(
        !mirrored.is_empty(),
        "no registry in `extensions.sync` has `onDemand` or `pollInterval`, so there is nothing to pull through this one"
    );
    // containerd, and all that embed it, name the registry that they want, which decides.
    let others = matches!(
        arguments.program,
        MirrorClient::Crio | MirrorClient::Podman | MirrorClient::Docker
    )
    .then_some(&mirrored);
    if let Some((one, other)) = others.and_then(|mirrored| with_the_same_names(mirrored)) {
        anyhow::bail!(
            "repositories of {one} and {other} have the same names here, so images of one could come from the other: give one of them a `destination` of its own in `content`"
        );
    }
    let cache = arguments.url.clone().unwrap_or_else(|| own_url(config));
    let cache = cache.trim_end_matches('/');
    anyhow::ensure!(
        cache.starts_with("http://") || cache.starts_with("https://"),
        "`--url` must begin with http:// or https://"
    );
    let (files, remarks) = match arguments.program {
        MirrorClient::Containerd => (
            containerd(&mirrored, cache, "/etc/containerd/certs.d"),
            vec![
                "containerd reads these files if its config.toml has `config_path = \"/etc/containerd/certs.d\"` in the section of the CRI plugin's registry",
            ],
        ),
        MirrorClient::Crio | MirrorClient::Podman => {
            (vec![registries_conf(&mirrored, cache)], Vec::new())
        }
        MirrorClient::Docker => docker(&mirrored, cache)?,
        MirrorClient::K3s => embedded::rancher(&mirrored, cache, "k3s"),
        MirrorClient::Rke2 => embedded::rancher(&mirrored, cache, "rke2"),
        MirrorClient::Talos => embedded::talos(&mirrored, cache),
        MirrorClient::Kind => embedded::kind(&mirrored, cache),
        MirrorClient::Buildkit => embedded::buildkit(&mirrored, cache),
    };
    let mut text = String::new();
    for MachineFile { path, text: content } in &files {
        match &arguments.write {
            Some(directory) => write(directory, path, content)?,
            None if path.ends_with(".json") => text += content,
            None => writeln!(text, "# {path}\n{content}")?,
        }
    }
    for remark in remarks {
        output::print_stderr(remark);
    }
    output::print(&text).context("write the result")
}

/// Writes a file below a directory. An existing file stays: it may have settings for further
/// registries.
fn write(directory: &Path, path: &str, text: &str) -> anyhow::Result<()> {
    let file = directory.join(path.trim_start_matches('/'));
    fs::create_dir_all(file.parent().unwrap_or(directory))
        .and_then(|()| {
            let mut file = fs::File::create_new(&file)?;
            io::Write::write_all(&mut file, text.as_bytes())
        })
        .with_context(|| format!("write `{}`", file.display()))?;
    output::print_stderr(format_args!("wrote {}", file.display()));
    Ok(())
}

fn mirrored(config: &Config) -> anyhow::Result<Vec<MirroredRegistry>> {
    let registries =
        config.extensions.sync.iter().filter(|sync| sync.enable).flat_map(|sync| sync.upstreams());
    let used = registries.map(|(_, registry)| registry).filter(SyncRegistry::is_used);
    let mirrored = |registry: SyncRegistry| {
        let host = registry.namespace().context("find the host of an upstream")?.to_owned();
        let is_plain = registry.urls.first().is_some_and(|url| url.reveal().starts_with("http://"));
        let names = RepositoryNames::new(&registry.content)?.beginnings();
        Ok(MirroredRegistry { host, is_plain, names })
    };
    used.map(mirrored).collect()
}

/// Sends all other registries to the mirror if `hosts` has wildcards, which clients lack.
fn add_wildcards(mirrored: &mut Vec<MirroredRegistry>, config: &Config, client: MirrorClient) {
    use MirrorClient::{Containerd, K3s, Kind, Rke2, Talos};
    let mut sections = config.extensions.sync.iter().filter(|sync| sync.enable);
    if !sections.any(|sync| sync.wildcards().next().is_some()) {
        return;
    }
    // The name of an image from an unlisted registry is looked up as it is.
    let mut names = mirrored.iter().flat_map(|registry| &registry.names);
    let left_out = "the hosts that match a wildcard in `hosts` are left out";
    if !matches!(client, Containerd | K3s | Rke2 | Talos | Kind) {
        output::print_stderr(format_args!("{left_out}, because this client needs each by name"));
    } else if names.any(|names| names.as_ref().is_none_or(|(there, here)| there == here)) {
        output::print_stderr(format_args!(
            "{left_out}: first give every entry with `urls` a `destination`"
        ));
    } else {
        let host = ANY_HOST.to_owned();
        mirrored.push(MirroredRegistry { host, is_plain: false, names: Vec::new() });
    }
}

/// Returns the hosts of two registries whose repositories have the same names there and here.
fn with_the_same_names(mirrored: &[MirroredRegistry]) -> Option<(&str, &str)> {
    for (number, one) in mirrored.iter().enumerate() {
        let is_alike = |other: &&MirroredRegistry| {
            other.host != one.host
                && one.names.iter().any(|names| names.is_some() && other.names.contains(names))
        };
        if let Some(other) = mirrored[number + 1..].iter().find(is_alike) {
            return Some((one.host.as_str(), other.host.as_str()));
        }
    }
    None
}

/// The URL at which other machines probably reach this registry.
fn own_url(config: &Config) -> String {
    let http = &config.http;
    if !http.external_url.is_empty() {
        return http.external_url.clone();
    }
    let scheme = if http.tls.is_some() { "https" } else { "http" };
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let host = if matches!(http.address.as_str(), "" | "0.0.0.0" | "::" | "[::]") {
        name
    } else {
        http.address.clone()
    };
    let host =
        if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host };
    format!("{scheme}://{host}:{}", http.port)
}

/// A file for each registry below `directory`. containerd names the registry in its requests
/// (`?ns=`). Without `dial_timeout`, it waits 30 seconds for a mirror whose machine is down.
fn containerd(mirrored: &[MirroredRegistry], cache: &str, directory: &str) -> Vec<MachineFile> {
    let file = |registry: &MirroredRegistry| {
        let (name, server) = match registry.host.as_str() {
            ANY_HOST => ("_default", String::new()),
            host => (host, format!("server = \"{}\"\n\n", registry.url())),
        };
        let text = format!(
            "{server}[host.\"{cache}\"]\n  capabilities = [\"pull\", \"resolve\"]\n  dial_timeout = \"5s\"\n"
        );
        MachineFile { path: format!("{directory}/{name}/hosts.toml"), text }
    };
    by_host(mirrored).map(file).collect()
}

/// The file of CRI-O, Podman, Buildah and Skopeo. They replace the beginning of a name by that of
/// the mirror.
fn registries_conf(mirrored: &[MirroredRegistry], cache: &str) -> MachineFile {
    let (is_plain, place) =
        (cache.starts_with("http://"), cache.split_once("://").map_or(cache, |(_, place)| place));
    let mut text = String::new();
    for MirroredRegistry { host, names, is_plain: is_upstream_plain } in mirrored {
        let insecure = if *is_upstream_plain { "insecure = true\n" } else { "" };
        for name in names {
            let Some((there, here)) = name else {
                text += "# One entry of `content` changes a part of a component of names, which a mirror cannot.\n\n";
                continue;
            };
            let join = |first: &str, rest: &str| {
                if rest.is_empty() { first.to_owned() } else { format!("{first}/{rest}") }
            };
            let (original, mirror) = (join(host, there), join(place, here));
            // Writing to a string cannot fail.
            write!(
                text,
                "[[registry]]\nprefix = \"{original}\"\nlocation = \"{original}\"\n{insecure}\n[[registry.mirror]]\nlocation = \"{mirror}\"\n"
            )
            .ok();
            text += if is_plain { "insecure = true\n\n" } else { "\n" };
        }
    }
    MachineFile {
        path: "/etc/containers/registries.conf.d/50-mirror.conf".to_owned(),
        text: text.trim_end().to_owned() + "\n",
    }
}

/// Docker's file, and what to know about it.
fn docker(
    mirrored: &[MirroredRegistry],
    cache: &str,
) -> anyhow::Result<(Vec<MachineFile>, Vec<&'static str>)> {
    let hub = mirrored.iter().find(|mirrored| mirrored.host == DOCKER_HUB[0]);
    let hub = hub.context("Docker uses mirrors for Docker Hub only, and no registry in `extensions.sync` is Docker Hub")?;
    let mut settings = json!({"registry-mirrors": [cache]});
    if let Some(place) = cache.strip_prefix("http://") {
        settings["insecure-registries"] = json!([place]);
    }
    let text = serde_json::to_string_pretty(&settings)? + "\n";
    let has_own_names =
        hub.names.iter().any(|names| names.as_ref().is_none_or(|(there, here)| there != here));
    let mut remarks =
        vec!["add these settings to those in /etc/docker/daemon.json, and restart Docker"];
    if has_own_names {
        remarks.push(
            "`content` gives images of Docker Hub other names here, which only Docker with the containerd image store finds; for others, omit `destination`",
        );
    }
    Ok((vec![MachineFile { path: "/etc/docker/daemon.json".to_owned(), text }], remarks))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirrored() -> Vec<MirroredRegistry> {
        let names = |there: &str, here: &str| Some((there.to_owned(), here.to_owned()));
        vec![
            MirroredRegistry {
                host: "docker.io".to_owned(),
                is_plain: false,
                names: vec![names("", "docker.io")],
            },
            MirroredRegistry {
                host: "quay.example:5000".to_owned(),
                is_plain: false,
                names: vec![names("team", "quay"), None],
            },
        ]
    }

    #[test]
    fn containerd_has_a_file_for_each_registry() {
        let files = containerd(&mirrored(), "http://cache:8080", "/etc/containerd/certs.d");
        let expected = "server = \"https://registry-1.docker.io\"\n\n[host.\"http://cache:8080\"]\n  capabilities = [\"pull\", \"resolve\"]\n  dial_timeout = \"5s\"\n";
        assert_eq!(
            (files[0].path.as_str(), files[0].text.as_str()),
            ("/etc/containerd/certs.d/docker.io/hosts.toml", expected)
        );
        assert_eq!(files[1].path, "/etc/containerd/certs.d/quay.example:5000/hosts.toml");
    }

    #[test]
    fn k3s_gets_the_whole_path_of_a_cache_behind_a_prefix() {
        for url in ["https://proxy/cache", "https://proxy/cache/v2"] {
            let text = &embedded::rancher(&mirrored(), url, "k3s").0[0].text;
            assert!(text.contains("endpoint: [\"https://proxy/cache/v2\"]"), "{text}");
        }
    }

    #[test]
    fn the_others_replace_the_beginning_of_a_name() {
        let text = registries_conf(&mirrored(), "http://cache:8080").text;
        let expected = r#"[[registry]]
prefix = "quay.example:5000/team"
location = "quay.example:5000/team"

[[registry.mirror]]
location = "cache:8080/quay"
insecure = true
"#;
        assert!(text.contains(expected) && text.contains("# One entry of `content`"), "{text}");
        assert!(!registries_conf(&mirrored(), "https://cache").text.contains("insecure"));
    }

    #[test]
    fn docker_has_a_mirror_for_its_hub_only() {
        let (files, remarks) = docker(&mirrored(), "http://cache:8080").unwrap();
        let settings: serde_json::Value = serde_json::from_str(&files[0].text).unwrap();
        assert_eq!(
            settings,
            json!({"registry-mirrors": ["http://cache:8080"], "insecure-registries": ["cache:8080"]})
        );
        assert!(remarks[1].contains("`destination`"));
        assert!(docker(&mirrored()[1..], "http://cache:8080").is_err());
    }

    #[test]
    fn registries_whose_repositories_have_the_same_names_here_are_found() {
        let mut mirrored = mirrored();
        assert_eq!(with_the_same_names(&mirrored), None);
        mirrored[1].names = mirrored[0].names.clone();
        assert_eq!(with_the_same_names(&mirrored), Some(("docker.io", "quay.example:5000")));
    }
}
