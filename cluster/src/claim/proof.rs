//! Proof that the sender of a call knows the cluster secret.
//!
//! Calls for images carry a [`Claim`](super::Claim). Every other call on the internal plane carries
//! a proof: a seal over everything that the call asks for, and the time. A proof that was read off
//! the network is therefore useless for any other call. It can replay the same call until it
//! expires; only `cluster.tls` prevents that.

use std::time::SystemTime;

use hmac::{Hmac, Mac as _};
use sha2::Sha256;

use super::{ClaimKey, SEAL_BYTES, UntrustedCaller, check_time, mac, seconds};
use crate::{ContentLossPolicy, NodeId};

/// Keeps proofs apart from claims, which are sealed under the same key and begin with a brace.
const PURPOSE: &[u8] = b"zot internal call, version 1";

/// The time of a call, in seconds since 1970, which its proof begins with.
const TIME_BYTES: usize = 8;

/// A call on the internal plane that is not about images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterCall<'a> {
    /// A message of one node to another: Raft's own, and requests to the leader.
    Peer(&'a [u8]),
    /// Follow the cluster's views, as gateways do.
    Views,
    /// Follow what a node changes in the stores.
    Changes,
    /// Show what a node knows of the cluster.
    Status,
    /// Show what a node does in the background.
    Activity,
    /// Report what the audit log of a gateway has last.
    Audit(&'a [u8]),
    /// Drain a member.
    Drain(NodeId),
    /// Give a drained member its share again.
    Undrain(NodeId),
    /// Remove a member.
    Remove(NodeId, ContentLossPolicy),
    /// Invite the node at an address.
    Join(&'a str),
    /// Execute an administrative operation.
    Operation(&'a [u8]),
}

impl ClusterCall<'_> {
    fn kind(&self) -> &'static [u8] {
        match self {
            Self::Peer(_) => b"peer",
            Self::Views => b"views",
            Self::Changes => b"changes",
            Self::Status => b"status",
            Self::Activity => b"activity",
            Self::Audit(_) => b"audit",
            Self::Drain(_) => b"drain",
            Self::Undrain(_) => b"undrain",
            Self::Remove(..) => b"remove",
            Self::Join(_) => b"join",
            Self::Operation(_) => b"operation",
        }
    }

    /// The seal of the call at a time.
    fn sealed(&self, key: &ClaimKey, issued_s: [u8; TIME_BYTES]) -> Hmac<Sha256> {
        let mut mac = mac(&key.key);
        // Everything before the content has a fixed length or ends with a zero: no two calls are
        // the same bytes.
        [PURPOSE, &[0], self.kind(), &[0], &issued_s].into_iter().for_each(|part| mac.update(part));
        match self {
            Self::Peer(message) | Self::Audit(message) | Self::Operation(message) => {
                mac.update(message)
            }
            Self::Views | Self::Changes | Self::Status | Self::Activity => {}
            Self::Drain(node) | Self::Undrain(node) => mac.update(&node.0.to_be_bytes()),
            Self::Remove(node, loss) => {
                mac.update(&node.0.to_be_bytes());
                mac.update(&[u8::from(*loss == ContentLossPolicy::Accepted)]);
            }
            Self::Join(address) => mac.update(address.as_bytes()),
        }
        mac
    }
}

impl ClaimKey {
    /// Proves a call that is made now.
    pub fn prove(&self, call: ClusterCall<'_>) -> Vec<u8> {
        self.prove_at(SystemTime::now(), call)
    }

    fn prove_at(&self, now: SystemTime, call: ClusterCall<'_>) -> Vec<u8> {
        let issued_s = seconds(now).to_be_bytes();
        let seal = call.sealed(self, issued_s).finalize().into_bytes();
        issued_s.into_iter().chain(seal).collect()
    }

    /// Checks that the sender of a call knows this key.
    ///
    /// # Errors
    /// The proof was made with another key, for another call, or at another time.
    pub fn check(&self, call: ClusterCall<'_>, proof: &[u8]) -> Result<(), UntrustedCaller> {
        self.check_at(SystemTime::now(), call, proof)
    }

    fn check_at(
        &self,
        now: SystemTime,
        call: ClusterCall<'_>,
        proof: &[u8],
    ) -> Result<(), UntrustedCaller> {
        let (issued_s, seal) =
            proof.split_first_chunk::<TIME_BYTES>().ok_or(UntrustedCaller::Seal)?;
        let seal: &[u8; SEAL_BYTES] = seal.try_into().map_err(|_| UntrustedCaller::Seal)?;
        call.sealed(self, *issued_s).verify_slice(seal).map_err(|_| UntrustedCaller::Seal)?;
        check_time(now, u64::from_be_bytes(*issued_s))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Claim, GrantedRights};

    const CALLS: [ClusterCall<'_>; 15] = [
        ClusterCall::Peer(b""),
        ClusterCall::Peer(b"vote"),
        ClusterCall::Views,
        ClusterCall::Changes,
        ClusterCall::Status,
        ClusterCall::Activity,
        ClusterCall::Audit(b"vote"),
        ClusterCall::Drain(NodeId(1)),
        ClusterCall::Drain(NodeId(2)),
        ClusterCall::Undrain(NodeId(1)),
        ClusterCall::Remove(NodeId(1), ContentLossPolicy::Refused),
        ClusterCall::Remove(NodeId(1), ContentLossPolicy::Accepted),
        ClusterCall::Join("n1:9090"),
        ClusterCall::Join("n2:9090"),
        ClusterCall::Join(""),
    ];

    #[test]
    fn a_proof_is_good_for_its_own_call_only() {
        let key = ClaimKey::new(b"secret");
        for made in CALLS {
            let proof = key.prove(made);
            for other in CALLS {
                let expected = if other == made { Ok(()) } else { Err(UntrustedCaller::Seal) };
                assert_eq!(key.check(other, &proof), expected, "{made:?} as {other:?}");
            }
            assert_eq!(ClaimKey::new(b"other").check(made, &proof), Err(UntrustedCaller::Seal));
        }
        let claim = key.seal(&Claim::new("", GrantedRights::Catalog));
        assert_eq!(
            key.check(ClusterCall::Views, &claim),
            Err(UntrustedCaller::Seal),
            "a claim is no proof"
        );
        assert_eq!(
            key.open(&key.prove(ClusterCall::Views)),
            Err(UntrustedCaller::Seal),
            "nor is a proof a claim"
        );
    }

    #[test]
    fn a_proof_that_was_changed_or_cut_is_refused() {
        let key = ClaimKey::new(b"secret");
        let proof = key.prove(ClusterCall::Status);
        for index in 0..proof.len() {
            let mut changed = proof.clone();
            changed[index] ^= 1;
            assert_eq!(
                key.check(ClusterCall::Status, &changed),
                Err(UntrustedCaller::Seal),
                "byte {index}"
            );
            assert_eq!(
                key.check(ClusterCall::Status, &proof[..index]),
                Err(UntrustedCaller::Seal),
                "{index} bytes"
            );
        }
    }

    #[test]
    fn a_proof_lives_as_long_as_a_claim() {
        let (key, now, hour) =
            (ClaimKey::new(b"secret"), SystemTime::now(), Duration::from_secs(3600));
        let proof = key.prove_at(now, ClusterCall::Status);
        for (at, expected) in [
            (now + hour, Ok(())),
            (now - hour, Ok(())),
            (now + 2 * hour, Err(UntrustedCaller::Time)),
        ] {
            assert_eq!(key.check_at(at, ClusterCall::Status, &proof), expected);
        }
    }
}
