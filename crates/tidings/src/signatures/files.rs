//! Reads and writes the four kinds of files. Each line has a word, hexadecimal digits and any note.
//!
//! | file | lines | who may read it |
//! |---|---|---|
//! | the key of an authority | `authority-key` | its owner |
//! | the authorities | `authority`, `issuer`, `revocation`, `version` | everybody |
//! | the certificate of a node | `node-key`, `certificate`, and `issuer` if it has enrolled | its owner and group |
//! | the key of an issuer | `issuer-key` | its owner and group |

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use tidings_files::{private, sync_name, text};
use tidings_proto::trust::PublicKey;
use tidings_proto::trust::certificate::{AuthorityId, NodeCertificate};
use tidings_proto::trust::delegation::Delegation;
use tidings_proto::trust::revocation::Revocation;
use zeroize::Zeroizing;

use super::growth::limit_reached;
use super::joined::{self, Joined};
use super::{CertificateStatus, FileError, FileFault};
use crate::transport::secure::appending::append_within;
use crate::transport::secure::curve::{self, SigningKey};

pub(super) const AUTHORITY_KEY: &str = "authority-key";
pub(super) const AUTHORITY: &str = "authority";
pub(super) const REVOCATION: &str = "revocation";
pub(super) const NODE_KEY: &str = "node-key";
pub(super) const CERTIFICATE: &str = "certificate";
pub(super) const ISSUER: &str = "issuer";
pub(super) const ISSUER_KEY: &str = "issuer-key";
const VERSION: &str = "version";
/// Stored files of authorities can have a line with this version, which has no effect.
const LARGE: u8 = 2;

/// What the file of a node has.
pub(super) struct Holder {
    pub(super) seed: Zeroizing<[u8; 32]>,
    pub(super) certificate: NodeCertificate,
    /// That of its issuer, which the node's file of authorities may lack.
    pub(super) delegation: Option<Delegation>,
}

/// What the file of authorities lists.
#[derive(Debug, Default)]
pub(super) struct Authorities {
    pub(super) keys: Vec<PublicKey>,
    pub(super) revocations: Vec<Revocation>,
    pub(super) delegations: Vec<Delegation>,
    /// What an operator should correct in the file.
    pub(super) warnings: Vec<String>,
}

impl Authorities {
    /// Those of an authority whose line was deleted may stay in the file.
    pub(super) fn take_trusted_revocations(&mut self) -> Vec<Revocation> {
        let trusted: Vec<AuthorityId> = self.keys.iter().map(AuthorityId::of).collect();
        self.revocations.retain(|revocation| trusted.contains(&revocation.authority));
        std::mem::take(&mut self.revocations)
    }

    pub(super) fn has_signed(&self, revocation: &Revocation) -> bool {
        let key = self.keys.iter().find(|key| AuthorityId::of(key) == revocation.authority);
        key.is_some_and(|key| revocation.is_signed_by(key, curve::verify))
    }

    /// Tells for any number of certificates whether their authority has revoked them.
    pub(super) fn is_revoked(&self) -> impl Fn(&NodeCertificate) -> bool {
        let mut latest = HashMap::new();
        for Revocation { authority, name, until_ms, .. } in &self.revocations {
            let latest_ms = latest.entry((authority.0, name.as_str())).or_insert(0);
            *latest_ms = u64::max(*latest_ms, *until_ms);
        }

        move |certificate| {
            let until_ms = latest.get(&(certificate.authority.0, certificate.name()));
            until_ms.is_some_and(|until_ms| certificate.grant.issued_ms <= *until_ms)
        }
    }

    pub(super) fn trusted_delegations(&self) -> Vec<Delegation> {
        let trusted: Vec<AuthorityId> = self.keys.iter().map(AuthorityId::of).collect();
        self.delegations.iter().filter(|it| trusted.contains(&it.authority)).cloned().collect()
    }

    /// `None` if the line is damaged or of another kind.
    pub(super) fn add_line(&mut self, word: &str, bytes: &[u8]) -> Option<()> {
        match word {
            AUTHORITY => self.keys.push(bytes.try_into().ok()?),
            REVOCATION => self.revocations.push(Revocation::decode(bytes).ok()?),
            ISSUER => self.delegations.push(Delegation::decode(bytes).ok()?),
            VERSION if bytes == [LARGE] => {}
            _ => return None,
        }
        Some(())
    }

