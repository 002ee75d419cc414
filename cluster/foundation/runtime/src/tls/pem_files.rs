//! Reads certificates and keys from PEM files. Every error names its file.

use std::{fs::File, io::Read, path::Path};

use rustls_pki_types::{
    CertificateDer, PrivateKeyDer,
    pem::{self, PemObject},
};

use super::{PEM_BYTES_MAX, TlsError};

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    parse_certificates(&read(path)?, path)
}

pub(super) fn parse_certificates(
    pem: &[u8],
    place: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let chain = chain.map_err(|source| TlsError::Pem { path: place.into(), source })?;
    if chain.is_empty() {
        return Err(TlsError::Missing { path: place.into(), wanted: "certificate" });
    }
    Ok(chain)
}

pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(&read(path)?).map_err(|source| match source {
        pem::Error::NoItemsFound => TlsError::Missing { path: path.into(), wanted: "private key" },
        source => TlsError::Pem { path: path.into(), source },
    })
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let failed = |source| TlsError::Read { path: path.into(), source };
    let mut pem = Vec::new();
    let file = File::open(path).map_err(failed)?;
    let read = file.take(PEM_BYTES_MAX + 1).read_to_end(&mut pem).map_err(failed)?;
    if u64::try_from(read).is_ok_and(|read| read > PEM_BYTES_MAX) {
        return Err(TlsError::TooLarge { path: path.into() });
    }
    Ok(pem)
}
