//! Decides whether a blob or an upload fits into the quotas of its repository.

use parking_lot::MutexGuard;
use zot_contract::{RegistryError, UploadId};
use zot_oci::{Digest, RepositoryName};

use super::{
    Quotas,
    open_uploads::{HeldBytes, OpenUploadLedger, QuotaScope},
};
use crate::{
    Result,
    tables::{BlobTable, LinkTable},
};

/// The most idle uploads that one request examines to make room.
const RECLAIMED_MAX: usize = 256;

/// One limit that applies to a repository, and the content that counts against it.
struct QuotaBudget {
    scope: QuotaScope,
    name: String,
    limit: u64,
    used: u64,
}

/// The result of asking for room for an upload.
#[derive(Debug)]
pub(crate) enum UploadAdmission {
    /// The upload holds the bytes.
    Held,
    /// There is no room, but the quota has this blob already. It costs nothing up to its size.
    Duplicate {
        size: u64,
    },
    /// There is no room only if bytes that are becoming a blob count twice. Ask again shortly.
    Undecided,
    Refused(QuotaShortage),
}

/// A quota without room.
#[derive(Debug)]
pub(crate) struct QuotaShortage {
    quota: String,
    limit: u64,
    used: u64,
    /// The idle uploads whose end would help.
    pub(crate) idle: Vec<UploadId>,
}

impl QuotaBudget {
    fn fits(&self, bytes: u64) -> bool {
        self.used.saturating_add(bytes) <= self.limit
    }

    fn shortage(&self, open: u64, idle: Vec<UploadId>) -> QuotaShortage {
        let used = self.used.saturating_add(open);
        QuotaShortage { quota: self.name.clone(), limit: self.limit, used, idle }
    }
}

impl QuotaShortage {
    /// Logs the refusal of `bytes`, and returns the error for the client.
    pub(crate) fn refuse(self, repository: &RepositoryName, bytes: u64) -> RegistryError {
        let Self { quota, limit, used, .. } = self;
        tracing::info!(%repository, quota, limit, used, bytes, "content does not fit into its quota, rejecting it");
        RegistryError::QuotaExceeded { quota, limit, used, needed: bytes }
    }
}

impl Quotas {
    /// Fails if a blob of `bytes` does not fit beside the stored content of a repository's quotas.
    ///
    /// Requests at the same time may all find room, so a quota can be exceeded by what they add.
    pub async fn admit_blob(
        &self,
        repository: &RepositoryName,
        digest: Option<&Digest>,
        bytes: u64,
    ) -> zot_contract::Result<()> {
        for budget in self.budgets(repository, bytes).await? {
            if bytes > 0
                && !budget.fits(bytes)
                && self.stored_size(repository, &budget.scope, digest).await?.is_none()
            {
                self.note_refusal(repository, &budget.name);
                return Err(budget.shortage(0, Vec::new()).refuse(repository, bytes));
            }
        }
        Ok(())
    }

