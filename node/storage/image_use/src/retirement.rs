//! Ends the protection by a source that is removed, or whose account loses a grant.

use zot_contract::{RegistryError, Result, UseReport};
use zot_macros::boxed;
use zot_ports::metadata::retry_for_value;
use zot_storage::tables::UseSourceTable;

use crate::{
    UseTracker, random_id, record::UseSourceRow, report::forget, scope, writer::SourceWriter,
};

impl UseTracker {
    /// The images get their grace period, because the source may only be changing its name or account.
    pub(crate) async fn remove(&self, source: &str) -> Result<Option<UseSourceRow>> {
        let writer = SourceWriter { rows: self.rows(), source, attempt: random_id() };
        let unscoped = UseSourceRow { scope: scope::encode(&[]), ..UseSourceRow::default() };
        let claiming = retry_for_value(|| async {
            let Some(stored) = self.rows().read(UseSourceTable::key(source)).await? else {
                return Ok(Some(None));
            };
            // A damaged source can be removed too.
            let mut row = UseSourceRow::decode(&stored).unwrap_or_else(|_| unscoped.clone());
            if row.removed_unix_ms.is_some() {
                return Ok(Some(None));
            }
            // If this is interrupted, the source lacks some images, so it has to pause retention.
            (row.attempt, row.listed_epoch) = (writer.attempt, 0);
            row.tickets.clear();
            Result::Ok(
                self.rows().apply([stored.replace(&row.encode())]).await?.then_some(Some(row)),
            )
        });
        let Some(last) = claiming.await? else { return Ok(None) };
        let earlier = self.repositories_of(source).await?;
        self.store_all(&writer, earlier.iter().map(|name| (name, Vec::new())).collect()).await?;
        let has_images = !self.repositories_of(source).await?.is_empty();
        let hidden = UseSourceRow {
            reporter: last.reporter.clone(),
            attempt: writer.attempt,
            removed_unix_ms: Some(self.now_unix_ms()),
            ..unscoped
        };
        writer.commit(&[], &|_| has_images.then(|| hidden.clone())).await?;
        Ok(Some(last))
    }

    /// Gives a source the current grants of its account. Returns nothing if its scope stays.
    pub(crate) async fn rescope(&self, report: &UseReport) -> Result<Option<UseSourceRow>> {
        let scope = scope::encode(&report.scope);
        self.scopes.compile(&scope)?;
        let changing = retry_for_value(|| async {
            let Some(stored) = self.rows().read(UseSourceTable::key(&report.source)).await? else {
                return Ok(Some(None));
            };
            let mut row = UseSourceRow::decode(&stored)?;
            let is_same_login =
                row.reporter == report.reporter && row.login_groups == report.login_groups;
            let is_changed = row.scope != scope;
            let is_current = !is_changed && row.rules_digest == report.rules_digest;
            if !is_same_login || row.removed_unix_ms.is_some() || is_current {
                return Ok(Some(None));
            }
            (row.rules_digest, row.configured_rules) =
                (report.rules_digest, report.configured_rules);
            if is_changed {
                row.set_scope(&scope);
                row.revoked_unix_ms = report.scope.is_empty().then(|| self.now_unix_ms());
            }
            let is_written = self.rows().apply([stored.replace(&row.encode())]).await?;
            Result::Ok(is_written.then_some(is_changed.then_some(row)))
        });
        let Some(row) = changing.await? else { return Ok(None) };
        self.release_stray_images(&report.source, &row).await?;
        Ok(Some(row))
    }

    /// Begins the grace period of the images outside a source's scope. A report with the same attempt
    /// may be in progress, and does the same to them.
    async fn release_stray_images(&self, source: &str, row: &UseSourceRow) -> Result<()> {
        let writer = SourceWriter { rows: self.rows(), source, attempt: row.attempt };
        let (scope, mut names) =
            (self.scopes.compile(&row.scope)?, self.repositories_of(source).await?);
        names.retain(|name| !scope.covers(name));
        let releasing = async {
            self.store_all(&writer, names.iter().map(|name| (name, Vec::new())).collect()).await?;
            writer.commit(&[], &|row| Some(UseSourceRow { has_stray_images: false, ..row })).await
        };
        match releasing.await {
            // A later attempt has taken over.
            Err(RegistryError::ReportRefused { .. }) => Ok(()),
            released => released.map(drop),
        }
    }

    /// Deletes the retired sources whose grace period has ended, and completes changes of scopes.
    #[boxed]
    pub(crate) async fn purge_sources(&self) -> Result<()> {
        for (source, row) in self.source_rows().await? {
            if row.retired_unix_ms().is_some_and(|retired| self.grace().has_ended(retired)) {
                let writer =
                    SourceWriter { rows: self.rows(), source: &source, attempt: row.attempt };
                forget(&writer, self.repositories_of(&source).await?.iter().collect()).await?;
                writer.commit(&[], &|_| None).await?;
            } else if row.has_stray_images {
                self.release_stray_images(&source, &row).await?;
            }
        }
        Ok(())
    }
}
