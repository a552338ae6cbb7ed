//! Packs an application's files, in memory.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_domain::clusters::applications::ApplicationDownload;
use quorate_rules::clusters::applications::Download;
use std::io;
use tar::{EntryType, Header};

pub(super) fn pack(download: &Download<'_>) -> io::Result<ApplicationDownload> {
    let application = download.application;
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let mut append = |kind: EntryType, name: &str, mode: u32, content: &str| {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(application.issued_at.0 / 1000).unwrap_or_default());
        builder.append_data(&mut header, format!("{}/{name}", application.name), content.as_bytes())
    };
    append(EntryType::Directory, "", 0o755, "")?;
    for file in download.files() {
        append(EntryType::Regular, file.name, file.mode, &file.content)?;
    }

    Ok(ApplicationDownload {
        application: application.clone(),
        file_name: download.file_name(),
        archive: STANDARD.encode(builder.into_inner()?.finish()?),
        instructions: download.instructions(),
        install_commands: download.install_commands(),
    })
}
