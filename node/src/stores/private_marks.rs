//! The refusal of a configuration that would expose cached private images, at startup and in
//! `verify`.

use zot_config::{Config, ConfigProblem, KeyPath, extensions::PrivateUpstreams};
use zot_contract::BoxError;
use zot_oci::RepositoryName;
use zot_storage::{has_content, metadata::MetadataStore, private_repositories};

/// The most repositories that a refusal names.
const NAMED_MAX: usize = 20;

/// Returns the refusal for repositories, each with its upstream, unless there is none.
pub(crate) fn refusal_to_expose(mut exposed: Vec<(RepositoryName, String)>) -> Option<String> {
    // Routes may share a store.
    exposed.sort();
    exposed.dedup();
    let count = exposed.len();
    let named = exposed.iter().take(NAMED_MAX).map(|(name, host)| format!("`{name}` from {host}"));
    let named = named.collect::<Vec<_>>().join(", ");
    (count > 0).then(|| {
        format!(
            "cached private images would become readable without the upstream's permission, because \
             no `clientCredentials` entry for their upstream covers their repositories ({count} in \
             all): {named}. Restore the entry. Before you remove it again, delete the images, and \
             wait until garbage collection has removed their blobs"
        )
    })
}

/// Returns the problem with which a node would refuse to start on `metadata`. Changes nothing.
pub(super) async fn check_private_marks(
    config: &Config,
    metadata: &dyn MetadataStore,
) -> Result<Option<ConfigProblem>, BoxError> {
    let upstreams = config.extensions.sync.as_ref().map(PrivateUpstreams::new).transpose()?;
    let (upstreams, mut exposed) = (upstreams.unwrap_or_default(), Vec::new());
    for (name, host) in private_repositories(metadata).await? {
        let is_guarded = upstreams.of(name.as_str()).is_some_and(|it| it.namespace == host);
        if !is_guarded && has_content(metadata, &name).await? {
            exposed.push((name, host));
        }
    }
    let path = KeyPath::of("extensions.sync");
    Ok(refusal_to_expose(exposed).map(|message| ConfigProblem { path, message }))
}
