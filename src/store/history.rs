//! Keeps the most recent manifests of each workload, for `bargee history` and `bargee rollback`.
//!
//! A manifest is written in the same transaction as the workload's row, and is read only on
//! request. The backup file `workloads.json` has no history, so a database that is rebuilt from it
//! has only the current manifests.

use rusqlite::{Connection, OptionalExtension, Row, params};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::checksum::Checksum;
use super::database::{WriteError, text};
use super::error::StoreError;
use super::rows::common::{self, SecretDigests, is_default};
use super::{Store, StoredManifestParser};
use crate::domain::ids::Uid;
use crate::domain::record::history::HistoryEntry;
use crate::domain::record::{ContainerRecord, WorkloadRecord};
use crate::domain::spec::Digest;
use crate::limits::MANIFESTS_KEPT;

/// The stored form of a manifest in the `history` table. The JSON keys must not change.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    #[serde(borrow)]
    manifest: &'a RawValue,
    #[serde(default, skip_serializing_if = "is_default")]
    secret_digests: SecretDigests,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    image_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    digest: Option<Digest>,
}

impl Store {
    /// Reads the stored manifests of a workload, oldest first. Skips those that fail their checksum
    /// or no longer pass validation.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub fn history(
        &self,
        uid: &Uid,
        parse: StoredManifestParser<'_>,
    ) -> Result<Vec<HistoryEntry>, StoreError> {
        let entries = match &self.connection {
            Some(connection) => read(connection, uid, parse),
            None => super::database::connect(&self.files.database)
                .and_then(|connection| read(&connection, uid, parse)),
        };
        entries.map_err(|error| StoreError::sqlite("read", &self.files.database, error))
    }
}

fn read(
    connection: &Connection,
    uid: &Uid,
    parse: StoredManifestParser<'_>,
) -> rusqlite::Result<Vec<HistoryEntry>> {
    let decode = |row: &Row<'_>| {
        let number = |column: usize| u64::try_from(row.get::<_, i64>(column).ok()?).ok();
        let (generation, body) = (number(0)?, text(row, 3).ok()?);
        if text(row, 4).ok()? != sum(uid, generation, &body) {
            return None;
        }
        let Body { manifest, secret_digests, image_id, digest } =
            serde_json::from_str(&body).ok()?;
        Some(HistoryEntry {
            generation,
            applied_at_ms: number(1).unwrap_or(0),
            failed: number(2) == Some(1),
            manifest: common::parse_manifest(manifest, secret_digests, parse).ok()?,
            image_id,
            digest,
        })
    };
    let sql = "SELECT generation, at_ms, failed, body, sum FROM history
               WHERE uid = ?1 ORDER BY generation";
    let mut statement = connection.prepare(sql)?;
    let rows = statement.query_map([uid.as_str()], |row| Ok(decode(row)))?;
    rows.filter_map(Result::transpose).collect()
}

