//! Tests of the response parsers, mostly on recordings of real Controllers.

use super::*;
use crate::domain::iofog::response::{self as parser, Changes, Intervals, Resource};

const RECORDINGS: [&str; 2] = [
    include_str!("../../../../tests/fixtures/iofog/controller-3.0.4.jsonl"),
    include_str!("../../../../tests/fixtures/iofog/controller-3.7.3.jsonl"),
];

fn read(
    resource: Resource,
    response: &ControllerResponse,
) -> Result<ControllerDefinitions, ControllerError> {
    let mut definitions = ControllerDefinitions::default();
    parser::fill(&mut definitions, resource, parser::entries(resource, response)?)?;
    Ok(definitions)
}

fn read_entries(resource: Resource, entries: Value) -> ControllerDefinitions {
    read(resource, &response(200, &json!({ (resource.name()): entries }))).unwrap()
}

#[test]
fn recorded_responses_are_accepted_or_classified() {
    use Resource::{Knowledge, Microservices, Models, Registries, VolumeMounts};
    for recording in RECORDINGS {
        let (mut checked, mut changes) = (0, None);
        for line in recording.lines() {
            let call: Value = serde_json::from_str(line).unwrap();
            let text = |key: &str| call[key].as_str().unwrap();
            let path = text("path").trim_start_matches("/api/v3/");
            let answer = response(call["status"].to_string().parse().unwrap(), &call["answer"]);
            let resource = [Registries, VolumeMounts, Models, Knowledge, Microservices]
                .into_iter()
                .find(|resource| resource.request().path == path);
            let result = match (format!("{} {path}", text("method")).as_str(), resource) {
                (CHANGES, _) => Changes::parse(&answer).map(|parsed| changes = Some(parsed)),
                (CONFIG, _) => Intervals::parse(&answer).map(drop),
                (ACKNOWLEDGE | STATUS, _) => parser::accepted(&answer),
                (_, Some(resource)) => read(resource, &answer).map(|all| {
                    let count =
                        all.microservices.len() + all.registries.len() + all.volume_mounts.len();
                    let recorded = call["answer"][resource.name()].as_array().unwrap();
                    assert_eq!(count, recorded.len(), "{line}");
                }),
                _ => continue,
            };
            let expected = match answer.status {
                200 | 204 => Ok(()),
                401 => Err(ControllerErrorReason::Unauthorized),
                _ => Err(ControllerErrorReason::BadResponse),
            };
            assert_eq!(result.map_err(|error| error.reason), expected, "{line}");
            if let Some(resource) = resource.filter(|_| answer.status != 401) {
                assert_eq!(changes.as_ref().unwrap().may_lack(resource), answer.status == 404);
            }
            checked += 1;
        }
        assert!(checked > 100, "checked only {checked} responses");
    }
}

#[test]
fn only_meaningful_order_makes_microservices_differ() {
    let with = |key: &str, list: [&Value; 2]| {
        read_entries(Resource::Microservices, json!([{ "uuid": "a", (key): list }]))
    };
    let variable = |key, value| json!({ "key": key, "value": value });
    let cases = [
        ("portMappings", json!({ "portInternal": 80 }), json!({ "portInternal": 53 }), true),
        ("env", variable("A", "1"), variable("B", "1"), true),
        ("env", variable("A", "1"), variable("A", "2"), false),
        ("cmd", json!("sh"), json!("-c"), false),
    ];
    for (key, a, b, is_same) in cases {
        assert_eq!(with(key, [&a, &b]) == with(key, [&b, &a]), is_same, "{a} {b}");
    }
}

#[test]
fn deleted_controller_and_unsafe_entries_are_not_microservices() {
    let entries = json!([
        { "uuid": "a", "env": 7, "portMappings": "x" },
        { "uuid": "b", "delete": true },
        { "uuid": "c", "isController": true },
        { "uuid": "../d" },
    ]);
    let definitions = read_entries(Resource::Microservices, entries);
    assert_eq!(definitions.microservices.into_keys().collect::<Vec<_>>(), [Uid::new("a")]);
    assert_eq!(definitions.warnings.len(), 1);
}

#[test]
fn malformed_entry_is_left_out_without_revealing_its_content() {
    let entries = json!([
        { "name": "bad", "data": "s3cret" },
        { "name": "empty", "data": null, "future": 1 },
        { "name": "good", "data": { "key": "s3cret" } },
    ]);
    let definitions = read_entries(Resource::VolumeMounts, entries);
    let names: Vec<_> = definitions.volume_mounts.iter().map(|mount| mount.name.as_str()).collect();
    assert_eq!((names, definitions.warnings.len()), (vec!["empty", "good"], 1));
    assert!(!format!("{definitions:?}").contains("s3cret"));
}

#[test]
fn too_many_files_fail_the_list_of_volume_mounts() {
    let keys = 0..=crate::limits::IOFOG_MAX_MOUNT_FILES;
    let data: BTreeMap<_, _> = keys.map(|key| (key, "")).collect();
    let body = json!({ "volumeMounts": [{ "name": "big", "data": data }] });
    assert!(read(Resource::VolumeMounts, &response(200, &body)).is_err());
}

#[test]
fn catalog_items_accept_nulls() {
    let entries = json!([{ "name": "m", "repo": "a/b", "registryId": 3, "files": null }]);
    let (name, repo) = ("m".to_owned(), "a/b".to_owned());
    let expected = [ControllerItem { name, repo, registry_id: Some(3), ..Default::default() }];
    assert_eq!(read_entries(Resource::Models, entries.clone()).models, expected);
    assert_eq!(read_entries(Resource::Knowledge, entries).knowledge, expected);
}
