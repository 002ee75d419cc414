//! The cluster secrets that are currently valid: one, or several during a rotation.
//!
//! Members learn a new secret at different times. So a process seals each call with every secret
//! that it knows, and accepts a call if one of the seals is right. No order of the members can then
//! make one refuse another, as long as both know one secret.

use std::{fmt, sync::Arc, time::SystemTime};

use parking_lot::RwLock;

use super::{Claim, ClaimKey, ClusterCall, SEAL_BYTES, UntrustedCaller, code, read, split};

/// The most seals of a call that are examined.
const SEALS_MAX: usize = 8;

/// Begins the text of a claim that has several seals. A process that knows the oldest secret skips
/// this field; the others find their seals in it.
const FURTHER_SEALS: &str = r#"{"seals":""#;

/// Keeps notes apart from claims and proofs, which are sealed with the same keys.
const NOTE: &[u8] = b"zot internal note, version 1\0";

/// The secrets that a process seals with and accepts, the newest first; clones share them.
#[derive(Clone)]
pub struct ClaimKeys(Arc<RwLock<Arc<KeyRing>>>);

/// The secrets until the next change.
struct KeyRing {
    /// Grows with every change.
    generation: u64,
    keys: Vec<ClaimKey>,
}

/// The newest secret that a caller knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerKnows {
    /// The newest one that this process knows.
    NewestSecret,
    /// Only an older one, which will end.
    OldSecret,
}

