//! Users and their sessions, tokens, identities and roles.

pub(crate) mod cluster_roles;
pub(crate) mod codes;
pub(crate) mod identities;
pub(crate) mod second_factors;
pub(crate) mod sessions;
pub(crate) mod tokens;
pub(crate) mod users;
