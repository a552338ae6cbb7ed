//! A read-only data directory. Permissions do not stop root, so the test uses a read-only mount. It is a lab test only
//! because mounting needs the same privileges as the lab.

use crate::support::PASSWORD;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Runs the binary in a mount namespace of its own in which `dir` is read-only.
fn run_with_read_only_dir(dir: &Path, args: &[&str]) -> Output {
    let script = "mount --bind \"$1\" \"$1\" && mount -o remount,bind,ro \"$1\" && shift && exec timeout 30 \"$@\"";
    let root = std::fs::metadata("/proc/self").is_ok_and(|meta| meta.uid() == 0);
    let mut command = Command::new(if root { "env" } else { "sudo" });
    if !root {
        command.args(["-n", "env"]);
    }
    command.args(["unshare", "--mount", "sh", "-c", script, "sh"]).arg(dir);
    command.arg(env!("CARGO_BIN_EXE_quorate")).args(args).arg("--data-dir").arg(dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("run");
    let mut stdin = child.stdin.take().expect("stdin");
    // A command that fails before it reads the password closes the pipe, which is not an error.
    let _ = stdin.write_all(PASSWORD.as_bytes());
    drop(stdin);
    child.wait_with_output().expect("wait")
}

#[test]
fn console_commands_exit_with_an_error_if_the_console_data_directory_is_read_only() {
    let commands: [&[&str]; 3] = [
        &["serve", "--listen", "127.0.0.1:0"],
        &["migrate"],
        &["user", "add", "--name", "anna", "--role", "admin", "--password-stdin"],
    ];
    let (empty, used) = (tempfile::tempdir().expect("dir"), tempfile::tempdir().expect("dir"));
    let migrate = |dir: &Path| {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["migrate", "--data-dir"]).arg(dir).output();
        assert!(output.expect("run").status.success());
    };
    migrate(used.path());
    for dir in [empty.path(), used.path()] {
        for args in commands {
            let output = run_with_read_only_dir(dir, args);
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success(), "{args:?}: {stderr}");
            assert_eq!(
                stderr, "quorate: the database is read-only; check the data directory's owner, permissions and mount\n",
                "{args:?}"
            );
        }
        migrate(dir);
    }
}
