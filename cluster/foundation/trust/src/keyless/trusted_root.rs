//! Sigstore's `trusted_root.json`: the CAs and transparency logs for keyless signing.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use aws_lc_rs::digest::{SHA256, digest};
use chrono::DateTime;
use serde::Deserialize;
use x509_parser::{
    prelude::{FromDer as _, X509Certificate},
    x509::SubjectPublicKeyInfo,
};

use super::{
    KeylessError, SignedMessage, SigningMaterial, certificate_log, log_entry,
    material::{CertificateList, LogId, WireBytes},
    trusted_log::{TrustedLog, ValidityPeriod},
};
use crate::{
    certificate::{is_issued, is_vouched_at},
    der::DerElements,
    public_key::PublicKey,
    timestamp,
};

/// The bytes of a key ID with which the signature of a checkpoint begins.
const KEY_HINT_BYTES: usize = 4;

/// The CAs and logs of a file. There may be several roots, such as those of sigstore and of GitHub,
/// each with its own CAs and logs.
#[derive(Debug, Default)]
pub struct SigstoreRoots {
    /// Differs for each content of the file.
    pub(crate) id: u64,
    pub(super) roots: Vec<TrustedRoot>,
}

/// A file is no `trusted_root.json`.
#[derive(Debug, thiserror::Error)]
pub enum InvalidTrustedRoot {
    /// It is not in this format.
    #[error("it is not in the format of sigstore's trusted_root.json")]
    Json(#[from] serde_json::Error),
    /// It names no CA.
    #[error("it names no certificate authority: `cosign trusted-root create` writes such a file")]
    Empty,
    /// It has a key that cannot be used.
    #[error("the key of the log `{log}` has an unknown type")]
    Key {
        /// The address of the log.
        log: String,
    },
}

/// CAs and logs that belong together. A signature needs a proof of each kind for which there is
/// one: of a log, if there are logs, and so on.
#[derive(Debug)]
pub(super) struct TrustedRoot {
    logs: Vec<TrustedLog>,
    certificate_logs: Vec<TrustedLog>,
    signers: Vec<SigstoreAuthority>,
    times: Vec<SigstoreAuthority>,
}

/// A CA with its certificates, the root last.
#[derive(Debug)]
struct SigstoreAuthority {
    chain: Vec<Vec<u8>>,
    valid: ValidityPeriod,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RootFile {
    #[serde(default)]
    tlogs: Vec<LogInFile>,
    #[serde(default)]
    ctlogs: Vec<LogInFile>,
    #[serde(default)]
    certificate_authorities: Vec<AuthorityInFile>,
    #[serde(default)]
    timestamp_authorities: Vec<AuthorityInFile>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LogInFile {
    #[serde(default)]
    base_url: String,
    public_key: KeyInFile,
    log_id: Option<LogId>,
    checkpoint_key_id: Option<LogId>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeyInFile {
    raw_bytes: WireBytes,
    valid_for: Option<PeriodInFile>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AuthorityInFile {
    #[serde(default)]
    uri: String,
    cert_chain: CertificateList,
    valid_for: Option<PeriodInFile>,
}

#[derive(Deserialize)]
struct PeriodInFile {
    start: Option<String>,
    end: Option<String>,
}

impl SigstoreRoots {
    /// Reads a file with one root, or with several, one after the other.
    ///
    /// # Errors
    /// The file cannot be used.
    pub fn read(file: &[u8]) -> Result<Self, InvalidTrustedRoot> {
        let text = zot_config::text::to_utf8(file);
        let files = serde_json::Deserializer::from_slice(&text).into_iter::<RootFile>();
        let roots = files.map(|file| TrustedRoot::read(file?)).collect::<Result<Vec<_>, _>>()?;
        if roots.iter().all(|root| root.signers.is_empty()) {
            return Err(InvalidTrustedRoot::Empty);
        }
        let mut hasher = DefaultHasher::new();
        file.hash(&mut hasher);
        Ok(Self { id: hasher.finish(), roots })
    }
}

impl TrustedRoot {
    fn read(file: RootFile) -> Result<Self, InvalidTrustedRoot> {
        let authorities =
            |found: Vec<AuthorityInFile>| found.into_iter().map(SigstoreAuthority::of);
        Ok(Self {
            logs: file.tlogs.into_iter().map(TrustedLog::read).collect::<Result<_, _>>()?,
            certificate_logs: file
                .ctlogs
                .into_iter()
                .map(TrustedLog::read)
                .collect::<Result<_, _>>()?,
            signers: authorities(file.certificate_authorities).collect(),
            times: authorities(file.timestamp_authorities).collect(),
        })
    }

    /// Whether one of the CAs issued a certificate, at whatever time.
    pub(super) fn has_issuer_of(&self, certificate: &X509Certificate<'_>) -> bool {
        self.signers.iter().any(|authority| authority.is_issuer_of(certificate))
    }

    /// Verifies the proofs of a signature. Proofs from services that this root lacks are ignored.
    pub(super) fn verify(
        &self,
        certificate: &X509Certificate<'_>,
        material: &SigningMaterial,
        signed: &SignedMessage<'_>,
    ) -> Result<(), KeylessError> {
        let times = self.signing_times(material, signed)?;
        let mut authorities = self.signers.iter().filter(|authority| {
            times.iter().all(|time| authority.valid.contains(*time))
                && authority.is_issuer_of(certificate)
        });
        if authorities.clone().next().is_none() {
            return Err(KeylessError::OutsideValidity("CA"));
        }
        let authority = authorities
            .find(|authority| times.iter().all(|time| authority.issued(certificate, *time)))
            .ok_or(KeylessError::Expired)?;
        let logs = &self.certificate_logs;
        if logs.is_empty() || certificate_log::has(logs, certificate, &authority.certificates()) {
            Ok(())
        } else {
            Err(KeylessError::UnknownCertificateLog)
        }
    }

    /// Verifies log entries and timestamps, and returns all times that they prove: at least one.
    fn signing_times(
        &self,
        material: &SigningMaterial,
        signed: &SignedMessage<'_>,
    ) -> Result<Vec<i64>, KeylessError> {
        let stamps = material.stamps.iter();
        let stamped: Vec<i64> = stamps.filter_map(|stamp| self.stamped_at(stamp, signed)).collect();
        let (mut times, mut is_logged) = (stamped.clone(), false);
        for entry in &material.entries {
            let mut logs = self.logs.iter().filter(|log| log.has_id(&entry.log_id.key_id.0));
            let Some(log) = logs.clone().next() else { continue };
            let time = log_entry::verify(entry, log, material, signed)?;
            // An entry without a time of its own was made at the time of the timestamps. A file may
            // list one key for several periods.
            let logged = if time.is_some() { time.as_slice() } else { &stamped[..] };
            if !logs.any(|log| logged.iter().all(|time| log.is_valid_at(*time))) {
                return Err(KeylessError::OutsideValidity("transparency log"));
            }
            times.extend(time);
            is_logged = true;
        }
        if !is_logged && !self.logs.is_empty() {
            let unknown = material.entries.first().map(|entry| &entry.log_id.key_id.0[..]);
            return Err(unknown.map_or(KeylessError::NotLogged, KeylessError::unknown_log));
        }
        match (times.is_empty(), material.stamps.is_empty()) {
            (false, _) => Ok(times),
            (true, false) => Err(KeylessError::UnknownTimestampAuthority),
            (true, true) => Err(KeylessError::NoTime),
        }
    }

    /// Returns when a timestamp authority has seen a signature.
    fn stamped_at(&self, stamp: &[u8], signed: &SignedMessage<'_>) -> Option<i64> {
        // The response of the timestamp authority is a status and the timestamp.
        let mut response = DerElements(stamp).sequence()?;
        let _status = response.sequence()?;
        self.times.iter().find_map(|authority| {
            let (root, others) = authority.chain.split_last()?;
            let trusted = HashSet::from([root.clone()]);
            let confirmed = |data| timestamp::confirmed_with(response.0, data, &trusted, others);
            let time = confirmed(signed.signature).or_else(|| confirmed(signed.envelope?))?;
            let middle = i64::midpoint(*time.start(), *time.end());
            authority.valid.contains(middle).then_some(middle)
        })
    }
}

impl TrustedLog {
    fn read(log: LogInFile) -> Result<Self, InvalidTrustedRoot> {
        let LogInFile { base_url, public_key, log_id, checkpoint_key_id } = log;
        let bytes = public_key.raw_bytes.0;
        let key = match SubjectPublicKeyInfo::from_der(&bytes) {
            Ok((_, info)) => PublicKey::of(&info),
            Err(_) => PublicKey::of_rsa(&bytes),
        };
        let valid = ValidityPeriod::parse(public_key.valid_for, &base_url);
        let key = key.ok_or(InvalidTrustedRoot::Key { log: base_url })?;
        let id = log_id.map_or_else(|| digest(&SHA256, &bytes).as_ref().to_vec(), |id| id.key_id.0);
        let checkpoint_key_id =
            checkpoint_key_id.map(|id| id.key_id.0).filter(|id| id.len() >= KEY_HINT_BYTES);
        Ok(Self { id, checkpoint_key_id, key, valid })
    }
}

impl SigstoreAuthority {
    fn of(AuthorityInFile { uri, cert_chain, valid_for }: AuthorityInFile) -> Self {
        let chain = cert_chain.certificates.into_iter().map(|found| found.raw_bytes.0).collect();
        Self { chain, valid: ValidityPeriod::parse(valid_for, &uri) }
    }

    fn certificates(&self) -> Vec<X509Certificate<'_>> {
        self.chain
            .iter()
            .filter_map(|der| X509Certificate::from_der(der).ok().map(|(_, found)| found))
            .collect()
    }

    fn is_issuer_of(&self, certificate: &X509Certificate<'_>) -> bool {
        self.certificates().iter().any(|issuer| is_issued(certificate, issuer))
    }

    /// Whether it issued a certificate whose whole chain was valid at a time.
    fn issued(&self, certificate: &X509Certificate<'_>, time: i64) -> bool {
        let trusted: HashSet<Vec<u8>> = self.chain.last().cloned().into_iter().collect();
        !trusted.contains(certificate.as_raw())
            && is_vouched_at(time, certificate, &self.certificates(), &trusted)
    }
}

impl ValidityPeriod {
    const ALWAYS: Self = Self { from: i64::MIN, until: i64::MAX };
    const NEVER: Self = Self { from: i64::MAX, until: i64::MIN };

    /// Parses the optional `validFor` of a service. A malformed one disables that service alone, so
    /// that the registry still starts.
    fn parse(period: Option<PeriodInFile>, service: &str) -> Self {
        let Some(PeriodInFile { start, end }) = period else { return Self::ALWAYS };
        let seconds = |text: String| Some(DateTime::parse_from_rfc3339(&text).ok()?.timestamp());
        match (start.and_then(seconds), end.map_or(Some(i64::MAX), seconds)) {
            (Some(from), Some(until)) => Self { from, until },
            _ => {
                tracing::warn!(
                    service,
                    "a service in the Sigstore trusted root is not trusted: its `validFor` needs a `start`, and times in RFC 3339"
                );
                Self::NEVER
            }
        }
    }
}
