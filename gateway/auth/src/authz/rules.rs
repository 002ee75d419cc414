//! `http.accessControl`, compiled: the rules of repositories, found by name; the groups of users;
//! the permissions of administrators.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use zot_config::{
    ConfigProblem, KeyPath, PatternUse, Placeholder, RepositoryPattern,
    http::{
        AccessControl,
        access_control::{self as written, RepositoryAction},
        pull_rules::PullRules,
    },
    projects::below_project,
};
use zot_contract::ScopeRule;

use super::{
    RequestedAction,
    condition::{CompiledCondition, ConditionCompiler},
};
use crate::identity::{ActionSet, CredentialRights, Identity};

/// The rules of a configuration.
#[derive(Debug)]
pub(super) struct AccessRules {
    /// The rules whose patterns have no placeholder, sorted by precedence: the longest pattern
    /// first, equally long ones in bytewise order.
    repositories: Vec<RepositoryRules>,
    places: RulePrefixIndex,
    /// The rules whose patterns have placeholders, in bytewise order.
    templates: Vec<RepositoryRules>,
    /// Whether only clients with a user name may list repositories.
    pub(super) is_catalog_private: bool,
    /// The permissions of administrators.
    pub(super) admin: AccessGrant,
    /// The readers of the metrics.
    pub(super) metrics: MetricsReaders,
    /// The groups of the configuration, by user.
    groups: HashMap<Box<str>, Vec<Arc<str>>>,
    /// Evaluates the conditions.
    pub(super) language: ConditionCompiler,
}

/// The rules of the repositories that match a pattern.
#[derive(Debug)]
pub(super) struct RepositoryRules {
    pattern: RepositoryPattern,
    /// The beginnings of the names that the pattern matches.
    prefixes: Vec<String>,
    grants: Vec<AccessGrant>,
    /// The actions of every user who is logged in.
    default: ActionSet,
    /// The actions of anonymous clients.
    pub(super) anonymous: ActionSet,
    /// The rules that an image has to meet to be pulled.
    pub(super) pull_rules: Option<Arc<PullRules>>,
}

/// The readers of the metrics. Administrators need to be named too, as with zot.
#[derive(Debug)]
pub(super) struct MetricsReaders {
    users: HashSet<Box<str>>,
    everyone: bool,
}

/// Actions that are granted to some users and groups.
#[derive(Debug)]
pub(super) struct AccessGrant {
    users: HashSet<Box<str>>,
    groups: HashSet<Box<str>>,
    actions: ActionSet,
    conditions: Vec<CompiledCondition>,
    /// The owners of a project decide who has a robot's secret, so no robot is an administrator.
    admits_robots: bool,
}

impl AccessRules {
    /// Compiles the rules, which stand at `path` of the configuration.
    ///
    /// # Errors
    /// All parts that cannot be compiled.
    pub(super) fn compile(
        written: &AccessControl,
        path: &KeyPath,
    ) -> Result<Self, Vec<ConfigProblem>> {
        let mut problems = Vec::new();
        let language = match ConditionCompiler::new() {
            Ok(language) => language,
            Err(message) => return Err(vec![ConfigProblem { path: path.clone(), message }]),
        };
        let (mut repositories, mut templates) = (Vec::new(), Vec::new());
        for (text, policies) in &written.repositories {
            let path = path.key("repositories").entry(text);
            let pattern = RepositoryPattern::new(text, PatternUse::AccessRule);
            if let Err(error) = &pattern {
                problems.push(ConfigProblem {
                    path: path.clone(),
                    message: format!("syntax error in pattern {text:?}: {error}"),
                });
            }
            let grants =
                grants(&language, &policies.policies, &path.key("policies"), &mut problems);
            if let Ok(pattern) = pattern {
                let (default, anonymous) =
                    (set(&policies.default_policy), set(&policies.anonymous_policy));
                let pull_rules = policies.pull_rules().map(Arc::new);
                let prefixes = pattern.prefixes().collect();
                let rules =
                    RepositoryRules { pattern, prefixes, grants, default, anonymous, pull_rules };
                if rules.pattern.has_placeholders() {
                    templates.push(RepositoryRules { anonymous: ActionSet::default(), ..rules });
                } else {
                    repositories.push(rules);
                }
            }
        }
        let admin =
            grant(&language, &written.admin_policy, &path.key("adminPolicy"), &mut problems);
        if !problems.is_empty() {
            return Err(problems);
        }
        // The map is in bytewise order, and this sort is stable.
        repositories.sort_by_key(|rules| std::cmp::Reverse(rules.pattern.as_str().len()));
        let places = RulePrefixIndex::of(&repositories);
        let metrics = MetricsReaders {
            users: written.metrics.users.iter().map(|name| name.as_str().into()).collect(),
            everyone: written.metrics.admits_anonymous(),
        };
        Ok(Self {
            repositories,
            places,
            templates,
            is_catalog_private: written.disable_anonymous_catalog,
            admin: AccessGrant { admits_robots: false, ..admin },
            metrics,
            groups: groups(&written.groups),
            language,
        })
    }

