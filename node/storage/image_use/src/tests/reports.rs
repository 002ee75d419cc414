//! Storing, refusing and reading reports.

use std::{mem::take, sync::Arc, time::Duration};

use tokio::time::sleep;
use zot_contract::{
    PageRequest, RegistryError, ReportStep, ReportedImage, UseReport,
    suite::{SuiteClient, content},
};
use zot_ports::{Error, metadata::RawValue};
use zot_storage::{
    ProjectWriteCheck,
    format::lower_format,
    tables::{ProjectTable, SchemaTable},
};

use super::{
    faulty_rows::FaultyRows,
    fixture::{DAY, TestNode, empty_rows, engine_on, listing, used},
};
use crate::{UseTracker, record::UseSourceRow, room::check_room};

fn used_in(repository: &str) -> ReportedImage {
    ReportedImage { repository: content::repository(repository), ..used(Some("v1"), None) }
}

async fn counting_node() -> (Arc<FaultyRows>, TestNode) {
    let rows =
        Arc::new(FaultyRows { rows: empty_rows().await, random: None, counts: Default::default() });
    (rows.clone(), TestNode::on(engine_on(rows, Duration::ZERO), DAY))
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_report_writes_four_rows() {
    let (rows, node) = counting_node().await;
    let images: Vec<_> = (0..300).map(|number| used_in(&format!("app{number}"))).collect();
    node.report("prod", &images).await;
    node.report("prod", &images[1..]).await;
    sleep(DAY / 2).await;
    assert!(node.tracker.sources().await.unwrap()[0].is_silent);
    take(&mut *rows.counts.lock());
    let source = node.report("prod", &images[1..]).await;
    assert_eq!((source.images, source.is_silent, rows.counts.lock().1), (299, false, 4));
}

#[tokio::test(start_paused = true)]
async fn pushes_and_pulls_make_no_additional_call() {
    let mut counts = Vec::new();
    for has_gate in [false, true] {
        let (rows, node) = counting_node().await;
        let client = if has_gate {
            node.client
        } else {
            SuiteClient::new(&(Arc::new(node.engine) as _), "app")
        };
        client.push_image(1, &["v1"]).await;
        client.get("v1").await.unwrap();
        counts.push(*rows.counts.lock());
    }
    assert_eq!(counts[0], counts[1]);
}

#[tokio::test(start_paused = true)]
async fn stale_foreign_and_oversized_reports_change_nothing() {
    let node = TestNode::start().await;
    let stale = node.begin("prod").await.unwrap();
    let last = node.begin("prod").await.unwrap();
    let stored = node.finish(&last, &[used_in("app")]).await.unwrap();
    assert_eq!(node.finish(&last, &[used_in("app")]).await.unwrap(), stored);
    let many = (0..1001).map(|number| used(Some(&format!("v{number}")), None)).collect();
    for (listing, images, reason) in [
        (stale, vec![], "a later report"),
        (UseReport { reporter: "other".to_owned(), ..last.clone() }, vec![], "another account"),
        (listing("a#b"), vec![], "source name"),
        (last.clone(), vec![used(None, None)], "a tag or a digest"),
        (last, many, "1001 images of app"),
    ] {
        let error = node.finish(&listing, &images).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(node.tracker.sources().await.unwrap(), [stored]);
}

#[tokio::test(start_paused = true)]
async fn queries_count_each_workload_once_and_end_with_the_scope_or_the_source() {
    let (_, node) = counting_node().await;
    let SuiteClient { registry, cx, repository } = &node.client;
    let digest = node.client.push_image(1, &["v1"]).await.digest;
    let mut images = ["app", "app-b", "app/c", "other"].map(used_in).to_vec();
    images.push(used(None, Some(digest)));
    for source in ["prod", "staging"] {
        node.report(source, &images).await;
    }
    let found = registry.find_used_images(cx, repository, &[], 1).await.unwrap().remove(0);
    assert_eq!((found.sources, found.workloads, found.named.len(), found.tags.len()), (2, 2, 1, 1));
    let list = async |after| {
        let page =
            registry.list_used_repositories(cx, &PageRequest::after(after, 2)).await.unwrap();
        (page.entries.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "), page.more)
    };
    assert_eq!(list("").await, ("app app-b".to_owned(), true));
    assert_eq!(list("app").await, ("app-b app/c".to_owned(), false));

    node.finish(&UseReport { scope: Vec::new(), ticket: 0, ..listing("prod") }, &images)
        .await
        .unwrap();
    node.tracker
        .report(&UseReport { step: ReportStep::Remove, ..listing("staging") })
        .await
        .unwrap();
    assert_eq!(registry.find_used_images(cx, repository, &[], 1).await.unwrap(), []);
    assert_eq!(node.tracker.sources().await.unwrap().len(), 1);
    sleep(DAY).await;
    node.settle(&[]).await;
    assert_eq!(list("").await, (String::new(), false));
}

#[tokio::test(start_paused = true)]
async fn reports_need_the_new_format_which_a_downgrade_undoes() {
    let node = TestNode::start().await;
    let older = ProjectWriteCheck::new(|| Err(Error::OlderMember { member: "node2".to_owned() }));
    let mixed = UseTracker::new(Box::new(node.engine.clone()), Default::default(), Some(older));
    let mixed = mixed.around(Arc::new(node.engine.clone()));
    let (cx, rows) = (&node.client.cx, node.tracker.rows());
    for step in [ReportStep::Begin, ReportStep::Replace] {
        let refused = mixed.report_use(cx, &UseReport { step, ticket: 0, ..listing("prod") }).await;
        assert!(matches!(refused, Err(RegistryError::OlderMember { .. })), "{refused:?}");
    }
    let format = async || rows.value(SchemaTable::key()).await.unwrap().unwrap().version;
    assert_eq!(format().await, 2);
    node.report("prod", &[]).await;
    assert_eq!(format().await, 5);
    assert_eq!(lower_format(rows).await.unwrap(), Some(2));
    for (name, part) in [("r", "spec"), ("hidden", "info")] {
        let row = serde_json::json!({part: {"actions": ["viewWorkloads"]}}).to_string();
        let key = ProjectTable::key(&format!("record/role/{name}"));
        rows.apply([key.put(&RawValue(row.into()))]).await.unwrap();
    }
    assert_eq!(crate::records_with_new_actions(rows).await.unwrap(), ["role/r"]);
}

#[tokio::test(start_paused = true)]
async fn one_account_cannot_take_the_room_of_all_sources() {
    let node = TestNode::start().await;
    for number in 0..=250 {
        assert_eq!(node.begin(&format!("host{number}")).await.is_ok(), number < 250);
    }
    node.tracker
        .report(&UseReport { reporter: "other".to_owned(), ..listing("prod") })
        .await
        .unwrap();
}

#[test]
fn neither_many_robots_nor_many_projects_take_the_room_of_all_sources() {
    let mut rows = Vec::new();
    let fill = |project| {
        let before = rows.len();
        loop {
            let name = rows.len().to_string();
            let report =
                UseReport { reporter: format!("robot+{project}+{name}"), ..listing(&name) };
            if check_room(&rows, &report).is_err() {
                return rows.len() - before;
            }
            rows.push((name, UseSourceRow { reporter: report.reporter, ..Default::default() }));
        }
    };
    assert_eq!(Vec::from_iter((0..54).map(fill)), [&[250; 3][..], &[5; 50], &[0]].concat());
}
