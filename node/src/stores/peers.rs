//! Asks the other nodes of the cluster for their images, before this one reads lost metadata from
//! the bucket.
//!
//! An empty database has lost its rows, or this node's configuration has the address of another
//! database. In the second case, the other nodes still have theirs, and two databases for one
//! bucket would lose images.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use zot_cluster::{ClaimSealer, GrantedRights};
use zot_config::Config;
use zot_contract::{BoxError, CallContext, Catalog as _, PageRequest, SealedClaim};
use zot_rpc::RemoteRegistry;

use crate::plane::dialer;

/// How long a node may take. One whose database has lost its rows may wait for it to come back.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Returns the address of a node of the cluster that lists images, if one does.
pub(super) async fn with_images(config: &Config) -> Result<Option<String>, BoxError> {
    let Some(cluster) = &config.cluster else { return Ok(None) };
    let keys = zot_process::claim_keys(cluster)?;
    let (dialer, sealer) = (dialer(cluster)?, ClaimSealer::new(keys));
    let cx = CallContext {
        claim: Some(SealedClaim::new(sealer.seal("", GrantedRights::Catalog))),
        ..CallContext::internal()
    };
    let list = async |address: String| {
        let node = RemoteRegistry::dial(&dialer, &address).ok()?.with_deadline(ANSWER_WITHIN);
        let page = node.list_repositories(&cx, &PageRequest::first(1)).await.ok()?;
        (!page.entries.is_empty()).then_some(address)
    };
    let mut asked: FuturesUnordered<_> = cluster.node_addresses().into_iter().map(list).collect();
    while let Some(found) = asked.next().await {
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}
