//! Pages for login, accounts, tokens and single sign-on.

pub(crate) mod login;
pub(crate) mod settings;
pub(crate) mod sign_on;
pub(crate) mod tokens;
pub(crate) mod users;
