//! The audit log: one row for each transaction, and a copy of its entries for each project, so that
//! a project's log is read without those of the others.

use std::collections::{BTreeMap, BTreeSet};

use zot_config::projects::is_project_name;
use zot_contract::{ImageAuditEntry, PROJECT_READS_MAX, ProjectRowRange, ProjectRowWrite, Result};
use zot_macros::boxed;

use crate::{
    change::{AuditEntry, AuditPage, AuditQuery, ChangeAuthor},
    directory::ProjectDirectory,
    entry::ProjectEntry,
    layout::{AUDIT, audit_prefix, audit_suffix, decode, encode},
    rows::{StoredRows, range_of},
    snapshot::ProjectSnapshot,
    time::UtcTime,
};

/// The most entries of one transaction. A cursor is a revision and a number below this.
pub const TRANSACTION_AUDIT_ENTRIES_MAX: usize = 1000;

/// The longest `detail`, and the most bytes for those of one transaction.
const DETAIL_BYTES_MAX: usize = 2000;
const DETAILS_BYTES_MAX: usize = 100_000;

/// The longest text in the other fields.
const FIELD_BYTES_MAX: usize = 300;

/// The entries of a result page, if the query does not say, and the most.
const PAGE_ENTRIES: usize = 100;
const PAGE_ENTRIES_MAX: usize = 1000;

/// The most transactions that one query examines.
const EXAMINED_MAX: usize = 5000;

/// The most transactions whose entries are removed after one commit.
const TRIMMED_MAX: usize = 16;

/// The transactions that each project keeps after they have left the log of the whole registry.
const PROJECT_KEPT: usize = 1000;

/// The rows for the entries of one transaction.
pub(crate) fn audit_rows(
    mut entries: Vec<AuditEntry>,
    revision: u64,
    author: &ChangeAuthor,
) -> Result<Vec<ProjectRowWrite>> {
    if entries.is_empty() {
        return Ok(Vec::new());
    }
    let (time, detail_max) = (UtcTime::now(), DETAILS_BYTES_MAX / entries.len());
    for entry in &mut entries {
        (entry.revision, entry.time) = (revision, time);
        entry.actor.clone_from(&author.actor);
        entry.request.clone_from(&author.request);
        cut(&mut entry.detail, detail_max.min(DETAIL_BYTES_MAX));
        for field in [&mut entry.actor, &mut entry.request, &mut entry.action, &mut entry.target] {
            cut(field, FIELD_BYTES_MAX);
        }
    }
    let mut by_project = BTreeMap::<&str, Vec<&AuditEntry>>::new();
    for entry in entries.iter().filter(|entry| is_project_name(&entry.project)) {
        by_project.entry(&entry.project).or_default().push(entry);
    }
    let key = |project: Option<&str>| audit_prefix(project) + &audit_suffix(revision);
    let mut rows = vec![ProjectRowWrite::put(key(None), encode(&entries)?)];
    for (project, entries) in &by_project {
        rows.push(ProjectRowWrite::put(key(Some(*project)), encode(entries)?));
    }
    Ok(rows)
}

fn cut(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
}

/// Removes some of the entries that are older than the last `projects.auditLogSize` transactions.
/// The log of a project that exists keeps its newest ones, however busy the others are.
#[boxed]
pub(crate) async fn trim_audit_log(rows: &StoredRows, snapshot: &ProjectSnapshot) -> Result<()> {
    let (revision, size) = (snapshot.revision(), snapshot.config().audit_log_size);
    if revision <= u64::from(size) {
        return Ok(());
    }
    let oldest = audit_suffix(revision - u64::from(size) + 1);
    let mut range =
        ProjectRowRange { after: oldest.clone(), rows_max: TRIMMED_MAX, ..range_of(AUDIT) };
    let (expired, mut projects) = (rows.next_page(&mut range).await?.entries, BTreeSet::new());
    for row in &expired {
        let entries: Vec<AuditEntry> = decode(&row.key, &row.value)?;
        projects.extend(entries.into_iter().map(|entry| entry.project));
    }
    let mut keys = Vec::new();
    for project in projects.iter().filter(|project| is_project_name(project)) {
        let kept = snapshot.project(project).map_or(0, |_| PROJECT_KEPT.min(size as usize));
        keys.extend(expired_copies(rows, project, kept, &oldest).await?);
    }
    // Last, because only these rows lead to the copies.
    keys.extend(expired.into_iter().map(|row| row.key));
    let deletions: Vec<ProjectRowWrite> = keys.into_iter().map(ProjectRowWrite::delete).collect();
    rows.write_all(&deletions).await
}

