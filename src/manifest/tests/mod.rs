//! Tests of the room as its users see it: files in, workloads or sentences out.

use super::*;

mod depends;

mod fields;

mod files;

mod health;

mod isolation;

mod registry;

mod round_trip;

mod table;

/// A workload with `spec` lines, indented by two, behind its image.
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

/// The one workload of `text`.
#[track_caller]
fn accepted(text: &str) -> WorkloadManifest {
    let mut workloads = parse_files(&[("f.yaml", text)]).unwrap();
    assert_eq!(workloads.len(), 1);
    workloads.remove(0)
}

/// What is said of `text`, in file `f.yaml`.
#[track_caller]
fn assert_rejected(text: &str, errors: &[&str]) {
    let found = parse_files(&[("f.yaml", text)]).unwrap_err();
    assert_eq!(found, errors);
}

/// What is said of each `spec`, whose first line is line 7.
#[track_caller]
fn assert_each_rejected(cases: &[(&str, &str)]) {
    for (spec, error) in cases {
        assert_rejected(&workload(spec), &[&format!("f.yaml:{error}")]);
    }
}
