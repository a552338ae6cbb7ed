//! Provides the site (WebAssembly, stylesheet and static files) that the binary embeds.
//!
//! In a checkout, `make build` has already written the site to `target/site`. `cargo install --git` runs no such step
//! and ignores `.cargo/config.toml`, so in that case this script builds the site.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const WASM_TARGET: &str = "wasm32-unknown-unknown";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Cargo tracks the files of the manual that are embedded, but would miss a new file.
    println!("cargo::rerun-if-changed=../docs");
    let repo_root = Path::new(&env_var("CARGO_MANIFEST_DIR")).join("..");
    let prebuilt = env::var_os("QUORATE_PREBUILT_SITE").is_some();
    match if prebuilt { prebuilt_site(&repo_root) } else { build_site(&repo_root) } {
        Ok(site) => println!("cargo::rustc-env=QUORATE_SITE={}", site.display()),
        Err(message) => println!("cargo::error={message}"),
    }
}

fn env_var(name: &str) -> String {
    env::var(name).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn prebuilt_site(repo_root: &Path) -> Result<PathBuf, String> {
    let site = repo_root.join("target/site");
    println!("cargo::rerun-if-changed={}", site.display());
    // Cargo would rebuild every time if the watched path were missing.
    fs::create_dir_all(&site).map_err(|error| format!("cannot create {}: {error}", site.display()))?;
    if env_var("PROFILE") == "release" && !site.join("pkg/quorate.wasm").exists() {
        return Err("target/site has no WebAssembly or stylesheet. Run `make build BUILD=release`.".into());
    }
    Ok(site)
}

fn build_site(repo_root: &Path) -> Result<PathBuf, String> {
    for input in ["app", "public", "style", "server/crates/domain", "Cargo.lock"] {
        println!("cargo::rerun-if-changed={}", repo_root.join(input).display());
    }
    let target_libdir =
        Command::new(env_var("RUSTC")).args(["--print", "target-libdir", "--target", WASM_TARGET]).output();
    if !target_libdir.is_ok_and(|output| Path::new(String::from_utf8_lossy(&output.stdout).trim()).exists()) {
        return Err(format!("The Rust target {WASM_TARGET} is not installed. Run `rustup target add {WASM_TARGET}`."));
    }
    let out = PathBuf::from(env_var("OUT_DIR"));
    let (target, site) = (out.join("target"), out.join("site"));
    // Hydration fails unless the server and the WebAssembly agree on this flag.
    let flags = if env::var_os("CARGO_CFG_ERASE_COMPONENTS").is_some() { "--cfg=erase_components" } else { "" };
    let cargo = |args: &[&str]| {
        let mut command = Command::new(env_var("CARGO"));
        // The outer build has locked its own directories, and its other flags are for the server's platform.
        command.env("CARGO_TARGET_DIR", &target).env("CARGO_BUILD_BUILD_DIR", &target);
        command.env("CARGO_ENCODED_RUSTFLAGS", flags).env_remove("CARGO_BUILD_TARGET");
        // An installation needs no clippy, which the repository's Cargo configuration runs on workspace crates.
        command.env("RUSTC_WORKSPACE_WRAPPER", "");
        command.current_dir(repo_root).arg("--locked").args(args);
        command
    };
    let profile = "wasm-dev";
    run(&mut cargo(&["build", "--package", "quorate-frontend", "--target", WASM_TARGET, "--profile", profile]))?;
    let wasm = target.join(WASM_TARGET).join(profile).join("quorate_frontend.wasm");
    run(cargo(&["run", "--package", "quorate-bundle", "--"]).arg("--wasm").arg(wasm).arg("--site").arg(&site))?;
    Ok(site)
}

fn run(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("cannot run cargo: {error}"))?;
    // Cargo shows the output of a build script only if the script exits with an error.
    assert!(status.success(), "{command:?} failed: {status}");
    Ok(())
}
