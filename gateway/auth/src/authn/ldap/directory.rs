//! The connections to a directory, for one version of its files: some search for users, and others
//! bind as them.

use std::time::Duration;

use ldap3::{DerefAliases, Ldap, LdapError, LdapResult, Scope, SearchEntry, SearchOptions};
use parking_lot::Mutex;
use tokio::time::Instant;
use zot_config::{Secret, http::auth::BindCredentials};

use super::{
    ambiguous::AmbiguousNames,
    connector::LdapConnector,
    query::{GROUPS_MAX, LdapUser, LdapUserQuery},
    values::LdapAttributeValues,
};

/// The maximum number of idle connections for searches.
const IDLE_MAX: usize = 4;
/// The longest time that a connection stays idle. Directories and firewalls end idle connections
/// after minutes.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// The longest wait for the response to an operation. The LDAP library applies a timeout to the
/// next operation only, so each one sets it.
pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a search at the directory, in seconds.
const SEARCH_SECONDS_MAX: i32 = 5;
/// Two entries are enough to see that the name is ambiguous.
const ENTRIES_MAX: i32 = 2;

const SUCCESS: u32 = 0;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
/// The results of a bind with wrong credentials: a constraint on the account (19), no such account
/// (32), no credentials (48), a wrong password (49), no right to bind (50), unwilling (53).
/// Everything else is a failure.
const REFUSALS: [u32; 6] = [19, 32, 48, 49, 50, 53];

/// Searches for users and checks their passwords.
#[derive(Debug)]
pub(super) struct LdapDirectory {
    reach: LdapConnector,
    query: LdapUserQuery,
    credentials: BindCredentials,
    /// Idle connections for searches, each with the time since when.
    idle: Mutex<Vec<(Instant, IdleLdapConnection)>>,
    ambiguous: AmbiguousNames,
}

/// A connection for searches, bound as the registry or anonymous.
struct IdleLdapConnection(Ldap);

