//! Checks the rules of `docs/architecture.md` that the compiler and clippy cannot check.
//!
//! The checks read the source text and rely on it being formatted by rustfmt.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// Each top-level module and the modules that it may import.
const LAYERS: &[(&str, &[&str])] = &[
    ("limits", &[]),
    ("util", &["limits"]),
    ("os", &["limits", "util"]),
    ("yaml", &["limits", "util"]),
    ("domain", &["limits", "util"]),
    ("telemetry", &["limits", "util", "os"]),
    ("config", &["limits", "util", "os", "yaml", "domain", "telemetry"]),
    ("manifest", &["limits", "util", "yaml", "domain"]),
    ("compose", &["limits", "util", "os", "yaml", "domain", "manifest"]),
    ("engine", &["limits", "util", "os", "domain"]),
    ("registry", &["limits", "util", "os", "domain"]),
    ("delta", &["limits", "util", "os", "domain", "registry"]),
    ("catalog", &["limits", "util", "os", "domain", "registry"]),
    ("store", &["limits", "util", "os", "domain"]),
    ("cluster", &["limits", "util", "os", "domain", "manifest"]),
    ("iofog", &["limits", "util", "os", "domain"]),
    ("api", &["limits", "util", "os", "yaml", "domain", "manifest", "cluster"]),
    ("testkit", &["limits", "util", "domain", "cluster"]),
    (
        "agent",
        &[
            "limits",
            "util",
            "os",
            "yaml",
            "domain",
            "telemetry",
            "config",
            "manifest",
            "compose",
            "engine",
            "registry",
            "delta",
            "catalog",
            "store",
            "cluster",
            "iofog",
            "api",
            "testkit",
        ],
    ),
    (
        "cli",
        &[
            "limits", "util", "os", "yaml", "domain", "config", "manifest", "compose", "registry",
            "delta", "api",
        ],
    ),
];

/// Path prefixes that would give `domain` access to I/O, a clock or shared mutable state.
const IMPURE_PATHS: &[&str] = &[
    "crossbeam_channel",
    "log",
    "nix",
    "parking_lot",
    "rusqlite",
    "ureq",
    "std::cell",
    "std::env",
    "std::fs",
    "std::io",
    "std::net::TcpStream",
    "std::net::UdpSocket",
    "std::os",
    "std::process",
    "std::sync::LazyLock",
    "std::sync::Mutex",
    "std::sync::OnceLock",
    "std::sync::RwLock",
    "std::sync::atomic",
    "std::sync::mpsc",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
];

/// The text of every source file, script and document, by path relative to the repository.
static FILES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let mut files = BTreeMap::new();
    for top in ["src", "tests", "scripts", "docs", "examples", "README.md"] {
        read_tree(top, &mut files);
    }
    assert!(files.len() > 100, "found only {} files", files.len());
    files
});

fn read_tree(path: &str, files: &mut BTreeMap<String, String>) {
    let absolute = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    if ["/fixtures", "/corpus", "docs/images"].iter().any(|skipped| path.ends_with(skipped)) {
        return;
    }
    if absolute.is_file() {
        files.insert(path.to_owned(), fs::read_to_string(absolute).unwrap());
        return;
    }
    for entry in fs::read_dir(absolute).unwrap() {
        read_tree(&format!("{path}/{}", entry.unwrap().file_name().to_str().unwrap()), files);
    }
}

/// Every module of the library, such as `api::wire`, and the absolute paths that its code names.
/// Test code is left out, and paths within the library lose their `crate::` prefix.
static IMPORTS: LazyLock<BTreeMap<String, BTreeSet<String>>> = LazyLock::new(|| {
    let modules = FILES.iter().filter_map(|(file, text)| {
        let name = file.strip_prefix("src/")?.strip_suffix(".rs")?;
        let module = name.trim_end_matches("/mod").replace('/', "::");
        let is_library = !["lib", "main"].contains(&name) && !name.contains("/tests");
        is_library.then(|| (module.clone(), imports(&module, text)))
    });
    modules.collect()
});

fn imports(module: &str, text: &str) -> BTreeSet<String> {
    let product = text.split("mod tests {").next().unwrap();
    let code: Vec<&str> = product.lines().map(|line| line.split("//").next().unwrap()).collect();
    let code = code.join(" ");
    let resolve = |path: String| {
        let first = path.split("::").next().unwrap();
        if first == "self" || code.contains(&format!("mod {first};")) {
            return format!("{module}::{}", path.trim_start_matches("self::"));
        }
        let (mut base, mut rest) = (module, path.as_str());
        while let Some(below) = rest.strip_prefix("super::") {
            (base, rest) = (base.rsplit_once("::").map_or("", |(parent, _)| parent), below);
        }
        let path = if first == "super" { format!("{base}::{rest}") } else { path.clone() };
        path.trim_start_matches("crate").trim_start_matches("::").to_owned()
    };
    // Skip a path such as `config::x` that starts with a top-level module's name, because the `use`
    // that imports the module is already counted.
    let is_imported_name = |path: &String| LAYERS.iter().any(|(name, _)| is_within(path, name));
    paths(&code).into_iter().filter(|path| !is_imported_name(path)).map(resolve).collect()
}

