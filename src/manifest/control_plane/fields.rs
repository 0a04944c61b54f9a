//! The fields of a `ControlPlane` manifest, and the environment variables of the ioFog Controller
//! that they set. Both decoding and rendering use these tables.

use crate::yaml::field::Schema;

/// The text that replaces a secret in a rendered `ControlPlane` manifest.
pub const MASK: &str = "***";

/// The named volume that holds the ioFog Controller's SQLite database.
pub const DATABASE_VOLUME: &str = "iofog-controller-db";

/// The keys allowed under `metadata` in a `ControlPlane` manifest.
pub const METADATA: Schema = Schema { path: "metadata", keys: &["name", "namespace"] };

/// The keys allowed under `spec` in a `ControlPlane` manifest.
pub const SPEC: Schema = Schema {
    path: "spec",
    keys: &[
        "controller",
        "console",
        "logLevel",
        "auth",
        "database",
        "events",
        "systemMicroservices",
        "nats",
        "tls",
        "env",
    ],
};

const ARCHITECTURES: &[&str] = &["amd64", "arm64", "riscv64", "arm"];

/// The keys of the mappings that are nested in the `spec` of a `ControlPlane` manifest.
pub const MAPPINGS: &[Schema] = &[
    Schema {
        path: "spec.controller",
        keys: &[
            "image",
            "registry",
            "pull",
            "databasePath",
            "hostPort",
            "port",
            "publicUrl",
            "trustProxy",
        ],
    },
    Schema { path: "spec.console", keys: &["hostPort", "port", "url"] },
    Schema {
        path: "spec.auth",
        keys: &[
            "mode",
            "insecureAllowHttp",
            "insecureAllowBootstrapLog",
            "bootstrap",
            "issuerUrl",
            "issuerCa",
            "client",
            "consoleClient",
            "consoleClientEnabled",
        ],
    },
    Schema { path: "spec.auth.bootstrap", keys: &["username", "password"] },
    Schema { path: "spec.auth.client", keys: &["id", "secret"] },
    Schema {
        path: "spec.database",
        keys: &["provider", "host", "port", "user", "password", "databaseName", "ssl", "ca"],
    },
    Schema {
        path: "spec.events",
        keys: &["auditEnabled", "retentionDays", "cleanupInterval", "captureIpAddress"],
    },
    Schema { path: "spec.systemMicroservices", keys: &["router", "nats"] },
    Schema { path: "spec.systemMicroservices.router", keys: ARCHITECTURES },
    Schema { path: "spec.systemMicroservices.nats", keys: ARCHITECTURES },
    Schema { path: "spec.nats", keys: &["enabled"] },
    Schema { path: "spec.tls", keys: &["path", "base64"] },
    Schema { path: "spec.tls.base64", keys: &["cert", "key", "ca"] },
];

/// The keys of edgelet's `ControlPlane` manifest that bargee rejects, each with its error message.
pub const UNMAPPED_KEYS: &[(&str, &str)] = &[
    ("vault", "is not supported; set the Controller's VAULT_* variables in spec.env"),
    ("rateLimit", "is not supported; set the Controller's AUTH_RATE_LIMIT_* variables in spec.env"),
    ("sessionStore", "is not supported; set the Controller's AUTH_SESSION_* variables in spec.env"),
    ("tokenTtl", "is not supported; set the Controller's AUTH_*_TTL_SECONDS variables in spec.env"),
    ("oidcTtl", "is not supported; set the Controller's AUTH_OIDC_* variables in spec.env"),
];

/// The type of a manifest field that sets an environment variable of the ioFog Controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    Text,
    Flag,
    Count,
    PortNumber,
    AuthMode,
    /// A base64-encoded PEM certificate.
    Certificate,
    /// A base64-encoded PEM private key.
    PrivateKey,
    Secret,
    /// A password that must meet the Controller's complexity rules.
    AdminPassword,
}

impl ValueType {
    /// Returns true if a value of this type is masked when rendered, and may be read from a file.
    pub fn is_secret(self) -> bool {
        matches!(self, Self::PrivateKey | Self::Secret | Self::AdminPassword)
    }
}