impl ClaimKeys {
    /// Returns the keys of these secrets, the newest first.
    pub fn new(keys: impl IntoIterator<Item = ClaimKey>) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(KeyRing {
            generation: 0,
            keys: keys.into_iter().collect(),
        }))))
    }

    /// Replaces the secrets, for all clones.
    pub fn replace(&self, keys: impl IntoIterator<Item = ClaimKey>) {
        let mut ring = self.0.write();
        *ring =
            Arc::new(KeyRing { generation: ring.generation + 1, keys: keys.into_iter().collect() });
    }

    /// Returns a number that grows with every change.
    pub(super) fn generation(&self) -> u64 {
        self.0.read().generation
    }

    fn ring(&self) -> Arc<KeyRing> {
        Arc::clone(&self.0.read())
    }

    /// Derives a key for another purpose from each secret, the newest first.
    pub fn derive(&self, purpose: &[u8]) -> Vec<[u8; SEAL_BYTES]> {
        self.ring().keys.iter().map(|key| code(&key.secret, purpose)).collect()
    }

    /// Proves a call that is made now, once with each secret. The oldest comes first: a release
    /// without secret rotation checks only that one.
    pub fn prove(&self, call: ClusterCall<'_>) -> Vec<Vec<u8>> {
        self.ring().keys.iter().rev().map(|key| key.prove(call)).collect()
    }

    /// Checks that the sender of a call knows one of the secrets, and returns how new that is.
    ///
    /// # Errors
    /// No proof was made with a known secret, for this call and at this time.
    pub fn check(
        &self,
        call: ClusterCall<'_>,
        proofs: &[impl AsRef<[u8]>],
    ) -> Result<CallerKnows, UntrustedCaller> {
        let mut refused = UntrustedCaller::Seal;
        for (index, key) in self.ring().keys.iter().enumerate() {
            for proof in proofs.iter().take(SEALS_MAX) {
                match key.check(call, proof.as_ref()) {
                    Ok(()) if index == 0 => return Ok(CallerKnows::NewestSecret),
                    Ok(()) => return Ok(CallerKnows::OldSecret),
                    Err(UntrustedCaller::Seal) => {}
                    Err(why) => refused = why,
                }
            }
        }
        Err(refused)
    }

    /// Encodes a claim so that only processes with one of the secrets can make or change it.
    pub fn seal(&self, claim: &Claim) -> Vec<u8> {
        let ring = self.ring();
        let Some((oldest, newer)) = ring.keys.split_last() else { return Vec::new() };
        // Strings and numbers always serialise. The fallback would be refused.
        let text = serde_json::to_string(claim).unwrap_or_default();
        let Some(fields) = text.strip_prefix('{').filter(|_| !newer.is_empty()) else {
            return oldest.sealed(text.as_bytes());
        };
        let seals: String = newer
            .iter()
            .flat_map(|key| code(&key.key, text.as_bytes()))
            .map(|byte| format!("{byte:02x}"))
            .collect();
        oldest.sealed(format!(r#"{FURTHER_SEALS}{seals}",{fields}"#).as_bytes())
    }

    /// Decodes a claim at a given time.
    ///
    /// # Errors
    /// The claim is not valid.
    pub fn open_at(&self, sealed: &[u8], now: SystemTime) -> Result<Claim, UntrustedCaller> {
        let ring = self.ring();
        let (seal, text) = split(sealed)?;
        if ring.keys.iter().any(|key| key.is_sealed(text, seal)) {
            return read(text, now);
        }
        let (seals, text) = further_seals(text).ok_or(UntrustedCaller::Seal)?;
        let is_known =
            seals.iter().any(|seal| ring.keys.iter().any(|key| key.is_sealed(&text, seal)));
        if is_known { read(&text, now) } else { Err(UntrustedCaller::Seal) }
    }

    /// Seals a note that processes of the cluster leave for each other in a place that others can
    /// write to.
    pub fn seal_note(&self, note: &[u8]) -> Vec<u8> {
        self.ring()
            .keys
            .first()
            .map(|newest| newest.sealed(&[NOTE, note].concat()))
            .unwrap_or_default()
    }

    /// Returns a note, if a process with one of the secrets has sealed it.
    pub fn open_note(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (seal, text) = split(sealed).ok()?;
        let is_known = self.ring().keys.iter().any(|key| key.is_sealed(text, seal));
        text.strip_prefix(NOTE).filter(|_| is_known).map(<[u8]>::to_vec)
    }
}

/// Returns the further seals of a claim, and the text that they are for.
fn further_seals(text: &[u8]) -> Option<(Vec<[u8; SEAL_BYTES]>, Vec<u8>)> {
    let text = text.strip_prefix(FURTHER_SEALS.as_bytes())?;
    let end = text
        .iter()
        .position(|byte| *byte == b'"')
        .filter(|end| *end <= SEALS_MAX * SEAL_BYTES * 2)?;
    let (seals, rest) = text.split_at(end);
    let seals = seals.chunks(SEAL_BYTES * 2).map(unhex).collect::<Option<_>>()?;
    Some((seals, [b"{", rest.strip_prefix(br#"","#)?].concat()))
}

fn unhex(digits: &[u8]) -> Option<[u8; SEAL_BYTES]> {
    let mut seal = [0; SEAL_BYTES];
    if digits.len() != SEAL_BYTES * 2 {
        return None;
    }
    for (byte, pair) in seal.iter_mut().zip(digits.chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(seal)
}

impl From<ClaimKey> for ClaimKeys {
    fn from(key: ClaimKey) -> Self {
        Self::new([key])
    }
}

impl fmt::Debug for ClaimKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClaimKeys({} secrets)", self.ring().keys.len())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{GrantedRights, NodeId};

    fn keys(secrets: &[&str]) -> ClaimKeys {
        ClaimKeys::new(secrets.iter().map(|secret| ClaimKey::new(secret.as_bytes())))
    }

    /// Two claims that are made in different seconds differ, so a test that compares needs one.
    fn claim() -> Claim {
        Claim::new("\"alice\"", GrantedRights::Catalog)
    }

    #[test]
    fn processes_that_know_one_secret_in_common_understand_each_other() {
        let (claim, now) = (claim(), SystemTime::now());
        let known: [&[&str]; 5] =
            [&["old"], &["new", "old"], &["new"], &["newer", "new", "old"], &["other"]];
        for sender in known {
            for receiver in known {
                let is_shared = sender.iter().any(|secret| receiver.contains(secret));
                let (sealed, proofs) =
                    (keys(sender).seal(&claim), keys(sender).prove(ClusterCall::Status));
                let (opened, checked) = (
                    keys(receiver).open_at(&sealed, now),
                    keys(receiver).check(ClusterCall::Status, &proofs),
                );
                assert_eq!(
                    opened,
                    if is_shared { Ok(claim.clone()) } else { Err(UntrustedCaller::Seal) },
                    "{sender:?} to {receiver:?}"
                );
                let newest = if sender.contains(&receiver[0]) {
                    CallerKnows::NewestSecret
                } else {
                    CallerKnows::OldSecret
                };
                assert_eq!(
                    checked,
                    if is_shared { Ok(newest) } else { Err(UntrustedCaller::Seal) },
                    "{sender:?} to {receiver:?}"
                );
                assert!(
                    keys(receiver).check(ClusterCall::Drain(NodeId(1)), &proofs).is_err(),
                    "a proof for another call"
                );
            }
        }
    }

    #[test]
    fn a_release_that_knows_one_secret_looks_at_the_first_proof_and_the_first_seal() {
        let (claim, changing, old) = (claim(), keys(&["new", "old"]), ClaimKey::new(b"old"));
        assert_eq!(old.open(&changing.seal(&claim)), Ok(claim.clone()));
        assert_eq!(old.check(ClusterCall::Views, &changing.prove(ClusterCall::Views)[0]), Ok(()));
        assert_eq!(
            keys(&["old"]).seal(&claim),
            old.seal(&claim),
            "without a change, nothing is different"
        );
    }

    #[test]
    fn a_claim_with_several_seals_cannot_be_changed() {
        let (claim, now) = (claim(), SystemTime::now());
        let sealed = keys(&["newer", "new", "old"]).seal(&claim);
        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            for known in ["newer", "new", "old"] {
                // The other seals may change: no stored data depend on them.
                let opened = keys(&[known]).open_at(&changed, now);
                assert!(
                    matches!(&opened, Err(UntrustedCaller::Seal)) || opened == Ok(claim.clone()),
                    "byte {index}, {known}: {opened:?}"
                );
            }
            assert!(keys(&["new"]).open_at(&sealed[..index], now).is_err(), "{index} bytes");
        }
        assert_eq!(
            keys(&["new"]).open_at(&sealed, now + Duration::from_secs(24 * 3600)),
            Err(UntrustedCaller::Time)
        );
    }

    #[test]
    fn only_members_can_leave_notes() {
        let note = keys(&["new", "old"]).seal_note(b"n1:9090");
        assert_eq!(keys(&["newer", "new"]).open_note(&note).unwrap(), b"n1:9090");
        assert_eq!(keys(&["other"]).open_note(&note), None);
        assert_eq!(
            keys(&["new"]).open_note(&keys(&["new"]).seal(&claim())),
            None,
            "a claim is no note"
        );
    }

    #[test]
    fn clones_share_a_change_and_keys_for_other_purposes_change_too() {
        let keys = keys(&["old"]);
        let (shared, derived) = (keys.clone(), keys.derive(b"tokens"));
        keys.replace([ClaimKey::new(b"new"), ClaimKey::new(b"old")]);
        assert_eq!(shared.derive(b"tokens")[1..], derived);
        assert!(!format!("{shared:?} {:?}", ClaimKey::new(b"hunter2")).contains("hunter2"));
    }
}