/// Returns every path with two or more segments. `a::{b, c}` yields `a::b` and `a::c`.
fn paths(code: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut prefixes: Vec<String> = Vec::new();
    for piece in code.split_inclusive(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
        let path = format!("{}{word}", prefixes.last().map_or("", String::as_str));
        if piece.ends_with("::{") {
            prefixes.push(path);
            continue;
        }
        if !word.is_empty() && path.contains("::") {
            paths.push(path);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

fn is_within(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Returns `module -> path` for every import that `is_forbidden` selects.
fn find_imports(is_forbidden: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let all = IMPORTS.iter().flat_map(|(module, paths)| paths.iter().map(move |to| (module, to)));
    all.filter(|(from, to)| is_forbidden(from, to)).map(|(a, b)| format!("{a} -> {b}")).collect()
}

#[track_caller]
fn assert_none(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn imports_are_expanded_and_resolved() {
    let text = "mod c;\nuse crate::{a, b::{self, X}};\nuse super::d::*; // use x::y;\n\
                fn f() { c::g(std::fs::read) }\nmod tests { use crate::z; }";
    let expected = ["a", "b::X", "b::self", "m::d::", "m::n::c::g", "std::fs::read"];
    assert_eq!(imports("m::n", text), expected.map(str::to_owned).into());
}

#[test]
fn top_level_modules_import_only_lower_layers() {
    assert_none(&find_imports(|from, to| {
        let layer = LAYERS.iter().find(|(name, _)| is_within(from, name));
        let (own, allowed) = layer.unwrap_or_else(|| panic!("add {from} to LAYERS"));
        let target = LAYERS.iter().map(|(name, _)| name).find(|name| is_within(to, name));
        target.is_some_and(|target| target != own && !allowed.contains(target))
    }));
}

#[test]
fn domain_does_no_io_and_reads_no_clock() {
    assert_none(&find_imports(|from, to| {
        let must_be_pure = is_within(from, "domain") || is_within(from, "util");
        // This counter exists only with the `testkit` feature, and no decision reads it.
        let is_test_counter =
            from == "domain::coordinator::view::visits" && is_within(to, "std::cell");
        must_be_pure && !is_test_counter && IMPURE_PATHS.iter().any(|impure| is_within(to, impure))
    }));
}

/// `tests/field_reports.md` and `tests/dependencies.md` refer to tests as `` `file.rs::test` ``.
#[test]
fn tests_named_in_documents_exist() {
    let documents = ["tests/field_reports.md", "tests/dependencies.md"];
    let quoted = documents.iter().flat_map(|name| FILES[*name].split('`').skip(1).step_by(2));
    let references: Vec<_> = quoted.filter_map(|text| text.split_once(".rs::")).collect();
    assert!(references.len() > 100, "found only {} references", references.len());
    let missing = references.iter().filter(|(file, test)| {
        let text = FILES.get(&format!("{file}.rs"));
        !text.is_some_and(|text| text.contains(&format!("fn {test}(")))
    });
    assert_none(&missing.map(|(file, test)| format!("{file}.rs::{test}")).collect::<Vec<_>>());
}

/// Returns the imports that lie on a cycle between the modules under `root`. Modules nested more
/// than `depth` levels below `root` count as part of their ancestor.
fn import_cycles(root: &str, depth: usize) -> Vec<String> {
    import_cycles_except(root, depth, |_, _| false)
}

/// Like [`import_cycles`], but without the imports between modules that `is_ignored` selects.
fn import_cycles_except(
    root: &str,
    depth: usize,
    is_ignored: fn(&str, &str) -> bool,
) -> Vec<String> {
    let node = |path: &str| {
        let module = IMPORTS.keys().filter(|module| is_within(path, module)).max()?;
        let segments: Vec<&str> = module.split("::").take(depth + 1).collect();
        is_within(module, root).then(|| segments.join("::"))
    };
    let mut edges = BTreeMap::new();
    for (module, paths) in IMPORTS.iter().filter(|(module, _)| is_within(module, root)) {
        for path in paths {
            let edge = node(module).zip(node(path));
            if let Some((from, to)) = edge.filter(|(a, b)| a != b && !is_ignored(a, b)) {
                edges.insert((from, to), format!("{module} -> {path}"));
            }
        }
    }
    assert!(edges.len() > 10, "found only {} imports in {root}", edges.len());
    // Repeatedly drop import edges that cannot be on a cycle, because no edge leads to their start
    // or away from their end.
    loop {
        let (starts, ends): (BTreeSet<_>, BTreeSet<_>) = edges.keys().cloned().unzip();
        let before = edges.len();
        edges.retain(|(from, to), _| ends.contains(from) && starts.contains(to));
        if edges.len() == before {
            return edges.into_values().collect();
        }
    }
}

/// A module may use what its ancestors define, such as `AgentContext`.
#[test]
fn agent_has_no_import_cycle() {
    assert_none(&import_cycles_except("agent", 2, is_within));
}

#[test]
fn api_has_no_import_cycle() {
    assert_none(&import_cycles("api", 9));
}

#[test]
fn cli_has_no_import_cycle() {
    assert_none(&import_cycles("cli", 9));
}

#[test]
fn groups_of_domain_have_no_import_cycle() {
    assert_none(&import_cycles("domain", 1));
}
