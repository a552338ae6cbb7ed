//! Cargo requires a target. Only the manifest of this package is used.
