//! The document of `zot apply`: roles, and projects with their robots.
//!
//! A key that the document has replaces the stored one. A key or a record that it omits stays,
//! unless its kind is pruned.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use zot_config::JsonForm;
use zot_projects::{
    Project, ProjectAction, ProjectEntry, ProjectRole, ProjectSnapshot, ProjectWebhook,
    RecordSource, RobotAccount, robot_login,
};

use super::ChangePlan;
use crate::{
    caller::ProjectCaller,
    error::ProjectError,
    file_settings::FileSettings,
    json_merge::{
        JsonKeys, compact, keys_of, merged_project, merged_robot, merged_role, without_defaults,
    },
    views::{ProjectView, project_warnings},
};

/// The keys of a project that only administrators set. Pruning does not reset them.
const ADMINISTERED: [&str; 2] = ["quota", "personalOf"];

/// A kind of things that are removed if the document omits them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PrunedKind {
    /// The keys of the listed projects, robots and roles.
    Settings,
    /// The robots of the listed projects.
    Robots,
    /// The projects that the caller may delete, except personal namespaces.
    Projects,
    /// The roles that were created at run time.
    Roles,
}

/// The options of applying a document.
#[derive(Debug, Default)]
pub(crate) struct ApplyOptions {
    pub(crate) prune: Vec<PrunedKind>,
    pub(crate) adopt: bool,
}

/// The records of a list, each with its name.
type NamedRecords<'a> = Vec<(&'a str, &'a JsonKeys)>;

