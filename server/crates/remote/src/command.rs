//! A command for a host and what came of it. Invariants: a command is a list of arguments, each of which arrives
//! literally, whatever the login's shell is; its deadline is part of it and ends the remote process too; a password is
//! never an argument. Running it lives in `host`.

use base64::{Engine, engine::general_purpose::STANDARD};
use quorate_domain::host::Elevation;
use std::{borrow::Cow, fmt, time::Duration};

/// So much of what a command writes to stderr is kept.
pub(crate) const STDERR_CAP: usize = 64 << 10;

/// What is to be run. Its `Debug` shows no input: that may be a secret.
#[derive(Clone)]
pub struct Command {
    pub(crate) argv: Vec<String>,
    pub(crate) stdin: Option<Vec<u8>>,
    pub(crate) root: bool,
    pub(crate) deadline: Duration,
    pub(crate) output_limit: usize,
}

impl Command {
    /// Program and arguments; as the login, without input, 30 s, at most 1 MiB of output.
    pub fn new<I, S>(argv: I) -> Self
    where
        I: IntoIterator<Item = S>,
        S: Into<String>,
    {
        Self {
            argv: argv.into_iter().map(Into::into).collect(),
            stdin: None,
            root: false,
            deadline: Duration::from_secs(30),
            output_limit: 1 << 20,
        }
    }

    /// A fixed script with arguments (`$1` …). The script is code of the console, never text from elsewhere.
    pub fn script(script: &'static str, args: &[&str]) -> Self {
        let fixed = ["/bin/sh", "-c", script, "quorate"];
        Self::new(fixed.iter().chain(args).copied())
    }

    /// With one more argument.
    #[must_use]
    pub fn arg(mut self, arg: impl Into<String>) -> Self {
        self.argv.push(arg.into());
        self
    }

    /// With more arguments.
    #[must_use]
    pub fn args<S: Into<String>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.argv.extend(args.into_iter().map(Into::into));
        self
    }

    /// As root, however the host's login becomes it.
    #[must_use]
    pub fn root(mut self) -> Self {
        self.root = true;
        self
    }

    /// As root if `root`.
    #[must_use]
    pub fn root_if(mut self, root: bool) -> Self {
        self.root = root;
        self
    }

    /// With this as its standard input.
    #[must_use]
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.stdin = Some(bytes.into());
        self
    }

    /// Ended after this long, with everything it started in its process group.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Keeps at most this many bytes of its output; the rest is read and dropped.
    #[must_use]
    pub fn output_limit(mut self, bytes: usize) -> Self {
        self.output_limit = bytes;
        self
    }

    /// The program's name for messages.
    pub(crate) fn name(&self) -> String {
        self.argv.first().cloned().unwrap_or_default()
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stdin = self.stdin.as_ref().map(Vec::len);
        write!(f, "Command({:?}, root: {}, {stdin:?} bytes of input)", self.argv, self.root)
    }
}

/// What came of a command that ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// Exit status; -1 or 128 and its number when a signal ended it.
    pub status: i32,
    /// What it wrote, up to the cap.
    pub stdout: Vec<u8>,
    /// What it wrote to stderr, at most 64 KiB.
    pub stderr: Vec<u8>,
    /// Something was dropped.
    pub truncated: bool,
}

impl Output {
    /// Status 0.
    pub fn success(&self) -> bool {
        self.status == 0
    }

    /// stdout as text; bytes that are not UTF-8 are replaced.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.stdout)
    }

    /// stderr as text; bytes that are not UTF-8 are replaced.
    pub fn error_text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.stderr)
    }
}

/// How the wrapped command reads its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// The ssh channel's stdin is the command's own (or none at all).
    Channel,
    /// The channel carries the sudo password; the command reads nothing.
    Password,
    /// The channel carries the sudo password; the command reads this file of the host.
    PasswordThenFile(String),
}

/// `deadline` as timeout(1) reads it; to that, 0 would mean none at all.
pub(crate) fn timeout_arg(deadline: Duration) -> String {
    format!("{:.3}", deadline.as_secs_f64().max(0.001))
}

/// Printed on stdout and stderr immediately before a command starts. Earlier output comes from the login shell or sudo.
pub(crate) const START_MARKER: &str = "quorate-command-started";