    fn add_joined(&mut self, text: &str) {
        let mut records = joined::records(text);
        records.sort_by_key(|(_, record)| !matches!(record, Joined::Authority(_)));
        for (number, record) in records {
            let is_forged = |it: &Revocation| {
                let key = self.keys.iter().find(|key| AuthorityId::of(key) == it.authority);
                key.is_some_and(|key| !it.is_signed_by(key, curve::verify))
            };
            let mut advice = "a second record: give it its own line";
            match record {
                Joined::Authority(key) => self.keys.push(key),
                Joined::Issuer(it) => self.delegations.push(it),
                Joined::Revocation(it) if !is_forged(&it) => self.revocations.push(it),
                _ => advice = "a second record that is corrupt: copy the file again",
            }
            self.warnings.push(format!("line {number} has {advice}"));
        }
        self.warnings.dedup();
    }
}

/// Reads the file of a node, and says what its certificate states. It does not check the signature.
pub fn read_certificate(path: &Path) -> Result<CertificateStatus, FileError> {
    read_holder(path).map(|holder| CertificateStatus::of(&holder.certificate))
}

pub(super) fn read_holder(path: &Path) -> Result<Holder, FileError> {
    const EXPECTED: &str = "a certificate that `tidings authority issue NAME` makes";
    let (mut key, mut certificate, mut delegation) = (None, None, None);
    read_secret(path, EXPECTED, |word, bytes| match word {
        NODE_KEY => key.replace(read_seed(bytes)?).is_none().then_some(()),
        ISSUER => delegation.replace(Delegation::decode(bytes).ok()?).is_none().then_some(()),
        CERTIFICATE => {
            certificate.replace(NodeCertificate::decode(bytes).ok()?).is_none().then_some(())
        }
        _ => None,
    })?;
    let (seed, certificate) = key.zip(certificate).ok_or_else(|| expected(path, EXPECTED))?;
    Ok(Holder { seed, certificate, delegation })
}

pub(crate) fn read_authority_key(path: &Path) -> Result<SigningKey, FileError> {
    read_key(path, AUTHORITY_KEY, "the key that `tidings authority init` makes")
}

pub(super) fn read_issuer_key(path: &Path) -> Result<SigningKey, FileError> {
    read_key(path, ISSUER_KEY, "the key that `tidings authority delegate` makes")
}

fn read_key(path: &Path, kind: &str, what: &'static str) -> Result<SigningKey, FileError> {
    let mut key = None;
    read_secret(path, what, |word, bytes| {
        (word == kind && key.replace(read_seed(bytes)?).is_none()).then_some(())
    })?;
    signing_key(path, &*key.ok_or_else(|| expected(path, what))?)
}

pub(super) fn read_authorities(path: &Path) -> Result<Authorities, FileError> {
    parse_authorities(path, &read_authorities_text(path)?)
}

pub(super) fn read_authorities_text(path: &Path) -> Result<Zeroizing<String>, FileError> {
    match read_text(path, FILE_BYTES_MAX) {
        Ok(text) => Ok(text),
        Err(error) if error.kind() == ErrorKind::FileTooLarge => Err(limit_reached(path)),
        Err(source) => Err(unreadable_authorities(path, source)),
    }
}

pub(super) fn parse_authorities(path: &Path, text: &str) -> Result<Authorities, FileError> {
    let mut listed = Authorities::default();
    parse_lines(text, &mut |word, bytes| listed.add_line(word, bytes)).map_err(|number| {
        let fault = FileFault::Line { number, expected: FILE_OF_AUTHORITIES };
        FileError { path: path.to_owned(), fault }
    })?;
    listed.add_joined(text);
    if let Some(mode) = mode_with(path, 0o002) {
        let risk = "lets every user of this host add an authority";
        listed.warnings.push(format!("mode {mode:04o} {risk}: expected 0644"));
    }
    listed.keys.sort_unstable();
    listed.keys.dedup();
    match listed.keys.len() {
        0 => Err(expected(path, FILE_OF_AUTHORITIES)),
        1..=AUTHORITIES_MAX => Ok(listed),
        _ => Err(expected(path, FEWER_AUTHORITIES)),
    }
}

pub(super) fn signing_key(path: &Path, seed: &[u8; 32]) -> Result<SigningKey, FileError> {
    SigningKey::new(seed).ok_or_else(|| expected(path, "a build with the feature `encryption`"))
}

pub(super) fn expected(path: &Path, what: impl Into<String>) -> FileError {
    FileError { path: path.to_owned(), fault: FileFault::Expected(what.into()) }
}

pub(super) fn unreadable_authorities(path: &Path, source: io::Error) -> FileError {
    let fault = FileFault::Unreadable { source, expected: FILE_OF_AUTHORITIES };
    FileError { path: path.to_owned(), fault }
}

pub(super) fn unwritable(path: &Path) -> impl Fn(io::Error) -> FileError {
    |e| FileError { path: path.to_owned(), fault: FileFault::Unwritable(e) }
}

fn read_seed(bytes: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
    bytes.try_into().ok().map(Zeroizing::new)
}