impl ChangePlan<'_> {
    /// Plans the changes that make the registry match a document.
    pub(crate) fn apply(
        &mut self,
        document: &Value,
        options: &ApplyOptions,
    ) -> Result<(), ProjectError> {
        let keys = keys_of(document)?;
        if let Some(key) = keys.keys().find(|key| !matches!(key.as_str(), "roles" | "projects")) {
            let reason = format!("{key}: unknown key, expected `roles` or `projects`");
            return Err(ProjectError::Invalid(reason));
        }
        let (roles, projects) = (records(keys, "roles")?, records(keys, "projects")?);
        for (kind, key) in [(PrunedKind::Projects, "projects"), (PrunedKind::Roles, "roles")] {
            if options.prune.contains(&kind) && document[key].is_null() {
                return Err(ProjectError::Invalid(format!(
                    "pruning `{key}` needs that key in the file: to delete all of them, write `{key}: []`"
                )));
            }
        }
        for (name, keys) in &roles {
            self.apply_role(name, keys, options)
                .map_err(|it| it.within(&format!("role `{name}`")))?;
        }
        let mut robots = Vec::new();
        for (name, keys) in &projects {
            let listed = self.apply_project(name, keys, options);
            robots.push((*name, listed.map_err(|it| it.within(&format!("project `{name}`")))?));
        }
        // Deletions come last: they also edit the members of the projects above.
        for (project, listed) in robots {
            self.prune_robots(project, &listed, options)
                .map_err(|error| error.within(&format!("project `{project}`")))?;
        }
        let snapshot = self.snapshot;
        if options.prune.contains(&PrunedKind::Projects) {
            for entry in snapshot.projects().filter(|it| !has(&projects, it.name())) {
                let rights = self.caller.rights(snapshot, entry, self.file);
                if entry.info.source == RecordSource::Api
                    && !entry.info.is_placeholder
                    && entry.project.personal_of.is_none()
                    && rights.may(ProjectAction::ManageProject)
                {
                    self.delete_project(entry.name(), false)?;
                }
            }
        }
        if options.prune.contains(&PrunedKind::Roles) {
            for entry in snapshot.roles().filter(|it| it.info.source == RecordSource::Api) {
                if !has(&roles, &entry.role.name) {
                    self.delete_role(&entry.role.name)?;
                }
            }
        }
        Ok(())
    }

    fn apply_role(
        &mut self,
        name: &str,
        keys: &JsonKeys,
        options: &ApplyOptions,
    ) -> Result<(), ProjectError> {
        let old = self.snapshot.role(name).map(|it| it.role.clone()).unwrap_or_default();
        let keys = self.with_omitted(keys, &compact(&old), &format!("role {name}"), options);
        self.put_role(name, merged_role(&old, &keys)?)
    }

    /// Returns the robots that the document lists.
    fn apply_project<'d>(
        &mut self,
        name: &str,
        keys: &'d JsonKeys,
        options: &ApplyOptions,
    ) -> Result<NamedRecords<'d>, ProjectError> {
        let (robots, mut settings) = (records(keys, "robots")?, keys.clone());
        settings.remove("robots");
        refuse_empty_patterns(keys, "members")?;
        let snapshot = self.snapshot;
        // A project that the caller cannot see must look like an unused name.
        let found = self.caller.find(snapshot, name, self.file).ok();
        if let Some((old, rights)) = found.filter(|(old, _)| !old.info.is_placeholder) {
            rights.require_settings()?;
            if old.info.source == RecordSource::Api {
                let place = format!("project {name}");
                settings = self.with_omitted(&settings, &compact(&old.project), &place, options);
            }
            keep_omitted_secrets(&mut settings, &old.project);
            self.update_project(name, merged_project(&old.project, &settings)?)?;
            self.warn_about(old);
        } else {
            let listed = merged_project(&Project::default(), &settings)?;
            let mut new = self.with_creator(listed.clone());
            // The next run would remove an owner whom the document does not list.
            if !listed.members.is_empty() {
                new.members = listed.members;
            }
            self.create_project(new, options.adopt)?;
        }
        for (robot, keys) in &robots {
            let login = robot_login(name, robot);
            let applied = match snapshot.robot(&login) {
                Some(old) => {
                    let keys = self.with_omitted(keys, &compact_robot(&old.robot), &login, options);
                    merged_robot(&old.robot, &keys).and_then(|new| self.update_robot(old, new))
                }
                None => merged_robot(&RobotAccount::default(), keys)
                    .and_then(|new| self.create_robot(name, new)),
            };
            refuse_empty_patterns(keys, "scopes")
                .and(applied)
                .map_err(|error| error.within(&format!("robot `{robot}`")))?;
        }
        Ok(robots)
    }

    /// Reports the faulty settings that a project still has after this plan.
    fn warn_about(&mut self, stored: &ProjectEntry) {
        let planned = self.projects.get(stored.name()).and_then(Option::as_ref);
        let warnings = project_warnings(stored, planned.unwrap_or(&stored.project));
        let name = stored.name();
        self.planned.warnings.extend(warnings.iter().map(|it| format!("project `{name}`: {it}")));
    }

    fn prune_robots(
        &mut self,
        project: &str,
        listed: &NamedRecords<'_>,
        options: &ApplyOptions,
    ) -> Result<(), ProjectError> {
        let snapshot = self.snapshot;
        let omitted = snapshot.robots_of(project).filter(|it| !has(listed, &it.robot.name));
        for entry in omitted {
            if options.prune.contains(&PrunedKind::Robots) {
                self.delete_robot(project, &entry.robot.name)?;
            } else {
                let note =
                    format!("{} is not in the file: prune `robots` to delete it", entry.login);
                self.planned.notes.push(note);
            }
        }
        Ok(())
    }

    /// Resets the `stored` keys that the document omits if settings are pruned, or else notes them.
    fn with_omitted(
        &mut self,
        keys: &JsonKeys,
        stored: &Value,
        place: &str,
        options: &ApplyOptions,
    ) -> JsonKeys {
        // The registry itself sets the expiry of a robot if the file limits it.
        let sets_expiry = self.limits().max_robot_lifetime.is_some()
            || self.caller.expiry(self.snapshot).is_some();
        let is_omitted = |key: &&String| {
            let is_kept =
                ADMINISTERED.contains(&key.as_str()) || sets_expiry && *key == "expiresAt";
            !is_kept && keys.keys().all(|given| !given.eq_ignore_ascii_case(key))
        };
        let mut changes = keys.clone();
        for key in stored.as_object().into_iter().flat_map(|it| it.keys()).filter(is_omitted) {
            if options.prune.contains(&PrunedKind::Settings) {
                changes.insert(key.clone(), Value::Null);
            } else {
                let note =
                    format!("`{key}` of {place} is not in the file: prune `settings` to reset it");
                self.planned.notes.push(note);
            }
        }
        changes
    }
}

