//! Tests that the names and versions of secrets are persisted, and recovered from `workloads.json`.

use super::*;
use crate::store::rows::secret::{decode, encode};

/// Secrets in the format of schema version 16, which later versions must still read.
const STORED: &str = concat!(
    r#"[{"key":"shop/a","version":"local-1","updatedAtMs":7},"#,
    r#"{"key":"shop/b","version":"local-2","updatedAtMs":8,"origin":{"file":"a.yaml"}}]"#,
);

#[test]
fn secrets_keep_their_format_and_survive_the_loss_of_either_file() {
    let test_dir = TestDir::new();
    let secrets = Arc::new(decode(STORED).unwrap());
    commit_ok(&mut test_dir.open().store, true, vec![Write::Secrets(secrets)]);
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    assert_eq!(encode(&test_dir.open().secrets), STORED);
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    assert_eq!(encode(&test_dir.open().secrets), STORED);
}
