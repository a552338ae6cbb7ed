//! The console's public URL and TLS certificate.

use super::wire::calls;
use quorate_domain::auth::serving::ServingInfo;

calls! {
    viewer fn get_serving() -> ServingInfo;
}
