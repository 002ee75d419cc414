//! The immutable tag rules of the file (`storage.immutableTags`), of projects, and of the other nodes
//! that use a store. `zot_storage` enforces them.

use std::{sync::Arc, time::Duration};

use parking_lot::RwLock;
use tokio::time::sleep;
use zot_config::Config;
use zot_contract::{BoxError, RegistryError, TagProtection};
use zot_macros::boxed;
use zot_oci::{RepositoryName, Tag};
use zot_projects::{ImmutableTagMatcher, ProjectDirectory};
use zot_storage::{Error, ImmutableTagRules, format::SCHEMA_WITH_LEASES};

use super::OpenedStore;
use crate::{RepositoryOwnership, shared_rules::SharedRules};

/// When a client may try again while the rules of projects are unknown.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The pause between two checks of the members' releases.
const CHECK_MEMBERS_EVERY: Duration = Duration::from_secs(10);

/// The immutable tag rules that this node has for all its stores.
#[derive(Debug)]
pub(crate) struct NodeTagRules {
    file: RwLock<ImmutableTagMatcher>,
    projects: ProjectDirectory,
    /// Absent outside a cluster.
    members: Option<RepositoryOwnership>,
}

/// The rules of one store: a tag is immutable if this node says so, or another live one.
#[derive(Debug)]
struct StoreTagRules {
    node: Arc<NodeTagRules>,
    shared: Option<Arc<SharedRules>>,
}

impl NodeTagRules {
    /// Makes `stores` enforce the rules of a configuration and of `projects`.
    pub(crate) fn enforce(
        config: &Config,
        projects: &ProjectDirectory,
        members: Option<&RepositoryOwnership>,
        stores: &[OpenedStore],
    ) -> Arc<Self> {
        let file = RwLock::new(ImmutableTagMatcher::new(&config.storage.all.immutable_tags));
        let rules = Arc::new(Self { file, projects: projects.clone(), members: members.cloned() });
        for store in stores {
            let of_store =
                StoreTagRules { node: Arc::clone(&rules), shared: store.shared_rules.clone() };
            store.engine.immutable_tags.enforce_immutable_tags(Arc::new(of_store));
        }
        rules
    }

    /// Replaces the rules of the file. Fails while a member of the cluster would not enforce them.
    pub(crate) fn configure(&self, config: &Config) -> Result<(), BoxError> {
        let rules = ImmutableTagMatcher::new(&config.storage.all.immutable_tags);
        match self.check_members() {
            Err(_) if rules.is_empty() => {}
            Err(Error::OlderMember { member }) => return Err(not_enforced_by(&member).into()),
            Err(_) => return Err("the releases of the other members are not known yet".into()),
            Ok(()) => {}
        }
        *self.file.write() = rules;
        Ok(())
    }

    /// Logs an error if the node has started with rules that another member does not enforce.
    pub(crate) async fn report_older_member(&self) {
        while self.has_file_rules() {
            match self.check_members() {
                Ok(()) => return,
                Err(Error::OlderMember { member }) => {
                    return tracing::error!(member, "{}", not_enforced_by(&member));
                }
                Err(_) => {}
            }
            sleep(CHECK_MEMBERS_EVERY).await;
        }
    }

    fn has_file_rules(&self) -> bool {
        !self.file.read().is_empty()
    }

    fn check_members(&self) -> Result<(), Error> {
        self.members.as_ref().map_or(Ok(()), |members| members.check_format(SCHEMA_WITH_LEASES))
    }
}

fn not_enforced_by(member: &str) -> String {
    format!(
        "{member} runs an older release, which does not enforce `storage.immutableTags`: upgrade it"
    )
}

fn unknown(error: RegistryError) -> Error {
    Error::unavailable("the list of immutable tag rules", RETRY_AFTER, error)
}

#[boxed]
impl ImmutableTagRules for StoreTagRules {
    async fn refresh(&self, is_destructive: bool) -> Result<(), Error> {
        if let Some(shared) = self.shared.as_deref().filter(|_| is_destructive) {
            shared.refresh_tag_rules().await?;
        }
        let projects = &self.node.projects;
        let refreshed =
            if is_destructive { projects.refresh().await } else { projects.fresh().await };
        refreshed.map(drop).map_err(unknown)
    }

    fn protection(&self, repository: &RepositoryName, tag: &Tag) -> Result<TagProtection, Error> {
        let (repository, tag) = (repository.as_str(), tag.as_str());
        let here = self.node.file.read().protect(repository, tag, TagProtection::default());
        let of_file = self.shared.as_ref().map_or(here, |it| it.protect(repository, tag, here));
        let projects = self.node.projects.usable().map_err(unknown)?;
        Ok(match projects.project_of(repository) {
            Some((project, relative)) => project.immutable_tags.protect(relative, tag, of_file),
            None => of_file,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_rules_wait_until_all_members_are_known_to_enforce_them() {
        let config = |rules: &str| {
            let text =
                format!(r#"{{"storage": {{"rootDirectory": "/d", "immutableTags": {rules}}}}}"#);
            Config::parse("c.json".as_ref(), &text).unwrap().config
        };
        let (without, with) = (config("[]"), config(r#"[{"tags": ["v*"]}]"#));
        for (members, is_applied) in [(Some(RepositoryOwnership::default()), false), (None, true)] {
            let rules =
                NodeTagRules::enforce(&without, &ProjectDirectory::off(), members.as_ref(), &[]);
            assert_eq!([rules.configure(&with).is_ok(), rules.has_file_rules()], [is_applied; 2]);
            rules.configure(&without).unwrap();
        }
    }
}
