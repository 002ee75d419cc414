//! Signed claims: how the processes of a cluster authenticate each other with the cluster secret.
//! They are unrelated to JWT claims.
//!
//! A gateway authorizes each request, and passes the granted permissions to the node in a [`Claim`]
//! sealed with that secret. The node refuses what the claim does not grant. All other calls on the
//! internal plane carry a [proof](ClusterCall). Without the secret, a process that reaches the
//! internal plane can do nothing there.

mod cache;
mod keys;
mod proof;

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use zot_oci::RepositoryName;

pub use cache::{ClaimOpener, ClaimSealer};
pub use keys::{CallerKnows, ClaimKeys};
pub use proof::ClusterCall;

/// How far apart the clocks of a claim's sender and its receiver may be. Members whose clocks are
/// an hour apart still understand each other.
pub const CLAIM_LIFE: Duration = Duration::from_secs(90 * 60);

/// The bytes of a seal: an HMAC-SHA256 (RFC 2104).
const SEAL_BYTES: usize = 32;

/// Separates this key from others that are derived from the same secret.
const PURPOSE: &[u8] = b"zot internal claim, version 1";

/// A gateway's decision about a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The user; empty for an anonymous one.
    pub subject: String,
    /// The permissions that the gateway grants.
    pub grants: GrantedRights,
    /// When the gateway decided, in seconds since 1970.
    issued_s: u64,
    /// Always true. Without it, nodes of commit `88302612` accept other calls without a proof.
    #[serde(default)]
    proves_calls: bool,
    /// Whether the sender has applied the projects, or its file accepts that it does not. Release
    /// `2919b011` omits it.
    #[serde(default)]
    pub knows_projects: bool,
}

/// The permissions that a claim grants.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GrantedRights {
    /// Some acts on one repository.
    Repository {
        /// The name of the repository.
        name: String,
        /// The acts.
        acts: GrantedActions,
        /// A repository to mount blobs from.
        from: Option<String>,
    },
    /// The list of repositories. The gateway removes those that the user may not see.
    Catalog,
    /// The user records, for the gateway itself.
    Users,
}

/// Acts on images.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GrantedActions {
    /// See and pull.
    pub read: bool,
    /// Upload blobs and push new tags.
    pub create: bool,
    /// Move existing tags.
    pub update: bool,
    /// Delete.
    pub delete: bool,
}

/// Why a node refuses a call: it does not believe that a process of its cluster sent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UntrustedCaller {
    /// The call carries neither a signed claim nor a proof.
    #[error(
        "the call does not prove that its sender knows `cluster.claimKey`: upgrade the sender if it runs an older release than the cluster"
    )]
    Unproven,
    /// The signed claim or proof was sealed with another key, or changed on the way.
    #[error("the sender and the node have different values of `cluster.claimKey`")]
    Seal,
    /// The seal is right, but the claim has an unknown form.
    #[error("the sender runs a release that the node does not understand")]
    Unreadable,
    /// The signed claim or proof is too old, or comes from a clock that is too far off.
    #[error("the clocks of the sender and of the node are more than 90 minutes apart")]
    Time,
}

impl UntrustedCaller {
    /// Says what is wrong between `node`, which refused a call, and `sender`, which made it.
    pub fn between(self, node: &str, sender: &str) -> String {
        match self {
            Self::Unproven | Self::Seal => {
                format!("{node} has a different `cluster.claimKey` than {sender}")
            }
            Self::Unreadable => format!("{node} does not understand the release of {sender}"),
            Self::Time => {
                format!("the clocks of {node} and {sender} are more than 90 minutes apart")
            }
        }
    }
}

impl Claim {
    /// Creates a signed claim at the current time.
    pub fn new(subject: impl Into<String>, grants: GrantedRights) -> Self {
        Self::made_at(SystemTime::now(), subject, grants)
    }

    /// Creates a signed claim at a given time.
    pub fn made_at(time: SystemTime, subject: impl Into<String>, grants: GrantedRights) -> Self {
        let (subject, issued_s) = (subject.into(), seconds(time));
        Self { subject, grants, issued_s, proves_calls: true, knows_projects: true }
    }

    /// Returns the acts that the claim grants on `repository`. A repository to mount from may only
    /// be read.
    pub fn acts_on(&self, repository: &RepositoryName) -> GrantedActions {
        match &self.grants {
            GrantedRights::Repository { name, acts, from } => {
                let acts =
                    if name == repository.as_str() { *acts } else { GrantedActions::default() };
                // A blob may be mounted from the repository itself.
                GrantedActions {
                    read: acts.read || from.as_deref() == Some(repository.as_str()),
                    ..acts
                }
            }
            GrantedRights::Catalog | GrantedRights::Users => GrantedActions::default(),
        }
    }

    /// Checks that the claim was made around `now`.
    fn check_time(&self, now: SystemTime) -> Result<(), UntrustedCaller> {
        check_time(now, self.issued_s)
    }
}

/// Seals and opens claims, and makes and checks proofs, with one secret.
#[derive(Clone)]
pub struct ClaimKey {
    key: [u8; SEAL_BYTES],
    secret: Box<[u8]>,
}

impl ClaimKey {
    /// Returns the key of a cluster whose members share `secret`.
    pub fn new(secret: &[u8]) -> Self {
        Self { key: code(secret, PURPOSE), secret: secret.into() }
    }

