//! Reads and parses PEM files. Parser errors are replaced, because they can quote a private key.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::certificate::X509Certificate;

use crate::error::TlsError;

/// Several times the size of a system's CA bundle.
const FILE_BYTES_MAX: u64 = 4 << 20;

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| TlsError::file(path, error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let reason = format!("expected at most {FILE_BYTES_MAX} bytes");
        return Err(TlsError::file(path, reason));
    }
    Ok(bytes)
}

/// Puts each `BEGIN` marker at the start of a line, since the parser skips any other. That happens
/// after a byte order mark, and when a file is appended to one without a final newline.
fn normalize(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem);
    let lines = text.split(['\n', '\r']).map(str::trim);
    lines
        .filter(|line| !line.starts_with('#'))
        .flat_map(|line| (line.replace("-----BEGIN ", "\n-----BEGIN ") + "\n").into_bytes())
        .collect()
}

/// Returns at least one certificate.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    match CertificateDer::pem_slice_iter(&normalize(pem)).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err("expected a certificate in PEM format"),
        Ok(all) => Ok(all),
        Err(_) => Err("the PEM data is incomplete or malformed"),
    }
}

pub(crate) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    PrivateKeyDer::from_pem_slice(&normalize(pem))
        .map_err(|_| "expected an unencrypted private key in PEM format")
}

pub(crate) fn roots(pem: &[u8]) -> Result<RootCertStore, &'static str> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        let added = roots.add(certificate);
        added.map_err(|_| "a CA certificate is malformed")?;
    }
    Ok(roots)
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, &'static str> {
    let parsed = x509_parser::parse_x509_certificate(der);
    Ok(parsed.map_err(|_| "a certificate is malformed")?.1)
}

/// The earliest expiry among the certificates, in Unix seconds.
pub(crate) fn expires_at_s(chain: &[CertificateDer<'_>]) -> Result<i64, &'static str> {
    chain.iter().try_fold(i64::MAX, |first, der| {
        Ok(first.min(parse(der)?.validity().not_after.timestamp()))
    })
}

/// The expiry of the CA in `bundle` that signed `chain`. A bundle may also hold unrelated CAs, and
/// earlier certificates of the same one.
pub(crate) fn issuer_expires_at_s(
    bundle: &[u8],
    chain: &[CertificateDer<'_>],
) -> Result<i64, &'static str> {
    let chain: Vec<_> = chain
        .iter()
        .map(|der| parse(der))
        .collect::<Result<_, _>>()?;
    let mut latest = None;
    for der in certificates(bundle)? {
        let ca = parse(&der)?;
        let name = ca.subject().as_raw();
        if chain.iter().any(|it| it.issuer().as_raw() == name) {
            latest = latest.max(Some(ca.validity().not_after.timestamp()));
        }
    }
    latest.ok_or("no CA matches the certificate's issuer")
}

pub(crate) fn check_validity(der: &[u8]) -> Result<(), String> {
    let certificate = parse(der)?;
    let validity = certificate.validity();
    if validity.is_valid() {
        return Ok(());
    }
    Err(format!(
        "the certificate is valid only from {} to {}",
        validity.not_before, validity.not_after
    ))
}
