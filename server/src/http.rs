//! Connections, and the middleware that runs before every handler.
//!
//! Only `admission` reads a body. Authentication is in `session` (cookies) and `api::caller` (tokens).

pub(crate) mod admission;
pub(crate) mod budget;
pub mod cidr;
pub(crate) mod connections;
pub mod csrf;
pub(crate) mod download;
pub mod headers;
mod limits;
mod lists;
pub mod peer;
pub mod public_url;