    /// Lets an upload hold `bytes` in all, if they fit beside the stored content and the other open
    /// uploads. Without a digest, the upload counts as a new blob.
    pub(crate) async fn admit_upload(
        &self,
        upload: UploadId,
        repository: &RepositoryName,
        digest: Option<&Digest>,
        bytes: u64,
    ) -> Result<UploadAdmission> {
        let published_before = self.open_upload_ledger().map_or(0, |it| it.published_bytes());
        let mut budgets = self.budgets(repository, bytes).await?;
        let mut duplicate = None;
        loop {
            let (short, refusal) = {
                let Some(mut ledger) = self.open_upload_ledger() else {
                    return Ok(UploadAdmission::Held);
                };
                // Bytes that the upload holds already need not compete with other uploads again.
                let grows = bytes > ledger.held_by(upload);
                // These have left the ledger, and the budgets may have been read without them.
                let published = ledger.published_bytes().wrapping_sub(published_before);
                let open = |budget: &QuotaBudget| {
                    let held = ledger.held_besides(&budget.scope, upload);
                    if grows { held.saturating_add(published) } else { 0 }
                };
                let is_short = |budget: &QuotaBudget| {
                    bytes > 0 && !budget.fits(bytes.saturating_add(open(budget)))
                };
                let Some(short) = budgets.iter().position(is_short) else {
                    if let Some(size) = duplicate {
                        return Ok(UploadAdmission::Duplicate { size });
                    }
                    let scopes = self.quota_scopes(repository);
                    ledger.hold(upload, HeldBytes { scopes, bytes, abandoned_at: None });
                    return Ok(UploadAdmission::Held);
                };
                let short = budgets.swap_remove(short);
                let is_changing = published > 0 || ledger.is_publishing(&short.scope);
                let refusal = if short.fits(bytes) && is_changing {
                    UploadAdmission::Undecided
                } else {
                    let reclaimed = if short.fits(bytes) { RECLAIMED_MAX } else { 0 };
                    let idle = ledger.idle(&short.scope, reclaimed);
                    UploadAdmission::Refused(short.shortage(open(&short), idle))
                };
                (short, refusal)
            };
            duplicate = self.stored_size(repository, &short.scope, digest).await?;
            if duplicate.is_none_or(|size| size < bytes) {
                // The room that open uploads hold may become free.
                if !short.fits(bytes) {
                    self.note_refusal(repository, &short.name);
                }
                return Ok(refusal);
            }
        }
    }

    /// Locks the record of what open uploads hold, if any repository may have a quota.
    pub(crate) fn open_upload_ledger(&self) -> Option<MutexGuard<'_, OpenUploadLedger>> {
        self.open_uploads.get().map(|ledger| ledger.lock())
    }

    /// The scopes that limit the content of a repository.
    pub(crate) fn quota_scopes(&self, repository: &RepositoryName) -> Vec<QuotaScope> {
        let Some(quotas) = self.counters.load_full() else { return Vec::new() };
        let limited = quotas.counters_of(repository).into_iter().filter(|(_, it)| it.is_limited());
        let groups = limited.map(|(_, counter)| QuotaScope::Group(counter.key.clone()));
        let own =
            quotas.repository_sizes.as_ref().map(|_| QuotaScope::Repository(repository.clone()));
        groups.chain(own).collect()
    }

    /// The limits for a repository that is to get `wanted` more bytes. An entry of
    /// `storage.quotas` that was never counted limits nothing.
    async fn budgets(&self, repository: &RepositoryName, wanted: u64) -> Result<Vec<QuotaBudget>> {
        let Some(quotas) = self.counters.load_full() else { return Ok(Vec::new()) };
        let mut budgets = Vec::new();
        for (_, counter) in quotas.counters_of(repository) {
            if !counter.is_limited() {
                continue;
            }
            let used = quotas.used(counter, self.content.metadata.as_ref()).await;
            let Some(used) = used.or_else(|| counter.used_by_new_project()) else { continue };
            let (name, limit) = (counter.quota.name.clone(), counter.quota.limit);
            let scope = QuotaScope::Group(counter.key.clone());
            budgets.push(QuotaBudget { scope, name, limit, used });
        }
        if let Some(sizes) = &quotas.repository_sizes {
            let used = sizes.used(self.content.metadata.as_ref(), repository, wanted).await?;
            let scope = QuotaScope::Repository(repository.clone());
            budgets.push(QuotaBudget {
                scope,
                name: repository.to_string(),
                limit: sizes.limit,
                used,
            });
        }
        Ok(budgets)
    }

    /// The size of a blob, if a link to it in this repository would cost nothing in a scope.
    async fn stored_size(
        &self,
        repository: &RepositoryName,
        scope: &QuotaScope,
        digest: Option<&Digest>,
    ) -> Result<Option<u64>> {
        let Some(digest) = digest else { return Ok(None) };
        if let Some(link) = self.content.metadata.value(LinkTable::key(repository, digest)).await? {
            return Ok(Some(link.size));
        }
        let QuotaScope::Group(counter) = scope else { return Ok(None) };
        if !self.content.dedupe || !self.is_in_quota(counter, digest, None).await? {
            return Ok(None);
        }
        Ok(self.content.metadata.value(BlobTable::key(digest)).await?.map(|blob| blob.size))
    }
}
