//! Middleware that runs before every handler.
//!
//! The middleware looks only at headers and addresses, and never reads a body. Authentication is in `session` (cookies)
//! and `api::caller` (tokens).

pub mod cidr;
pub mod csrf;
pub mod headers;
pub mod peer;
pub mod public_url;
