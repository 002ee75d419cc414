//! Caches signed claims that were sealed or opened recently. One pull makes a dozen requests with
//! the same claim, and a fleet pulls all day, so sealing and verifying it once saves work.

use std::{
    num::NonZeroUsize,
    sync::Arc,
    time::{Duration, SystemTime},
};

use lru::LruCache;
use parking_lot::Mutex;

use super::{Claim, ClaimKeys, GrantedRights, UntrustedCaller};

/// How long a sealed claim is used again. It is a small part of a claim's life, most of which is
/// for clocks that differ.
const SEALED_FOR: Duration = Duration::from_secs(60);
/// How many claims are remembered.
const REMEMBERED: NonZeroUsize = NonZeroUsize::new(1024).unwrap();

/// Seals the decisions of a gateway.
#[derive(Debug)]
pub struct ClaimSealer {
    keys: ClaimKeys,
    knows_projects: bool,
    sealed: Mutex<LruCache<(String, GrantedRights), CachedSeal>>,
}

#[derive(Debug)]
struct CachedSeal {
    claim: Arc<[u8]>,
    at: SystemTime,
    /// The generation of the keys.
    by: u64,
}

/// Opens the signed claims of gateways.
#[derive(Debug)]
pub struct ClaimOpener {
    keys: ClaimKeys,
    /// The valid claims, by all of their bytes.
    opened: Mutex<LruCache<Box<[u8]>, OpenedClaim>>,
}

#[derive(Debug)]
struct OpenedClaim {
    claim: Arc<Claim>,
    /// The generation of the keys.
    by: u64,
}

impl ClaimSealer {
    /// Seals with `keys`.
    pub fn new(keys: impl Into<ClaimKeys>) -> Self {
        let sealed = Mutex::new(LruCache::new(REMEMBERED));
        Self { keys: keys.into(), knows_projects: true, sealed }
    }

    /// Sets [`Claim::knows_projects`] in all claims.
    #[must_use]
    pub fn knowing_projects(self, knows_projects: bool) -> Self {
        Self { knows_projects, ..self }
    }

    /// Returns a sealed claim of what is granted to `subject`, which is empty for an anonymous
    /// user.
    pub fn seal(&self, subject: impl Into<String>, grants: GrantedRights) -> Arc<[u8]> {
        self.seal_at(SystemTime::now(), subject.into(), grants)
    }

    fn seal_at(&self, now: SystemTime, subject: String, grants: GrantedRights) -> Arc<[u8]> {
        let (decided, by) = ((subject, grants), self.keys.generation());
        let fresh = |sealed: &&CachedSeal| {
            sealed.by == by && now.duration_since(sealed.at).is_ok_and(|age| age < SEALED_FOR)
        };
        if let Some(sealed) = self.sealed.lock().get(&decided).filter(fresh) {
            return Arc::clone(&sealed.claim);
        }
        let (subject, grants) = decided.clone();
        let mut claim = Claim::made_at(now, subject, grants);
        claim.knows_projects = self.knows_projects;
        let claim: Arc<[u8]> = self.keys.seal(&claim).into();
        self.sealed.lock().put(decided, CachedSeal { claim: Arc::clone(&claim), at: now, by });
        claim
    }
}

impl ClaimOpener {
    /// Opens claims that were sealed with one of `keys`.
    pub fn new(keys: impl Into<ClaimKeys>) -> Self {
        Self { keys: keys.into(), opened: Mutex::new(LruCache::new(REMEMBERED)) }
    }

