//! Tag lists with the tags of the upstream.

use std::time::Duration;

use zot_config::extensions::CooldownNewTags;
use zot_contract::{Catalog as _, PageRequest};

use super::{cooldown::waiting, there::There, *};

async fn tags(here: &Here) -> Vec<String> {
    let listed = here.through.list_tags(&cx(), &app(), &PageRequest::first(100)).await.unwrap();
    listed.entries.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn the_upstream_s_list_is_fetched_once_for_many_clients() {
    let there = There::default();
    there.image("app", Some("v1"), b"one");
    let registry = there.start().await;
    let here = Here::before(&registry.section());
    let lists = futures::future::join_all((0..20).map(|_| tags(&here))).await;
    assert!(lists.iter().all(|list| *list == ["v1"]) && tags(&here).await == ["v1"]);
    assert_eq!(registry.requests().len(), 1);
}

#[tokio::test]
async fn a_tag_is_listed_when_its_cooldown_is_over_although_nobody_has_pulled_it() {
    let there = There::default();
    there.image("app", Some("1.0.0"), b"waits");
    there.image("app", Some("edge"), b"excepted");
    let (registry, records) = (there.start().await, Arc::<RememberedCooldowns>::default());
    let section = waiting(&registry, |content| {
        content.cooldown_new_tags = CooldownNewTags::Wait;
        content.cooldown_except = vec!["app:edge".to_owned()];
    });
    let here = Here::with(&section, Arc::clone(&records));
    assert_eq!(tags(&here).await, ["edge"]);
    while here.watch().await == 0 {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    for _ in 0..72 {
        assert_eq!(tags(&here).await, ["edge"]);
        records.pass(60);
        here.watch().await;
    }
    assert_eq!(tags(&here).await, ["1.0.0", "edge"]);
    here.pull(&"1.0.0".parse().unwrap()).await.unwrap();
}
