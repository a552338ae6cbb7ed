//! Re-authentication and two-factor enrolment.

pub(crate) mod enrolment;
pub(crate) mod reauth;
