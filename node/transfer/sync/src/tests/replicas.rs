//! Replicas that have the same list of registries, on which each of them is.

use std::time::Duration;

use zot_config::{
    Secret,
    extensions::{SyncContent, SyncRegistry},
};
use zot_contract::{Manifests as _, RequestId};
use zot_oci::{ManifestReference, Tag};
use zot_registry_client::CacheChain;

use super::{there::There, *};

/// Starts a server at which requests arrive at this process again. It has nothing.
async fn start_ourselves() -> Scripted {
    Scripted::start(|asked| {
        assert!(
            CacheChain::after(&RequestId::new(asked.header("x-request-id"))).is_none(),
            "{asked:?}"
        );
        if asked.path.contains("/tags/list") {
            Answer::new(200).body(r#"{"tags": []}"#)
        } else {
            Answer::new(404)
        }
    })
    .await
}

#[tokio::test]
async fn a_replica_leaves_itself_out_wherever_it_is_in_the_list() {
    for is_first in [true, false] {
        let there = There::default();
        let image = there.image("app", Some("v1"), b"a layer");
        let (ourselves, another) = (start_ourselves().await, there.start().await);
        let mut urls = [&ourselves, &another].map(|replica| Secret::new(replica.url())).to_vec();
        if !is_first {
            urls.reverse();
        }
        let content = vec![SyncContent { prefix: "app".to_owned(), ..SyncContent::default() }];
        let registry = SyncRegistry {
            urls,
            on_demand: true,
            poll_interval: Some(Duration::from_secs(3600)),
            content,
            ..SyncRegistry::default()
        };
        let here =
            Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
        let copied = here.through.copies()[0].copy_all(&|_| true, &|_| {}).await;
        assert_eq!(copied[0].1.copied.images, 1, "{copied:?}");
        let asked = ourselves.requests().len();
        let (v1, v2) = ("v1".parse::<Tag>().unwrap(), "v2".parse::<Tag>().unwrap());
        assert_eq!(
            here.through
                .get_manifest(&cx(), &app(), &ManifestReference::Tag(v1))
                .await
                .unwrap()
                .info
                .digest,
            image
        );
        assert!(
            here.through.get_manifest(&cx(), &app(), &ManifestReference::Tag(v2)).await.is_err()
        );
        assert_eq!(
            (asked, ourselves.requests().len()),
            (1, 1),
            "the first request tells that the host is this process"
        );
    }
}
