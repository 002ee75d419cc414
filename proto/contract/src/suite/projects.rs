//! Tests for the rows of projects.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;

use super::content::context;
use crate::{
    PROJECT_ROW_BYTES_MAX, PROJECT_WRITES_MAX, ProjectRowCondition, ProjectRowRange,
    ProjectRowWrite, Registry, UserName,
};

fn put(key: &str, expect: ProjectRowCondition, value: impl Into<Bytes>) -> ProjectRowWrite {
    ProjectRowWrite { key: key.to_owned(), expect, value: Some(value.into()) }
}

async fn write(registry: &Arc<dyn Registry>, writes: &[ProjectRowWrite]) -> bool {
    registry.write_project_rows(&context("alice"), &UserName::of_projects(), writes).await.unwrap()
}

async fn get(registry: &Arc<dyn Registry>, keys: &[&str]) -> Vec<Option<Bytes>> {
    let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
    registry.get_project_rows(&context("alice"), &UserName::of_projects(), &keys).await.unwrap()
}

pub(super) async fn rows_are_written_together_or_not_at_all(registry: Arc<dyn Registry>) {
    use ProjectRowCondition::{Absent, Anything, Value};
    let attempts =
        ["a", "b", "c"].map(|value| [put("head", Absent, value), put("other", Anything, value)]);
    let mut writing = Vec::new();
    for writes in &attempts {
        writing.push(write(&registry, writes));
    }
    assert_eq!(join_all(writing).await.into_iter().filter(|won| *won).count(), 1);
    let found = get(&registry, &["head", "absent", "other"]).await;
    let head = found[0].clone().unwrap();
    assert_eq!(found, [Some(head.clone()), None, Some(head.clone())]);

    let delete = ProjectRowWrite::delete("other".to_owned());
    assert!(!write(&registry, &[put("head", Value("x".into()), "d"), delete.clone()]).await);
    assert_eq!(get(&registry, &["other"]).await, [Some(head.clone())]);
    assert!(write(&registry, &[put("head", Value(head), "d"), delete]).await);
    assert_eq!(get(&registry, &["head", "other"]).await, [Some("d".into()), None]);
}

pub(super) async fn rows_are_listed_in_order_by_prefix(registry: Arc<dyn Registry>) {
    let anything = |key: &str, value: Vec<u8>| put(key, ProjectRowCondition::Anything, value);
    let keys: Vec<String> = (2..PROJECT_WRITES_MAX).map(|at| format!("b/a#{at:02}")).collect();
    let mut writes: Vec<_> = keys.iter().map(|key| anything(key, vec![1])).collect();
    writes.extend([anything("b/a", vec![2; PROJECT_ROW_BYTES_MAX]), anything("b/a+x", vec![3])]);
    for writes in writes.chunks(8) {
        assert!(write(&registry, writes).await);
    }

    let (cx, keeper) = (context("alice"), UserName::of_projects());
    let mut range =
        ProjectRowRange { prefix: "b/a#".to_owned(), after: String::new(), rows_max: 47 };
    let first = registry.list_project_rows(&cx, &keeper, &range).await.unwrap();
    range.after = first.entries.last().unwrap().key[range.prefix.len()..].to_owned();
    let second = registry.list_project_rows(&cx, &keeper, &range).await.unwrap();
    assert_eq!((first.more, second.more), (true, false));
    let listed: Vec<_> = first.entries.into_iter().chain(second.entries).map(|it| it.key).collect();
    assert_eq!(listed, keys);

    let all = ProjectRowRange { prefix: String::new(), after: String::new(), rows_max: 1000 };
    let all = registry.list_project_rows(&cx, &keeper, &all).await.unwrap().entries;
    assert_eq!((all.len(), all[0].value.len()), (PROJECT_WRITES_MAX, PROJECT_ROW_BYTES_MAX));
}
