//! The certificate revocation list: certificates that the CA has signed but no member accepts, because their keys are
//! compromised.
//!
//! An operator revokes a certificate on any member. That member informs the connected members at once and the others
//! when they connect, and each stores the list in its data directory. A listed certificate is rejected, and connections
//! that use it are closed.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_cluster::NodeId;
use holdfast_io::atomic_file;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::refusal::ConnectionRefusal;
use crate::peers::tags;

/// Maximum number of revoked certificates. The list never shrinks, but even one entry per year would be a
/// lot.
pub(crate) const REVOKED_MAX: usize = 1_024;

const INVALID_FINGERPRINT: &str = "a fingerprint has 64 hexadecimal digits";
/// Length of one encoded revocation.
const REVOCATION_OCTETS: usize = 32 + 8 + 8;

/// SHA-256 over a certificate (DER), written in hexadecimal digits as `openssl x509 -fingerprint -sha256`
/// does, without its colons.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Fingerprint([u8; 32]);

/// An entry of the revocation list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revocation {
    pub certificate: Fingerprint,
    /// The node for which the certificate was issued, or 0 if unknown.
    pub node: NodeId,
    /// The Unix time of the revocation, in seconds.
    pub since: u64,
}

impl Fingerprint {
    /// Computes a certificate's fingerprint.
    pub fn of(certificate: &CertificateDer<'_>) -> Self {
        let digest = ring::digest::digest(&ring::digest::SHA256, certificate);
        Self(digest.as_ref().try_into().expect("SHA-256 has 32 octets"))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        hex::FromHex::from_hex(text.replace(':', "")).map(Self).map_err(|_| INVALID_FINGERPRINT)
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Fingerprint> for String {
    fn from(fingerprint: Fingerprint) -> Self {
        fingerprint.to_string()
    }
}

/// This node's revocation list and its file.
#[derive(Debug)]
pub(super) struct RevocationList {
    all: ArcSwap<BTreeMap<Fingerprint, Revocation>>,
    file: PathBuf,
    /// Whether the file has all entries. Locked while the list or the file is changed.
    is_saved: Mutex<bool>,
}

impl RevocationList {
    /// Loads the list. A missing file is an empty list.
    pub(super) fn open(file: PathBuf) -> io::Result<Self> {
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| file_error(&file, &error))?,
        };
        let all: Option<BTreeMap<_, _>> = text.lines().map(parse_line).collect();
        let all = all.ok_or_else(|| file_error(&file, &"the file contains an invalid line"))?;
        Ok(Self { all: ArcSwap::from_pointee(all), file, is_saved: Mutex::new(true) })
    }

    /// Returns all entries, sorted by fingerprint.
    pub(super) fn all(&self) -> Vec<Revocation> {
        self.all.load().values().copied().collect()
    }

    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        let all = self.all.load();
        !all.is_empty() && all.contains_key(&Fingerprint::of(certificate))
    }

    /// Returns an error if this certificate of `node` is revoked.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        node: NodeId,
    ) -> Result<(), ConnectionRefusal> {
        match self.contains(certificate) {
            true => Err(ConnectionRefusal::Revoked(node)),
            false => Ok(()),
        }
    }

    /// Adds entries, and returns those that were new. They apply even if [`Self::save`] fails.
    pub(super) fn add(&self, more: &[Revocation]) -> io::Result<Vec<Revocation>> {
        let mut is_saved = self.is_saved.lock();
        let mut all = BTreeMap::clone(&self.all.load());
        let is_new = |revocation: &&Revocation| !all.contains_key(&revocation.certificate);
        let new: Vec<Revocation> = more.iter().filter(is_new).copied().collect();
        if new.is_empty() {
            return Ok(new);
        }
        all.extend(new.iter().map(|revocation| (revocation.certificate, *revocation)));
        if all.len() > REVOKED_MAX {
            let text = format!("the limit of {REVOKED_MAX} revoked certificates is reached; create a new CA");
            return Err(io::Error::other(text));
        }
        self.all.store(Arc::new(all));
        *is_saved = false;
        Ok(new)
    }

    /// Writes the list to disk, unless the file is up to date.
    pub(super) fn save(&self) -> io::Result<()> {
        let mut is_saved = self.is_saved.lock();
        if !*is_saved {
            let line = |Revocation { certificate, node, since }| format!("{certificate} {node} {since}\n");
            let text = String::from_iter(self.all().into_iter().map(line));
            atomic_file::replace(&self.file, text.as_bytes()).map_err(|error| {
                let effect = "the revocation applies, but this node forgets it in a restart until a member \
                              repeats it. Fix the cause, and run \"holdfast cluster revoke\" on this node";
                file_error(&self.file, &format_args!("{error}; {effect}"))
            })?;
            *is_saved = true;
        }
        Ok(())
    }
}

