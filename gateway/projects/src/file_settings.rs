//! The settings of the configuration file that concern projects, outside its section `projects`.

use std::sync::Arc;

use zot_config::{
    Config, PatternUse, RepositoryPattern,
    extensions::{HostPattern, SyncContent},
};
use zot_projects::{ProjectAction, ProjectActions, split_robot_login};

/// The characters that begin the variable part of a pattern.
const WILDCARDS: [char; 6] = ['*', '?', '[', '{', '\\', '$'];

/// The configuration file, as the service needs it.
#[derive(Debug, Clone, Default)]
pub struct FileSettings(Arc<Config>);

impl FileSettings {
    /// Keeps a copy of a configuration.
    pub fn of(config: &Config) -> Self {
        Self(Arc::new(config.clone()))
    }

    pub(crate) fn config(&self) -> &Config {
        &self.0
    }

    /// The actions of `adminPolicy`.
    pub(crate) fn admin_actions(&self) -> ProjectActions {
        let rules = self.0.http.access_control.iter();
        let names: Vec<&str> =
            rules.flat_map(|it| &it.admin_policy.actions).map(|it| it.as_str()).collect();
        ProjectAction::ALL.into_iter().filter(|action| names.contains(&action.as_str())).collect()
    }

    /// The reason why a project of this name would take over something that the file governs.
    ///
    /// `personal_root` is the common beginning of personal namespaces, if the project is one. The
    /// file has set those names aside, so a rule for all of them does not count.
    pub(crate) fn governs(&self, name: &str, personal_root: Option<&str>) -> Option<String> {
        let is_general = |prefix: &str| personal_root.is_some_and(|it| it.starts_with(prefix));
        let covers = |text: &str, pattern_use| {
            RepositoryPattern::new(text, pattern_use).is_ok_and(|pattern| {
                let counts = |it: &String| !it.is_empty() || pattern.has_placeholders();
                let mut prefixes = prefixes(&pattern).filter(counts);
                prefixes.any(|prefix| !is_general(&prefix) && overlaps(name, &prefix))
            })
        };
        let mut rules = self.0.http.access_control.iter().flat_map(|it| it.repositories.keys());
        if let Some(rule) = rules.find(|rule| covers(rule, PatternUse::AccessRule)) {
            return Some(format!("`http.accessControl` has rules for `{rule}`"));
        }
        let mut replicated = self.0.extensions.enabled_replication().into_iter().flat_map(|it| {
            let sites = it.sites.iter().flat_map(|site| &site.repositories);
            sites.chain(it.targets.iter().flat_map(|target| &target.repositories))
        });
        if let Some(pattern) = replicated.find(|pattern| covers(pattern, PatternUse::List)) {
            return Some(format!("`extensions.replication` replicates `{pattern}`"));
        }
        if self.names_user(&|user| split_robot_login(user).is_some_and(|(of, _)| of == name)) {
            return Some("`http.accessControl` grants permissions to one of its robots".to_owned());
        }
        // Without a prefix, a user called `library` would get the images of Docker Hub.
        let is_set_aside = |prefix: &str| personal_root != Some("") && is_general(prefix);
        self.has_upstream(name, &is_set_aside)
            .then(|| "`extensions.sync` fills its repositories from an upstream".to_owned())
    }

    fn has_upstream(&self, name: &str, is_set_aside: &dyn Fn(&str) -> bool) -> bool {
        let Some(sync) = self.0.extensions.sync.as_ref().filter(|sync| sync.enable) else {
            return false;
        };
        let fills = |prefix: &str| !is_set_aside(prefix) && overlaps(name, prefix);
        let host = HostPattern::host_of(&format!("{name}/")).unwrap_or_default();
        sync.wildcards().any(|(_, pattern, _)| pattern.matches(&host))
            || sync.upstreams().any(|(_, upstream)| match upstream.content.as_slice() {
                [] => fills(""),
                content => content.iter().any(|content| fills(&local_prefix(content))),
            })
    }

    /// Whether a policy or a group of `http.accessControl` names such a user.
    pub(crate) fn names_user(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
        self.0.http.access_control.iter().any(|rules| {
            let policies = rules.repositories.values().flat_map(|it| &it.policies);
            let mut users = policies
                .flat_map(|policy| &policy.users)
                .chain(rules.groups.values().flat_map(|group| &group.users));
            users.any(|user| is_wanted(user.as_str()))
        })
    }
}

/// The beginnings of the names that a pattern matches. One that ends a path component has a slash.
fn prefixes(pattern: &RepositoryPattern) -> impl Iterator<Item = String> {
    pattern.prefixes().map(move |prefix| {
        let is_whole = pattern.as_str().starts_with(&format!("{prefix}/"))
            || pattern.matches(&prefix) && !pattern.matches(&format!("{prefix}x"));
        if is_whole && !prefix.is_empty() && !prefix.ends_with('/') { prefix + "/" } else { prefix }
    })
}

/// The beginning of the local names of an upstream's repositories.
fn local_prefix(content: &SyncContent) -> String {
    let pattern = content.prefix.trim_start_matches('/');
    let literal = pattern.split(WILDCARDS).next().unwrap_or_default();
    let mut prefix =
        content.destination.as_deref().unwrap_or_default().trim_matches('/').to_owned();
    if !prefix.is_empty() {
        prefix.push('/');
    }
    if !content.strip_prefix {
        prefix.push_str(literal);
        if literal == pattern {
            prefix.push('/');
        }
    }
    prefix
}

/// Whether a project shares repositories with the names that begin with a prefix.
fn overlaps(project: &str, prefix: &str) -> bool {
    let project = format!("{project}/");
    project.starts_with(prefix) || prefix.starts_with(&project)
}
