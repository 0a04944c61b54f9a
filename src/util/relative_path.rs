//! Validates file names that come from a remote system, such as the keys of a config map or the
//! files of a model, before they are joined to a directory on the host.

use std::collections::BTreeSet;

use super::text::quoted;

const MAX_PATH_BYTES: usize = 1024;
/// Linux's `NAME_MAX`.
const MAX_COMPONENT_BYTES: usize = 255;
const MAX_COMPONENTS: usize = 32;

/// Checks that `path` is a relative path, such as `a` or `d/f`, that stays below the directory it
/// is joined to. As in Kubernetes projected volumes, names that start with `..` are reserved for
/// internal entries (see `os::projected_dir`).
pub(crate) fn check(path: &str) -> Result<(), String> {
    let components = || path.split('/');
    let problem = if path.starts_with('/') {
        "must not be an absolute path"
    } else if path.starts_with("..") || components().any(|name| name == "..") {
        "must not start with '..' or have '..' as a path component"
    } else if components().any(|name| name.is_empty() || name == ".") {
        "must not have an empty path component or '.' as one"
    } else if path.contains(char::is_control) {
        "must not contain control characters"
    } else if path.len() > MAX_PATH_BYTES
        || components().count() > MAX_COMPONENTS
        || components().any(|name| name.len() > MAX_COMPONENT_BYTES)
    {
        "is too long or too deeply nested"
    } else {
        return Ok(());
    };
    Err(format!("file name {} {problem}", quoted(path)))
}

/// Runs [`check`] on each of `paths`, and checks that they can all be files in one directory tree.
pub(crate) fn check_all<'a>(paths: impl IntoIterator<Item = &'a str>) -> Result<(), String> {
    let mut files = BTreeSet::new();
    for path in paths {
        check(path)?;
        if !files.insert(path) {
            return Err(format!("file name {} is used more than once", quoted(path)));
        }
    }
    let mut parents =
        files.iter().flat_map(|path| path.match_indices('/').map(|(end, _)| &path[..end]));
    match parents.find(|parent| files.contains(parent)) {
        Some(name) => Err(format!("{} is the name of both a file and a directory", quoted(name))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_names_below_the_directory() {
        for path in ["a", ".env", "d/f", "a..b", "d/..f", "é f"] {
            assert_eq!(check(path), Ok(()));
        }
        let (long, deep) = ("x".repeat(256), "d/".repeat(32) + "f");
        let unsafe_paths = ["", ".", "/a", "../evil", "a/../b", "..data", "a//b", "a/", "a\0"];
        for path in unsafe_paths.into_iter().chain([&*long, &*deep]) {
            assert!(check(path).is_err(), "{path:?}");
        }
    }

    #[test]
    fn rejects_names_that_cannot_exist_together() {
        assert_eq!(check_all(["a/b", "a/c", "ab"]), Ok(()));
        for paths in [["a", "a"], ["a/b/c", "a/b"], ["a", ".."]] {
            assert!(check_all(paths).is_err(), "{paths:?}");
        }
    }
}
