//! `zot restore`: restores repositories, users and projects from a backup. It runs in the process
//! that has the metadata.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use zot_admin::{AdminProgress, AdminResponses, RestoreRequest};
use zot_backup::{
    BackedUpRepository, BackupRecord, RestoreOptions, RestoredContent, find_backups,
    read_image_use, read_projects, read_repository, restore_repository, restore_users,
};
use zot_contract::BoxError;
use zot_ports::backups::BackupFiles;
use zot_projects::{
    RestoredProjects, StoredProjects, restore_projects, robot_login, stored_projects,
};
use zot_storage::format::SCHEMA_WITH_LEASES;

use super::{
    BackupLocation,
    choice::{ChosenBackup, choose},
};
use crate::admin::execute::NodeAdministration;

/// Repositories restored at a time.
const REPOSITORIES_AT_A_TIME: usize = 4;

/// The restored content of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredRepository {
    /// The repository.
    pub repository: String,
    /// Restored tags.
    pub tags: Vec<String>,
    /// Tags that stay as clients have pushed them since.
    pub kept: Vec<String>,
    /// Restored manifests.
    pub manifests: usize,
    /// Restored blobs.
    pub blobs: usize,
    /// Their bytes.
    pub bytes: u64,
    /// Images that could not be restored, with the reasons.
    pub failures: Vec<String>,
    /// The same for images that no tag depends on. They do not fail the restore.
    #[serde(default)]
    pub untagged_failures: Vec<String>,
    /// The restored blobs and manifests that the repository had, but whose bytes were lost.
    #[serde(default)]
    pub repaired: usize,
}

impl NodeAdministration {
    pub(in crate::admin) async fn restore(
        &self,
        request: &RestoreRequest,
        answers: &AdminResponses,
    ) -> Result<(), BoxError> {
        let place = BackupLocation::new(&request.directory)?;
        let files = place.open().await.map_err(|error| self.unreadable(error))?;
        let ChosenBackup { name, record: backup, remarks } =
            choose(request, &find_backups(files.as_ref()).await?)?;
        for remark in remarks {
            answers.remark(remark).await?;
        }
        let changes = if request.is_dry_run { "would restore" } else { "restored" };
        // First, so that no image is ever served without the rules of its project.
        let projects = self.restore_projects(files.as_ref(), &backup, request, answers).await?;
        let closed = self.close_lost_projects(&projects, request, answers).await?;
        // Before the images, which retention would remove. Restoring some repositories brings back no
        // source that somebody has removed.
        let tracker = &self.node.image_use;
        if backup.image_use.is_some()
            && (request.repositories.is_empty() || !tracker.has_had_sources().await?)
        {
            let rows = read_image_use(files.as_ref(), &backup).await?;
            let sources = zot_timing::readable::count(
                tracker.import_rows(&rows, request.is_dry_run).await?,
                "source",
            );
            answers.remark(format!("{changes} {sources} of images in use")).await?;
        }
        let all = backup.repositories.len();
        let restoring = stream::iter(backup.repositories.clone()).map(|repository| {
            let executor = self.clone();
            let files = Arc::clone(&files);
            let options = options(request);
            let replaced = projects.replaced_project_of(repository.name.as_str());
            let replaced = replaced.filter(|_| request.repositories.is_empty()).map(str::to_owned);
            async move { executor.restore_one(&files, &repository, options, replaced).await }
                .boxed()
        });
        let mut restoring =
            std::pin::pin!(restoring.buffer_unordered(REPOSITORIES_AT_A_TIME).enumerate());
        while let Some((done, restored)) = restoring.next().await {
            answers.progress(AdminProgress {
                doing: "restoring repositories".to_owned(),
                done: done as u64 + 1,
                all: all as u64,
            });
            answers.item(&restored?).await?;
        }
        if let Some(default) =
            self.node.stores().first().filter(|_| request.repositories.is_empty())
        {
            let users =
                restore_users(&default.engine, files.as_ref(), &backup, options(request)).await?;
            let noun = if users == 1 { "user" } else { "users" };
            answers.remark(format!("{changes} {users} {noun} of the backup {name}")).await?;
        }
        self.report_closed_projects(&closed, answers).await
    }

