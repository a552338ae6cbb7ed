//! etcd binaries on the console's machine. They are unpacked from a verified archive (`remote::releases`) into a
//! directory that is renamed into place when complete. They are cached, so that later drills need no network.

use crate::error::TempEtcdError;
use flate2::read::GzDecoder;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_remote::releases;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;

/// The files to extract. etcd 3.4 has no `etcdutl`, and uses `etcdctl` to restore.
const PROGRAMS: [&str; 3] = ["etcd", "etcdutl", "etcdctl"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binaries {
    version: Version,
    directory: PathBuf,
}

#[quorate_macros::boxed_futures]
impl Binaries {
    pub fn in_directory(version: Version, directory: impl Into<PathBuf>) -> Self {
        Self { version, directory: directory.into() }
    }

    /// The first of `versions` that is already unpacked under `install_root`.
    pub fn cached(versions: &[Version], install_root: &Path) -> Option<Self> {
        versions.iter().find_map(|&version| Some(Self { version, directory: find_unpacked(version, install_root)? }))
    }

    /// Returns the binaries under `install_root`. If they are missing, downloads the archive from `base_url` into
    /// `cache` and unpacks it. Cancel-safe: an incomplete directory is never used.
    pub async fn fetch(
        version: Version,
        base_url: &str,
        cache: &Path,
        install_root: &Path,
    ) -> Result<Self, TempEtcdError> {
        if let Some(binaries) = Self::cached(&[version], install_root) {
            return Ok(binaries);
        }
        let to_error = |reason: String, source| TempEtcdError::NoBinaries { version, reason, source };
        let machine = std::env::consts::ARCH;
        let arch = Arch::from_uname(machine)
            .ok_or_else(|| to_error(format!("etcd has no release for the {machine} architecture"), None))?;
        let release = releases::fetch_release(base_url, version, arch, cache, &mut |_| {})
            .await
            .map_err(|error| to_error(error.to_string(), Some(error)))?;
        let directory = install_root.join(format!("{version}-{}", release.sha256.get(..12).unwrap_or(&release.sha256)));
        let (install_root, stem, destination) =
            (install_root.to_owned(), version.archive_stem(arch), directory.clone());
        let unpacked = spawn_blocking(move || unpack(&release.path, &stem, &install_root, &destination));
        unpacked
            .await
            .map_err(|error| to_error(error.to_string(), None))?
            .map_err(|error| to_error(format!("cannot extract the release archive ({error})"), None))?;
        Ok(Self { version, directory })
    }

    pub fn version(&self) -> Version {
        self.version
    }

    pub(crate) fn etcd(&self) -> PathBuf {
        self.directory.join("etcd")
    }

    /// The tool that restores snapshots: `etcdutl`, or else `etcdctl`.
    pub(crate) fn restore_tool(&self) -> PathBuf {
        let etcdutl = self.directory.join("etcdutl");
        if etcdutl.exists() { etcdutl } else { self.directory.join("etcdctl") }
    }
}

/// Finds an unpacked directory of this version, from any download source.
fn find_unpacked(version: Version, install_root: &Path) -> Option<PathBuf> {
    let prefix = format!("{version}-");
    let has_prefix = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(&prefix);
    fs::read_dir(install_root).ok()?.flatten().find(has_prefix).map(|entry| entry.path())
}

fn unpack(archive: &Path, stem: &str, install_root: &Path, destination: &Path) -> io::Result<()> {
    fs::create_dir_all(install_root)?;
    let staging = tempfile::Builder::new().prefix(".unpacking-").tempdir_in(install_root)?;
    let mut tarball = tar::Archive::new(GzDecoder::new(fs::File::open(archive)?));
    let mut extracted = Vec::new();
    for entry in tarball.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        // Entry names are only compared, never joined to a path, so that an archive cannot write elsewhere.
        let Some(program) = PROGRAMS.iter().find(|program| path == Path::new(stem).join(program)) else { continue };
        quorate_disk::ensure_free_space(install_root, entry.size())?;
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create_new(true).mode(0o700).open(staging.path().join(program))?;
        io::copy(&mut entry, &mut file)?;
        file.sync_all()?;
        extracted.push(*program);
    }
    // gzip's checksum follows the last entry.
    io::copy(&mut tarball.into_inner(), &mut io::sink())?;

    if !extracted.contains(&"etcd") || extracted.len() < 2 {
        return Err(io::Error::other("the archive must contain etcd, and either etcdutl or etcdctl"));
    }
    // A concurrent call may have unpacked the same release first, which is fine.
    match fs::rename(staging.path(), destination) {
        Err(_) if destination.join("etcd").exists() => Ok(()),
        renamed => renamed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    fn archive(directory: &Path, files: &[(&str, &str)]) -> PathBuf {
        let path = directory.join("archive.tar.gz");
        let mut tar = tar::Builder::new(GzEncoder::new(fs::File::create(&path).expect("create"), Compression::fast()));
        for (name, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o4777);
            tar.append_data(&mut header, name, text.as_bytes()).expect("append");
        }
        tar.into_inner().expect("tar").finish().expect("gzip");
        path
    }

    #[test]
    fn archive_with_a_wrong_gzip_checksum_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = archive(directory.path(), &[("e/etcd", "1"), ("e/etcdctl", "2")]);
        let mut bytes = fs::read(&path).unwrap();
        *bytes.iter_mut().nth_back(7).unwrap() ^= 1;
        fs::write(&path, bytes).unwrap();

        let error = unpack(&path, "e", directory.path(), &directory.path().join("etcd")).unwrap_err();
        assert!(error.to_string().contains("checksum"), "{error}");
    }

    #[test]
    fn unpacks_only_the_binaries_of_a_complete_release() {
        let directory = tempfile::tempdir().expect("a directory");
        let (install_root, destination) = (directory.path().join("etcd"), directory.path().join("etcd/3.5.30-abc"));
        let version = Version::new(3, 5, 30);
        let incomplete = archive(directory.path(), &[("e/etcd", "1"), ("other/etcdutl", "2")]);
        assert!(
            unpack(&incomplete, "e", &install_root, &destination).is_err()
                && find_unpacked(version, &install_root).is_none()
        );
        let complete =
            archive(directory.path(), &[("e/README", "x"), ("e/etcd", "1"), ("e/etcdctl", "2"), ("e/a/etcdutl", "3")]);
        unpack(&complete, "e", &install_root, &destination).expect("unpacked");
        unpack(&complete, "e", &install_root, &destination).expect("unpacking twice succeeds");
        let names: Vec<_> =
            fs::read_dir(&install_root).expect("read").flatten().map(|entry| entry.file_name()).collect();
        assert_eq!(names, ["3.5.30-abc"], "no staging directory remains");
        let binaries = Binaries::in_directory(version, find_unpacked(version, &install_root).expect("found"));
        assert_eq!((binaries.etcd(), binaries.restore_tool()), (destination.join("etcd"), destination.join("etcdctl")));
        assert!(find_unpacked(Version::new(3, 5, 3), &install_root).is_none() && !destination.join("README").exists());
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(
            destination.join("etcd").metadata().expect("the binary exists").permissions().mode() & 0o7777,
            0o700
        );
    }
}
