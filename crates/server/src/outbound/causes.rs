//! Says in words why rustls has refused a peer that other libraries may accept.

use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

/// Adds the likely cause of a failed handshake, if one is known.
pub(crate) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| likely_cause(inner.downcast_ref()?)) {
        Some(cause) => io::Error::new(error.kind(), format!("{cause} ({error})")),
        None => error,
    }
}

/// The likely cause of a refusal, or else the error itself.
pub(crate) fn in_words(error: &Error) -> String {
    likely_cause(error).map_or_else(|| error.to_string(), str::to_owned)
}

/// A fault of a certificate for which rustls has no name of its own.
pub(crate) fn of_certificate(error: &Error) -> Option<&webpki::Error> {
    let Error::InvalidCertificate(CertificateError::Other(cause)) = error else { return None };
    cause.0.downcast_ref()
}

fn likely_cause(error: &Error) -> Option<&'static str> {
    use AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion};

    Some(match error {
        Error::AlertReceived(HandshakeFailure | InsufficientSecurity | ProtocolVersion)
        | Error::PeerIncompatible(_) => {
            "the other side may lack a common cipher or curve: expected TLS 1.3, or TLS 1.2 with \
             ECDHE and AES-GCM or ChaCha20, and another curve than P-521"
        }
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "a signature is from another key, or from an RSA key of fewer than 2,048 bits"
        }
        Error::InvalidCertificate(CertificateError::InvalidPurpose) => {
            "the certificate or its authority is for another purpose: expected clientAuth for a \
             client, and serverAuth for a server"
        }
        Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }) => {
            "a certificate is not valid yet: check the clock of this host"
        }
        Error::InvalidCertificate(CertificateError::UnhandledCriticalExtension) => CRITICAL,
        _ => match of_certificate(error)? {
            webpki::Error::UnsupportedCriticalExtension => CRITICAL,
            webpki::Error::UnsupportedCertVersion => {
                "a certificate has version 1 or 2: expected version 3, which OpenSSL makes if it \
                 is given an extension"
            }
            webpki::Error::NameConstraintViolation => {
                "an authority has name constraints: expected that they permit all names, and \
                 concern no e-mail address or URI of the certificate"
            }
            webpki::Error::CaUsedAsEndEntity => {
                "the certificate is marked as an authority: expected that tls_ca_file has this \
                 very certificate"
            }
            webpki::Error::EndEntityUsedAsCa => {
                "a certificate is signed by one that is no authority: expected a signer with \
                 CA:TRUE and keyCertSign"
            }
            webpki::Error::PathLenConstraintViolated => {
                "the chain is longer than an authority allows: expected one within its pathlen"
            }
            _ => return None,
        },
    })
}

const CRITICAL: &str = "a certificate has a critical extension that is not supported, such as \
    certificatePolicies: expected it without the mark \"critical\"";