    /// The rules for a repository that do not depend on the client.
    pub(super) fn of(&self, repository: &str) -> Option<&RepositoryRules> {
        self.places
            .first(repository, |place| self.repositories[place].pattern.matches(repository))
            .map(|place| &self.repositories[place])
    }

    /// The rules that decide about `who` in a repository. A pattern with placeholders has to be
    /// longer than all others, so a user named `prod` does not take over `prod/**`.
    fn for_client(&self, who: &Identity, repository: &str) -> Option<&RepositoryRules> {
        let mut best = self.of(repository).map(|rules| (rules.pattern.as_str().len(), rules));
        let Some(user) = who.user() else { return best.map(|(_, rules)| rules) };
        let stands_for = |placeholder: Placeholder, component: &str| match placeholder {
            Placeholder::Username => user == component,
            Placeholder::Group => who.is_in_group(component),
        };
        for rules in &self.templates {
            if let Some(length) = rules.pattern.expanded_match(repository, &stands_for)
                && best.is_none_or(|(longest, _)| length > longest)
            {
                best = Some((length, rules));
            }
        }
        best.map(|(_, rules)| rules)
    }

    /// The rules of all patterns.
    pub(super) fn all(&self) -> impl Iterator<Item = &RepositoryRules> {
        self.repositories.iter().chain(&self.templates)
    }

    /// Whether every repository has rules.
    pub(super) fn are_everywhere(&self) -> bool {
        self.repositories.iter().any(|rules| rules.pattern.matches_everything())
    }

    /// Whether the rules grant a wish of `who`. `project` is that of the repository, and `holds`
    /// evaluates the conditions.
    pub(super) fn grant(
        &self,
        who: &Identity,
        wish: &RequestedAction<'_>,
        project: Option<&str>,
        mut holds: impl FnMut(&[CompiledCondition]) -> bool,
    ) -> bool {
        self.for_client(who, wish.repository)
            .is_some_and(|rules| rules.grant(who, wish.action, project, &mut holds))
            || self.admin.grants(who, wish.action, &mut holds)
    }

    /// The patterns that grant `reportUse` to `who`, each without those that take precedence. The
    /// configuration has this action only in `policies`, without conditions or placeholders.
    pub(super) fn report_scope(&self, who: &Identity) -> Vec<ScopeRule> {
        let reports = |rules: &RepositoryRules| {
            let action = RepositoryAction::ReportUse;
            rules.grants.iter().any(|grant| grant.grants(who, action, &mut |it| it.is_empty()))
        };
        let granting = self.repositories.iter().enumerate().filter(|(_, rules)| reports(rules));
        let scope = granting.map(|(place, rules)| {
            let pattern = rules.pattern.as_str().to_owned();
            let earlier = self.repositories[..place].iter();
            let earlier = earlier.filter(|it| it.may_overlap(rules) && !reports(it));
            let personal = self.templates.iter().filter_map(|it| it.expanded(who, pattern.len()));
            let except = earlier.map(|it| it.pattern.as_str().to_owned()).chain(personal).collect();
            ScopeRule { pattern, except }
        });
        scope.collect()
    }