    /// Opens a claim at a given time.
    ///
    /// # Errors
    /// The claim is not valid.
    pub fn open_at(&self, sealed: &[u8], now: SystemTime) -> Result<Arc<Claim>, UntrustedCaller> {
        let by = self.keys.generation();
        let known = self
            .opened
            .lock()
            .get(sealed)
            .filter(|opened| opened.by == by)
            .map(|opened| Arc::clone(&opened.claim));
        if let Some(claim) = known {
            return claim.check_time(now).map(|()| claim);
        }
        let claim = Arc::new(self.keys.open_at(sealed, now)?);
        self.opened.lock().put(sealed.into(), OpenedClaim { claim: Arc::clone(&claim), by });
        Ok(claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::{CLAIM_LIFE, ClaimKey, GrantedActions};

    fn grants(name: &str) -> GrantedRights {
        GrantedRights::Repository {
            name: name.to_owned(),
            acts: GrantedActions { read: true, ..GrantedActions::default() },
            from: None,
        }
    }

    fn ends() -> (ClaimSealer, ClaimOpener) {
        (ClaimSealer::new(ClaimKey::new(b"secret")), ClaimOpener::new(ClaimKey::new(b"secret")))
    }

    #[test]
    fn the_same_claim_is_sealed_once_for_a_while() {
        let ((sealer, opener), now) = (ends(), SystemTime::now());
        let seal = |at, subject: &str, name| sealer.seal_at(at, subject.to_owned(), grants(name));
        let first = seal(now, "alice", "app");
        assert!(Arc::ptr_eq(
            &first,
            &seal(now + SEALED_FOR - Duration::from_secs(1), "alice", "app")
        ));
        for other in [
            seal(now, "bob", "app"),
            seal(now, "alice", "base"),
            seal(now + SEALED_FOR, "alice", "app"),
        ] {
            assert_ne!(first, other);
        }
        let later = now + SEALED_FOR * 2;
        assert_eq!(
            *opener.open_at(&seal(later, "alice", "app"), later).unwrap(),
            Claim::made_at(later, "alice", grants("app"))
        );
    }

    #[test]
    fn a_clock_that_was_set_back_hands_out_nothing_of_the_future() {
        let ((sealer, opener), now) = (ends(), SystemTime::now());
        let day = Duration::from_secs(24 * 3600);
        sealer.seal_at(now + day, "alice".to_owned(), grants("app"));
        opener.open_at(&sealer.seal_at(now, "alice".to_owned(), grants("app")), now).unwrap();
    }

    #[test]
    fn what_was_believed_once_is_not_believed_for_ever_nor_is_what_resembles_it() {
        let ((sealer, opener), now) = (ends(), SystemTime::now());
        let sealed = sealer.seal_at(now, "alice".to_owned(), grants("app"));
        for at in [now, now + CLAIM_LIFE / 2] {
            assert_eq!(opener.open_at(&sealed, at).unwrap().subject, "alice");
        }
        assert_eq!(opener.open_at(&sealed, now + CLAIM_LIFE * 2), Err(UntrustedCaller::Time));
        for index in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[index] ^= 1;
            assert_eq!(opener.open_at(&changed, now), Err(UntrustedCaller::Seal), "byte {index}");
        }
        assert_eq!(
            ClaimOpener::new(ClaimKey::new(b"other")).open_at(&sealed, now),
            Err(UntrustedCaller::Seal)
        );
    }

    #[test]
    fn nothing_that_is_remembered_outlives_its_secret() {
        let now = SystemTime::now();
        let (keys, accepted) =
            (ClaimKeys::from(ClaimKey::new(b"old")), ClaimKeys::from(ClaimKey::new(b"old")));
        let (sealer, opener) = (ClaimSealer::new(keys.clone()), ClaimOpener::new(accepted.clone()));
        let sealed = sealer.seal_at(now, "alice".to_owned(), grants("app"));
        assert!(opener.open_at(&sealed, now).is_ok());
        accepted.replace([ClaimKey::new(b"new")]);
        assert_eq!(opener.open_at(&sealed, now), Err(UntrustedCaller::Seal));
        keys.replace([ClaimKey::new(b"new")]);
        assert!(
            opener.open_at(&sealer.seal_at(now, "alice".to_owned(), grants("app")), now).is_ok()
        );
    }

    #[test]
    fn no_more_is_remembered_than_there_is_room_for() {
        let ((sealer, opener), now) = (ends(), SystemTime::now());
        for index in 0..REMEMBERED.get() + 10 {
            opener
                .open_at(&sealer.seal_at(now, String::new(), grants(&format!("app{index}"))), now)
                .unwrap();
        }
        assert_eq!(
            (sealer.sealed.lock().len(), opener.opened.lock().len()),
            (REMEMBERED.get(), REMEMBERED.get())
        );
    }
}