fn file_error(file: &std::path::Path, what: &dyn fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {what}", file.display()))
}

fn parse_line(line: &str) -> Option<(Fingerprint, Revocation)> {
    let mut words = line.split(' ');
    let revocation = Revocation {
        certificate: words.next()?.parse().ok()?,
        node: words.next()?.parse().ok()?,
        since: words.next()?.parse().ok()?,
    };
    Some((revocation.certificate, revocation))
}

/// Encodes revocations for another member.
pub(super) fn encode(revocations: &[Revocation]) -> Vec<u8> {
    let mut octets = vec![tags::REVOCATIONS];
    for revocation in revocations {
        octets.extend(revocation.certificate.0);
        octets.extend(revocation.node.get().to_be_bytes());
        octets.extend(revocation.since.to_be_bytes());
    }
    octets
}

/// Decodes a message. Returns `None` if it is malformed or of another type.
pub(super) fn decode(octets: &[u8]) -> Option<Vec<Revocation>> {
    let (revocations, []) = octets.strip_prefix(&[tags::REVOCATIONS])?.as_chunks::<REVOCATION_OCTETS>()
    else {
        return None;
    };
    let number = |octets: &[u8]| u64::from_be_bytes(octets.try_into().expect("eight octets"));
    let read = |octets: &[u8; REVOCATION_OCTETS]| Revocation {
        certificate: Fingerprint(*octets.first_chunk().expect("the record has a fingerprint")),
        node: NodeId::new(number(&octets[32..40])),
        since: number(&octets[40..]),
    };
    Some(revocations.iter().map(read).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revocation(first: u8) -> Revocation {
        Revocation {
            certificate: Fingerprint(std::array::from_fn(|at| first.wrapping_add(at as u8))),
            node: NodeId::new(3),
            since: 1_766_000_000,
        }
    }

    #[test]
    fn list_round_trips_through_the_file_and_the_wire_format() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("revoked");
        let revoked = RevocationList::open(file.clone()).expect("a missing file is valid");
        let some = [revocation(7), revocation(1)];
        assert_eq!(revoked.add(&some).expect("added"), some);
        assert_eq!(revoked.add(&some).expect("nothing to do"), []);
        revoked.save().expect("written");
        let mut all = revoked.all();
        assert_eq!(RevocationList::open(file.clone()).expect("read").all(), all);
        assert_eq!(decode(&encode(&all)).as_ref(), Some(&all));
        assert_eq!(decode(&encode(&all)[..60]), None);
        assert_eq!(decode(&[0xd4]), None, "a different command");
        all.reverse();
        assert_eq!(all, some);
        std::fs::write(&file, "whatever\n").expect("written");
        let error = RevocationList::open(file).expect_err("no revocation");
        assert!(error.to_string().contains("revoked: the file contains an invalid line"), "{error}");
    }

    #[test]
    fn fingerprint_uses_the_openssl_format_with_optional_colons() {
        let text = revocation(0xf0).certificate.to_string();
        assert!(text.starts_with("f0f1f2") && text.len() == 64);
        let with_colons: Vec<&str> =
            text.as_bytes().chunks(2).map(|two| std::str::from_utf8(two).expect("digits")).collect();
        assert_eq!(with_colons.join(":").to_uppercase().parse(), Ok(revocation(0xf0).certificate));
        for wrong in [
            "",
            "f0",
            &text[1..],
            &format!("{text}00"),
            &text.replace('f', "g"),
            &text.replace('f', "+"),
            &text.replace('f', "ü"),
        ] {
            assert!(wrong.parse::<Fingerprint>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn file_of_release_e42d45e_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("revoked");
        let text = "0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f20 3 1766000000\n\
                    0708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f20212223242526 3 1766000000\n";
        fs::write(&file, text).expect("written");
        let revoked = RevocationList::open(file).expect("a valid file");
        assert_eq!(revoked.all(), [revocation(1), revocation(7)]);
    }
}
