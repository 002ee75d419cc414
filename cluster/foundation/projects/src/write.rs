//! Commits transactions. Each is conditional on the snapshot against which it was checked, so they
//! are serializable: no check of a permission, a name or a role can be outdated at its commit.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;
use zot_contract::{ProjectRowWrite, RegistryError};
use zot_macros::boxed;
use zot_timing::{ExponentialBackoff, jitter};

use crate::{
    audit::trim_audit_log,
    change::{ChangeAuthor, ProjectChange, ProjectTransaction},
    directory::{ProjectDirectory, describe},
    error::ProjectWriteError,
    layout::{JournalRow, decode, journal_key, use_prefix},
    plan::{PlannedCommit, TRANSACTION_RECORDS_MAX, plan},
    rows::StoredRows,
    snapshot::ProjectSnapshot,
};

/// How often [`ProjectDirectory::update`] decides anew after a conflict, and its pauses.
const ATTEMPTS_MAX: usize = 30;
const PAUSES: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(5), Duration::from_millis(500));

type Written = Result<Arc<ProjectSnapshot>, ProjectWriteError>;

impl ProjectDirectory {
    /// Commits a transaction, if nothing has changed since `base`. Returns a snapshot that has it.
    /// The permissions of the author and the limits of the file are not checked.
    ///
    /// # Errors
    /// See [`ProjectWriteError`].
    #[boxed]
    pub async fn commit(
        &self,
        base: &ProjectSnapshot,
        author: &ChangeAuthor,
        transaction: ProjectTransaction,
    ) -> Written {
        if !self.follows() {
            return Err(ProjectWriteError::Disabled);
        }
        if transaction.changes.is_empty() && transaction.audit.is_empty() {
            return Ok(self.current());
        }
        let mut deleted = Vec::new();
        for change in &transaction.changes {
            if let ProjectChange::DeleteProject(name) = change {
                deleted.push(name.clone());
            }
        }
        let mut snapshot = self.commit_one(base, author, transaction).await?;
        // The robots of a deleted project cannot log in. Their rows need further transactions.
        loop {
            let changes = snapshot.orphan_deletions(&deleted, TRANSACTION_RECORDS_MAX);
            if changes.is_empty() {
                break;
            }
            let cleanup = ProjectTransaction { changes, audit: Vec::new() };
            let cleaned = self.commit_one(&snapshot, author, cleanup).await;
            let Ok(next) = cleaned else { break };
            snapshot = next;
        }
        Ok(snapshot)
    }

    /// Commits the transaction that `decide` makes of the newest snapshot, and asks it again after
    /// a conflict. The caller must not hold a [turn](Self::write_turn).
    ///
    /// # Errors
    /// See [`ProjectWriteError`].
    pub async fn update(
        &self,
        author: &ChangeAuthor,
        decide: &(dyn Fn(&ProjectSnapshot) -> ProjectTransaction + Sync),
    ) -> Written {
        let (_turn, mut pauses) = (self.write_turn().await, PAUSES);
        for _ in 0..ATTEMPTS_MAX {
            let base = self.refresh().await?;
            match self.commit(&base, author, decide(&base)).await {
                Err(ProjectWriteError::Conflict) => {}
                outcome => return outcome,
            }
            sleep(jitter(pauses.next_pause())).await;
        }
        Err(ProjectWriteError::Conflict)
    }

    #[boxed]
    async fn commit_one(
        &self,
        base: &ProjectSnapshot,
        author: &ChangeAuthor,
        transaction: ProjectTransaction,
    ) -> Written {
        let rows = self.rows()?;
        let mut unused = Vec::new();
        for change in &transaction.changes {
            if let ProjectChange::DeleteRobot { project, name } = change {
                unused.push(ProjectRowWrite::delete(use_prefix(project) + name));
            }
        }
        let planned = plan(base, author, transaction)?;
        write_once(rows, &planned).await?;
        // It is committed, whatever fails from here on: the caller may hold the only copy of a secret.
        let snapshot = self.refresh().await.unwrap_or_else(|_| Arc::new(planned.snapshot));
        let trimmed = trim_audit_log(rows, &snapshot).await;
        let removed = rows.write_all(&unused).await;
        if let Err(error) = trimmed.and(removed) {
            tracing::warn!(error = describe(&error), "could not remove old rows of the projects");
        }
        Ok(snapshot)
    }
}

/// Writes the rows. The journal says whether an attempt whose response was lost has succeeded.
async fn write_once(rows: &StoredRows, planned: &PlannedCommit) -> Result<(), ProjectWriteError> {
    let outcome = match rows.write(&planned.writes).await {
        // The condition on the head lets only one of the attempts succeed.
        Err(RegistryError::Unavailable { .. }) => rows.write(&planned.writes).await,
        outcome => outcome,
    };
    let refusal = match outcome {
        Ok(true) => return Ok(()),
        Ok(false) => ProjectWriteError::Conflict,
        Err(RegistryError::OlderMember { member }) => {
            return Err(ProjectWriteError::OlderMember(member));
        }
        Err(error) => ProjectWriteError::Failed(error),
    };
    let key = journal_key(planned.position.revision);
    let row = rows.get(key.clone()).await?;
    let row = row.map(|row| decode::<JournalRow>(&key, &row)).transpose()?;
    if row.is_some_and(|row| row.id == planned.position.id) { Ok(()) } else { Err(refusal) }
}