/// The operation at which the directory failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryError {
    #[error("connect to the directory")]
    Connect(#[source] LdapError),
    #[error("bind for the user search")]
    Bind(#[source] LdapError),
    #[error("search for a user")]
    Search(#[source] LdapError),
    #[error("bind as a user")]
    UserBind(#[source] LdapError),
}

impl LdapDirectory {
    pub(super) fn new(
        reach: LdapConnector,
        query: LdapUserQuery,
        credentials: BindCredentials,
    ) -> Self {
        Self {
            reach,
            query,
            credentials,
            idle: Mutex::default(),
            ambiguous: AmbiguousNames::default(),
        }
    }

    /// The user of this name, if the password is theirs.
    pub(super) async fn login(
        &self,
        name: &str,
        password: &Secret,
    ) -> Result<Option<LdapUser>, DirectoryError> {
        // A directory takes a bind without a password for an anonymous one, and lets it succeed
        // (RFC 4513 section 5.1.2).
        if password.is_empty() {
            return Ok(None);
        }
        let Some(mut found) = self.find(name).await? else { return Ok(None) };
        if !self.proves(&found.dn, password).await? {
            return Ok(None);
        }
        self.find_further_groups(&mut found).await?;
        Ok(Some(found))
    }

    /// All groups of the user of this name.
    pub(super) async fn groups(&self, name: &str) -> Result<Vec<String>, DirectoryError> {
        let Some(mut found) = self.find(name).await? else { return Ok(Vec::new()) };
        self.find_further_groups(&mut found).await?;
        Ok(found.groups)
    }

    /// The user of this name, with the groups that fit into one response.
    pub(super) async fn find(&self, name: &str) -> Result<Option<LdapUser>, DirectoryError> {
        let Some(filter) = self.query.filter(name) else { return Ok(None) };
        let search = LdapSearch {
            base: &self.query.base,
            scope: self.query.scope,
            filter: &filter,
            attributes: self.query.attributes(),
        };
        let entries = self.search(&search).await?;
        if let [one, other, ..] = &entries[..] {
            self.ambiguous.log(&self.query.own_spelling(name, one), [&one.dn, &other.dn]);
        }
        Ok(self.query.found(name, entries))
    }

    /// Asks for the groups that did not fit into the first response. Active Directory sends 1,500
    /// at a time.
    async fn find_further_groups(&self, found: &mut LdapUser) -> Result<(), DirectoryError> {
        while let (Some(first), Some(attribute)) =
            (found.further_groups, &self.query.group_attribute)
        {
            if found.groups.len() >= GROUPS_MAX {
                tracing::warn!(
                    user = found.name,
                    "{} is in more than {GROUPS_MAX} groups of the ldap directory: the others are ignored",
                    found.name
                );
                return Ok(());
            }
            let asked_for = format!("{attribute};range={first}-*");
            let search = LdapSearch {
                base: &found.dn,
                scope: Scope::Base,
                filter: "(objectClass=*)",
                attributes: vec![&asked_for],
            };
            let entries = self.search(&search).await?;
            let more = entries
                .first()
                .map(|entry| LdapAttributeValues::of(entry, attribute))
                .unwrap_or_default();
            // A directory that repeats itself would otherwise be asked for ever.
            found.further_groups = more.next.filter(|next| *next > first);
            found.groups.extend(more.texts);
        }
        Ok(())
    }

    async fn search(&self, search: &LdapSearch<'_>) -> Result<Vec<SearchEntry>, DirectoryError> {
        if let Some(mut connection) = self.take_idle() {
            // Since its last use, the directory may have closed the connection, or left it without
            // a response in a failover. A new connection shows whether the directory responds.
            if let Ok(entries) = search.on(&mut connection).await {
                self.keep(connection);
                return Ok(entries);
            }
        }
        let mut connection = self.bound().await?;
        let entries = search.on(&mut connection).await?;
        self.keep(connection);
        Ok(entries)
    }

    /// The directory's refusal of the account for searches. A failure to ask it is no refusal.
    pub(super) async fn refusal_of_search_account(&self) -> Option<DirectoryError> {
        self.bound().await.err().filter(|error| {
            matches!(error, DirectoryError::Bind(LdapError::LdapResult { result })
                if REFUSALS.contains(&result.rc))
        })
    }

    /// A new connection for searches.
    async fn bound(&self) -> Result<Ldap, DirectoryError> {
        let mut connection = self.reach.connect().await.map_err(DirectoryError::Connect)?;
        if let (Some(dn), Some(password)) =
            (&self.credentials.bind_dn, &self.credentials.bind_password)
        {
            let bound =
                connection.with_timeout(OPERATION_TIMEOUT).simple_bind(dn, password.reveal()).await;
            bound.and_then(LdapResult::success).map_err(DirectoryError::Bind)?;
        }
        Ok(connection)
    }

    /// Whether a user can bind. This needs a connection of its own, because a bind changes the
    /// permissions of a connection.
    async fn proves(&self, dn: &str, password: &Secret) -> Result<bool, DirectoryError> {
        let mut connection = self.reach.connect().await.map_err(DirectoryError::Connect)?;
        let bound =
            connection.with_timeout(OPERATION_TIMEOUT).simple_bind(dn, password.reveal()).await;
        let result = bound.map_err(DirectoryError::UserBind)?;
        // A failed unbind changes nothing.
        let _ = connection.unbind().await;
        match result.rc {
            SUCCESS => Ok(true),
            code if REFUSALS.contains(&code) => {
                tracing::debug!(
                    dn,
                    code,
                    reason = result.text,
                    "the ldap directory refused a user's bind"
                );
                Ok(false)
            }
            _ => Err(DirectoryError::UserBind(result.into())),
        }
    }

    fn take_idle(&self) -> Option<Ldap> {
        let mut idle = self.idle.lock();
        idle.retain_mut(|(since, connection)| {
            since.elapsed() < IDLE_TIME_MAX && !connection.0.is_closed()
        });
        idle.pop().map(|(_, connection)| connection.0)
    }

    fn keep(&self, connection: Ldap) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push((Instant::now(), IdleLdapConnection(connection)));
        }
    }
}

/// A search for entries.
struct LdapSearch<'a> {
    base: &'a str,
    scope: Scope,
    filter: &'a str,
    attributes: Vec<&'a str>,
}

impl LdapSearch<'_> {
    async fn on(&self, connection: &mut Ldap) -> Result<Vec<SearchEntry>, DirectoryError> {
        let options = SearchOptions::new()
            .deref(DerefAliases::Never)
            .sizelimit(ENTRIES_MAX)
            .timelimit(SEARCH_SECONDS_MAX);
        let connection = connection.with_timeout(OPERATION_TIMEOUT).with_search_options(options);
        let search = connection.search(self.base, self.scope, self.filter, &self.attributes);
        let ldap3::SearchResult(entries, result) = search.await.map_err(DirectoryError::Search)?;
        match result.rc {
            SUCCESS | SIZE_LIMIT_EXCEEDED => {}
            _ => return Err(DirectoryError::Search(result.into())),
        }
        let entries =
            entries.into_iter().filter(|entry| !entry.is_ref() && !entry.is_intermediate());
        let mut entries: Vec<_> = entries.map(SearchEntry::construct).collect();
        if result.rc == SIZE_LIMIT_EXCEEDED {
            // There are more than the directory sent.
            entries.extend(entries.last().cloned());
        }
        Ok(entries)
    }
}

impl std::fmt::Debug for IdleLdapConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("IdleLdapConnection")
    }
}
