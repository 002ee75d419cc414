//! Upload sessions in PostgreSQL, so that any process can continue an upload.
//!
//! Each change is one call of a function, which may be made twice: the row has the id of its last
//! change. If another process has saved the session since, the response is a conflict, which is
//! true.

use std::time::{Duration, SystemTime};

use prost::Message;
use tokio_postgres::{Row, types::Type};
use uuid::Uuid;
use zot_config::postgresql::{PostgresConfig, PostgresDeployment};
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    metadata::CommitOutcome,
    sessions::{SessionRecord, UploadSessionStore},
};

use crate::{
    PostgresOptions,
    calls::PostgresDatabase,
    deployment,
    link::{PostgresCall, PostgresParameter, PostgresSql, parameter},
    rows::unreadable,
};

/// The connections for sessions are a quarter of those for metadata, and at least two. They are
/// apart, so that neither has to wait for the other.
const SHARE_OF_CONNECTIONS: usize = 4;
const CONNECTIONS_MIN: usize = 2;

/// Upload sessions in the tables that [`crate::PostgresMetadata::open`] creates.
#[derive(Debug)]
pub struct PostgresSessions {
    database: PostgresDatabase,
    schema: String,
}

impl PostgresSessions {
    /// Prepares the store of a configuration. Sends nothing.
    ///
    /// # Errors
    /// Fails if the configuration names files that cannot be read.
    pub fn new(config: &PostgresConfig, options: PostgresOptions) -> Result<Self> {
        let deployment = deployment(config)?;
        let connections_max =
            (deployment.connections_max / SHARE_OF_CONNECTIONS).max(CONNECTIONS_MIN);
        let deployment = PostgresDeployment { connections_max, ..deployment };
        let database = PostgresDatabase::new(&deployment, options)?;
        Ok(Self { database, schema: deployment.schema })
    }

    async fn call(
        &self,
        function: &'static str,
        parameters: Vec<PostgresParameter>,
        is_change: bool,
    ) -> Result<Vec<Row>> {
        let sql = PostgresSql::Function { schema: self.schema.clone(), parameters };
        self.database.call(PostgresCall { name: function, sql, is_change }).await
    }
}

#[boxed]
impl UploadSessionStore for PostgresSessions {
    async fn save(
        &self,
        upload: UploadId,
        session: &SessionRecord,
        previous: Option<u64>,
    ) -> Result<CommitOutcome> {
        let (attempt, upload) = (Uuid::new_v4(), Uuid::from(upload));
        // Revisions are below 2^48.
        let (previous, revision) = (previous.map(u64::cast_signed), session.revision.cast_signed());
        let session = session.encode_to_vec();
        let parameters = vec![
            parameter(attempt, Type::UUID),
            parameter(upload, Type::UUID),
            parameter(previous, Type::INT8),
            parameter(revision, Type::INT8),
            parameter(session, Type::BYTEA),
        ];
        let rows = self.call("save_upload", parameters, true).await?;
        let is_saved = rows.first().map_or(Ok(false), |row| row.try_get(0)).map_err(unreadable)?;
        Ok(if is_saved { CommitOutcome::Committed } else { CommitOutcome::Conflict })
    }

    async fn load(&self, upload: UploadId) -> Result<Option<SessionRecord>> {
        let id = Uuid::from(upload);
        let rows = self.call("load_upload", vec![parameter(id, Type::UUID)], false).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let session: &[u8] = row.try_get(0).map_err(unreadable)?;
        let session = SessionRecord::decode(session);
        session
            .map(Some)
            .map_err(|error| Error::damaged(format!("the session of upload {upload}"), error))
    }

    async fn remove(&self, upload: UploadId) -> Result<()> {
        let id = Uuid::from(upload);
        self.call("remove_upload", vec![parameter(id, Type::UUID)], true).await.map(drop)
    }

    async fn list(&self) -> Result<Vec<(UploadId, SystemTime)>> {
        let rows = self.call("list_uploads", Vec::new(), false).await?;
        let now = SystemTime::now();
        let saved = |row: &Row| {
            let (id, age): (Uuid, i64) =
                (row.try_get(0).map_err(unreadable)?, row.try_get(1).map_err(unreadable)?);
            let age = Duration::from_millis(u64::try_from(age).unwrap_or_default());
            Ok((id.into(), now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH)))
        };
        rows.iter().map(saved).collect()
    }

    fn shared(&self) -> bool {
        true
    }
}
