//! The Cargo features that a build can leave out.
//!
//! Most code of a missing feature is still compiled, so that types and stored formats are the same
//! in every build. Each entry point calls [`Feature::require`], and the linker drops the code
//! behind that constant check. Only code that names an optional dependency has a `#[cfg]`.

/// An optional part of bargee. Each variant is the Cargo feature of the same name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    /// HTTPS, for the API listener and for outgoing connections.
    Tls,
    /// The client of an ioFog Controller.
    Iofog,
    /// Downloads of models and knowledge bases.
    Catalog,
    /// The node and coordinator roles, and the commands for a cluster.
    Cluster,
    /// The web dashboard.
    Dashboard,
    /// `bargee image delta`. Every build can apply deltas.
    Delta,
}

impl Feature {
    /// All features, whether or not this build has them.
    pub const ALL: [Self; 6] =
        [Self::Tls, Self::Iofog, Self::Catalog, Self::Cluster, Self::Dashboard, Self::Delta];

    /// Returns the feature's name in `Cargo.toml`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tls => "tls",
            Self::Iofog => "iofog",
            Self::Catalog => "catalog",
            Self::Cluster => "cluster",
            Self::Dashboard => "dashboard",
            Self::Delta => "delta",
        }
    }

    /// Returns true if this build has the feature.
    #[inline(always)]
    pub const fn is_enabled(self) -> bool {
        match self {
            Self::Tls => cfg!(feature = "tls"),
            Self::Iofog => cfg!(feature = "iofog"),
            Self::Catalog => cfg!(feature = "catalog"),
            Self::Cluster => cfg!(feature = "cluster"),
            Self::Dashboard => cfg!(feature = "dashboard"),
            Self::Delta => cfg!(feature = "delta"),
        }
    }

    /// Fails if this build lacks the feature.
    #[inline(always)]
    pub const fn require(self) -> Result<(), NotCompiledIn> {
        if self.is_enabled() { Ok(()) } else { Err(NotCompiledIn(self)) }
    }
}

/// The error for input that needs a feature that this build lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}; {}", self.problem(), self.hint())]
pub struct NotCompiledIn(pub Feature);

impl NotCompiledIn {
    /// Returns the error message without its hint.
    pub fn problem(self) -> String {
        format!("bargee was built without the `{}` feature", self.0.name())
    }

    /// Returns the advice for the user.
    pub fn hint(self) -> String {
        format!("install the full build, or build with `--features {}`", self.0.name())
    }
}

/// Lets the parsers of settings, whose errors are messages, use `?`.
impl From<NotCompiledIn> for String {
    fn from(error: NotCompiledIn) -> Self {
        error.to_string()
    }
}
