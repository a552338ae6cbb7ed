#!/bin/bash
# Cargo's compiler wrapper for workspace crates in test builds: clippy lints each crate while it compiles it.
# A separate `cargo clippy` would check every dependency and every workspace crate a second time.
exec clippy-driver "$@" -D warnings
