//! The setup link for creating the first user.
//!
//! The code is printed to the terminal or written to a private file, and is never logged. It is in the URL fragment,
//! which browsers do not send.

use crate::http::public_url::PublicUrl;
use quorate_core::Console;
use quorate_core::error::CoreError;
use quorate_domain::auth::users::OneTimeCode;
use std::fs;
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often to check whether setup is complete.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The file that receives the link if there is no terminal.
pub fn link_file(data_dir: &Path) -> PathBuf {
    data_dir.join("setup-code")
}

/// Publishes a setup link while there is no user, and replaces it when it expires. Deletes the link file after setup.
pub async fn publish_until_set_up(console: Console, url: PublicUrl, data_dir: PathBuf, stop: CancellationToken) {
    let path = link_file(&data_dir);
    let mut current_code: Option<OneTimeCode> = None;
    loop {
        let needs_code = current_code.as_ref().is_none_or(|code| code.expires_at <= console.now());
        match next_step(&console, needs_code).await {
            Ok(SetupStep::Done) => {
                let _ = fs::remove_file(&path);
                return;
            }
            Ok(SetupStep::Wait) => {}
            Ok(SetupStep::Show(code)) => {
                publish_link(&url, &code, &path);
                current_code = Some(code);
            }
            Err(error) => {
                tracing::error!(error = %quorate_domain::Problem::from(error), "cannot create a setup link")
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

enum SetupStep {
    Done,
    Wait,
    Show(OneTimeCode),
}

async fn next_step(console: &Console, needs_code: bool) -> Result<SetupStep, CoreError> {
    if !console.auth.setup_needed().await? {
        return Ok(SetupStep::Done);
    }
    if !needs_code {
        return Ok(SetupStep::Wait);
    }
    Ok(console.auth.issue_setup_code().await?.map_or(SetupStep::Done, SetupStep::Show))
}

fn publish_link(url: &PublicUrl, code: &OneTimeCode, path: &Path) {
    let link = format!("{url}/setup#{}", code.code);
    let mut out = std::io::stdout();
    if out.is_terminal() {
        let text = format!(
            "\n  Quorate has no users yet. Open this link within 30 minutes to create the first \
             admin:\n\n      {link}\n\n"
        );
        let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        return;
    }
    match write_private_file(path, &link) {
        Ok(()) => {
            tracing::info!(file = %path.display(), "the console has no users yet; the setup link is in this file")
        }
        Err(error) => {
            tracing::error!(file = %path.display(), %error, "cannot write the setup link");
        }
    }
}

/// Writes through a new file, so that a process that already has the old file open cannot read the code.
fn write_private_file(path: &Path, link: &str) -> std::io::Result<()> {
    let temp_path = path.with_extension("new");
    let _ = fs::remove_file(&temp_path);
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temp_path)?;
    writeln!(file, "{link}")?;
    file.sync_all()?;
    fs::rename(&temp_path, path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn link_file_is_private_even_if_it_already_existed() {
        let dir = tempfile::tempdir().expect("dir");
        let path = link_file(dir.path());
        fs::write(&path, "old").expect("write");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("mode");
        write_private_file(&path, "http://x/setup#code").expect("write");
        assert_eq!(fs::metadata(&path).expect("stat").permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_to_string(&path).expect("read"), "http://x/setup#code\n");
    }
}
