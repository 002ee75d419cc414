//! All projects, roles and robots at one revision.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use zot_config::projects::{
    PROJECT_COMPONENTS_MAX, ProjectRole, ProjectVisibility, ProjectsConfig,
};

use crate::{
    action_set::ProjectActions,
    change::ProjectChange,
    entry::{ProjectEntry, ProjectGrant, RecordInfo, RecordSource, RobotEntry, RoleEntry},
    layout::JournalPosition,
    name_map::NameMap,
    robot::robot_login,
};

/// A map that snapshots share until one of them changes it.
type SharedMap<T> = Arc<NameMap<T>>;

/// All projects, roles and robots at one revision, with those of the file. It never changes, and
/// no method does I/O.
#[derive(Clone, Debug)]
pub struct ProjectSnapshot {
    position: JournalPosition,
    config: Arc<ProjectsConfig>,
    projects: SharedMap<ProjectEntry>,
    roles: SharedMap<RoleEntry>,
    /// By login name, which begins with the name of the project.
    robots: SharedMap<RobotEntry>,
    widest_visibility: OnceLock<ProjectVisibility>,
}

impl ProjectSnapshot {
    /// The snapshot with only what the file defines. It has no project if they are off.
    pub fn of_file(config: &ProjectsConfig) -> Self {
        let config = if config.enable { config.clone() } else { ProjectsConfig::default() };
        let info = |source| RecordInfo { source, ..RecordInfo::default() };
        let built_in =
            ProjectRole::built_in().into_iter().map(|role| (role, RecordSource::BuiltIn));
        let of_file = config.roles.iter().map(|role| (role.clone(), RecordSource::File));
        let roles = built_in.chain(of_file).map(|(role, source)| {
            (Arc::from(role.name.as_str()), RoleEntry::new(role, info(source), &config))
        });
        let projects = config.fixed.iter().map(|project| {
            let entry = ProjectEntry::new(project.clone(), info(RecordSource::File), &config);
            (Arc::from(project.name.as_str()), entry)
        });
        Self {
            position: JournalPosition::default(),
            projects: Arc::new(projects.collect()),
            roles: Arc::new(roles.collect()),
            robots: Arc::default(),
            widest_visibility: OnceLock::new(),
            config: Arc::new(config),
        }
    }

    /// The snapshot as it would be after some changes, without checking or storing them: for dry
    /// runs, previews and tests.
    #[must_use]
    pub fn with(&self, changes: &[ProjectChange]) -> Self {
        let revision = self.revision() + 1;
        let mut next = self.successor(JournalPosition::after(self.revision()));
        let created = RecordInfo { created_revision: revision, ..RecordInfo::default() };
        for change in changes {
            let before = next.info_before(change).unwrap_or(&created).clone();
            next.apply(change.clone(), RecordInfo { revision, ..before });
        }
        next
    }

    /// A copy for another position, to which its changes are then applied.
    pub(crate) fn successor(&self, position: JournalPosition) -> Self {
        Self { position, widest_visibility: OnceLock::new(), ..self.clone() }
    }

    pub(crate) fn position(&self) -> &JournalPosition {
        &self.position
    }

    /// The origin of the record that a change concerns, if it exists.
    pub(crate) fn info_before(&self, change: &ProjectChange) -> Option<&RecordInfo> {
        match change {
            ProjectChange::PutProject(project) => self.project(&project.name).map(|it| &it.info),
            ProjectChange::DeleteProject(name) => self.project(name).map(|it| &it.info),
            ProjectChange::PutRole(role) => self.role(&role.name).map(|it| &it.info),
            ProjectChange::DeleteRole(name) => self.role(name).map(|it| &it.info),
            ProjectChange::PutRobot { project, robot } => {
                self.robot(&robot_login(project, &robot.name)).map(|it| &it.info)
            }
            ProjectChange::DeleteRobot { project, name } => {
                self.robot(&robot_login(project, name)).map(|it| &it.info)
            }
        }
    }

    /// Changes one record. The file hides a stored project or role of the same name.
    pub(crate) fn apply(&mut self, change: ProjectChange, info: RecordInfo) {
        if self.info_before(&change).is_some_and(|info| info.source != RecordSource::Api) {
            return;
        }
        match change {
            ProjectChange::PutProject(project) => {
                let entry = ProjectEntry::new(*project, info, &self.config);
                Arc::make_mut(&mut self.projects).insert(entry.name().into(), entry);
            }
            ProjectChange::DeleteProject(name) => {
                Arc::make_mut(&mut self.projects).remove(name.as_str());
            }
            ProjectChange::PutRole(role) => {
                let name = Arc::from(role.name.as_str());
                let entry = RoleEntry::new(role, info, &self.config);
                Arc::make_mut(&mut self.roles).insert(name, entry);
            }
            ProjectChange::DeleteRole(name) => {
                Arc::make_mut(&mut self.roles).remove(name.as_str());
            }
            ProjectChange::PutRobot { project, robot } => {
                let entry = RobotEntry::new(&project, robot, info, &self.config);
                Arc::make_mut(&mut self.robots).insert(Arc::clone(&entry.login), entry);
            }
            ProjectChange::DeleteRobot { project, name } => {
                Arc::make_mut(&mut self.robots).remove(&robot_login(&project, &name));
            }
        }
    }

