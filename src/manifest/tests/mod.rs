//! Tests of the manifest parser through its public API: files go in, and workloads or error
//! messages come out.

use super::*;

mod catalog;
mod cluster;
mod control_plane;
mod depends;
mod diff;
mod docs;
mod edgelet;
mod fields;
mod files;
mod health;
mod iofog;
mod isolation;
mod json_schema;
mod mounts;
mod networks;
mod registry;
mod round_trip;
mod secrets;

/// Returns a minimal workload manifest with the extra lines `spec`, which must be indented by two
/// spaces.
fn workload(spec: &str) -> String {
    format!(
        "apiVersion: bargee/v1\nkind: Workload\nmetadata:\n  name: web\nspec:\n  image: a\n{spec}"
    )
}

fn parse_files(files: &[(&str, &str)]) -> Result<Vec<WorkloadManifest>, Vec<String>> {
    let files: Vec<(String, String)> =
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
    let all = parse(&files, None).map(|all| all.workloads);
    all.map_err(|errors| errors.iter().map(ValidationError::to_string).collect())
}

/// Parses the manifest `text`, which must be valid, and returns its only workload.
#[track_caller]
fn accepted(text: &str) -> WorkloadManifest {
    let mut workloads = parse_files(&[("f.yaml", text)]).unwrap();
    assert_eq!(workloads.len(), 1);
    workloads.remove(0)
}

/// Asserts that parsing `text` as the file `f.yaml` fails with exactly `errors`.
#[track_caller]
fn assert_rejected(text: &str, errors: &[&str]) {
    let found = parse_files(&[("f.yaml", text)]).unwrap_err();
    assert_eq!(found, errors);
}

/// Asserts that each spec fragment fails with the error it is paired with. A fragment starts on
/// line 7 of the manifest.
#[track_caller]
fn assert_each_rejected(cases: &[(&str, &str)]) {
    for (spec, error) in cases {
        assert_rejected(&workload(spec), &[&format!("f.yaml:{error}")]);
    }
}
