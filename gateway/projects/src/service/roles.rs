//! Roles.

use std::sync::Arc;

use zot_macros::boxed;
use zot_projects::{ProjectRole, ProjectSnapshot, RoleEntry};

use super::{ProjectService, RecordEdit};
use crate::error::ProjectError;

impl ProjectService {
    /// All roles, by name.
    #[boxed]
    pub async fn roles(&self) -> Result<Vec<Arc<RoleEntry>>, ProjectError> {
        let snapshot = self.snapshot().await?;
        Ok(snapshot.roles().cloned().collect())
    }

    /// Creates a role.
    #[boxed]
    pub async fn create_role(&self, role: ProjectRole) -> Result<Arc<RoleEntry>, ProjectError> {
        let name = role.name.as_str();
        let written = self
            .write(&|plan| {
                plan.require_role_rights()?;
                if plan.snapshot.role(name).is_some() {
                    return Err(ProjectError::Conflict(format!("role `{name}` exists already")));
                }
                plan.put_role(name, role.clone())
            })
            .await?;
        role_after(&written.snapshot, name)
    }

    /// Changes a role, if it still has `revision`. The change applies to all members who have it.
    #[boxed]
    pub async fn update_role(
        &self,
        name: &str,
        revision: Option<u64>,
        edit: RecordEdit<'_, ProjectRole>,
    ) -> Result<Arc<RoleEntry>, ProjectError> {
        let written = self
            .write(&|plan| {
                plan.require_role_rights()?;
                let mut role = plan.role(name, revision)?.role.clone();
                edit(&mut role)?;
                plan.put_role(name, role)
            })
            .await?;
        role_after(&written.snapshot, name)
    }

    /// Deletes a role that no member has, if it still has `revision`.
    #[boxed]
    pub async fn delete_role(&self, name: &str, revision: Option<u64>) -> Result<(), ProjectError> {
        self.write(&|plan| {
            plan.require_role_rights()?;
            plan.role(name, revision)?;
            plan.delete_role(name)
        })
        .await
        .map(drop)
    }
}

fn role_after(snapshot: &ProjectSnapshot, name: &str) -> Result<Arc<RoleEntry>, ProjectError> {
    snapshot.role(name).cloned().ok_or_else(|| ProjectError::Stale(format!("role `{name}`")))
}
