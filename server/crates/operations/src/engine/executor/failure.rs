//! Explains well-known command failures. The curl codes are from the EXIT CODES section of its manual.

/// Returns the likely cause and remedy of a failed command, or `None` if the failure is not recognized.
pub(super) fn explain(argv: &[String], status: i32, output: &str) -> Option<&'static str> {
    if output.contains("No space left on device") || output.contains("Disk quota exceeded") {
        return Some("the disk is full: free some space on the host, then retry");
    }
    if argv.iter().any(|arg| arg == "apt-get" || arg == "dnf") {
        let contains_any = |patterns: &[&str]| patterns.iter().any(|pattern| output.contains(pattern));
        if contains_any(&["Unable to locate package", "was not found", "Unable to find a match"]) {
            return Some("the package is no longer available: roll back and review the plan again");
        }
        if contains_any(&["Could not get lock", "Unable to acquire the dpkg frontend lock"]) {
            return Some("another process holds the package manager lock: retry after it finishes");
        }
    }
    match (argv.first().map(String::as_str)?, status) {
        ("curl", 22) if output.contains("404") => {
            Some("archive not found: check the version and the download URL, or upload the archive from the console")
        }
        ("curl", 22) => {
            Some("the download server refused the request: check the server, or upload the archive from the console")
        }
        ("curl", 5 | 6) => {
            Some("the host cannot resolve the download server's name: upload the archive from the console")
        }
        ("curl", 7) => Some(
            "the host cannot connect to the download server: allow the connection, or upload the archive from \
             the console",
        ),
        ("curl", 18 | 52 | 56) => Some("the download was interrupted: retry to download the archive again"),
        ("curl", 23) => Some("cannot write the archive: free some space on the host, then retry"),
        ("curl", 28) => Some("the download timed out: retry, or upload the archive from the console"),
        ("curl", 35 | 51 | 53 | 54 | 58 | 59 | 60 | 77 | 83) => Some(
            "the host does not trust the download server's certificate: install the CA certificate on the \
             host, or upload the archive from the console",
        ),
        (_, 124 | 137) => Some("the command timed out and was killed: check the host, then retry"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explanation(program: &str, status: i32, output: &str) -> String {
        explain(&[program.to_owned()], status, output).unwrap_or_default().to_owned()
    }

    #[test]
    fn explains_download_failures() {
        assert!(
            explanation("curl", 22, "curl: (22) The requested URL returned error: 404").contains("archive not found")
        );
        assert!(explanation("curl", 22, "curl: (22) The requested URL returned error: 503").contains("refused"));
        assert!(explanation("curl", 18, "").contains("interrupted"));
        assert!(explanation("curl", 23, "curl: (23) Failed writing body").contains("free some space"));
    }

    #[test]
    fn distinguishes_a_missing_package_from_a_held_lock() {
        let not_found = "E: Version '3.5.16-4' for 'etcd-server' was not found";
        assert!(explanation("apt-get", 100, not_found).contains("review the plan again"));
        assert!(
            explanation("dnf", 1, "Error: Unable to find a match: etcd-3.5.16-1").contains("review the plan again")
        );
        assert!(explanation("apt-get", 100, "E: Could not get lock /var/lib/dpkg/lock-frontend.").contains("retry"));
    }

    #[test]
    fn explains_a_full_disk_for_any_command() {
        assert!(explanation("tar", 2, "tar: etcd: Cannot write: No space left on device").contains("disk is full"));
        assert_eq!(explanation("tar", 2, "tar: not a gzip"), "");
        assert_eq!(explain(&[], 1, ""), None);
    }
}
