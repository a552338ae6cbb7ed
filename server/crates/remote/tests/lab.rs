//! Tests with real SSH against the lab's hosts. Without a running lab they fail, and are never skipped. `make
//! test-unit` excludes them by the module name `lab`.

mod lab {
    mod certificates;
    mod connect;
    mod files;
    mod install_key;
    mod jobs;
    mod jump;
    mod keys;
    mod probes;
    mod releases;
    mod shells;
    mod support;
    mod tunnels;
}