    /// Encodes a claim so that only holders of the key can make or change it.
    pub fn seal(&self, claim: &Claim) -> Vec<u8> {
        // Strings and numbers always serialise. The fallback would be refused.
        self.sealed(&serde_json::to_vec(claim).unwrap_or_default())
    }

    /// Returns a text after its seal.
    fn sealed(&self, text: &[u8]) -> Vec<u8> {
        [&code(&self.key, text), text].concat()
    }

    /// Returns whether the seal of a text was made with this key.
    fn is_sealed(&self, text: &[u8], seal: &[u8; SEAL_BYTES]) -> bool {
        let mut mac = mac(&self.key);
        mac.update(text);
        mac.verify_slice(seal).is_ok()
    }

    /// Decodes a claim that [`ClaimKey::seal`] encoded.
    ///
    /// # Errors
    /// The claim is not valid.
    pub fn open(&self, sealed: &[u8]) -> Result<Claim, UntrustedCaller> {
        self.open_at(sealed, SystemTime::now())
    }

    /// Decodes a claim at a given time.
    ///
    /// # Errors
    /// The claim is not valid.
    pub fn open_at(&self, sealed: &[u8], now: SystemTime) -> Result<Claim, UntrustedCaller> {
        let (seal, text) = split(sealed)?;
        if self.is_sealed(text, seal) { read(text, now) } else { Err(UntrustedCaller::Seal) }
    }
}

/// Splits a sealed claim into its seal and its text.
fn split(sealed: &[u8]) -> Result<(&[u8; SEAL_BYTES], &[u8]), UntrustedCaller> {
    sealed.split_first_chunk().ok_or(UntrustedCaller::Seal)
}

/// Reads the text of a claim whose seal is right.
fn read(text: &[u8], now: SystemTime) -> Result<Claim, UntrustedCaller> {
    let claim: Claim = serde_json::from_slice(text).map_err(|_| UntrustedCaller::Unreadable)?;
    claim.check_time(now).map(|()| claim)
}

fn check_time(now: SystemTime, issued_s: u64) -> Result<(), UntrustedCaller> {
    let apart_s = seconds(now).abs_diff(issued_s);
    if apart_s > CLAIM_LIFE.as_secs() { Err(UntrustedCaller::Time) } else { Ok(()) }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

fn mac(key: &[u8]) -> Hmac<Sha256> {
    // HMAC accepts keys of any length (RFC 2104 section 2): the fallback is never used.
    Hmac::new_from_slice(key).unwrap_or_else(|_| Hmac::new(&Default::default()))
}

fn code(key: &[u8], text: &[u8]) -> [u8; SEAL_BYTES] {
    let mut mac = mac(key);
    mac.update(text);
    mac.finalize().into_bytes().into()
}

impl fmt::Debug for ClaimKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClaimKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two claims that are made in different seconds differ, so a test that compares needs one.
    fn claim() -> Claim {
        let acts = GrantedActions { read: true, create: true, ..GrantedActions::default() };
        Claim::new(
            "alice",
            GrantedRights::Repository {
                name: "app".to_owned(),
                acts,
                from: Some("base".to_owned()),
            },
        )
    }

    #[test]
    fn a_sealed_claim_says_what_was_granted() {
        let (key, claim) = (ClaimKey::new(b"secret"), claim());
        let opened = key.open(&key.seal(&claim)).unwrap();
        assert_eq!(opened, claim);
        assert_eq!(
            opened.acts_on(&"app".parse().unwrap()),
            GrantedActions { read: true, create: true, ..GrantedActions::default() }
        );
        assert_eq!(
            opened.acts_on(&"base".parse().unwrap()),
            GrantedActions { read: true, ..GrantedActions::default() }
        );
        assert_eq!(opened.acts_on(&"other".parse().unwrap()), GrantedActions::default());
        let (acts, app) =
            (GrantedActions { create: true, ..GrantedActions::default() }, "app".to_owned());
        let within = Claim::new(
            "alice",
            GrantedRights::Repository { name: app.clone(), acts, from: Some(app) },
        );
        assert_eq!(
            within.acts_on(&"app".parse().unwrap()),
            GrantedActions { read: true, create: true, ..GrantedActions::default() },
            "a mount from itself"
        );
        assert_eq!(
            Claim::new("", GrantedRights::Catalog).acts_on(&"app".parse().unwrap()),
            GrantedActions::default()
        );
    }

    #[test]
    fn what_was_changed_or_sealed_by_others_is_not_believed() {
        let key = ClaimKey::new(b"secret");
        let sealed = key.seal(&claim());
        assert_eq!(ClaimKey::new(b"other").open(&sealed), Err(UntrustedCaller::Seal));
        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            assert_eq!(key.open(&changed), Err(UntrustedCaller::Seal), "byte {index}");
        }
        for length in 0..sealed.len() {
            assert_eq!(key.open(&sealed[..length]), Err(UntrustedCaller::Seal), "{length} bytes");
        }
    }

    #[test]
    fn a_claim_does_not_live_for_ever_but_survives_a_clock_that_is_an_hour_off() {
        let key = ClaimKey::new(b"secret");
        let (sealed, now, hour) =
            (key.seal(&claim()), SystemTime::now(), Duration::from_secs(3600));
        assert!(
            key.open_at(&sealed, now + hour).is_ok() && key.open_at(&sealed, now - hour).is_ok()
        );
        assert_eq!(key.open_at(&sealed, now + 2 * hour), Err(UntrustedCaller::Time));
        assert_eq!(key.open_at(&sealed, now - 2 * hour), Err(UntrustedCaller::Time));
    }
}
