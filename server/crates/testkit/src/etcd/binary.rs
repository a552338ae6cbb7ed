//! Finds etcd binaries for tests, without downloading anything. Several test processes can unpack concurrently, because
//! the last step is a rename.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The default state directory of the lab.
const DEFAULT_LAB_DIR: &str = "/var/lib/quorate-lab";

/// The path of the etcd binary of `version`, such as `3.5.16`. It comes from `QUORATE_ETCD_BIN_DIR` (as
/// `<version>/etcd` or `etcd`), or is unpacked once from the lab's mirror (`QUORATE_LAB_DIR`) into the target
/// directory.
pub fn etcd_binary(version: &str) -> PathBuf {
    if let Some(dir) = env::var_os("QUORATE_ETCD_BIN_DIR").map(PathBuf::from) {
        let versioned = dir.join(version).join("etcd");
        let path = if versioned.exists() { versioned } else { dir.join("etcd") };
        assert!(path.exists(), "QUORATE_ETCD_BIN_DIR has no etcd: {}", dir.display());
        return path;
    }
    let install_dir = target_dir().join("etcd").join(version);
    let binary = install_dir.join("etcd");
    if !binary.exists() {
        unpack(version, &install_dir);
    }
    binary
}

/// Links the etcd binaries of `version` into a console's data directory, so that the console does not download them.
pub fn link_etcd_binaries(data_dir: &Path, version: &str) {
    let cache_dir = data_dir.join("etcd");
    fs::create_dir_all(&cache_dir).expect("create the directory of programs");
    let binary = etcd_binary(version);
    let directory = binary.parent().expect("a directory with the binary");
    std::os::unix::fs::symlink(directory, cache_dir.join(format!("{version}-test"))).expect("link the programs");
}

fn unpack(version: &str, install_dir: &Path) {
    let lab = env::var_os("QUORATE_LAB_DIR").map_or_else(|| PathBuf::from(DEFAULT_LAB_DIR), PathBuf::from);
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let archive = lab.join(format!("cache/mirror/v{version}/etcd-v{version}-linux-{arch}.tar.gz"));
    assert!(
        archive.exists(),
        "no etcd {version} for tests: {} is missing (set up the lab, or set QUORATE_LAB_DIR or QUORATE_ETCD_BIN_DIR)",
        archive.display()
    );
    let parent = install_dir.parent().expect("a directory under target");
    fs::create_dir_all(parent).expect("create the directory of test binaries");
    let staging = tempfile::tempdir_in(parent).expect("create a staging directory");
    let status = Command::new("tar")
        .args(["--strip-components=1", "--no-same-owner", "-xzf"])
        .arg(&archive)
        .arg("-C")
        .arg(staging.path())
        .status()
        .expect("run tar");
    assert!(status.success(), "tar could not unpack {}", archive.display());
    // Another test process may have unpacked the same version first, which is fine.
    if let Err(e) = fs::rename(staging.path(), install_dir) {
        assert!(install_dir.join("etcd").exists(), "{}: {e}", install_dir.display());
    }
}

fn target_dir() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target"), PathBuf::from)
}
