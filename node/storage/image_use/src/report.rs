//! Stores a report. It counts only after all its rows are written, so an interrupted one lets
//! retention remove nothing.

use std::collections::{BTreeMap, HashMap, HashSet};

use zot_contract::{ReportedImage, Result, UseReport};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::{RowCondition, retry_for_value};
use zot_storage::{
    Engine,
    tables::{ImageUseTable, TagTable, UseSourceTable, UsedRepositoryTable, rows::ImageUseRow},
};

use crate::{
    LARGE_ROWS, SMALL_ROWS, UseTracker,
    entries::{ReportedWorkloads, next_row},
    random_id,
    record::UseSourceRow,
    recovery::ReportFindings,
    refused,
    room::check_room,
    scope,
    writer::{SourceWriter, superseded},
};

/// The most listings of a source that may be in progress.
const TICKETS_MAX: usize = 8;

/// A repository with its images in a report. It has none if only earlier reports named it.
type RepositoryImages<'a> = (&'a RepositoryName, Vec<&'a ReportedImage>);

impl UseTracker {
    pub(crate) async fn begin(&self, report: &UseReport) -> Result<UseSourceRow> {
        self.require_format().await?;
        let epoch = self.advance_epoch().await?;
        let add_ticket = |row: &mut UseSourceRow| {
            if row.tickets.len() >= TICKETS_MAX {
                let oldest = row.tickets.values().min().copied();
                row.tickets.retain(|_, epoch| Some(*epoch) != oldest);
            }
            row.tickets.entry(report.ticket).or_insert(epoch);
            Ok(())
        };
        self.change_source(report, &add_ticket).await
    }

    /// Changes the row of a source, or creates it.
    async fn change_source(
        &self,
        report: &UseReport,
        change: &(dyn Fn(&mut UseSourceRow) -> Result<()> + Send + Sync),
    ) -> Result<UseSourceRow> {
        let UseReport { source, reporter, .. } = report;
        let scope = scope::encode(&report.scope);
        // A stored scope that does not compile would stop retention everywhere.
        self.scopes.compile(&scope)?;
        retry_for_value(|| async {
            let key = UseSourceTable::key(source);
            let (stored, unchanged) = self.rows().read_or_default(key.clone()).await?;
            let known = (unchanged != RowCondition::Absent).then(|| UseSourceRow::decode(&stored));
            let known = known.transpose()?.filter(|row| row.retired_unix_ms().is_none());
            let is_new = known.is_none();
            let mut row = known.unwrap_or_default();
            if is_new {
                check_room(&self.source_rows().await?, report)?;
                (row.reporter, row.created_unix_ms) = (reporter.clone(), self.now_unix_ms());
            } else if row.reporter != *reporter {
                return Err(refused(format!(
                    "the source {source} belongs to another account: choose another name"
                )));
            }
            if row.scope != scope {
                row.set_scope(&scope);
            }
            row.login_groups.clone_from(&report.login_groups);
            (row.rules_digest, row.configured_rules) =
                (report.rules_digest, report.configured_rules);
            change(&mut row)?;
            Ok(self.rows().apply([key.put_if(unchanged, &row.encode())]).await?.then_some(row))
        })
        .await
    }

    pub(crate) async fn replace(&self, report: &UseReport) -> Result<UseSourceRow> {
        self.require_format().await?;
        let UseReport { source, ticket, .. } = report;
        let arrival = if *ticket == 0 { Some(self.advance_epoch().await?) } else { None };
        let writer = SourceWriter { rows: self.rows(), source, attempt: random_id() };
        let claim = |row: &mut UseSourceRow| {
            let own =
                arrival.or(row.tickets.get(ticket).copied()).ok_or_else(|| superseded(source))?;
            row.tickets.retain(|_, epoch| *epoch >= own);
            row.attempt = writer.attempt;
            Ok(())
        };
        let claimed = self.change_source(report, &claim).await?;
        let listed_epoch = claimed.tickets.get(ticket).copied().unwrap_or(claimed.next_epoch);

        let scope = self.scopes.compile(&claimed.scope)?;
        let earlier = self.repositories_of(source).await?;
        let mut all: BTreeMap<_, _> = earlier.iter().map(|name| (name, Vec::new())).collect();
        let mut workloads = HashSet::new();
        for image in report.images.iter().filter(|image| scope.covers(&image.repository)) {
            all.entry(&image.repository).or_default().push(image);
            workloads.extend(&image.workloads);
        }
        let findings = self.store_all(&writer, all.into_iter().collect()).await?;
        let finish = |row| {
            Some(UseSourceRow {
                listed_epoch,
                next_epoch: arrival.unwrap_or(listed_epoch),
                reported_unix_ms: Some(self.now_unix_ms()),
                has_stray_images: false,
                images: findings.images,
                workloads: workloads.len() as u64,
                restored: findings.restored,
                missing: findings.missing.len() as u64,
                missing_images: findings.first_missing(),
                ..row
            })
        };
        writer.commit(&[], &finish).await
    }

    pub(crate) async fn store_all(
        &self,
        writer: &SourceWriter<'_>,
        all: Vec<RepositoryImages<'_>>,
    ) -> Result<ReportFindings> {
        let mut findings = ReportFindings::default();
        for (engine, some) in self.batches(&all) {
            self.store_images(writer, engine, some, &mut findings).await?;
        }
        Ok(findings)
    }

