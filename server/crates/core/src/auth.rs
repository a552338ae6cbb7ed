//! Authentication and authorization: users, sessions, second factors, single sign-on, API tokens and permits.

mod authorize;
pub mod oidc;
mod second_factor;
mod serving;
pub mod sessions;
pub mod setup;
pub mod tokens;
pub mod users;

use crate::audit::Audit;
use crate::context::{OpenedSnapshots, area};
use quorate_domain::auth::serving::ServingInfo;
use std::sync::{Arc, RwLock};

area! {
    Auth { audit: Audit, opened: Arc<dyn OpenedSnapshots> }
    state { login: users::LoginState, serving: RwLock<ServingInfo> }
}
