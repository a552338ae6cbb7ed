//! Operations on lab hosts, without the rest of the console. These tests can supply a snapshot and crash the engine at
//! a chosen point. They fail without a running lab; `make test-unit` excludes them by module name.

mod lab {
    mod fixture;
    mod inventory;
    mod rescue;
    mod restore;
    mod runbook;
    mod soak;
    mod soak_config;
    mod undo;
}