    /// The number of transactions so far. It goes back if the metadata is restored, so compare
    /// snapshots with `Arc::ptr_eq` to notice a change.
    pub fn revision(&self) -> u64 {
        self.position.revision
    }

    /// The `projects` section of the file.
    pub fn config(&self) -> &ProjectsConfig {
        &self.config
    }

    /// The project of this name.
    pub fn project(&self, name: &str) -> Option<&Arc<ProjectEntry>> {
        self.projects.get(name)
    }

    /// All projects, by name.
    pub fn projects(&self) -> impl ExactSizeIterator<Item = &Arc<ProjectEntry>> {
        self.projects.values()
    }

    /// The project of a repository, and the part of its name below the project. Projects overlap
    /// only if the file adds one, and the longer name wins then.
    pub fn project_of<'a>(&self, repository: &'a str) -> Option<(&Arc<ProjectEntry>, &'a str)> {
        let ends = repository.match_indices('/').map(|(end, _)| end).chain([repository.len()]);
        let mut found = None;
        for end in ends.take(PROJECT_COMPONENTS_MAX) {
            if let Some(project) = self.projects.get(&repository[..end]) {
                found = Some((project, repository.get(end + 1..).unwrap_or_default()));
            }
        }
        found
    }

    /// Another project that would share repositories with a project of this name.
    pub fn overlapping(&self, name: &str) -> Option<&Arc<ProjectEntry>> {
        let mut parents = name.match_indices('/').filter_map(|(end, _)| self.project(&name[..end]));
        parents.next().or_else(|| self.projects_below(name).next())
    }

    /// The projects that would be nested in a project of this name.
    pub fn projects_below(&self, name: &str) -> impl Iterator<Item = &Arc<ProjectEntry>> {
        self.projects.with_prefix(format!("{name}/"))
    }

    /// The widest visibility of any project.
    pub fn widest_visibility(&self) -> ProjectVisibility {
        *self.widest_visibility.get_or_init(|| {
            let all = self.projects().map(|project| project.visibility);
            all.max().unwrap_or(ProjectVisibility::Private)
        })
    }

    /// The role of this name.
    pub fn role(&self, name: &str) -> Option<&Arc<RoleEntry>> {
        self.roles.get(name)
    }

    /// All roles, by name.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = &Arc<RoleEntry>> {
        self.roles.values()
    }

    /// The permissions of a user as a member of a project. An unknown role grants nothing. The
    /// visibility and `projects.auditors` are not included.
    pub fn grants_of<'a>(
        &'a self,
        project: &'a ProjectEntry,
        user: &'a str,
        is_in_group: &'a dyn Fn(&str) -> bool,
    ) -> impl Iterator<Item = ProjectGrant<'a>> {
        project.members.roles_of(user, is_in_group).map(|held| {
            let actions = self.role(&held.name).map_or(ProjectActions::NONE, |role| role.actions);
            ProjectGrant::new(actions, &held.repositories)
        })
    }

    /// The robot with this login name.
    pub fn robot(&self, login: &str) -> Option<&Arc<RobotEntry>> {
        self.robots.get(login).filter(|robot| self.has_project_of(robot))
    }

    /// The robots of a project, by name.
    pub fn robots_of<'a>(&'a self, project: &'a str) -> impl Iterator<Item = &'a Arc<RobotEntry>> {
        self.robot_rows_of(project).filter(|robot| self.has_project_of(robot))
    }

    /// The robots of all projects.
    pub fn robots(&self) -> impl Iterator<Item = &Arc<RobotEntry>> {
        self.robots.values().filter(|robot| self.has_project_of(robot))
    }

    /// Whether a robot's project exists, and is no later one of the same name. So deleting a
    /// project revokes all its robots at once, although their rows need several transactions.
    fn has_project_of(&self, robot: &RobotEntry) -> bool {
        let project = self.project(&robot.project);
        project.is_some_and(|it| it.info.created_revision <= robot.info.created_revision)
    }

    fn robot_rows_of(&self, project: &str) -> impl Iterator<Item = &Arc<RobotEntry>> {
        self.robots.with_prefix(robot_login(project, ""))
    }

    /// The first deletions of the robots that deleted projects have left.
    pub(crate) fn orphan_deletions(&self, projects: &[String], most: usize) -> Vec<ProjectChange> {
        let projects: BTreeSet<&String> = projects.iter().collect();
        let robots = projects.into_iter().flat_map(|project| self.robot_rows_of(project));
        let orphans = robots.filter(|robot| !self.has_project_of(robot)).take(most);
        let deletion = |robot: &Arc<RobotEntry>| ProjectChange::DeleteRobot {
            project: robot.project.to_string(),
            name: robot.robot.name.clone(),
        };
        orphans.map(deletion).collect()
    }
}
