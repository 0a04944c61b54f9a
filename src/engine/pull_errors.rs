//! Classifies image pull failures by their error message.
//!
//! No engine reports the cause in a structured way: Docker returns status 500, Podman ends the
//! stream with a message, and containerd returns the gRPC code `Unknown`. All three are written in
//! Go and pass on the errors of Go's libraries and of the registry, so one table of patterns covers
//! them.

use crate::domain::runtime::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::spec::image_ref::{host_of, path_of};

/// A TLS registry's answer to plain HTTP. Docker falls back to HTTP after a failed HTTPS request to
/// a loopback or insecure registry, and reports only the second error.
pub(super) const HTTP_FALLBACK: &str = "Client sent an HTTP request to an HTTPS server";

/// Substrings of image pull error messages, each with the cause that it indicates. If several
/// match, the earliest entry is used.
const PATTERNS: &[(&str, PullErrorReason)] = &[
    ("no space left on device", PullErrorReason::DiskFull),
    ("disk quota exceeded", PullErrorReason::DiskFull),
    // Go's x509 error compares the current time with the certificate's validity period. A time
    // before that period means that the device's clock is wrong, whereas a time after it may just
    // mean an expired certificate.
    ("Z is before ", PullErrorReason::ClockSkew),
    ("x509: ", PullErrorReason::Tls),
    ("tls: ", PullErrorReason::Tls),
    ("server gave HTTP response to HTTPS client", PullErrorReason::Tls),
    (HTTP_FALLBACK, PullErrorReason::Tls),
    // Go reports every DNS failure with the prefix `dial tcp: lookup`, whatever its cause.
    ("dial tcp: lookup ", PullErrorReason::Dns),
    ("no such host", PullErrorReason::Dns),
    ("dial tcp ", PullErrorReason::Connect),
    ("connection refused", PullErrorReason::Connect),
    ("connection reset by peer", PullErrorReason::Connect),
    ("TLS handshake timeout", PullErrorReason::Connect),
    ("i/o timeout", PullErrorReason::Connect),
    ("Client.Timeout exceeded", PullErrorReason::Connect),
    ("request canceled while waiting for connection", PullErrorReason::Connect),
    ("toomanyrequests", PullErrorReason::RateLimited),
    ("too many requests", PullErrorReason::RateLimited),
    ("429 Too Many Requests", PullErrorReason::RateLimited),
    ("unauthorized", PullErrorReason::Auth),
    ("401 Unauthorized", PullErrorReason::Auth),
    ("403 Forbidden", PullErrorReason::Auth),
    ("no basic auth credentials", PullErrorReason::Auth),
    ("authentication required", PullErrorReason::Auth),
    ("insufficient_scope", PullErrorReason::Auth),
    ("denied", PullErrorReason::Auth),
    ("manifest unknown", PullErrorReason::NotFound),
    ("name unknown", PullErrorReason::NotFound),
    ("not found", PullErrorReason::NotFound),
    ("no matching manifest", PullErrorReason::NotFound),
    // The pattern `EOF` is checked last, because it also appears in pull error messages that have a
    // more specific cause.
    ("EOF", PullErrorReason::Connect),
];

/// The prefixes that engines put before the cause of a pull error, each given as the text before
/// and after the image name. The prefixes add nothing, because bargee's error already names the
/// image.
const WRAPPER_PREFIXES: &[(&str, &str)] = &[
    ("failed to pull and unpack image \"", "\": "),
    ("failed to resolve reference \"", "\": "),
    ("initializing source docker://", ": "),
];

/// Strips the engine's wrapper prefixes from a pull error message, leaving the cause.
fn strip_wrappers(message: &str) -> &str {
    let inner = WRAPPER_PREFIXES.iter().find_map(|(before, after)| {
        message.strip_prefix(before)?.split_once(after).map(|(_, reason)| reason)
    });
    inner.map_or(message, strip_wrappers)
}

