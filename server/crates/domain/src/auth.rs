//! Users, roles, tokens and single sign-on.

pub mod access;
pub mod oidc;
pub mod serving;
pub mod tokens;
pub mod users;
