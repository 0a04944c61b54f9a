//! Tests how a user-supplied name or UID prefix is resolved to a workload.

use std::sync::Arc;

use bargee::api::select::select;
use bargee::domain::record::Desired;
use bargee::domain::status::WorkloadStatus;

use crate::support::fake_backend::{DB, JOB, WEB, view};

/// UID of a test workload whose name is also a prefix of other workloads' UIDs.
const HEX: &str = "33333333-0000-4000-8000-000000000004";

fn resolve(name: &str) -> Result<String, u16> {
    let views: Vec<Arc<WorkloadStatus>> = [
        view("shop", "web", WEB),
        view("lab", "web", DB),
        view("shop", "job", JOB),
        view("shop", "2222", HEX),
    ]
    .map(Arc::new)
    .to_vec();
    select(&views, name)
        .map(|view| view.manifest.key.to_string())
        .map_err(|error| error.code.status())
}

#[test]
fn selects_by_uid_key_name_or_prefix() {
    let found = [
        (WEB, "shop/web"),
        ("shop/web", "shop/web"),
        ("lab.web", "lab/web"),
        ("job", "shop/job"),
        ("1111", "shop/web"),
        ("2222AAAA", "shop/job"),
        ("11111111-0000", "shop/web"),
        ("22222", "lab/web"),
        // A workload's exact name takes precedence over other workloads' UIDs that start with the
        // same text.
        ("2222", "shop/2222"),
    ];
    for (name, key) in found {
        assert_eq!(resolve(name).as_deref(), Ok(key), "{name}");
    }
}

#[test]
fn unknown_name_is_404_and_ambiguous_name_is_409() {
    for name in ["", "111", "we", "shop/db", "shop/", "/web", "a/b/c", "1111x", "----"] {
        assert_eq!(resolve(name), Err(404), "{name}");
    }
    assert_eq!(resolve("web"), Err(409));
}

#[test]
fn replacement_wins_over_workload_being_removed() {
    let views = |removing: &[&str]| {
        let mut views =
            [view("shop", "web", WEB), view("shop", "web", DB), view("lab", "web", JOB)];
        for view in views.iter_mut().filter(|view| removing.contains(&view.uid.as_str())) {
            view.desired = Desired::Deleted;
        }
        views.map(Arc::new)
    };
    let resolve_uid = |removing: &[&str], name: &str| {
        select(&views(removing), name)
            .map(|view| view.uid.as_str().to_owned())
            .map_err(|error| error.code.status())
    };
    assert_eq!(resolve_uid(&[WEB], "shop/web").as_deref(), Ok(DB));
    assert_eq!(resolve_uid(&[WEB], WEB).as_deref(), Ok(WEB));
    // The name of a workload that is being removed still resolves to that workload, unless a new
    // workload has the same name.
    assert_eq!(resolve_uid(&[JOB], "lab/web").as_deref(), Ok(JOB));
    assert_eq!(resolve_uid(&[WEB, DB], "shop/web"), Err(409));
    assert_eq!(resolve_uid(&[JOB], "web"), Err(409));
}

#[test]
fn prefix_of_two_uids_is_ambiguous() {
    let views = [view("a", "x", DB), view("a", "y", JOB)].map(Arc::new);
    let error = select(&views, "2222").unwrap_err();
    assert_eq!(error.code.status(), 409);
    assert_eq!(error.message, format!("'2222' is ambiguous; it matches a/x ({DB}), a/y ({JOB})"));
}

#[test]
fn unknown_name_suggests_a_similar_workload() {
    let long = "a-service-whose-name-is-longer-than-most";
    let views = [view("my-app", "my-web", WEB), view("lab", "my-web", DB), view("lab", long, JOB)];
    let views = views.map(Arc::new);
    for (name, suggestion) in [
        ("my-wbe", Some("my-app/my-web")),
        ("my_app/my_wbe", Some("my-app/my-web")),
        ("lba.my-web", Some("lab/my-web")),
        (&*format!("lba/{}", long.replace('-', "_")), Some(&*format!("lab/{long}"))),
        ("database", None),
    ] {
        let message = select(&views, name).unwrap_err().message;
        assert_eq!(message.split('\'').nth(3), suggestion, "{message}");
    }
}

#[test]
fn compose_spelling_selects_a_workload_if_nothing_else_matches() {
    let views = [view("my-app", "db-init", DB), view("db", "init", WEB)].map(Arc::new);
    for (name, uid) in [("db_init", DB), ("My_App/db.init", DB), ("db.init", WEB)] {
        assert_eq!(select(&views, name).unwrap().uid.as_str(), uid, "{name}");
    }
}
