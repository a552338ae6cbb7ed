#!/bin/bash
# Cargo's compiler wrapper for workspace crates in development builds: clippy lints each crate while it compiles it.
# A separate `cargo clippy` would check every dependency and every workspace crate a second time.
# A lint does not stop the build, so that unfinished code runs. `build.sh tests` fails afterwards.
exec clippy-driver "$@" --cap-lints warn
