//! Validates image references and splits them into registry host and repository path, following the
//! rules of Docker.

/// Returns the registry host of an image reference, or Docker Hub if the reference has none.
pub fn host_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => DOCKER_HUB,
    }
}

/// Returns the registry host that an image reference begins with, if it has one.
pub fn explicit_host(image: &str) -> Option<&str> {
    image.split_once('/').map(|(first, _)| first).filter(|first| is_host_like(first))
}

/// Returns the repository path of an image reference, without registry host, tag and digest.
pub fn path_of(image: &str) -> String {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let path = name.strip_prefix(host_of(image)).and_then(|rest| rest.strip_prefix('/'));
    let path = path.unwrap_or(name);
    let path = path.split_once(':').map_or(path, |(path, _)| path);
    match host_of(image) {
        DOCKER_HUB if !path.contains('/') => format!("library/{path}"),
        _ => path.to_owned(),
    }
}

/// Returns the repository of an image reference in its full form, such as
/// `docker.io/library/nginx`.
pub fn repository_of(image: &str) -> String {
    format!("{}/{}", host_of(image), path_of(image))
}

/// Returns what a registry is asked for: the digest of an image reference, or else its tag.
pub fn version_of(image: &str) -> &str {
    let last_component = image.rsplit('/').next().unwrap_or(image);
    let version = last_component.split_once('@').or_else(|| last_component.split_once(':'));
    version.map_or("latest", |(_, version)| version)
}

/// Replaces the tag or digest of an image reference with `digest`, and keeps its spelling.
pub fn with_digest(image: &str, digest: &super::Digest) -> String {
    let last_component = image.rsplit('/').next().unwrap_or(image);
    let version_len = last_component.find([':', '@']).map_or(0, |at| last_component.len() - at);
    format!("{}@{digest}", &image[..image.len() - version_len])
}

/// The host name of Docker Hub in image references.
pub const DOCKER_HUB: &str = "docker.io";

/// Returns an image reference in its full form, with registry host and tag or digest, so that two
/// spellings of one reference compare equal.
pub fn normalize(image: &str) -> String {
    let last_component = image.rsplit('/').next().unwrap_or(image);
    let version = last_component.find([':', '@']).map_or(":latest", |at| &last_component[at..]);
    format!("{}{version}", repository_of(image))
}

/// Returns true if `a` and `b` are spellings of one reference. A digest makes the tag irrelevant.
pub fn is_same(a: &str, b: &str) -> bool {
    let canonical = |image: &str| {
        let short = image.strip_prefix("index.docker.io/").map(|path| format!("docker.io/{path}"));
        let image = short.as_deref().unwrap_or(image);
        match image.split_once('@') {
            Some((_, digest)) => format!("{}@{digest}", repository_of(image)),
            None => normalize(image),
        }
    };
    a == b || canonical(a) == canonical(b)
}

/// Maximum length of an image reference without its tag and digest.
const MAX_NAME_BYTES: usize = 255;

/// Returns an error message if `image` is not a valid image reference according to the grammar of
/// `github.com/distribution/reference`.
pub fn validation_error(image: &str) -> Option<String> {
    let (rest, digest) = image.split_once('@').unzip();
    let rest = rest.unwrap_or(image);
    let (name, tag) = match rest.rsplit_once(':') {
        // In an image reference, a colon before the last slash belongs to the registry's port.
        Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
        _ => (rest, None),
    };
    let (host, path) = match name.split_once('/') {
        Some((host, path)) if is_host_like(host) => (Some(host), path),
        _ => (None, name),
    };
    let is_valid = name.len() <= MAX_NAME_BYTES
        && host.is_none_or(is_host)
        && path.split('/').all(is_component)
        && tag.is_none_or(is_tag)
        && digest.is_none_or(is_digest);
    let hint = "expected a reference like docker.io/library/nginx:1";
    (!is_valid).then(|| format!("invalid image reference {image:?}; {hint}"))
}

