//! Users, roles, tokens and single sign-on.

pub mod access;
pub mod key_rules;
pub mod oidc;
pub mod private;
pub mod serving;
pub mod tokens;
pub mod users;
