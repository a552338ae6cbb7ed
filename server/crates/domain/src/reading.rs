//! The readings of an ambiguous input. A reader that finds two plausible readings stops and offers them, and the caller
//! repeats the request with the parameter of the intended reading.

use serde::{Deserialize, Serialize};

/// One reading of an ambiguous file. To select it, repeat the request with the query parameter `parameter=value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Reading {
    /// The name of the query parameter.
    pub parameter: String,
    /// The value of the query parameter.
    pub value: String,
    /// A description for people.
    pub label: String,
}

impl Reading {
    pub fn new(parameter: &str, value: impl ToString, label: impl Into<String>) -> Self {
        Self { parameter: parameter.to_owned(), value: value.to_string(), label: label.into() }
    }
}