/// The manifest fields that each set one environment variable: field path, variable name and type.
pub const VARIABLES: &[(&str, &str, ValueType)] = {
    use ValueType::*;
    &[
        ("spec.controller.port", "API_PORT", PortNumber),
        ("spec.controller.publicUrl", "CONTROLLER_PUBLIC_URL", Text),
        ("spec.controller.trustProxy", "TRUST_PROXY", Flag),
        ("spec.console.port", "CONSOLE_PORT", PortNumber),
        ("spec.console.url", "CONSOLE_URL", Text),
        ("spec.logLevel", "LOG_LEVEL", Text),
        ("spec.auth.mode", "AUTH_MODE", AuthMode),
        ("spec.auth.insecureAllowHttp", "AUTH_INSECURE_ALLOW_HTTP", Flag),
        ("spec.auth.insecureAllowBootstrapLog", "AUTH_INSECURE_ALLOW_BOOTSTRAP_LOG", Flag),
        ("spec.auth.bootstrap.username", "OIDC_BOOTSTRAP_ADMIN_USERNAME", Text),
        ("spec.auth.bootstrap.password", "OIDC_BOOTSTRAP_ADMIN_PASSWORD", AdminPassword),
        ("spec.auth.issuerUrl", "OIDC_ISSUER_URL", Text),
        ("spec.auth.issuerCa", "OIDC_ISSUER_TLS_BASE64_CA", Certificate),
        ("spec.auth.client.id", "OIDC_CLIENT_ID", Text),
        ("spec.auth.client.secret", "OIDC_CLIENT_SECRET", Secret),
        ("spec.auth.consoleClient", "OIDC_CONSOLE_CLIENT_ID", Text),
        ("spec.auth.consoleClientEnabled", "AUTH_CONSOLE_CLIENT_ENABLED", Flag),
        ("spec.database.provider", "DB_PROVIDER", Text),
        ("spec.database.host", "DB_HOST", Text),
        ("spec.database.port", "DB_PORT", PortNumber),
        ("spec.database.user", "DB_USERNAME", Text),
        ("spec.database.password", "DB_PASSWORD", Secret),
        ("spec.database.databaseName", "DB_NAME", Text),
        ("spec.database.ssl", "DB_USE_SSL", Flag),
        ("spec.database.ca", "DB_SSL_CA", Text),
        ("spec.events.auditEnabled", "EVENT_AUDIT_ENABLED", Flag),
        ("spec.events.retentionDays", "EVENT_RETENTION_DAYS", Count),
        ("spec.events.cleanupInterval", "EVENT_CLEANUP_INTERVAL", Count),
        ("spec.events.captureIpAddress", "EVENT_CAPTURE_IP_ADDRESS", Flag),
        ("spec.systemMicroservices.router.amd64", "ROUTER_IMAGE_1", Text),
        ("spec.systemMicroservices.router.arm64", "ROUTER_IMAGE_2", Text),
        ("spec.systemMicroservices.router.riscv64", "ROUTER_IMAGE_3", Text),
        ("spec.systemMicroservices.router.arm", "ROUTER_IMAGE_4", Text),
        ("spec.systemMicroservices.nats.amd64", "NATS_IMAGE_1", Text),
        ("spec.systemMicroservices.nats.arm64", "NATS_IMAGE_2", Text),
        ("spec.systemMicroservices.nats.riscv64", "NATS_IMAGE_3", Text),
        ("spec.systemMicroservices.nats.arm", "NATS_IMAGE_4", Text),
        ("spec.nats.enabled", "NATS_ENABLED", Flag),
        ("spec.tls.base64.cert", "TLS_BASE64_CERT", Certificate),
        ("spec.tls.base64.key", "TLS_BASE64_KEY", PrivateKey),
        ("spec.tls.base64.ca", "TLS_BASE64_INTERMEDIATE_CERT", Certificate),
    ]
};

/// The environment variables that `spec.tls.path` sets, each with the file that it refers to. The
/// ioFog Controller ignores a missing `ca.crt`.
pub const TLS_FILES: &[(&str, &str)] = &[
    ("TLS_PATH_CERT", "tls.crt"),
    ("TLS_PATH_KEY", "tls.key"),
    ("TLS_PATH_INTERMEDIATE_CERT", "ca.crt"),
    ("INTERMEDIATE_CERT", "ca.crt"),
];

/// Returns the manifest field that sets the environment variable `name`, or `None` if the variable
/// is free for use in `spec.env`.
pub fn field_of_variable(name: &str) -> Option<&'static str> {
    match name {
        "CONTROL_PLANE" | "CONTROLLER_UUID" => Some("kind: ControlPlane"),
        "CONTROLLER_NAME" => Some("metadata.name"),
        "CONTROLLER_NAMESPACE" => Some("metadata.namespace"),
        "SERVER_DEV_MODE" => Some("spec.tls"),
        _ if TLS_FILES.iter().any(|(variable, _)| *variable == name) => Some("spec.tls.path"),
        _ => VARIABLES.iter().find(|(_, variable, _)| *variable == name).map(|(path, ..)| *path),
    }
}
