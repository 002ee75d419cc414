//! What each origin writes with the change of a tag.

use std::sync::Arc;

use zot_contract::{CallContext, Registry, TagProtection, suite::SuiteClient};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::{RowChange, Table};

use super::*;
use crate::{
    Engine, ImmutableTagRules, OwnSite, Result, SiteClock,
    tables::{
        EventTable, ProjectionMarkTable, StampTable, TagHistoryTable, TagTable, rows::TagRow,
    },
};

const SINK: u64 = 1;

#[derive(Debug)]
struct FixedRelease;

#[boxed]
impl ImmutableTagRules for FixedRelease {
    async fn refresh(&self, _: bool) -> Result<()> {
        Ok(())
    }

    fn protection(&self, _: &RepositoryName, tag: &Tag) -> Result<TagProtection> {
        let is_fixed = tag.as_str() == "release";
        Ok(TagProtection { prevents_move: is_fixed, prevents_delete: is_fixed })
    }
}

fn has<T: Table>(rows: &[RowChange]) -> bool {
    rows.iter().any(|row| T::id(&row.key).is_some())
}

#[tokio::test]
async fn every_origin_obeys_the_rules_and_writes_the_history_and_only_some_report() {
    let site =
        OwnSite::new("here".to_owned(), SiteClock::default(), Box::new(|_| Some(Vec::new())));
    let engine = Engine::in_memory().with_events(vec![SINK]).with_site(Some(site));
    engine.immutable_tags.enforce_immutable_tags(Arc::new(FixedRelease));
    let client = SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), "app");
    client.put(client.image(1).await.push(&["latest", "release"])).await.unwrap();

    let name = &client.repository;
    let [latest, release] = &["latest", "release"].map(|tag| tag.parse::<Tag>().unwrap());
    let current = async |tag| engine.content.metadata.read(TagTable::key(name, tag)).await.unwrap();
    let digest = Digest::sha256(b"another");
    let row = TagRow { digest: (&digest).into(), ..TagRow::default() };
    let target = TagTarget { digest, media_type: "", manifest: None, row };
    let received = [StampTable::key(name, ":latest").put(&Default::default())];
    let cx = CallContext::internal();
    let writer = engine.manifest_writer();
    for (origin, has_event, has_stamp) in [
        (ChangeOrigin::Client, true, true),
        (ChangeOrigin::Upstream, true, false),
        (ChangeOrigin::Cleanup, true, false),
        (ChangeOrigin::Site(&latest.clone().into(), &received), true, true),
        (ChangeOrigin::Backup, true, true),
        (ChangeOrigin::Adoption, false, false),
        (ChangeOrigin::Layout, false, false),
    ] {
        let mut planner = writer.tag_planner(&cx, name, origin);
        let moved = planner.set(latest, current(latest).await, &target).await.unwrap();
        let deleted = planner.untag(latest, current(latest).await.unwrap()).await.unwrap();
        assert!(has::<ProjectionMarkTable>(&deleted), "{origin:?}");
        for rows in [moved, deleted] {
            assert!(has::<TagTable>(&rows) && has::<TagHistoryTable>(&rows), "{origin:?}");
            assert_eq!(
                (has::<EventTable>(&rows), has::<StampTable>(&rows)),
                (has_event, has_stamp),
                "{origin:?}"
            );
        }
        for refused in [
            planner.set(release, current(release).await, &target).await,
            planner.untag(release, current(release).await.unwrap()).await,
        ] {
            assert!(matches!(refused, Err(TagError::Immutable { .. })), "{origin:?}: {refused:?}");
        }
    }
}
