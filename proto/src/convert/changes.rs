//! Change notifications, on the wire.

use zot_contract::RegistryChanges;

use super::{MalformedMessage, parse};
use crate::v1;

impl From<RegistryChanges> for v1::Changes {
    fn from(changes: RegistryChanges) -> Self {
        let repository = |(name, subjects): (
            &zot_oci::RepositoryName,
            &std::collections::BTreeSet<zot_oci::Digest>,
        )| {
            v1::ChangedRepository {
                name: name.to_string(),
                subjects: subjects.iter().map(ToString::to_string).collect(),
            }
        };
        Self {
            repositories: changes.repositories.iter().map(repository).collect(),
            users: changes.users.iter().map(ToString::to_string).collect(),
            others: changes.others,
        }
    }
}

impl TryFrom<v1::Changes> for RegistryChanges {
    type Error = MalformedMessage;

    fn try_from(wire: v1::Changes) -> Result<Self, MalformedMessage> {
        let repository = |changed: &v1::ChangedRepository| {
            let subjects = changed
                .subjects
                .iter()
                .map(|subject| parse("subject", subject))
                .collect::<Result<_, _>>()?;
            Ok((parse("repository", &changed.name)?, subjects))
        };
        Ok(Self {
            repositories: wire
                .repositories
                .iter()
                .map(repository)
                .collect::<Result<_, MalformedMessage>>()?,
            users: wire.users.iter().map(|user| parse("user", user)).collect::<Result<_, _>>()?,
            others: wire.others,
        })
    }
}