/// Gives the word and the bytes of each line to `take`, which returns `None` to refuse it.
fn read_secret(
    path: &Path,
    expected: &'static str,
    mut take: impl FnMut(&str, &[u8]) -> Option<()>,
) -> Result<(), FileError> {
    let error = |fault| FileError { path: path.to_owned(), fault };
    let text = read_text(path, FILE_BYTES_MAX)
        .map_err(|source| error(FileFault::Unreadable { source, expected }))?;
    parse_lines(&text, &mut take).map_err(|number| error(FileFault::Line { number, expected }))?;
    // Only its owner may write a secret, and only its group may read it too.
    match mode_with(path, 0o027) {
        Some(mode) => Err(error(FileFault::Mode { mode })),
        None => Ok(()),
    }
}

/// The error is the number of a line.
pub(crate) fn parse_lines(
    text: &str,
    take: &mut dyn FnMut(&str, &[u8]) -> Option<()>,
) -> Result<(), usize> {
    for (number, line) in lines(text) {
        let mut words = line.split_whitespace();
        let Some(word) = words.next().filter(|word| !word.starts_with('#')) else { continue };
        // People type the version, and may leave out its zero.
        let digits = words.next().map(|digits| if digits == "2" { "02" } else { digits });
        let bytes = digits.and_then(from_hex).ok_or(number)?;
        take(&word.to_ascii_lowercase(), &bytes).ok_or(number)?;
    }
    Ok(())
}

/// Each line with its number.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.split('\n').flat_map(|line| line.trim_end_matches('\r').split('\r')))
}

pub(super) fn read_text(path: &Path, bytes_max: u64) -> io::Result<Zeroizing<String>> {
    // Opening a named pipe would wait for a writer.
    let size = Some(std::fs::metadata(path)?).filter(|it| it.is_file()).map(|it| it.len());
    let size = size.ok_or_else(|| io::Error::other("not a regular file"))?;
    if size > bytes_max {
        return Err(io::Error::new(
            ErrorKind::FileTooLarge,
            format!("larger than {} MiB", bytes_max >> 20),
        ));
    }
    // With room for all of it, no copy of a secret stays behind in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(size as usize + 1));
    File::open(path)?.take(bytes_max).read_to_end(&mut bytes)?;
    text::decode(&bytes)
}

/// The mode of a file that has any of these permission bits.
#[cfg(unix)]
fn mode_with(path: &Path, bits: u32) -> Option<u32> {
    let mode =
        std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(path).ok()?.permissions());
    (mode & bits != 0).then_some(mode & 0o777)
}

#[cfg(not(unix))]
fn mode_with(_: &Path, _: u32) -> Option<u32> {
    None
}

pub(super) fn from_hex(word: &str) -> Option<Zeroizing<Vec<u8>>> {
    HEXLOWER_PERMISSIVE.decode(word.as_bytes()).ok().map(Zeroizing::new)
}

/// One line of a file.
pub(super) fn line(word: &str, bytes: &[u8], note: &str) -> Zeroizing<String> {
    let mut line =
        Zeroizing::new(String::with_capacity(word.len() + 2 * bytes.len() + note.len() + 8));
    line.push_str(word);
    line.push(' ');
    HEXLOWER.encode_append(bytes, &mut line);
    line.extend("  ".chars().chain(note.chars()).filter(|c| !c.is_control() && !note.is_empty()));
    line.push('\n');
    line
}

/// Adds lines to a file that only this program writes, and that may be too long to read each time.
pub(super) fn append_plain(path: &Path, lines: &str, bytes_max: u64) -> io::Result<()> {
    let mut file = File::options().create(true).read(true).append(true).open(path)?;
    let mut last = *b"\n";
    if file.metadata()?.len() > 0 {
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut last)?;
    }
    let start = if last == *b"\n" { "" } else { "\n" };
    append_within(file, format!("{start}{lines}").as_bytes(), bytes_max)?;
    sync_name(path)
}

/// Writes a file that only its owner may read, and that does not exist yet.
pub(super) fn create_secret(path: &Path, parts: &[&str]) -> io::Result<()> {
    let mut file = private::options().create_new(true).open(path)?;
    parts.iter().try_for_each(|part| file.write_all(part.as_bytes()))?;
    file.sync_all().and_then(|()| sync_name(path))
}

pub(super) const AUTHORITIES_MAX: usize = 8;
pub(super) const FEWER_AUTHORITIES: &str = "at most 8 authorities: delete the lines of old ones";
/// Enough for 200,000 revocations of names of 50 bytes. A larger file is neither read nor written.
pub(super) const FILE_BYTES_MAX: u64 = 64 << 20;
const FILE_OF_AUTHORITIES: &str = "the file of authorities that `tidings authority init` makes";