/// Makes the manifest in `record` the newest one in its workload's history, and drops the oldest
/// ones beyond the limit. Writes nothing if that manifest is already the newest. `now_ms` is the
/// Unix time at which the manifest was applied, or 0 if that is unknown.
pub(super) fn put(
    connection: &Connection,
    record: &WorkloadRecord,
    now_ms: u64,
) -> Result<(), WriteError> {
    let WorkloadRecord { uid, generation, manifest, .. } = record;
    let invalid = |message| WriteError::Row(uid.clone(), message);
    let body = Body {
        manifest: common::as_raw_json(&manifest.json).map_err(invalid)?,
        secret_digests: common::secret_digests(manifest),
        image_id: record.revision.image_id.clone(),
        digest: record.revision.digest.clone(),
    };
    let body = serde_json::to_string(&body).map_err(|error| invalid(error.to_string()))?;
    let sum = sum(uid, *generation, &body);
    let sql = "SELECT sum FROM history WHERE uid = ?1 ORDER BY generation DESC LIMIT 1";
    let newest = connection.query_row(sql, [uid.as_str()], |row| text(row, 0)).optional()?;
    if newest.as_ref() == Some(&sum) {
        return Ok(());
    }
    put_running_image_id(connection, record)?;
    let at_ms = if *generation == 1 { record.created_at_ms } else { now_ms };
    let (uid, generation, at_ms) = (uid.as_str(), generation.cast_signed(), at_ms.cast_signed());
    // A commit that was reported as failed may still have been written. Delete any history entries
    // that it left behind.
    let sql = "DELETE FROM history WHERE uid = ?1 AND generation > ?2";
    connection.execute(sql, params![uid, generation])?;
    // A generation keeps its time when its image ID becomes known.
    let sql = "INSERT INTO history (uid, generation, at_ms, failed, body, sum)
               VALUES (?1, ?2, ?3, 0, ?4, ?5)
               ON CONFLICT (uid, generation) DO UPDATE SET body = ?4, sum = ?5";
    connection.execute(sql, params![uid, generation, at_ms, body, sum])?;
    let sql = format!(
        "DELETE FROM history WHERE uid = ?1 AND generation <= (SELECT generation FROM history
             WHERE uid = ?1 ORDER BY generation DESC LIMIT 1 OFFSET {MANIFESTS_KEPT})"
    );
    connection.execute(&sql, [uid])?;
    Ok(())
}

/// Stores the image ID of the older generation that `record` still runs. The record may not have
/// been written since that generation started, or only by an agent that stored no image IDs.
fn put_running_image_id(connection: &Connection, record: &WorkloadRecord) -> rusqlite::Result<()> {
    let (uid, generation) = (&record.uid, record.observed_generation);
    let old = record.current.as_ref().filter(|current| current.generation <= generation);
    let id =
        old.and_then(ContainerRecord::known_image_id).filter(|_| generation < record.generation);
    let Some(id) = id else { return Ok(()) };
    let add_id = |row: &Row<'_>| {
        let (stored, stored_sum) = (text(row, 0).ok()?, text(row, 1).ok()?);
        if stored_sum != sum(uid, generation, &stored) {
            return None;
        }
        let body: Body<'_> = serde_json::from_str(&stored).ok()?;
        serde_json::to_string(&Body { image_id: Some(id.to_owned()), ..body }).ok()
    };
    let (key, number) = (uid.as_str(), generation.cast_signed());
    let sql = "SELECT body, sum FROM history WHERE uid = ?1 AND generation = ?2";
    let body = connection.query_row(sql, params![key, number], |row| Ok(add_id(row))).optional()?;
    if let Some(body) = body.flatten() {
        let sql = "UPDATE history SET body = ?3, sum = ?4 WHERE uid = ?1 AND generation = ?2";
        connection.execute(sql, params![key, number, body, sum(uid, generation, &body)])?;
    }
    Ok(())
}

/// Marks one generation in a workload's history as failed.
pub(super) fn mark_failed(
    connection: &Connection,
    uid: &Uid,
    generation: u64,
) -> Result<(), WriteError> {
    let sql = "UPDATE history SET failed = 1 WHERE uid = ?1 AND generation = ?2";
    connection.execute(sql, params![uid.as_str(), generation.cast_signed()])?;
    Ok(())
}

/// Deletes all stored manifests of a workload.
pub(super) fn delete(connection: &Connection, uid: &Uid) -> Result<(), WriteError> {
    connection.execute("DELETE FROM history WHERE uid = ?1", [uid.as_str()])?;
    Ok(())
}

/// Updates the manifest history to match the stored workloads, `records`, after a database upgrade
/// or repair. Writes nothing if the history already matches.
pub(super) fn repair(
    connection: &Connection,
    records: &[WorkloadRecord],
) -> Result<(), WriteError> {
    connection.execute("DELETE FROM history WHERE uid NOT IN (SELECT uid FROM workloads)", [])?;
    records.iter().try_for_each(|record| put(connection, record, 0))
}

fn sum(uid: &Uid, generation: u64, body: &str) -> String {
    Checksum::of(&[uid.as_str().as_bytes(), &generation.to_be_bytes(), body.as_bytes()])
}
