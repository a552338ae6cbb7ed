//! Turns the difference between two configurations into actions on the host.

use super::{ConfigFile, FileRole, MemberConfig, text};
use crate::effect::{Action, Condition, Effect, Run};
use crate::service::{static_pod, systemd};
use crate::steps::{ReversibleActions, files, undo_dir};

/// Replaces the file `$1` with `$1.quorate-edit`. Each line that ends in `<hidden>` is replaced with the next line of
/// the old file that starts with the same text.
const MERGE_SCRIPT: &str = r#"set -eu
trap 'rm -f -- "$1.quorate-new" "$1.quorate-edit"' EXIT
cp --archive -- "$1" "$1.quorate-new"
OLD=$1 awk '!sub(/<hidden>$/, "") { print; next }
{ while ((getline line < ENVIRON["OLD"]) > 0) if (substr(line, 1, length($0)) == $0) { print line; next }
  print ENVIRON["OLD"] " has changed: " $0 " not found" > "/dev/stderr"; exit 1 }' "$1.quorate-edit" >"$1.quorate-new"
sync -- "$1.quorate-new"
mv -T -- "$1.quorate-new" "$1""#;

/// The path of the marker file that an operation writes instead of a backup when it creates `path`.
pub(super) fn absent_marker_path(path: &str, token: &str) -> String {
    format!("{}.absent", files::backup_path(path, token))
}

impl MemberConfig {
    /// Returns the actions that change the host from `before` to this configuration and back up the files for a
    /// rollback. There are no actions if nothing differs.
    pub fn write(&self, before: &Self, token: &str) -> ReversibleActions {
        self.actions_to_change_from(before, |file| match before.file(&file.path) {
            _ if file.role == FileRole::Manifest => files::back_up(&file.path, token),
            Some(_) => files::back_up(&file.path, token),
            None => record_creation(file, token),
        })
    }

    /// Returns the actions for a later write in the same operation. They make no backup, so they may change only files
    /// that [`Self::write`] has already changed.
    pub fn overwrite(&self, previous: &Self) -> Vec<Action> {
        self.actions_to_change_from(previous, |_| ReversibleActions::default()).actions
    }

    fn actions_to_change_from(
        &self,
        before: &Self,
        back_up: impl Fn(&ConfigFile) -> ReversibleActions,
    ) -> ReversibleActions {
        let (mut actions, mut reload) = (ReversibleActions::default(), false);
        for file in &self.files {
            let old = before.file(&file.path);
            if old.is_none_or(|old| (&old.text, &old.ownership) != (&file.text, &file.ownership)) {
                if file.role == FileRole::Manifest {
                    // The kubelet restarts etcd as soon as the manifest changes. Edit a copy instead, which replaces
                    // the manifest at the next planned restart.
                    let copy = ConfigFile { path: static_pod::PENDING_MANIFEST.into(), ..file.clone() };
                    let edit = ReversibleActions::run(static_pod::run(&["edit"]));
                    let mut work = edit.clone().then(back_up(&copy)).then(self.put(&copy, old, before));
                    work.undo.splice(..0, edit.actions);
                    return work;
                }
                actions = actions.then(back_up(file)).then(self.put(file, old, before));
                reload |= file.is_unit();
            }
        }
        for old in before.files.iter().filter(|old| self.file(&old.path).is_none()) {
            actions = actions.then(back_up(old)).then(ReversibleActions::run(Run::new(["rm", "-f", &old.path])));
            reload |= old.is_unit();
        }
        if reload { systemd::with_daemon_reload(actions) } else { actions }
    }

    fn put(&self, file: &ConfigFile, old: Option<&ConfigFile>, previous: &Self) -> ReversibleActions {
        let before = old.map(|old| previous.staged_text(old, &old.text));
        let put = |path: &str, content: String| {
            let files::Ownership { owner, group, mode } = file.ownership.clone();
            Action::from(Effect::PutFile { path: path.into(), owner, group, mode, content, before: before.clone() })
        };
        let redacted_text = self.staged_text(file, old.map_or("", |old| old.text.as_str()));
        let staged_path = format!("{}.quorate-edit", file.path);
        let (actions, undo) = if before.is_none() {
            let directory = Run::new(["mkdir", "--parents", "--mode=0755", text::directory(&file.path)]);
            (vec![directory.into(), put(&file.path, self.portable_text(file))], Vec::new())
        } else if redacted_text == file.text {
            (vec![put(&file.path, redacted_text)], Vec::new())
        } else {
            let merge = Run::new(["/bin/sh", "-c", MERGE_SCRIPT, "sh", &file.path]);
            (vec![put(&staged_path, redacted_text), merge.into()], vec![Run::new(["rm", "-f", &staged_path]).into()])
        };
        ReversibleActions { actions, undo }
    }

    #[must_use]
    pub fn with_main_ownership(mut self, ownership: &files::Ownership) -> Self {
        let main = self.main_file().path.clone();
        self.files.iter_mut().filter(|file| file.path == main).for_each(|file| file.ownership = ownership.clone());
        self
    }
}

/// Records that `file` did not exist. The rollback removes it.
fn record_creation(file: &ConfigFile, token: &str) -> ReversibleActions {
    let actions = vec![
        Run::new(["install", "-d", "-m", "0700", &undo_dir(token)]).into(),
        Run::new(["touch", &absent_marker_path(&file.path, token)]).into(),
    ];
    let mut undo = vec![Run::new(["rm", "-f", &file.path]).into()];
    if file.role == FileRole::DropIn {
        let directory = text::directory(&file.path);
        let remove = Run::new(["rmdir", "--ignore-fail-on-non-empty", directory]);
        undo.push(Action::from(remove).unless(Condition::absent(directory)));
    }
    ReversibleActions { actions, undo }
}
