#!/bin/bash
# Cargo's compiler wrapper for workspace crates: clippy lints each crate while it compiles it.
# A separate `cargo clippy` would check every dependency and every workspace crate a second time.
arguments=" $* "

# A lint does not stop the build, so that unfinished code runs. `build.sh tests` fails afterwards.
options=(--cap-lints warn)

# Each test is a process. A position-independent program would first relocate over half a million addresses.
if [[ $OSTYPE = linux* && $arguments != *" opt-level="* && $arguments =~ " "(--test|"--crate-type bin")" " ]]; then
  options+=(-C relocation-model=static)
fi

# A library is linted when its unit tests compile. Only the browser's code has no such build.
if [[ $arguments = *" --crate-type lib "* && $arguments != *'feature="hydrate"'* ]] || ! clippy-driver --version &>/dev/null; then
  exec "$@" "${options[@]}"
fi
exec clippy-driver "$@" "${options[@]}"