/// Expands a short image reference to the fully qualified form that containerd uses, by adding
/// `docker.io/` and `library/` as needed.
pub fn fully_qualified(image: &str) -> String {
    match image.split_once('/') {
        Some((host, _)) if is_host_like(host) => image.to_owned(),
        Some(_) => format!("docker.io/{image}"),
        None => format!("docker.io/library/{image}"),
    }
}

/// Returns true if Docker would treat this first component of an image reference as a registry
/// host: it is `localhost`, or has a dot, a port or an uppercase letter.
fn is_host_like(text: &str) -> bool {
    text == "localhost" || text.contains(['.', ':']) || text.to_lowercase() != text
}

fn is_host(text: &str) -> bool {
    if let Some(rest) = text.strip_prefix('[') {
        let Some((address, port)) = rest.split_once(']') else { return false };
        return address.parse::<std::net::Ipv6Addr>().is_ok()
            && (port.is_empty() || port.strip_prefix(':').is_some_and(is_port));
    }
    let (name, port) = text.split_once(':').map_or((text, None), |(n, p)| (n, Some(p)));
    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-';
        !label.is_empty() && label.chars().all(is_allowed) && label.trim_matches('-') == label
    };
    name.split('.').all(is_label) && port.is_none_or(is_port)
}

fn is_port(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true for a valid repository path component: lowercase letters and digits, separated by
/// one dot, one or two underscores, or any number of dashes.
fn is_component(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let has_valid_ends = text.starts_with(is_alphanumeric) && text.ends_with(is_alphanumeric);
    let mut separators = text.split(is_alphanumeric);
    let is_valid_separator = |separator: &str| {
        matches!(separator, "" | "." | "_" | "__") || separator.bytes().all(|byte| byte == b'-')
    };
    has_valid_ends && separators.all(is_valid_separator)
}

fn is_tag(text: &str) -> bool {
    let is_word_char = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let is_allowed = |byte: u8| is_word_char(byte) || matches!(byte, b'.' | b'-');
    text.len() <= 128
        && text.bytes().next().is_some_and(is_word_char)
        && text.bytes().all(is_allowed)
}

fn is_digest(text: &str) -> bool {
    let Some((algorithm, hex)) = text.split_once(':') else { return false };
    // The image reference grammar allows any digest algorithm, but engines only accept these.
    let has_known_length =
        matches!((algorithm, hex.len()), ("sha256", 64) | ("sha384", 96) | ("sha512", 128));
    has_known_length && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qualifies_short_references() {
        for (short, expected) in [
            ("web:1", "docker.io/library/web:1"),
            ("shop/web:1", "docker.io/shop/web:1"),
            ("localhost/web:1", "localhost/web:1"),
            ("registry:5000/web:1", "registry:5000/web:1"),
        ] {
            assert_eq!(fully_qualified(short), expected);
        }
    }

    #[test]
    fn accepts_valid_references() {
        let digest = format!("nginx@sha256:{}", "ab".repeat(32));
        for good in [
            "nginx",
            "nginx:1.27-alpine",
            "library/nginx",
            "docker.io/library/nginx:latest",
            "127.0.0.1:5000/a/b_c/d__e/f--g:1",
            "localhost/x",
            "Registry.example.com:5000/x",
            "[::1]:5000/x:v_1",
            &digest,
            &format!("x:1@sha256:{}", "ab".repeat(32)),
        ] {
            assert_eq!(validation_error(good), None, "{good}");
        }
    }

    #[test]
    fn rejects_invalid_references() {
        for bad in [
            "",
            ":",
            "/",
            "a/",
            "/a",
            "No Image//",
            "Nginx",
            "a//b",
            "a:",
            "a:-x",
            "a b",
            "a@",
            "a@b",
            "a@sha256:12",
            "a..b",
            "a_-b",
            "-a",
            "a-",
            "-x.y/a",
            "x.y:p/a",
            "[::1/x",
            "[z]/x",
            &"a".repeat(256),
            &format!("a@sha256:{}", "ab".repeat(16)),
        ] {
            assert!(validation_error(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn unusual_input_does_not_panic() {
        for text in ["@", "@@", "ä", "ä/ö:ü@ß", "[]", "[]/a", ":::", "a:b:c/d"] {
            validation_error(text);
        }
    }
}