    /// The groups of the configuration that a user is in.
    pub(super) fn groups_of(&self, user: &str) -> &[Arc<str>] {
        self.groups.get(user).map_or(&[], Vec::as_slice)
    }
}

impl MetricsReaders {
    /// Whether `who` is one of them.
    pub(super) fn include(&self, who: &Identity) -> bool {
        let has_all_rights = !matches!(who.rights, CredentialRights::Narrowed(_));
        self.everyone || has_all_rights && who.user().is_some_and(|user| self.users.contains(user))
    }
}

impl RepositoryRules {
    /// Whether the rules grant an action to `who`. In a `project`, its visibility replaces what a
    /// wider pattern grants to everybody: a private project would not be private otherwise.
    pub(super) fn grant(
        &self,
        who: &Identity,
        action: RepositoryAction,
        project: Option<&str>,
        holds: &mut impl FnMut(&[CompiledCondition]) -> bool,
    ) -> bool {
        // Any owner of a project can create a robot, so its login says nothing outside of it.
        let for_all =
            if who.is_anonymous() || who.is_robot() { self.anonymous } else { self.default };
        for_all.contains(action) && project.is_none_or(|project| self.is_within(project))
            || self.grants.iter().any(|grant| grant.grants(who, action, holds))
    }

    fn may_overlap(&self, other: &Self) -> bool {
        let overlaps = |one: &String, two: &String| one.starts_with(two) || two.starts_with(one);
        self.prefixes.iter().any(|one| other.prefixes.iter().any(|two| overlaps(one, two)))
    }

    /// The pattern with the names of `who` for its placeholders, if it can then take precedence over
    /// one of `length` bytes.
    fn expanded(&self, who: &Identity, length: usize) -> Option<String> {
        let replaced = |user: &str, group: &str| {
            self.pattern.as_str().replace("${username}", user).replace("${group}", group)
        };
        let any_of = |names: &mut dyn Iterator<Item = &str>| {
            let is_plain = |it: u8| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
            // No repository has the component `_`.
            let names = names.filter(|name| name.bytes().all(is_plain)).chain(["_"]);
            format!("{{{}}}", names.collect::<Vec<_>>().join(","))
        };
        let groups = any_of(&mut who.groups.iter().map(|group| &**group));
        (replaced("**", "**").len() > length)
            .then(|| replaced(&any_of(&mut who.user().into_iter()), &groups))
    }

    /// Whether the pattern begins with the name of a project.
    fn is_within(&self, project: &str) -> bool {
        self.prefixes.iter().any(|prefix| below_project(project, prefix).is_some())
    }

    /// Whether the rules grant anything to users who are logged in.
    pub(super) fn are_for_users(&self) -> bool {
        !self.default.is_empty() || self.grants.iter().any(AccessGrant::grants_anything)
    }
}

impl AccessGrant {
    /// Whether this grants an action to `who`.
    pub(super) fn grants(
        &self,
        who: &Identity,
        action: RepositoryAction,
        holds: &mut impl FnMut(&[CompiledCondition]) -> bool,
    ) -> bool {
        self.actions.contains(action) && self.is_for(who) && holds(&self.conditions)
    }

    /// Whether `who` is one of the users, or in one of the groups.
    pub(super) fn is_for(&self, who: &Identity) -> bool {
        if who.is_robot() && !self.admits_robots {
            return false;
        }
        who.user().is_some_and(|user| self.users.contains(user))
            || (!self.groups.is_empty()
                && who.groups.iter().any(|group| self.groups.contains(&**group)))
    }

    /// Whether it has any user or group.
    pub(super) fn names_anybody(&self) -> bool {
        !self.users.is_empty() || !self.groups.is_empty()
    }

