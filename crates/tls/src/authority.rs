//! A private CA that issues node certificates.
//!
//! Certificates carry key identifiers, key usages and basic constraints, which strict verifiers
//! require.

use std::net::IpAddr;
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{DnsName, ServerName};
use time::{Duration, OffsetDateTime};
use x509_parser::extensions::GeneralName;

use crate::error::TlsError;
use crate::pem;

const CA_DAYS: u32 = 3_650;
/// Lets machines with a slow clock use a new certificate.
const BACKDATE: Duration = Duration::days(1);

/// A CA certificate and its private key.
pub struct Authority {
    certificate_pem: String,
    issuer: Issuer<'static, KeyPair>,
    expires_at: OffsetDateTime,
}

/// A new node certificate and its private key.
pub struct Issued {
    /// The certificate.
    pub certificate_pem: String,
    /// The unencrypted PKCS #8 key.
    pub key_pem: String,
    /// The expiry in Unix seconds.
    pub expires_at_s: i64,
}

impl Authority {
    /// Creates a CA that is valid for ten years.
    ///
    /// # Errors
    /// The system has no source of randomness.
    pub fn generate() -> Result<Self, TlsError> {
        let key = generate_key()?;
        // A distinct name tells the old and the new CA apart during a rotation.
        let suffix = key.public_key_raw().iter().rev().take(4);
        let suffix = suffix.fold(0, |all, &byte| (all << 8) | u32::from(byte));
        let mut params = params(&format!("fermata CA {suffix:08x}"), &[], CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Self {
            certificate_pem: params.self_signed(&key).map_err(TlsError::generate)?.pem(),
            expires_at: params.not_after,
            issuer: Issuer::new(params, key),
        })
    }

    /// Loads a CA. If `certificate` is a bundle, the key selects the CA.
    ///
    /// # Errors
    /// A file is invalid, no CA certificate matches the key, or it has expired.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let invalid = |reason: &str| TlsError::file(certificate, reason);
        let bundle = pem::read(certificate)?;
        let pair = KeyPair::from_pem(&String::from_utf8_lossy(&pem::read(key)?)).map_err(|_| {
            TlsError::file(
                key,
                "expected an unencrypted RSA, P-256, P-384 or Ed25519 key in PKCS #8 PEM format",
            )
        })?;
        for der in pem::certificates(&bundle).map_err(invalid)? {
            let parsed = pem::parse(&der).map_err(invalid)?;
            let public_key: &[u8] = &parsed.public_key().subject_public_key.data;
            if parsed.is_ca() && public_key == pair.public_key_raw() {
                pem::check_validity(&der).map_err(|reason| invalid(&reason))?;
                return Ok(Self {
                    certificate_pem: String::from_utf8_lossy(&bundle).into_owned(),
                    issuer: Issuer::from_ca_cert_der(&der, pair).map_err(TlsError::generate)?,
                    expires_at: parsed.validity().not_after.to_datetime(),
                });
            }
        }
        Err(invalid(&format!(
            "expected a CA certificate that matches {}",
            key.display()
        )))
    }

    /// The certificate that nodes and clients must trust.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The unencrypted PKCS #8 key.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for server and client authentication. It expires after `days`, or
    /// with the CA if that is sooner.
    ///
    /// # Errors
    /// A host is not a DNS name, a wildcard such as `*.example.com` or an IP address.
    pub fn issue(&self, name: &str, hosts: &[String], days: u32) -> Result<Issued, TlsError> {
        if let Some(host) = hosts.iter().find(|host| !is_host(host)) {
            return Err(TlsError::Invalid(format!(
                "invalid host {host:?}: expected a DNS name or an IP address, without a port"
            )));
        }
        let mut params = params(name, hosts, days)?;
        params.not_after = params.not_after.min(self.expires_at);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        self.sign(&params)
    }

    pub(crate) fn sign(&self, params: &CertificateParams) -> Result<Issued, TlsError> {
        let key = generate_key()?;
        let certificate = params.signed_by(&key, &self.issuer);
        Ok(Issued {
            certificate_pem: certificate.map_err(TlsError::generate)?.pem(),
            key_pem: key.serialize_pem(),
            expires_at_s: params.not_after.unix_timestamp(),
        })
    }
}

/// The DNS names and IP addresses of the first certificate in a PEM file.
///
/// # Errors
/// The file is unreadable or holds no certificate.
pub fn certificate_hosts(path: &Path) -> Result<Vec<String>, TlsError> {
    let invalid = |reason| TlsError::file(path, reason);
    let chain = pem::certificates(&pem::read(path)?).map_err(invalid)?;
    let leaf = pem::parse(&chain[0]).map_err(invalid)?;
    let extension = leaf.subject_alternative_name();
    let extension = extension.map_err(|error| TlsError::file(path, error))?;
    let names = extension.iter().flat_map(|it| &it.value.general_names);
    let hosts = names.filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
            Some(v4.or(v6).ok()?.to_string())
        }
        _ => None,
    });
    Ok(hosts.collect())
}

fn is_host(host: &str) -> bool {
    // Verifiers never match a trailing dot, or a wildcard directly under a top-level name.
    match host.strip_prefix("*.") {
        _ if host.ends_with('.') => false,
        Some(parent) => parent.contains('.') && DnsName::try_from(parent).is_ok(),
        None => ServerName::try_from(host).is_ok(),
    }
}

/// P-256 has the fastest handshakes of the key types that every client supports.
fn generate_key() -> Result<KeyPair, TlsError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(TlsError::generate)
}

fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts).map_err(TlsError::generate)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BACKDATE;
    params.not_after = now.saturating_add(Duration::days(days.into()));
    Ok(params)
}