/// Refines a `Transient` pull error by classifying its message, and strips redundant prefixes from
/// the message. Errors of other kinds are returned unchanged.
pub(super) fn classify(error: EngineError) -> EngineError {
    if error.kind != EngineErrorKind::Transient {
        return error;
    }
    // Before classifying a pull error message, remove text that could match a pattern by accident:
    // the image's own name, and `permission denied`, which is about a local file and not the
    // registry.
    let text = without_references(&error.message, &error.object).replace("permission denied", "");
    let known = PATTERNS.iter().find(|(part, _)| text.contains(part)).map(|(_, cause)| *cause);
    let kind =
        known.or_else(|| classify_by_status(&text)).map_or(error.kind, EngineErrorKind::Pull);
    let message = strip_wrappers(&error.message).to_owned();
    EngineError { kind, message, ..error }
}

/// Removes whole references to `image` from an error message. The bare name must stay, because it
/// can be an ordinary word of the message, such as `auth` or `tcp`.
fn without_references(message: &str, image: &str) -> String {
    let (host, path) = (host_of(image), path_of(image));
    let last_component = image.rsplit('/').next().unwrap_or(image);
    let tag = last_component.find([':', '@']).map_or(":latest", |at| &last_component[at..]);
    let tagged = format!("{}{tag}", path.strip_prefix("library/").unwrap_or(&path));
    let references = [tagged, format!("{host}/{path}"), format!("/v2/{path}/")];
    references.iter().fold(message.to_owned(), |text, reference| text.replace(reference, ""))
}

