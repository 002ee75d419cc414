//! `extensions.sync`: the pull-through cache and mirroring.

mod cooldown;
mod hosts;
mod names;
mod namespaces;
mod oauth2;
mod private;
mod registry;

use std::path::PathBuf;

pub use cooldown::{CooldownException, CooldownNewTags, CooldownTrusted};
pub use hosts::{DOCKER_HUB, HostPattern};
pub use names::{InvalidPrefix, RepositoryNames};
pub use namespaces::UpstreamNamespaces;
pub use oauth2::OAuth2CredentialHelper;
pub use private::{PrivateUpstream, PrivateUpstreams};
pub use registry::{CredentialHelper, SyncContent, SyncRegistry, SyncTags};

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::size::SpaceShare;

section! {
    /// Pull-through cache and mirroring of upstream registries.
    pub struct SyncConfig {
        /// Whether upstreams are used.
        "enable" => enable: bool = true;
        /// File with user names and passwords by upstream.
        "credentialsFile" => credentials_file: Option<PathBuf> = None;
        /// Local directory for content that is being fetched; the root directory if absent. A
        /// remote store needs it.
        "downloadDir" => download_dir: Option<PathBuf> = None;
        /// Maximum size of cached images in each store: a size, or a percentage of the disk. The
        /// least recently pulled are evicted first.
        "cacheSize" => cache_size: Option<SpaceShare> = None;
        /// The upstream registries.
        "registries" => registries: Vec<SyncRegistry> = Vec::new();
    }
}

impl SyncConfig {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (index, registry) in self.registries.iter().enumerate() {
            registry.check(&path.key("registries").index(index), report);
        }
        if self.enable {
            self.warn_of_shared_names(&path.key("registries"), report);
            self.warn_of_narrowed_hosts(&path.key("registries"), report);
            self.check_client_credentials(&path.key("registries"), report);
        }
    }

    /// Warns of registries whose repositories have the names here that those of an earlier one
    /// have.
    fn warn_of_shared_names(&self, path: &KeyPath, report: &ConfigReport) {
        // Patterns that cannot be read are reported elsewhere.
        let names = |registry: &SyncRegistry| {
            Some((
                registry.namespace()?.to_ascii_lowercase(),
                RepositoryNames::new(&registry.content).ok()?,
            ))
        };
        let used = self.upstreams().filter(|(_, registry)| registry.is_used());
        let used: Vec<_> =
            used.filter_map(|(index, registry)| Some((index, names(&registry)?))).collect();
        for (number, (index, (host, names))) in used.iter().enumerate() {
            let shared = |(place, (other, others)): &(usize, (String, RepositoryNames))| {
                let is_same = other == host;
                if is_same {
                    None
                } else {
                    Some((*place, other.clone(), others.shared_with(names)?))
                }
            };
            if let Some((place, other, example)) = used[..number].iter().find_map(shared) {
                if [place, *index].iter().any(|place| self.registries[*place].has_cooldown()) {
                    let message = format!(
                        "repositories of {host} and {other} have the same names here, such as \
                         `{example}`: while a new image is in `cooldown`, clients could get an \
                         image from the other upstream. Give each a `destination` of its own in \
                         `content`"
                    );
                    report.problem(&path.index(*index), message);
                    continue;
                }
                let message = format!(
                    "repositories of {host} and {other} have the same names here, such as \
                     `{example}`: a client that does not name the upstream (`?ns=`) gets the \
                     image from the first one that has it. Give each a `destination` of its own \
                     in `content`"
                );
                report.warning(&path.index(*index), message);
            }
        }
    }
}
