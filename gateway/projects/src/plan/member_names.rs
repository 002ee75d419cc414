//! Finds typos in the names of new members, with which a grant reaches nobody or the wrong user.

use std::collections::BTreeSet;

use zot_config::nearest;

use super::{ChangePlan, describe::member_name};

/// The most new names of one plan that are compared with all known ones.
const COMPARED_NAMES_MAX: usize = 20;

impl ChangePlan<'_> {
    /// Hints for the new members whose names resemble a known one.
    ///
    /// Known are the caller, and the members that the caller can list. No source of logins is asked:
    /// most cannot list their users, and a login does not reveal which ones exist.
    pub(super) fn misspelled_members(&self) -> Vec<String> {
        if self.new_members.is_empty() {
            return Vec::new();
        }
        let mut known: BTreeSet<String> =
            self.caller.person().map(str::to_owned).into_iter().collect();
        for entry in self.snapshot.projects() {
            if self.caller.rights(self.snapshot, entry, self.file).sees_settings() {
                known.extend(entry.project.members.iter().map(member_name));
            }
        }
        let (mut users, mut groups) = (Vec::new(), Vec::new());
        for name in &known {
            match name.strip_prefix("group:") {
                Some(group) => groups.push(group),
                None => users.push(name.as_str()),
            }
        }
        let hint = |name: &String| {
            let (kind, name, candidates) = match name.strip_prefix("group:") {
                Some(group) => ("group", group, &groups),
                None => ("user", name.as_str(), &users),
            };
            let similar = nearest(name, candidates)?;
            Some(format!(
                "members: the {kind} `{name}` was in none of your projects: did you mean `{similar}`?"
            ))
        };
        self.new_members.difference(&known).take(COMPARED_NAMES_MAX).filter_map(hint).collect()
    }
}