/// The keys of a project's copies that are older than both its `kept` newest ones and the key that
/// ends in `oldest`. It stops once it has more than an earlier call can have left.
#[boxed]
async fn expired_copies(
    rows: &StoredRows,
    project: &str,
    mut kept: usize,
    oldest: &str,
) -> Result<Vec<String>> {
    let (mut range, mut keys) = (range_of(audit_prefix(Some(project))), Vec::new());
    while kept > 0 {
        range.rows_max = kept.min(PROJECT_READS_MAX);
        let page = rows.next_page(&mut range).await?;
        if !page.more {
            return Ok(keys);
        }
        kept = kept.saturating_sub(page.entries.len());
    }
    range.after = range.after.as_str().max(oldest).to_owned();
    range.rows_max = PROJECT_READS_MAX;
    loop {
        let page = rows.next_page(&mut range).await?;
        keys.extend(page.entries.into_iter().map(|row| row.key));
        if !page.more || keys.len() > PROJECT_KEPT + TRIMMED_MAX {
            return Ok(keys);
        }
    }
}

impl ProjectEntry {
    /// The name under which stores keep its pushes and deletions. An earlier project of its name has another.
    pub fn image_audit_log(&self) -> String {
        format!("{}+{}", self.name(), self.info.created_revision)
    }
}

impl AuditEntry {
    /// Describes a push or a deletion. It has no revision.
    pub fn of_image(project: &str, entry: ImageAuditEntry) -> Self {
        let action = if entry.is_deletion { "image.delete" } else { "image.push" };
        let separator = if entry.reference == entry.digest { '@' } else { ':' };
        let target = format!("{}{separator}{}", entry.repository, entry.reference);
        Self {
            time: UtcTime::of_unix_seconds(entry.unix_ms / 1000),
            actor: entry.actor,
            request: entry.request,
            ..Self::new(project, action, &target, entry.digest)
        }
    }
}

impl AuditQuery {
    /// Whether it asks for pushes and deletions, which no other query returns.
    pub fn is_for_images(&self) -> bool {
        self.action.as_deref().and_then(|action| action.split('.').next()) == Some("image")
    }

    /// The most entries of a result page.
    pub fn page_entries(&self) -> usize {
        if self.limit == 0 { PAGE_ENTRIES } else { self.limit.min(PAGE_ENTRIES_MAX) }
    }

    /// Whether an entry passes the filters.
    pub fn matches(&self, entry: &AuditEntry) -> bool {
        let is_action = |action: &String| {
            let rest = entry.action.strip_prefix(action.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.actor.as_ref().is_none_or(|actor| *actor == entry.actor)
            && self.action.as_ref().is_none_or(is_action)
            && self.target.as_ref().is_none_or(|target| *target == entry.target)
            && self.since.is_none_or(|since| entry.time >= since)
            && self.until.is_none_or(|until| entry.time <= until)
    }
}

impl ProjectDirectory {
    /// Reads a result page of the audit log. A rare match may need several, some of them empty.
    ///
    /// # Errors
    /// The rows cannot be read.
    #[boxed]
    pub async fn audit_log(&self, query: &AuditQuery) -> Result<AuditPage> {
        const STEP: u64 = TRANSACTION_AUDIT_ENTRIES_MAX as u64;
        let project = query.project.as_deref();
        if !self.follows() || project.is_some_and(|project| !is_project_name(project)) {
            return Ok(AuditPage::default());
        }
        let limit = query.page_entries();
        // Entries have the position `revision * STEP + index`, and a cursor excludes its own.
        let mut before = query.cursor.unwrap_or(u64::MAX);
        let after = audit_suffix(before / STEP + 1);
        let mut range = ProjectRowRange { after, ..range_of(audit_prefix(project)) };
        let (mut entries, mut examined) = (Vec::new(), 0);
        while examined < EXAMINED_MAX {
            let page = self.rows()?.next_page(&mut range).await?;
            for row in &page.entries {
                let stored: Vec<AuditEntry> = decode(&row.key, &row.value)?;
                for (index, entry) in stored.into_iter().enumerate().rev() {
                    let position = entry.revision * STEP + index as u64;
                    if entry.revision < query.from_revision {
                        return Ok(AuditPage { entries, next: None });
                    }
                    if position < before && query.matches(&entry) {
                        if entries.len() == limit {
                            return Ok(AuditPage { entries, next: Some(before) });
                        }
                        entries.push(entry);
                    }
                    before = before.min(position);
                }
            }
            if !page.more {
                return Ok(AuditPage { entries, next: None });
            }
            examined += page.entries.len();
        }
        Ok(AuditPage { entries, next: Some(before) })
    }
}