    /// Whether the actions include `action`.
    pub(super) fn has_action(&self, action: RepositoryAction) -> bool {
        self.actions.contains(action)
    }

    /// Whether `who` is one of them and meets the conditions, whatever the actions are.
    pub(super) fn admits(
        &self,
        who: &Identity,
        holds: impl FnOnce(&[CompiledCondition]) -> bool,
    ) -> bool {
        self.is_for(who) && holds(&self.conditions)
    }

    /// Whether this grants any action to any user or group.
    pub(super) fn grants_anything(&self) -> bool {
        !(self.actions.is_empty() || self.users.is_empty() && self.groups.is_empty())
    }
}

/// Indexes of rules by what names begin with. Of a thousand patterns, only a few are tried for a
/// name.
#[derive(Debug, Default)]
struct RulePrefixIndex(BTreeMap<usize, HashMap<Box<str>, Vec<usize>>>);

impl RulePrefixIndex {
    fn of(repositories: &[RepositoryRules]) -> Self {
        let mut places = Self::default();
        for (place, rules) in repositories.iter().enumerate() {
            let prefixes: HashSet<&str> = rules.prefixes.iter().map(String::as_str).collect();
            for prefix in prefixes {
                places
                    .0
                    .entry(prefix.len())
                    .or_default()
                    .entry(prefix.into())
                    .or_default()
                    .push(place);
            }
        }
        places
    }

    /// The first index for which `matches` is true.
    fn first(&self, name: &str, matches: impl Fn(usize) -> bool) -> Option<usize> {
        let mut first: Option<usize> = None;
        for (length, beginnings) in self.0.range(..=name.len()) {
            let places = name.get(..*length).and_then(|beginning| beginnings.get(beginning));
            let better = places
                .into_iter()
                .flatten()
                .copied()
                .take_while(|place| first.is_none_or(|first| *place < first));
            first = better.into_iter().find(|place| matches(*place)).or(first);
        }
        first
    }
}

fn grants(
    language: &ConditionCompiler,
    policies: &[written::AccessPolicyConfig],
    path: &KeyPath,
    problems: &mut Vec<ConfigProblem>,
) -> Vec<AccessGrant> {
    policies
        .iter()
        .enumerate()
        .map(|(index, policy)| grant(language, policy, &path.index(index), problems))
        .collect()
}

fn grant(
    language: &ConditionCompiler,
    policy: &written::AccessPolicyConfig,
    path: &KeyPath,
    problems: &mut Vec<ConfigProblem>,
) -> AccessGrant {
    let mut conditions = Vec::new();
    for (index, condition) in policy.conditions.iter().enumerate() {
        match language.compile(&condition.expression, condition.message.as_deref()) {
            Ok(condition) => conditions.push(condition),
            Err(reason) => {
                let path = path.key("conditions").index(index).key("expression");
                problems.push(ConfigProblem {
                    path,
                    message: format!("invalid condition {:?}: {reason}", condition.expression),
                });
            }
        }
    }
    let names = |names: &[String]| names.iter().map(|name| name.as_str().into()).collect();
    AccessGrant {
        users: names(&policy.users),
        groups: names(&policy.groups),
        actions: set(&policy.actions),
        conditions,
        admits_robots: true,
    }
}

fn set(actions: &[RepositoryAction]) -> ActionSet {
    actions.iter().copied().collect()
}

fn groups(
    written: &BTreeMap<String, written::UserGroupConfig>,
) -> HashMap<Box<str>, Vec<Arc<str>>> {
    let mut groups: HashMap<Box<str>, Vec<Arc<str>>> = HashMap::new();
    for (name, group) in written {
        let name: Arc<str> = name.as_str().into();
        for user in group.users.iter().filter(|user| !user.is_empty()) {
            groups.entry(user.as_str().into()).or_default().push(Arc::clone(&name));
        }
    }
    groups
}
