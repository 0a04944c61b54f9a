//! JSON types shared by several resources.

use serde::{Deserialize, Serialize};

/// The envelope of every list response.
#[derive(Serialize, Deserialize, Debug)]
pub struct List<T> {
    /// All items of a list response. Lists are not paginated.
    pub items: Vec<T>,
}

pub(super) fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The response to a request that has been completed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MessageResponse {
    /// A sentence that describes the result of the API request.
    pub message: String,
    /// Effects of the request that may be unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl MessageResponse {
    /// Creates a response without warnings.
    pub fn new(message: String) -> Self {
        Self { message, warnings: Vec::new() }
    }
}
