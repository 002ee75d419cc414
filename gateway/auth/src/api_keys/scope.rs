//! The scopes of an API key, as its owner writes them: `team/**`, `team/app:read,create` or, as
//! tokens have them, `repository:team/app:pull,push`.

use zot_config::{PatternUse, RepositoryPattern, http::access_control::RepositoryAction};

use crate::identity::{AccessScope, ActionSet, ScopeTarget};

/// The characters that make a text a pattern of names.
const SPECIAL: [char; 6] = ['*', '?', '[', ']', '{', '}'];

/// A scope is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidScope {
    /// It names no repositories.
    #[error("scope `{scope}` names no repository")]
    Repository {
        /// The scope.
        scope: String,
    },
    /// It has a placeholder of access control.
    #[error(
        "scope `{scope}` has a placeholder, which only `http.accessControl` expands: write the name of the user or group"
    )]
    Placeholder {
        /// The scope.
        scope: String,
    },
    /// It names an unknown action.
    #[error(
        "scope `{scope}` names `{action}`, valid actions are: read, create, update, delete, pull, push, *"
    )]
    Action {
        /// The scope.
        scope: String,
        /// The action.
        action: String,
    },
}

/// Checks the scope of a new key. A placeholder would be read as braces, and match nothing.
pub(super) fn validate(text: &str) -> Result<(), InvalidScope> {
    if text.contains("${") {
        return Err(InvalidScope::Placeholder { scope: text.to_owned() });
    }
    parse(text).map(drop)
}

/// Parses a scope. Without actions, it grants all actions on content.
pub(super) fn parse(text: &str) -> Result<AccessScope, InvalidScope> {
    let token = text.strip_prefix("repository:").filter(|rest| rest.contains(':'));
    let (repositories, actions) = match token.unwrap_or(text).split_once(':') {
        Some((repositories, actions)) => (repositories, named(text, actions)?),
        None => (text, ActionSet::CONTENT.into_iter().collect()),
    };
    let target =
        target(repositories).ok_or_else(|| InvalidScope::Repository { scope: text.to_owned() })?;
    Ok(AccessScope { target, actions })
}

fn target(repositories: &str) -> Option<ScopeTarget> {
    if !repositories.contains(SPECIAL) {
        return (!repositories.is_empty())
            .then(|| ScopeTarget::Repository(repositories.to_owned()));
    }
    RepositoryPattern::new(repositories, PatternUse::KeyScope).ok().map(ScopeTarget::Pattern)
}

fn named(scope: &str, actions: &str) -> Result<ActionSet, InvalidScope> {
    actions.split(',').try_fold(ActionSet::default(), |all, action| {
        let unknown =
            || InvalidScope::Action { scope: scope.to_owned(), action: action.to_owned() };
        Ok(all.union(of_word(action.trim()).ok_or_else(unknown)?))
    })
}

fn of_word(word: &str) -> Option<ActionSet> {
    let actions: &[RepositoryAction] = match word {
        "read" | "pull" => &[RepositoryAction::Read],
        "create" => &[RepositoryAction::Create],
        "update" => &[RepositoryAction::Update],
        "push" => &[RepositoryAction::Create, RepositoryAction::Update],
        "delete" => &[RepositoryAction::Delete],
        "*" => &ActionSet::CONTENT,
        _ => return None,
    };
    Some(actions.iter().copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(scope: &str, repository: &str) -> Vec<RepositoryAction> {
        let scope = parse(scope).unwrap();
        ActionSet::CONTENT.into_iter().filter(|action| scope.grants(*action, repository)).collect()
    }

    #[test]
    fn a_scope_grants_what_it_says_and_no_more() {
        let all = ActionSet::CONTENT.to_vec();
        for (scope, repository, expected) in [
            ("team/app", "team/app", all.clone()),
            ("team/app", "team/app2", vec![]),
            ("team/*", "team/app", all.clone()),
            ("team/*", "team/app/web", vec![]),
            ("team/**", "team/app/web", all.clone()),
            ("team/**", "team", all.clone()),
            ("team/**", "teams/app", vec![]),
            ("team/{app,web}", "team/web", all.clone()),
            ("team/[^a]*", "team/app", vec![]),
            ("**", "anything/at/all", all.clone()),
            ("team/**:read", "team/app", vec![RepositoryAction::Read]),
            (
                "team/**:read,delete",
                "team/app",
                vec![RepositoryAction::Read, RepositoryAction::Delete],
            ),
            ("team/app:*", "team/app", all.clone()),
            (
                "repository:team/app:pull,push",
                "team/app",
                vec![RepositoryAction::Read, RepositoryAction::Create, RepositoryAction::Update],
            ),
            ("repository:team/app:pull", "team/other", vec![]),
            ("repository:read", "repository", vec![RepositoryAction::Read]),
        ] {
            assert_eq!(granted(scope, repository), expected, "{scope} on {repository}");
        }
    }

    #[test]
    fn a_placeholder_is_refused_with_advice() {
        for text in ["home/${username}/**", "${group}/*:read"] {
            assert!(validate(text).unwrap_err().to_string().contains("write the name"), "{text}");
        }
        assert_eq!(validate("home/{alice,bob}/**"), Ok(()));
    }

    #[test]
    fn what_is_no_scope_is_refused() {
        for text in [
            "",
            ":read",
            "a:",
            "a:write",
            "a:read,",
            "a:READ",
            "repository:a:b:pull",
            "registry:catalog:*",
            "a/[b",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
