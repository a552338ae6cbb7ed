//! `quorate package-docs DIR`: the man pages and shell completions that the packages contain.

use clap::Command;
use clap_complete::Shell;
use std::path::Path;
use std::{fs, io};

/// Writes one man page per command to `man1`, and the completion scripts to `completions`.
pub(super) fn write(directory: &Path) -> io::Result<()> {
    let (man, completions) = (directory.join("man1"), directory.join("completions"));
    fs::create_dir_all(&man)?;
    fs::create_dir_all(&completions)?;
    let command = super::command();
    // Rebuild the command without its hidden subcommands, because the completion generators would include them.
    let mut visible = Command::new("quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .args(command.get_arguments().cloned())
        .subcommands(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned());
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut visible, "quorate", &completions)?;
    }
    clap_mangen::generate_to(command, &man)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn man_pages_and_completions_cover_the_visible_commands() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path()).unwrap();
        for file in ["man1/quorate.1", "completions/quorate.bash", "completions/_quorate", "completions/quorate.fish"] {
            let text = fs::read_to_string(directory.path().join(file)).unwrap();
            assert!(text.contains("healthcheck") && !text.contains("package-docs"), "{file}");
        }
        assert!(directory.path().join("man1/quorate-user-add.1").exists());
    }
}