/// The arguments that go to the host: limit, elevation and input around the command's own.
pub(crate) fn wrap(argv: &[String], elevation: Elevation, deadline: Duration, input: &Input) -> Vec<String> {
    let (script, name) = match input {
        Input::Channel => (r#"exec "$@""#, "quorate"),
        Input::Password => (r#"exec "$@" </dev/null"#, "quorate"),
        Input::PasswordThenFile(path) => (r#"exec "$@" <"$0""#, path.as_str()),
    };
    let mut wrapped = shell(elevation, script);
    wrapped.extend([name, "timeout", "-k", "2", &timeout_arg(deadline)].map(str::to_owned));
    wrapped.extend_from_slice(argv);
    wrapped
}

/// The arguments that run `script` with the same locale, umask and system directories on every host, after [`STARTED`].
/// The directories are appended, so the host's own `PATH` or `secure_path` keeps precedence.
pub(crate) fn shell(elevation: Elevation, script: &str) -> Vec<String> {
    let sudo: &[&str] = match elevation {
        Elevation::Root => &[],
        Elevation::Sudo => &["sudo", "-n", "--"],
        // -k: a cached right would leave the password unread, and the command would get it as its input.
        Elevation::SudoPassword => &["sudo", "-k", "-S", "-p", "", "--"],
    };
    let script = format!(
        "export LC_ALL=C PATH=\"$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin\"; umask 022; \
         echo {START_MARKER}; echo {START_MARKER} >&2; {script}"
    );
    sudo.iter().copied().chain(["/bin/sh", "-c", &script]).map(str::to_owned).collect()
}

/// `argv` with a controlling terminal, which is all that sudo's `requiretty` checks. The three standard streams bypass the
/// terminal on descriptors 3 to 5, so they stay separate and binary-safe.
pub(crate) fn with_terminal(argv: &[String]) -> Vec<String> {
    const SCRIPT: &str = r#"SHELL=/bin/sh exec script -qec "$0" /dev/null 3<&0 4>&1 5>&2 </dev/null >/dev/null"#;
    vec!["/bin/sh".into(), "-c".into(), SCRIPT.into(), format!("{} <&3 >&4 2>&5 3<&- 4>&- 5>&-", exec_line(argv))]
}

fn exec_line(argv: &[String]) -> String {
    let quoted: Vec<String> = argv.iter().map(|arg| format!("'{}'", arg.replace('\'', "'\\''"))).collect();
    format!("exec {}", quoted.join(" "))
}

/// `argv` so that every login shell hands it on as it is. ssh makes one line of it, in single quotes, and the login's shell
/// reads that: what csh and fish read in such quotes otherwise than sh does goes through as base64, and is put together
/// by `/bin/sh`.
pub(crate) fn portable(argv: Vec<String>) -> Vec<String> {
    if !argv.iter().any(|arg| arg.contains(['\'', '\\', '!', '\n'])) {
        return argv;
    }
    let line = STANDARD.encode(exec_line(&argv));
    vec!["/bin/sh".into(), "-c".into(), format!("eval \"$(echo {line} | base64 -d)\"")]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::{os::unix::ffi::OsStrExt, process};

    fn wrapped(elevation: Elevation, input: Input) -> String {
        wrap(&["id".into(), "-u".into()], elevation, Duration::from_millis(1500), &input).join(" ")
    }

    #[test]
    fn elevation_and_timeout_precede_the_command() {
        let plain = wrapped(Elevation::Root, Input::Channel);
        assert!(plain.starts_with("/bin/sh -c ") && plain.ends_with(" timeout -k 2 1.500 id -u"), "{plain}");
        assert_eq!(wrapped(Elevation::Sudo, Input::Channel), format!("sudo -n -- {plain}"));
    }

    #[test]
    fn plain_arguments_are_not_encoded() {
        let argv = || ["sudo", "-n", "--", "printf", "%s|", "a b", "$HOME", "ü"].map(str::to_owned).to_vec();
        assert_eq!(portable(argv()), argv());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn special_characters_arrive_literally_in_any_shell(
            special in proptest::collection::vec("[ -~\n\tü🦀]{0,12}", 1..5),
        ) {
            let mut argv = vec!["printf".to_owned(), "%s\\0".to_owned()];
            argv.extend(special.iter().cloned());
            let sent = portable(argv);
            prop_assert!(sent.iter().all(|arg| !arg.contains(['\'', '\\', '!', '\n'])), "{sent:?}");
            let output = process::Command::new(&sent[0]).args(&sent[1..]).output().expect("sh");
            let expected: String = special.iter().map(|arg| format!("{arg}\0")).collect();
            prop_assert_eq!(std::ffi::OsStr::from_bytes(&output.stdout), std::ffi::OsStr::new(&expected));
        }
    }

    #[test]
    fn timeout_is_never_zero_and_debug_omits_the_input() {
        let wrapped = wrap(&["id".into()], Elevation::Root, Duration::ZERO, &Input::Channel);
        assert!(wrapped.join(" ").ends_with(" timeout -k 2 0.001 id"), "{wrapped:?}");
        assert!(!format!("{:?}", Command::new(["cat"]).stdin("secret")).contains("secret"));
    }

    #[test]
    fn a_password_never_shares_the_channel_with_content() {
        let without_input = wrapped(Elevation::SudoPassword, Input::Password);
        assert!(
            without_input.starts_with("sudo -k -S -p  -- ")
                && without_input.contains("exec \"$@\" </dev/null quorate "),
            "{without_input}"
        );
        let file = wrapped(Elevation::SudoPassword, Input::PasswordThenFile("/var/tmp/q/data".into()));
        assert!(file.contains("exec \"$@\" <\"$0\" /var/tmp/q/data timeout "), "{file}");
    }
}
