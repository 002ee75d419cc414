//! Robots and their secrets.

use std::time::Duration;

use zot_auth::robots::new_secret;
use zot_macros::boxed;
use zot_projects::{ProjectSnapshot, RobotAccount, UtcTime, robot_login};

use super::{ProjectService, RecordEdit};
use crate::{error::ProjectError, views::RobotView};

/// How long the previous secret stays valid after a rotation, unless the caller says otherwise.
const DEFAULT_GRACE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

impl ProjectService {
    /// The robots of a project, by name.
    #[boxed]
    pub async fn robots(&self, project: &str) -> Result<Vec<RobotView>, ProjectError> {
        let snapshot = self.snapshot().await?;
        self.caller.find(&snapshot, project, &self.file)?.1.require_settings()?;
        let uses = self.directory.last_uses(project).await?;
        let robots = snapshot.robots_of(project);
        let views = robots.map(|entry| {
            RobotView::new(entry, uses.get(&entry.robot.name).copied(), snapshot.config())
        });
        Ok(views.collect())
    }

    /// Creates a robot. It gets a secret, unless it logs in with identity tokens.
    #[boxed]
    pub async fn create_robot(
        &self,
        project: &str,
        robot: RobotAccount,
    ) -> Result<RobotView, ProjectError> {
        let (secret, stored) =
            robot.subjects.is_empty().then(|| new_secret(UtcTime::now())).unzip();
        let secrets = stored.into_iter().collect();
        let robot = RobotAccount { secrets, ..robot };
        let written = self.write(&|plan| plan.create_robot(project, robot.clone())).await?;
        Ok(RobotView { secret, ..view_after(&written.snapshot, project, &robot.name)? })
    }

    /// Changes a robot, if it still has `revision`. Its secrets stay valid.
    #[boxed]
    pub async fn update_robot(
        &self,
        project: &str,
        name: &str,
        revision: Option<u64>,
        edit: RecordEdit<'_, RobotAccount>,
    ) -> Result<RobotView, ProjectError> {
        let written = self
            .write(&|plan| {
                let old = plan.robot(project, name, revision)?;
                let mut new = old.robot.clone();
                edit(&mut new)?;
                plan.update_robot(old, new)
            })
            .await?;
        view_after(&written.snapshot, project, name)
    }

    /// Gives a robot a new secret. The previous one stays valid for `grace`, or for seven days.
    #[boxed]
    pub async fn rotate_secret(
        &self,
        project: &str,
        name: &str,
        grace: Option<Duration>,
    ) -> Result<RobotView, ProjectError> {
        let ((secret, stored), grace) =
            (new_secret(UtcTime::now()), grace.unwrap_or(DEFAULT_GRACE));
        let written =
            self.write(&|plan| plan.rotate_secret(project, name, stored.clone(), grace)).await?;
        Ok(RobotView { secret: Some(secret), ..view_after(&written.snapshot, project, name)? })
    }

    /// Invalidates the previous secret of a robot now, if it has one.
    #[boxed]
    pub async fn retire_secret(
        &self,
        project: &str,
        name: &str,
    ) -> Result<RobotView, ProjectError> {
        let written = self.write(&|plan| plan.retire_secret(project, name)).await?;
        view_after(&written.snapshot, project, name)
    }

    /// Deletes a robot, if it still has `revision`, and its memberships in other projects.
    #[boxed]
    pub async fn delete_robot(
        &self,
        project: &str,
        name: &str,
        revision: Option<u64>,
    ) -> Result<(), ProjectError> {
        self.write(&|plan| {
            plan.robot(project, name, revision)?;
            plan.delete_robot(project, name)
        })
        .await
        .map(drop)
    }
}

fn view_after(
    snapshot: &ProjectSnapshot,
    project: &str,
    name: &str,
) -> Result<RobotView, ProjectError> {
    let entry = snapshot.robot(&robot_login(project, name));
    let view = entry.map(|entry| RobotView::new(entry, None, snapshot.config()));
    view.ok_or_else(|| ProjectError::Stale(format!("robot `{name}`")))
}