    /// Groups repositories of the same store, so that they share its requests.
    fn batches<'a, 'r>(
        &self,
        all: &'a [RepositoryImages<'r>],
    ) -> Vec<(&Engine, &'a [RepositoryImages<'r>])> {
        let engine = |(name, _): &RepositoryImages<'_>| self.stores.engine(name);
        let by_store = all.chunk_by(|one, other| std::ptr::eq(engine(one), engine(other)));
        by_store
            .flat_map(|all| all.chunks(LARGE_ROWS))
            .map(|some| (engine(&some[0]), some))
            .collect()
    }

    async fn store_images(
        &self,
        writer: &SourceWriter<'_>,
        engine: &Engine,
        repositories: &[RepositoryImages<'_>],
        findings: &mut ReportFindings,
    ) -> Result<()> {
        let images: Vec<_> = repositories.iter().flat_map(|(_, images)| images).copied().collect();
        let targets = self.resolve_tags(engine, &images, findings).await?;
        let key = |name| ImageUseTable::key(name, writer.source);
        let keys: Vec<_> = repositories.iter().map(|(name, _)| key(name).raw).collect();
        let stored = self.rows().read_set(keys).await?;
        let (mut changes, mut unused, mut untagged) = (Vec::new(), Vec::new(), Vec::new());
        for (name, images) in repositories {
            let mut reported = ReportedWorkloads::new();
            for image in images {
                let target = image.tag.as_ref().and_then(|tag| targets.get(&(*name, tag))).copied();
                // The manifest of a tag gets its grace period when the tag moves.
                let digest = image.digest.or(target);
                let workloads = reported.entry((image.tag.clone(), digest)).or_default();
                workloads.extend(image.workloads.iter().map(String::as_str));
                workloads.extend(image.workloads.is_empty().then_some(""));
                if target.is_some() && digest != target {
                    // The runtime may report an upstream's digest, so record the tag's manifest too.
                    reported.entry((None, target)).or_default();
                }
                if self.stores.is_here(name) {
                    if let Some(tag) = image.tag.as_ref().filter(|_| target.is_none()) {
                        self.note_missing(findings, image, format!("{name}:{tag}"));
                    }
                    untagged.extend(
                        digest
                            .filter(|_| digest != target)
                            .map(|it| (*image, it, target.is_some())),
                    );
                }
            }
            findings.images += reported.values().filter(|it| !it.is_empty()).count() as u64;
            // A report replaces a damaged row.
            let before = stored.get(key(name)).ok().flatten().map(|row| row.value);
            let next = next_row(
                before.as_ref().unwrap_or(&ImageUseRow::default()),
                &reported,
                self.grace(),
            )?;
            if next.images.is_empty() {
                unused.push(*name);
            } else if before.as_ref() != Some(&next) {
                let listing = UsedRepositoryTable::key(writer.source, name);
                changes.extend(before.is_none().then(|| listing.put(&())));
                changes.push(key(name).put(&next));
            }
        }
        writer.write(changes).await?;
        forget(writer, unused).await?;
        Ok(self.secure_digests(engine, &untagged, findings).await?)
    }

    /// Returns the manifests of the reported tags, after restoring those that retention has removed.
    async fn resolve_tags<'a>(
        &self,
        engine: &Engine,
        images: &[&'a ReportedImage],
        findings: &mut ReportFindings,
    ) -> Result<HashMap<(&'a RepositoryName, &'a Tag), Digest>> {
        let mut tags: Vec<_> =
            images.iter().filter_map(|it| Some((&it.repository, it.tag.as_ref()?))).collect();
        tags.sort_unstable();
        tags.dedup();
        let keys: Vec<_> = tags.iter().map(|(name, tag)| TagTable::key(name, tag)).collect();
        let mut targets = HashMap::new();
        for ((name, tag), row) in
            tags.into_iter().zip(engine.content.metadata.read_many(keys).await?)
        {
            let target = match row {
                Some(row) => Some(row.target()?),
                None => {
                    findings.restored += u64::from(self.restore_tag(name, tag).await?);
                    engine.content.tagged_digest(name, tag).await?
                }
            };
            targets.extend(target.map(|digest| ((name, tag), digest)));
        }
        Ok(targets)
    }

    pub(crate) async fn repositories_of(&self, source: &str) -> Result<Vec<RepositoryName>> {
        let range = UsedRepositoryTable::starting_with(&format!("{source}#"), None);
        let all = self.rows().ids(range, SMALL_ROWS).all().await?;
        Ok(all.into_iter().map(|(_, name)| name).collect())
    }
}

/// Removes the images of a source in some repositories. The row by which they are found goes last.
pub(crate) async fn forget(
    writer: &SourceWriter<'_>,
    repositories: Vec<&RepositoryName>,
) -> Result<()> {
    let mut changes = Vec::new();
    for name in repositories {
        changes.push(ImageUseTable::key(name, writer.source).delete());
        changes.push(UsedRepositoryTable::key(writer.source, name).delete());
    }
    writer.write(changes).await
}