/// A grant whose last pattern was removed from the file must not widen to the whole project.
fn refuse_empty_patterns(keys: &JsonKeys, key: &str) -> Result<(), ProjectError> {
    let mut grants = keys.get(key).and_then(Value::as_array).into_iter().flatten();
    match grants.position(|grant| grant["repositories"].as_array().is_some_and(Vec::is_empty)) {
        Some(index) => Err(ProjectError::Invalid(format!(
            "{key}[{index}].repositories: has no entry: add one, or remove the key to grant the whole project"
        ))),
        None => Ok(()),
    }
}

/// Adds masks for the stored secrets that the listed webhooks omit, so that a document needs none.
fn keep_omitted_secrets(settings: &mut JsonKeys, stored: &Project) {
    let listed = settings.get_mut("webhooks").and_then(Value::as_array_mut);
    for keys in listed.into_iter().flatten().filter_map(Value::as_object_mut) {
        let name = keys.get("name").and_then(Value::as_str);
        let old = stored.webhooks.iter().find(|webhook| Some(webhook.name.as_str()) == name);
        let old = old.map(ProjectWebhook::to_json).unwrap_or_default();
        for key in ["secret", "authorization"].into_iter().filter(|key| !old[*key].is_null()) {
            keys.entry(key).or_insert_with(|| old[key].clone());
        }
    }
}

/// The list under a key. Each record needs a name of its own.
fn records<'a>(keys: &'a JsonKeys, key: &str) -> Result<NamedRecords<'a>, ProjectError> {
    let list = match keys.get(key) {
        None | Some(Value::Null) => return Ok(Vec::new()),
        Some(Value::Array(list)) => list,
        Some(_) => return Err(ProjectError::Invalid(format!("{key}: expected a list"))),
    };
    let (mut names, mut found) = (BTreeSet::new(), Vec::new());
    for (index, record) in list.iter().enumerate() {
        let invalid = |reason: &str| ProjectError::Invalid(format!("{key}[{index}]: {reason}"));
        let named = record["name"].as_str().zip(record.as_object());
        let (name, keys) = named.ok_or_else(|| invalid("needs a `name`, which is a string"))?;
        if !names.insert(name) {
            return Err(invalid(&format!("`{name}` is listed twice")));
        }
        found.push((name, keys));
    }
    Ok(found)
}

fn has(records: &NamedRecords<'_>, name: &str) -> bool {
    records.iter().any(|(listed, _)| *listed == name)
}

fn compact_robot(robot: &RobotAccount) -> Value {
    let schema = json!({"properties": {
        "description": {},
        "disabled": {"default": false},
        "scopes": {"items": {"properties": {"repositories": {}}}},
        "subjects": {"items": {"properties": {"claims": {"default": {}}}}},
    }});
    without_defaults(json!(robot), &schema)
}

/// The document for the projects `names`, or for all whose settings the caller sees. It has the
/// roles that they use, or all for an administrator, and nothing that the file defines.
pub(crate) fn export(
    snapshot: &ProjectSnapshot,
    caller: &ProjectCaller,
    file: &FileSettings,
    names: &[&str],
) -> Result<Value, ProjectError> {
    for name in names {
        caller.find(snapshot, name, file)?.1.require_settings()?;
    }
    let (schema, mut projects, mut used) = (Project::json_schema(), Vec::new(), BTreeSet::new());
    for entry in snapshot.projects().filter(|it| names.is_empty() || names.contains(&it.name())) {
        let rights = caller.rights(snapshot, entry, file);
        let robots: Vec<Value> =
            snapshot.robots_of(entry.name()).map(|it| compact_robot(&it.robot)).collect();
        let is_stored = entry.info.source == RecordSource::Api;
        if !rights.sees_settings() || entry.info.is_placeholder || !is_stored && robots.is_empty() {
            continue;
        }
        let mut shown = json!({ "name": entry.name() });
        if is_stored {
            used.extend(entry.project.members.iter().map(|member| member.role.as_str()));
            let view = ProjectView::new(entry, caller, &rights);
            shown = without_defaults(view.project.to_json(), &schema);
        }
        if !robots.is_empty() {
            shown["robots"] = robots.into();
        }
        projects.push(shown);
    }
    let is_listed =
        |it: &ProjectRole| caller.is_admin && names.is_empty() || used.contains(&*it.name);
    let roles = snapshot.roles().filter(|it| it.info.source == RecordSource::Api);
    let roles: Vec<Value> =
        roles.map(|it| &it.role).filter(|it| is_listed(it)).map(compact).collect();
    Ok(json!({ "roles": roles, "projects": projects }))
}
