//! The mark of a repository with content from an upstream with `clientCredentials`. Image layouts and
//! backups have it too, so that the content is still known to be private wherever it is read back.

use prost::Message;
use zot_oci::RepositoryName;

use super::{MetadataStore, RowCondition, RowKey, Transaction};
use crate::Result;

/// The beginning of the names of all marks.
pub(crate) const PRIVATE_MARKS: &str = "private/";

/// Row of [`RowKey::Progress`] for a repository of a private upstream.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PrivateMark {
    /// The host of the upstream.
    #[prost(string, tag = "1")]
    pub(crate) upstream: String,
}

impl PrivateMark {
    pub(crate) fn key(repository: &RepositoryName) -> RowKey {
        RowKey::Progress(format!("{PRIVATE_MARKS}{repository}"))
    }

    pub(crate) fn value(upstream: &str) -> Vec<u8> {
        Self { upstream: upstream.to_owned() }.encode_to_vec()
    }

    /// Returns the upstream of a marked repository.
    pub(crate) async fn read(
        metadata: &dyn MetadataStore,
        repository: &RepositoryName,
    ) -> Result<Option<String>> {
        let key = Self::key(repository);
        let mark = metadata.get(&key).await?.map(|row| row.read::<Self>(&key)).transpose()?;
        Ok(mark.map(|mark| mark.upstream))
    }

    /// Marks a repository. An earlier mark stays.
    pub(crate) async fn write(
        metadata: &dyn MetadataStore,
        repository: &RepositoryName,
        upstream: &str,
    ) -> Result<()> {
        if Self::read(metadata, repository).await?.is_none() {
            let mut mark = Transaction::new();
            mark.put(Self::key(repository), RowCondition::Absent, Self::value(upstream));
            // After a conflict, the mark is there too.
            metadata.commit(mark).await.map(drop)?;
        }
        Ok(())
    }
}
