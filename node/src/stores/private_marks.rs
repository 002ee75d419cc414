//! Finds the cached private images that a configuration would expose, for `verify`.

use zot_config::{Config, ConfigProblem, KeyPath, extensions::PrivateUpstreams};
use zot_contract::BoxError;
use zot_ports::metadata::MetadataStore;
use zot_storage::PrivateMarks;

use crate::gates::refusal_to_expose;

/// Returns the problem with which a node would refuse to start on `metadata`. Changes nothing.
pub(super) async fn check_private_marks(
    config: &Config,
    metadata: &dyn MetadataStore,
) -> Result<Option<ConfigProblem>, BoxError> {
    let upstreams = config.extensions.sync.as_ref().map(PrivateUpstreams::new).transpose()?;
    let (upstreams, mut exposed) = (upstreams.unwrap_or_default(), Vec::new());
    for (name, host) in PrivateMarks(metadata).list().await? {
        let is_guarded = upstreams.of(name.as_str()).is_some_and(|it| it.namespace == host);
        if !is_guarded && PrivateMarks(metadata).has_content(&name).await? {
            exposed.push((name, host));
        }
    }
    let path = KeyPath::of("extensions.sync");
    Ok(refusal_to_expose(exposed).map(|message| ConfigProblem { path, message }))
}
