//! Tag lists with the tags of the upstream.

use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use zot_config::extensions::CooldownNewTags;
use zot_contract::{Catalog as _, Manifests as _, PageRequest};

use super::{cooldown::waiting, there::There, *};
use crate::upstream::LISTINGS_MAX;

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
async fn a_pulled_tag_is_listed_if_the_upstream_has_no_list() {
    let (image, (hold, held)) = (Image::new(b"a layer"), watch::channel(()));
    let hold = parking_lot::Mutex::new(Some(hold));
    // The blobs arrive only after the list was requested.
    let registry = Scripted::start(move |asked| {
        if asked.path.contains("/tags/list") {
            drop(hold.lock().take());
        }
        let answer = image.answer(asked);
        if asked.path.contains("/blobs/") { answer.held_by(held.clone()) } else { answer }
    })
    .await;
    let here = Here::before(&registry.section());
    here.pull(&"v1".parse().unwrap()).await.unwrap();
    assert_eq!(in_no_time(tags(&here)).await, ["v1"]);
}

#[tokio::test]
async fn lists_of_many_repositories_take_turns() {
    let (hold, held) = watch::channel(());
    let arrived = Arc::new(Semaphore::new(0));
    let arriving = Arc::clone(&arrived);
    let registry = Scripted::start(move |asked| match asked.path.contains("/tags/list") {
        true => {
            arriving.add_permits(1);
            Answer::new(200).body(r#"{"tags": ["v1"]}"#).held_by(held.clone())
        }
        false => Answer::new(404),
    })
    .await;
    let here = Here::before(&registry.section());
    let list = async |number: usize| {
        let repository = format!("app-{number}").parse().unwrap();
        here.through.list_tags(&cx(), &repository, &PageRequest::first(100)).await.unwrap()
    };
    let received = || registry.requests().iter().filter(|it| it.contains("/tags/list")).count();
    let meanwhile = async {
        arrived.acquire_many(LISTINGS_MAX.try_into().unwrap()).await.unwrap().forget();
        // Pulls do not wait for lists, and further lists would have arrived by the end of this one.
        let pulled = here.through.get_manifest(&cx(), &app(), &"absent".parse().unwrap()).await;
        assert!(matches!(
            pulled,
            Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
        ));
        assert_eq!(received(), LISTINGS_MAX);
        drop(hold);
    };
    let lists = futures::future::join_all((0..2 * LISTINGS_MAX).map(list));
    // A client waits ten seconds for its list, which a busy machine may need for all of them.
    let (lists, ()) = in_no_time(futures::future::join(lists, meanwhile)).await;
    assert!(lists.iter().all(|list| list.entries.len() == 1));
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
