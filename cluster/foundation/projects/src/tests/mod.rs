//! Several directories over one registry in memory, which can fail.

mod following;
mod history;
mod losses;
mod writing;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use serde_json::{Value, json};
use zot_contract::{
    CallContext, ListPage, MemoryRegistry, ProjectRow, ProjectRowRange, ProjectRowWrite,
    ProjectStorage, RegistryError, Result, UserName,
};
use zot_macros::boxed;

use crate::{
    rows::{StoredRows, range_of, unavailable},
    *,
};

/// A database that counts the rows that are read.
#[derive(Default)]
struct TestDatabase {
    rows: ArcSwap<MemoryRegistry>,
    is_down: AtomicBool,
    loses_responses: AtomicBool,
    has_older_member: AtomicBool,
    rows_read: AtomicUsize,
}

impl TestDatabase {
    async fn registry(&self) -> Result<Arc<MemoryRegistry>> {
        tokio::task::yield_now().await;
        if self.is_down.load(Relaxed) {
            Err(unavailable("down"))
        } else {
            Ok(self.rows.load_full())
        }
    }

    fn directory(self: &Arc<Self>, section: Value) -> ProjectDirectory {
        ProjectDirectory::connected(&config(section).projects, self.clone())
    }

    async fn dump(self: &Arc<Self>) -> Vec<ProjectRow> {
        let rows = StoredRows::new(self.clone(), Arc::new(CallContext::internal));
        let (mut all, mut range) = (Vec::new(), range_of(""));
        loop {
            let page = rows.next_page(&mut range).await.unwrap();
            all.extend(page.entries);
            if !page.more {
                return all;
            }
        }
    }

    /// Replaces all rows, as the restore of a database does.
    async fn reset_to(self: &Arc<Self>, dump: &[ProjectRow]) {
        self.rows.store(Arc::default());
        let put = |row: &ProjectRow| ProjectRowWrite::put(row.key.clone(), row.value.clone());
        let writes: Vec<_> = dump.iter().map(put).collect();
        let rows = StoredRows::new(self.clone(), Arc::new(CallContext::internal));
        rows.write_all(&writes).await.unwrap();
    }
}

#[boxed]
impl ProjectStorage for TestDatabase {
    async fn get_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        self.rows_read.fetch_add(keys.len(), Relaxed);
        self.registry().await?.get_project_rows(cx, keeper, keys).await
    }

    async fn list_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        let page = self.registry().await?.list_project_rows(cx, keeper, range).await?;
        self.rows_read.fetch_add(page.entries.len(), Relaxed);
        Ok(page)
    }

    async fn write_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        if self.has_older_member.load(Relaxed) {
            return Err(RegistryError::OlderMember { member: "node2".to_owned() });
        }
        let written = self.registry().await?.write_project_rows(cx, keeper, writes).await;
        if self.loses_responses.load(Relaxed) { Err(unavailable("lost")) } else { written }
    }
}

fn config(mut section: Value) -> zot_config::Config {
    section["enable"] = true.into();
    let file = json!({
        "storage": {"rootDirectory": "/images"},
        "http": {"accessControl": {"repositories": {"**": {"anonymousPolicy": ["read"]}}}},
        "projects": section,
    });
    zot_config::Config::parse("c.json".as_ref(), &file.to_string()).unwrap().config
}

fn alice() -> ChangeAuthor {
    ChangeAuthor { actor: "alice".to_owned(), request: "1".to_owned() }
}

fn project(spec: Value) -> ProjectChange {
    ProjectChange::PutProject(serde_json::from_value(spec).unwrap())
}

fn named(name: &str) -> ProjectChange {
    project(json!({"name": name}))
}

fn role(name: &str) -> ProjectChange {
    ProjectChange::PutRole(
        serde_json::from_value(json!({"name": name, "actions": "read"})).unwrap(),
    )
}

fn robot(project: &str, name: &str) -> ProjectChange {
    let spec = json!({"name": name, "scopes": [{"actions": ["read"]}]});
    let secret = RobotSecret { hash: [0xab; 32], created_at: UtcTime::now(), expires_at: None };
    let robot = RobotAccount { secrets: vec![secret], ..serde_json::from_value(spec).unwrap() };
    ProjectChange::PutRobot { project: project.to_owned(), robot }
}

fn changing(changes: &[ProjectChange]) -> ProjectTransaction {
    ProjectTransaction { changes: changes.to_vec(), audit: Vec::new() }
}

async fn write(directory: &ProjectDirectory, changes: &[ProjectChange]) -> Arc<ProjectSnapshot> {
    directory.update(&alice(), &|_| changing(changes)).await.unwrap()
}

fn names(snapshot: &ProjectSnapshot) -> Vec<&str> {
    snapshot.projects().map(|project| project.name()).collect()
}