    /// Restores the projects of the backup, or those of the requested repositories, and names them.
    async fn restore_projects(
        &self,
        files: &dyn BackupFiles,
        backup: &BackupRecord,
        request: &RestoreRequest,
        answers: &AdminResponses,
    ) -> Result<RestoredProjects, BoxError> {
        let rows = read_projects(files, backup).await?;
        let Some(default) = self.node.stores().first().filter(|_| !rows.is_empty()) else {
            return Ok(RestoredProjects::default());
        };
        if self.is_running && (self.format)() < SCHEMA_WITH_LEASES {
            return Err("cannot restore the projects: upgrade all members first".into());
        }
        let engine = Arc::new(default.engine.clone());
        // After a loss, the layouts have brought back the images of all projects.
        let is_lost = stored_projects(engine.clone()).await? == StoredProjects::Never
            && default.markers.has_had_projects().await?;
        let names: Vec<String> = backup.repositories.iter().map(|it| it.name.to_string()).collect();
        let wanted = (!request.repositories.is_empty() && !is_lost).then_some(names.as_slice());
        if self.node.expects_no_projects {
            let planned = restore_projects(engine.clone(), &rows, wanted, true).await?;
            if planned.entries.iter().any(|entry| entry.action == "project.restore") {
                return Err("the backup has projects, but they are off, so `http.accessControl` alone would decide who may use their \
                            repositories: set `projects.enable`, or accept that with `projects.ignoreStored`".into());
            }
        } else if !self.node.projects().is_enabled() {
            let warning = "warning: the backup has projects, which protect nothing until you set `projects.enable`";
            answers.remark(warning.to_owned()).await?;
        }
        let restored = restore_projects(engine, &rows, wanted, request.is_dry_run).await?;
        let changes = if request.is_dry_run { "would restore" } else { "restored" };
        for entry in &restored.entries {
            let name = match entry.action.as_str() {
                "project.restore" => format!("project {}", entry.target),
                "role.restore" => format!("role {}", entry.target),
                _ => robot_login(&entry.project, &entry.target),
            };
            let line = format!("{changes} {name} {}", entry.detail);
            answers.remark(line.trim_end().to_owned()).await?;
        }
        for name in &restored.replaced {
            answers
                .remark(format!(
                    "skipped project {name}: another project has its name, or a prefix of it"
                ))
                .await?;
        }
        answers.remark(format!("{changes} {restored}")).await?;
        if !request.is_dry_run {
            // Rules that cannot be read refuse the images later.
            self.node.projects().refresh().await.ok();
        }
        Ok(restored)
    }

    /// The error for backups that the command can read and this process cannot.
    fn unreadable(&self, error: BoxError) -> BoxError {
        if !self.is_running {
            return error;
        }
        let reason = zot_runtime::telemetry::chain(&*error).to_string();
        format!(
            "the running registry cannot read the backups: {reason}. A systemd service may have a private /tmp and /home: \
             move the backups, or stop the registry and run this again"
        )
        .into()
    }

    async fn restore_one(
        &self,
        files: &Arc<dyn BackupFiles>,
        repository: &BackedUpRepository,
        options: RestoreOptions,
        replaced_project: Option<String>,
    ) -> Result<RestoredRepository, BoxError> {
        let name = &repository.name;
        let engine = &self.node.store_of(name).engine;
        let restored = if let Some(project) = replaced_project {
            let reason = format!(
                "the project `{project}` was created anew, and its members would get the images of the old one: to restore this repository anyway, name it"
            );
            failed(repository, &reason)
        } else if engine.is_shared() || (self.owns)(name) {
            match read_repository(files.as_ref(), repository).await {
                Ok(record) => match &record.private_upstream {
                    Some(host) if !self.node.private_copies().is_guarded_by(name, host) => failed(
                        repository,
                        &format!(
                            "it has cached private images of {host}, which would become readable without that upstream's \
                             permission: add its `clientCredentials` entry to `extensions.sync` first"
                        ),
                    ),
                    _ => restore_repository(engine, files.as_ref(), name, &record, options).await?,
                },
                Err(error) => failed(repository, &zot_runtime::telemetry::chain(&error)),
            }
        } else {
            failed(
                repository,
                &"another node has this repository on its disk: run this command there",
            )
        };
        let texts = |tags: Vec<zot_oci::Tag>| tags.iter().map(ToString::to_string).collect();
        let RestoredContent {
            tags,
            kept,
            manifests,
            blobs,
            bytes,
            repaired,
            failures,
            untagged_failures,
        } = restored;
        let [failures, untagged_failures] = [failures, untagged_failures].map(|failures| {
            failures.into_iter().map(|(digest, reason)| format!("{digest}: {reason}")).collect()
        });
        Ok(RestoredRepository {
            repository: name.to_string(),
            tags: texts(tags),
            kept: texts(kept),
            manifests,
            blobs,
            bytes,
            failures,
            untagged_failures,
            repaired,
        })
    }
}

/// The result for a repository that cannot be restored at all.
fn failed(repository: &BackedUpRepository, reason: &dyn std::fmt::Display) -> RestoredContent {
    RestoredContent {
        failures: vec![(repository.record.digest, reason.to_string())],
        ..RestoredContent::default()
    }
}

fn options(request: &RestoreRequest) -> RestoreOptions {
    RestoreOptions { replaces_tags: request.replaces_tags, is_dry_run: request.is_dry_run }
}
