//! The members of a project, prepared for decisions.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use smallvec::SmallVec;
use smol_str::SmolStr;
use zot_config::projects::ProjectMember;

use crate::patterns::RelativePatterns;

/// The members of a project. The cost of a lookup does not grow with the number of users.
#[derive(Debug, Default)]
pub(crate) struct MemberIndex {
    users: HashMap<SmolStr, SmallVec<[MemberRole; 1]>, RandomState>,
    /// A list, because the name of an LDAP group has several spellings.
    groups: Vec<(SmolStr, MemberRole)>,
}

/// A role on some repositories of a project.
#[derive(Debug)]
pub(crate) struct MemberRole {
    pub(crate) name: SmolStr,
    pub(crate) repositories: RelativePatterns,
}

impl MemberIndex {
    pub(crate) fn new(members: &[ProjectMember]) -> Self {
        let mut index = Self::default();
        for member in members {
            let role = || MemberRole {
                name: SmolStr::new(&member.role),
                repositories: RelativePatterns::new(&member.repositories),
            };
            if let Some(user) = &member.user {
                index.users.entry(user.into()).or_default().push(role());
            }
            if let Some(group) = &member.group {
                index.groups.push((group.into(), role()));
            }
        }
        index
    }

    /// The roles of a user, and those of the user's groups.
    pub(crate) fn roles_of(
        &self,
        user: &str,
        is_in_group: &dyn Fn(&str) -> bool,
    ) -> impl Iterator<Item = &MemberRole> {
        let of_groups = self.groups.iter().filter(move |(group, _)| is_in_group(group));
        self.users.get(user).into_iter().flatten().chain(of_groups.map(|(_, role)| role))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zot_config::projects::Project;

    use super::*;

    #[test]
    fn a_user_has_all_own_roles_and_none_of_a_group_of_the_same_name() {
        let members = json!([
            {"user": "bob", "role": "guest"},
            {"group": "bob", "role": "owner"},
            {"user": "devs", "role": "owner"},
            {"group": "devs", "role": "developer"},
            {"user": "bob", "role": "maintainer", "repositories": ["web/**"]},
        ]);
        let project: Project =
            serde_json::from_value(json!({"name": "team", "members": members})).unwrap();
        let index = MemberIndex::new(&project.members);
        let roles = index.roles_of("bob", &|group| group == "devs");
        let names: Vec<&str> = roles.map(|role| role.name.as_str()).collect();
        assert_eq!(names, ["guest", "maintainer", "developer"]);
        assert_eq!(index.roles_of("Bob", &|_| false).count(), 0);
    }
}
