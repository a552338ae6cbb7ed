//! Middleware that runs before every handler.
//!
//! It decides by headers and addresses only and never reads a body. Authentication is in `session` (cookies) and
//! `api::caller` (tokens).

pub mod cidr;
pub mod csrf;
pub mod headers;
pub mod peer;
pub mod public_url;
