//! The JSON forms of operations, their messages, and merged results.

use std::future::pending;

use futures::{FutureExt as _, StreamExt as _};
use serde_json::{Map, Value, json};
use tokio::sync::oneshot;
use zot_cluster::MemberStorage;

use super::*;

fn route(name: &str) -> &'static AdminRoute {
    ADMIN_ROUTES.iter().find(|route| route.name == name).unwrap()
}

fn parse(name: &str, parameters: &Value) -> Result<AdminOperation, String> {
    AdminOperation::from_parameters(route(name), parameters.as_object().unwrap().clone())
}

/// Returns the smallest value that a schema allows.
fn example(schema: &Value) -> Value {
    match schema["type"].as_str().unwrap() {
        "string" => json!("a"),
        "array" => json!([example(&schema["items"])]),
        "object" => {
            let required = schema["required"].as_array().unwrap().iter();
            let names = required.map(|name| name.as_str().unwrap());
            let fields = names.map(|name| (name.to_owned(), example(&schema["properties"][name])));
            fields.collect::<Map<_, _>>().into()
        }
        other => panic!("no example of {other}"),
    }
}

#[test]
fn every_route_leads_to_its_operation_and_back() {
    for route in ADMIN_ROUTES {
        let schema = (route.parameters)();
        let operation = parse(route.name, &example(&schema)).unwrap();
        assert_eq!(operation.remote().unwrap().0.path, route.path);
        assert_eq!(AdminOperation::from_parameters(route, operation.parameters()), Ok(operation));
        assert_eq!(ADMIN_ROUTES.iter().filter(|other| other.path == route.path).count(), 1);
        if route.method == "GET" {
            assert_eq!(route.permission, AdminPermission::Read);
            // A query has only text.
            for field in schema["properties"].as_object().unwrap().values() {
                assert!([&field["type"], &field["anyOf"][0]["type"]].contains(&&json!("string")));
            }
        }
    }
}

#[test]
fn a_misspelt_parameter_does_not_widen_an_operation() {
    let refusal = parse("ConfirmRetention", &json!({"repo": "a"})).unwrap_err();
    assert_eq!(refusal, "parameter `repo` is unknown: this operation has repository");
    assert!(parse("CollectGarbage", &json!({"dryRun": true})).unwrap_err().contains("has none"));
    assert!(parse("RestoreTag", &json!({"repository": "a"})).unwrap_err().contains("`tag`"));
    let images = json!({"images": [{"repository": "a", "tags": "v1"}]});
    assert!(parse("CopyImages", &images).unwrap_err().contains("`tags`"));
}

#[test]
fn the_requests_of_the_previous_release_are_read_and_written_unchanged() {
    for request in [
        json!("collect-garbage"),
        json!("list-content"),
        json!({"plan-retention": {"repository": null}}),
        json!({"restore-tags": {"repository": "a", "removed_since_unix_ms": 7}}),
        json!({"scan-image": {"image": {"repository": "a", "tag": "v1"}}}),
        json!({"accept-images": {"images": [{"repository": "a", "reference": "v1"}]}}),
    ] {
        let operation: AdminOperation = serde_json::from_value(request.clone()).unwrap();
        assert_eq!(json!(operation), request);
    }
    assert!(AdminOperation::ListContent.remote().is_none());
}

#[tokio::test(start_paused = true)]
async fn an_operation_sends_heartbeats_and_ends_with_its_outcome() {
    let messages = start_operation(|responses| {
        async move {
            responses.item(&u64::MAX).await?;
            tokio::time::sleep(HEARTBEAT_EVERY * 3 / 2).await;
            Err("no luck".into())
        }
        .boxed()
    });
    let messages: Vec<AdminMessage> = messages.collect().await;
    let lines = json!([{"item": u64::MAX}, {"heartbeat": {}}, {"failed": "no luck"}]);
    assert_eq!(json!(messages), lines);
    assert_eq!(serde_json::from_value::<Vec<AdminMessage>>(lines).unwrap(), messages);
}

#[tokio::test]
async fn an_operation_ends_with_its_caller() {
    let (held, released) = oneshot::channel::<()>();
    drop(start_operation(|responses| {
        async move {
            let _held = (held, responses);
            pending().await
        }
        .boxed()
    }));
    assert!(released.await.is_err());
}

fn merged(operation: &AdminOperation, storage: MemberStorage, items: Value) -> Vec<Value> {
    operation.merger().unwrap()(serde_json::from_value(items).unwrap(), storage).unwrap()
}

#[test]
fn a_shared_queue_counts_once_and_one_failure_is_enough() {
    let site = |failure: Option<&str>| {
        let failure = failure.map(str::to_owned);
        let status = PeerStatus { name: "b".into(), waiting: 2, failure, ..PeerStatus::default() };
        ReplicationLine::Site(status)
    };
    let status = RepositoryStatus { name: "a".into(), waiting: 2, ..RepositoryStatus::default() };
    let repository = ReplicationLine::Repository { site: "b".into(), status };
    let lines = json!([site(None), repository, site(Some("cut off")), repository]);
    let shared = merged(&AdminOperation::ShowReplication, MemberStorage::Shared, lines.clone());
    assert_eq!(json!(shared), json!([site(Some("cut off")), repository]));
    assert_eq!(
        merged(&AdminOperation::ShowReplication, MemberStorage::Local, lines)[0]["waiting"],
        4
    );
}

#[test]
fn an_upstream_is_listed_once_with_the_waiting_tags_of_all_nodes() {
    let idle = CopiedRepository {
        upstream: "hub".into(),
        waiting: vec![WaitingTag::default()],
        ..CopiedRepository::default()
    };
    let busy =
        CopiedRepository { repository: Some("a".into()), next_unix_ms: Some(1), ..idle.clone() };
    let entries =
        merged(&AdminOperation::ListCopies, MemberStorage::Shared, json!([idle, busy, idle]));
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0]["repository"], "a");
    assert_eq!(entries[0]["waiting"].as_array().unwrap().len(), 3);
}
