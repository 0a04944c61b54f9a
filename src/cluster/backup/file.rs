//! The format of a backup file: a header, one line for each key, and a checksum, all as JSON lines.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Backup, RestoreError};
use crate::domain::cluster::transaction::{Entry, ValuePool};
use crate::limits::{CLUSTER_BACKUP_BYTES, CLUSTER_TRANSACTION_BYTES};

const VERSION: u32 = 1;
/// The length at which a line is rejected. Base64 makes a value a third larger.
const LINE_BYTES: u64 = 2 * CLUSTER_TRANSACTION_BYTES as u64;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Line {
    BargeeClusterBackup {
        version: u32,
        retired_ms: Option<u64>,
        taken_ms: u64,
    },
    Entry {
        key: String,
        value: String,
    },
    /// The SHA-256 of all earlier lines.
    Sha256(String),
}

impl Backup {
    /// Writes the backup file.
    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let Self { retired_ms, taken_ms, .. } = *self;
        let header = Line::BargeeClusterBackup { version: VERSION, retired_ms, taken_ms };
        let entries = self.values.iter();
        let entries = entries
            .map(|(key, value)| Line::Entry { key: key.clone(), value: STANDARD.encode(value) });
        let mut hasher = Sha256::new();
        for line in [header].into_iter().chain(entries) {
            let text = serde_json::to_string(&line)? + "\n";
            hasher.update(&text);
            to.write_all(text.as_bytes())?;
        }
        let checksum = Line::Sha256(STANDARD.encode(hasher.finalize()));
        writeln!(to, "{}", serde_json::to_string(&checksum)?)
    }

    /// Reads a whole backup file, and verifies its checksum.
    pub fn read(file: impl Read) -> Result<Self, RestoreError> {
        let invalid = |problem: &str| RestoreError::Invalid(problem.to_owned());
        let mut file = BufReader::new(file.take(CLUSTER_BACKUP_BYTES));
        let mut hasher = Sha256::new();
        let (retired_ms, taken_ms) = match read_line(&mut file, &mut hasher)? {
            Some(Line::BargeeClusterBackup { version: VERSION, retired_ms, taken_ms }) => {
                (retired_ms, taken_ms)
            }
            Some(Line::BargeeClusterBackup { .. }) => {
                return Err(invalid("a newer version of bargee wrote it"));
            }
            _ => return Err(invalid("'bargee cluster backup' did not write it")),
        };
        let (mut values, mut pool) = (BTreeMap::new(), ValuePool::default());
        let damaged = || invalid("it is incomplete or damaged");
        loop {
            let before = hasher.clone();
            match read_line(&mut file, &mut hasher)? {
                Some(Line::Entry { key, value }) => {
                    let value = STANDARD.decode(value).map_err(|_| damaged())?;
                    let mut entry = Entry { key, value: Some(value.into()) };
                    pool.share(&mut entry);
                    values.extend(entry.value.map(|value| (entry.key, value)));
                }
                Some(Line::Sha256(sum)) => {
                    let is_intact = sum == STANDARD.encode(before.finalize())
                        && file.fill_buf().map_err(RestoreError::Read)?.is_empty();
                    return if is_intact {
                        Ok(Self { values, retired_ms, taken_ms })
                    } else {
                        Err(damaged())
                    };
                }
                _ if file.get_ref().limit() == 0 => return Err(invalid("it is too large")),
                _ => return Err(damaged()),
            }
        }
    }
}

/// Reads a line and adds it to `hasher`. Returns `None` if it is missing or cannot be decoded.
fn read_line(file: &mut impl BufRead, hasher: &mut Sha256) -> Result<Option<Line>, RestoreError> {
    let mut text = Vec::new();
    file.take(LINE_BYTES).read_until(b'\n', &mut text).map_err(RestoreError::Read)?;
    hasher.update(&text);
    Ok(serde_json::from_slice(&text).ok())
}
