//! Tests that `docs/openapi.yaml` matches the API's routes.

use std::collections::BTreeSet;

use bargee::api::parse_route;
use bargee::yaml::{self, Bounds, Diagnostics, Node, Value as Yaml};
use serde_json::Value;

fn json(node: &Node) -> Value {
    match &node.value {
        Yaml::Scalar(scalar) => scalar.text.clone().into(),
        Yaml::Sequence(items) => items.iter().map(|item| json(item)).collect(),
        Yaml::Mapping(all) => {
            all.iter().map(|pair| (pair.key.clone(), json(&pair.value))).collect()
        }
    }
}

/// Parses `docs/openapi.yaml` into JSON, with every scalar as a string.
fn document() -> Value {
    json(
        &yaml::read(
            include_str!("../../../docs/openapi.yaml"),
            Bounds::FILE,
            &mut Diagnostics::default(),
        )[0],
    )
}

/// An OpenAPI operation: one HTTP method on one path.
pub struct Operation {
    pub method: String,
    pub path: String,
    pub statuses: Vec<u16>,
    /// The name, location (`path` or `query`) and example value of each parameter of the OpenAPI
    /// operation.
    parameters: Vec<[String; 3]>,
}

impl Operation {
    /// Builds a request URL with the OpenAPI operation's required parameters, or with all of them
    /// if `all` is set.
    pub fn target(&self, all: bool) -> String {
        let mut target = format!("{}?", self.path);
        for [name, location, example] in &self.parameters {
            match location.as_str() {
                "path" => target = target.replace(&format!("{{{name}}}"), example),
                _ if all || self.path.ends_with(":pull") || self.path.ends_with(":layers") => {
                    target.push_str(&format!("{name}={example}&"))
                }
                _ => {}
            }
        }
        target
    }
}

/// Returns all operations documented in `docs/openapi.yaml`.
pub fn operations() -> Vec<Operation> {
    let mut all = Vec::new();
    for (path, methods) in document()["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let parameter_fields = |parameter: &Value| {
                ["name", "in", "example"].map(|key| parameter[key].as_str().unwrap().to_owned())
            };
            let statuses = operation["responses"].as_object().unwrap().keys();
            all.push(Operation {
                method: method.to_uppercase(),
                path: path.clone(),
                statuses: statuses.map(|status| status.parse().unwrap()).collect(),
                parameters: parameters.map(parameter_fields).collect(),
            });
        }
    }
    all
}

#[test]
fn documented_operations_match_route_methods_and_parameters() {
    let all = operations();
    for operation in &all {
        let target = operation.target(true);
        assert!(parse_route(&operation.method, &target).is_ok(), "{} {target}", operation.method);
        // The error for an unknown query parameter lists the parameters that the route accepts.
        let message =
            parse_route(&operation.method, &format!("{target}unknown=1")).unwrap_err().message;
        let accepted =
            message.split_once("allowed: ").map_or(0, |(_, names)| names.split(", ").count());
        let documented =
            operation.parameters.iter().filter(|[_, location, _]| location == "query").count();
        assert_eq!(documented, accepted, "{} {message}", operation.path);
        for method in ["GET", "POST", "DELETE", "PUT"] {
            let is_documented =
                all.iter().any(|other| other.path == operation.path && other.method == method);
            assert_eq!(
                parse_route(method, &operation.target(false)).is_ok(),
                is_documented,
                "{method} {target}"
            );
        }
    }
}

#[test]
fn each_route_is_documented() {
    let paths: BTreeSet<_> = operations().into_iter().map(|operation| operation.path).collect();
    let cluster = include_str!("../../../src/api/route/cluster.rs");
    let (cluster, node) = cluster.split_once("\nfn node_route(").unwrap();
    let sources = [
        ("", include_str!("../../../src/api/route.rs")),
        (r#""v1", "cluster", "#, cluster),
        (r#""v1", "cluster", "nodes", node, "#, node),
    ];
    let mut arms = Vec::new();
    for (prefix, source) in sources {
        let routes = source
            .lines()
            .filter(|line| !line.contains("Err(not_found(") && !line.contains("@ .."));
        let own = routes.filter_map(|line| line.strip_prefix("        [\"")?.split_once(']'));
        arms.extend(own.map(|(segments, _)| format!("{prefix}\"{segments}")));
    }
    assert!(arms.len() > 55, "{arms:?}");
    for arm in arms {
        // In the router's match arms, a path segment that is not a string literal is a wildcard.
        let segments: Vec<_> = arm.split(", ").collect();
        let fits = |path: &String| {
            let is = |(own, arm): (&str, &&str)| {
                !arm.starts_with('"') || arm.split(" | ").any(|one| one.trim_matches('"') == own)
            };
            path.matches('/').count() == segments.len()
                && path[1..].split('/').zip(&segments).all(is)
        };
        assert!(paths.iter().any(fits), "{arm}");
    }
}
