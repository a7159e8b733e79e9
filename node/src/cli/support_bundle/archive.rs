//! Turns the collected files into a redacted archive with a manifest.

use std::collections::BTreeMap;
use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use holdfast_api::SupportFile;
use holdfast_daemon::support_facts::{CONFIG_FILE, program_version};
use holdfast_telemetry::redaction::PersonalData;
use serde_json::json;
use time::OffsetDateTime;

use super::collection::Files;
use super::redaction::{Redactor, without_panic_message};

/// The version of the archive's layout.
const FORMAT: u32 = 1;
const NEVER_INCLUDED: [&str; 6] =
    ["secrets", "logs", "call history", "BIRD's configuration", "IPsec state", "firewall rules"];

pub(super) struct Archive {
    created: OffsetDateTime,
    files: BTreeMap<String, String>,
    /// The reason for each file that is missing or incomplete.
    missing: BTreeMap<String, String>,
}

/// The name of the archive's only directory.
pub(super) fn name(created: OffsetDateTime) -> String {
    let (hour, minute, second) = created.to_hms();
    format!("holdfast-support-{}T{hour:02}{minute:02}{second:02}Z", created.date())
}

impl Archive {
    pub(super) fn new(collected: Files, personal: PersonalData, created: OffsetDateTime) -> Self {
        let (mut files, mut missing, mut redactor) =
            (BTreeMap::new(), BTreeMap::new(), Redactor::new(personal));
        for (_, file) in collected.iter().filter(|(path, _)| path.ends_with(CONFIG_FILE)) {
            if let Ok(SupportFile::Redacted(config)) = file {
                redactor.note_profiles(config);
            }
        }
        for (path, file) in collected {
            match file {
                Ok(file) => files.insert(path.clone(), redactor.file(&path, file)),
                Err(reason) => missing.insert(path, without_panic_message(&reason)),
            };
        }
        let manifest = json!({
            "format": FORMAT,
            "program": program_version(),
            "created_unix_s": created.unix_timestamp(),
            "personal_data": personal == PersonalData::Included,
            "files": Vec::from_iter(files.keys()),
            "missing": missing,
            "never_included": NEVER_INCLUDED,
        });
        files.insert("manifest.json".to_owned(), format!("{manifest:#}\n"));
        Self { created, files, missing }
    }

    pub(crate) fn file_count(&self) -> u64 {
        self.files.len() as u64
    }

    /// Describes what is missing, with one line for each reason.
    pub(super) fn gaps(&self) -> impl Iterator<Item = String> {
        let mut by_reason = BTreeMap::<_, Vec<&str>>::new();
        for (path, reason) in &self.missing {
            by_reason.entry(reason).or_default().push(path);
        }
        by_reason.into_iter().map(|(reason, paths)| format!("missing {}: {reason}", paths.join(", ")))
    }

    pub(super) fn write(&self, to: impl Write) -> io::Result<()> {
        let mut tar = tar::Builder::new(GzEncoder::new(to, Compression::default()));
        for (path, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(self.created.unix_timestamp().unsigned_abs());
            tar.append_data(&mut header, format!("{}/{path}", name(self.created)), text.as_bytes())?;
        }
        tar.into_inner()?.finish()?.flush()
    }
}