/// Classifies a pull error by the HTTP status code in its message. This is needed because a
/// registry may send a status without any explanatory text.
fn classify_by_status(message: &str) -> Option<PullErrorReason> {
    let (_, after) = message.split_once("tatus")?;
    let mut numbers = after.split([' ', ',', ')', ';']).filter_map(|word| word.parse().ok());
    match numbers.next()? {
        401 | 403 => Some(PullErrorReason::Auth),
        404 => Some(PullErrorReason::NotFound),
        429 => Some(PullErrorReason::RateLimited),
        500..=599 => Some(PullErrorReason::Connect),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::PullErrorReason::{Auth, Connect, NotFound, RateLimited};
    use super::*;

    fn reason_for(image: &str, message: &str) -> Option<PullErrorReason> {
        classify(EngineError::new(EngineErrorKind::Transient, "pull", image, message))
            .kind
            .pull_error_reason()
    }

    /// Pull error messages recorded from real engines, by expected cause. `HOST` stands for the
    /// registry's address.
    const RECORDED: &[(PullErrorReason, &[&str])] = &[
        (
            PullErrorReason::Dns,
            &[
                "Get \"https://nosuch.invalid/v2/\": dial tcp: lookup nosuch.invalid on \
                 10.0.0.1:53: no such host",
                "failed to do request: Head \"https://nosuch.invalid/v2/x/y/manifests/1\": dial \
                 tcp: lookup nosuch.invalid on 10.0.0.1:53: no such host",
            ],
        ),
        (
            PullErrorReason::Connect,
            &[
                "Get \"https://HOST/v2/\": dial tcp HOST: connect: connection refused",
                "initializing source docker://HOST/x/y:1: pinging container registry HOST: Get \
                 \"http://HOST/v2/\": dial tcp HOST: connect: connection refused",
            ],
        ),
        (
            PullErrorReason::Tls,
            &[
                "Get \"https://HOST/v2/\": x509: certificate is valid for 127.0.0.1, not 192.0.2.2",
                "Get \"https://HOST/v2/\": x509: certificate has expired or is not yet valid: \
                 current time 2026-12-21T05:19:16Z is after 2021-01-01T00:00:00Z",
                "Get \"https://HOST/v2/\": tls: first record does not look like a TLS handshake",
                "Get \"https://HOST/v2/\": http: server gave HTTP response to HTTPS client",
                "error parsing HTTP 400 response body: invalid character 'C' looking for beginning \
                 of value: \"Client sent an HTTP request to an HTTPS server.\\n\"",
            ],
        ),
        (
            PullErrorReason::ClockSkew,
            &["Get \"https://HOST/v2/\": x509: certificate has expired or is not yet valid: \
               current time 1970-01-01T00:03:19Z is before 2026-01-01T00:00:00Z"],
        ),
        (
            PullErrorReason::Auth,
            &[
                "Head \"http://HOST/v2/x/y/manifests/1\": no basic auth credentials",
                "Head \"http://HOST/v2/x/y/manifests/1\": unauthorized: incorrect username or \
                 password",
                "denied",
                "initializing source docker://HOST/x/y:1: reading manifest 1 in HOST/x/y: \
                 unauthorized",
                "initializing source docker://HOST/x/y:1: unable to retrieve auth token: invalid \
                 username/password: unauthorized: incorrect username or password",
                "failed to resolve reference \"HOST/x/y:1\": pulling from host HOST failed with \
                 status code [manifests 1]: 401 Unauthorized",
                "failed to resolve reference \"HOST/x/y:1\": failed to authorize: failed to fetch \
                 anonymous token: unexpected status: 401 Unauthorized",
                "failed to resolve reference \"HOST/x/y:1\": pulling from host HOST failed with \
                 status code [manifests 1]: 403 Forbidden",
            ],
        ),
        (
            PullErrorReason::NotFound,
            &[
                "manifest unknown",
                "initializing source docker://HOST/x/y:1: reading manifest 1 in HOST/x/y: manifest \
                 unknown",
                "failed to resolve reference \"HOST/x/y:1\": HOST/x/y:1: not found",
            ],
        ),
        (
            PullErrorReason::RateLimited,
            &[
                "toomanyrequests: You have reached your pull rate limit.",
                "failed to resolve reference \"HOST/x/y:1\": pulling from host HOST failed with \
                 status code [manifests 1]: 429 Too Many Requests",
            ],
        ),
        (
            PullErrorReason::DiskFull,
            &["write /var/lib/docker/tmp/GetImageBlob1: no space left on device"],
        ),
    ];

    #[test]
    fn classifies_recorded_engine_messages() {
        for (expected, messages) in RECORDED {
            for message in *messages {
                let message = message.replace("HOST", "192.0.2.2:5000");
                assert_eq!(
                    reason_for("192.0.2.2:5000/x/y:1", &message),
                    Some(*expected),
                    "{message}"
                );
            }
        }
    }

    #[test]
    fn classifies_by_http_status_alone() {
        for (message, expected) in [
            ("pulling from host r:1 failed with status code [manifests 404]: 401 ", Auth),
            ("unexpected status from HEAD request to https://r:1/v2/x/y/manifests/1: 403 ", Auth),
            ("reading manifest 1 in r:1/x/y: StatusCode: 404, \"\"", NotFound),
            ("unexpected status code 429", RateLimited),
            ("received unexpected HTTP status: 503 Service Unavailable", Connect),
        ] {
            assert_eq!(reason_for("r:1/x/y:1", message), Some(expected), "{message}");
        }
    }

    #[test]
    fn strips_prefixes_that_repeat_the_image_name() {
        let message = |text: &str| {
            classify(EngineError::new(EngineErrorKind::Transient, "pull", "web", text)).message
        };
        let image = "docker.io/library/web:latest";
        assert_eq!(
            message(&format!(
                "failed to pull and unpack image \"{image}\": failed to resolve reference \
                 \"{image}\": unexpected status: 401 "
            )),
            "unexpected status: 401 "
        );
        assert_eq!(message("initializing source docker://r:1/web:1: EOF"), "EOF");
        assert_eq!(message("manifest unknown"), "manifest unknown");
    }

    #[test]
    fn ignores_unknown_messages_and_patterns_in_image_names() {
        for message in ["received unexpected HTTP status: 302 Found", "not wanted"] {
            assert_eq!(reason_for("registry:5000/x/y:1", message), None, "{message}");
        }
        assert_eq!(reason_for("denied", "denied:latest is odd"), None);
        let message = "registry:5000/shop/denied: manifest unknown";
        assert_eq!(
            reason_for("registry:5000/shop/denied:2", message),
            Some(PullErrorReason::NotFound)
        );
        let rejected = EngineError::new(EngineErrorKind::InvalidSpec, "pull", "a b", "denied");
        assert_eq!(classify(rejected.clone()), rejected);
    }

    #[test]
    fn image_name_does_not_change_the_reason() {
        for name in ["auth", "found", "tcp", "denied", "tls", "o"] {
            let image = format!("192.0.2.2:5000/{name}:1");
            for (expected, messages) in RECORDED {
                for message in *messages {
                    let message = message.replace("HOST", "192.0.2.2:5000").replace("x/y", name);
                    assert_eq!(reason_for(&image, &message), Some(*expected), "{name}: {message}");
                }
            }
        }
    }
}
