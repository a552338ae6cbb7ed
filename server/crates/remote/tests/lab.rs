//! Real ssh against the lab's hosts. Invariant: without a running lab these tests fail and say so, they are never
//! skipped as passed; `make test-unit` leaves them out by their module name `lab`.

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
