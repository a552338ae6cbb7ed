//! Turns the difference between two configurations into actions on the host.

use crate::plan::config::{ConfigFile, FileRevert, FileRole, MemberConfig};
use crate::plan::effect::{Action, Condition, Effect, Run};
use crate::plan::service::container::ContainerService;
use crate::plan::service::static_pod::{self, StaticPod};
use crate::plan::service::{Service, systemd};
use crate::plan::steps::{ReversibleActions, files, undo_dir};
use quorate_domain::redaction::RedactedChange;

impl MemberConfig {
    pub fn service(&self) -> Service {
        match self.container() {
            Some(container) => Box::new(ContainerService::new(container, &self.unit)),
            None if self.is_containerized() => Box::new(StaticPod),
            None => systemd::Systemd::service(&self.unit),
        }
    }

    /// Returns the actions that change the host from `before` to this configuration and back up the files for a
    /// rollback. There are no actions if nothing differs.
    pub fn write(&self, before: &Self, token: &str) -> ReversibleActions {
        replace(before.files(), self.files(), Some(token))
    }

    /// Returns the actions for a later write in the same operation. They make no backup, so they may change only files
    /// that [`Self::write`] has already changed.
    pub fn overwrite(&self, previous: &Self) -> Vec<Action> {
        replace(previous.files(), self.files(), None).actions
    }
}

impl FileRevert {
    /// Saves the present files, and replaces them with `after`.
    pub fn write(&self, after: &MemberConfig, token: &str) -> ReversibleActions {
        let (mut before, mut emptied) = (self.present.clone(), after.files().to_vec());
        for now in &mut before {
            match find(after.files(), &now.path) {
                Some(new) => now.text = RedactedChange::without_edited_variables(&now.text, &new.text),
                // Emptying a file before its removal shows its lines in the plan. An empty unit would be masked.
                None if now.role != FileRole::Unit && !now.text.is_empty() => {
                    emptied.push(ConfigFile { text: String::new(), ..now.clone() });
                }
                None => {}
            }
        }
        let removals = ReversibleActions { actions: replace(&emptied, after.files(), None).actions, undo: Vec::new() };
        replace(&before, &emptied, Some(token)).then(removals)
    }
}

fn find<'a>(files: &'a [ConfigFile], path: &str) -> Option<&'a ConfigFile> {
    files.iter().find(|file| file.path == path)
}

/// Without a token, no file is backed up.
fn replace(before: &[ConfigFile], after: &[ConfigFile], token: Option<&str>) -> ReversibleActions {
    let back_up = |file: &ConfigFile| {
        let exists = find(before, &file.path).is_some() || (file.role == FileRole::Manifest && !before.is_empty());
        match token {
            Some(token) if exists => files::back_up(&file.path, token),
            Some(token) => record_creation(file, token),
            None => ReversibleActions::default(),
        }
    };

    let (mut actions, mut reload) = (ReversibleActions::default(), false);
    for file in after {
        let old = find(before, &file.path);
        if old.is_none_or(|old| (&old.text, &old.ownership) != (&file.text, &file.ownership)) {
            if file.role == FileRole::Manifest {
                // The kubelet restarts etcd as soon as the manifest changes. Edit a copy instead, which replaces
                // the manifest at the next planned restart.
                let copy = ConfigFile { path: static_pod::PENDING_MANIFEST.into(), ..file.clone() };
                let edit = ReversibleActions::run(static_pod::run(&["edit"]));
                let mut work = edit.clone().then(back_up(&copy)).then(put(&copy, old));
                work.undo.splice(..0, edit.actions);
                return work;
            }
            actions = actions.then(back_up(file)).then(put(file, old));
            reload |= file.is_unit();
        }
    }
    for old in before.iter().filter(|old| find(after, &old.path).is_none()) {
        actions = actions.then(back_up(old)).then(ReversibleActions::run(Run::new(["rm", "-f", &old.path])));
        reload |= old.is_unit();
    }
    if reload { systemd::with_daemon_reload(actions) } else { actions }
}

fn put(file: &ConfigFile, old: Option<&ConfigFile>) -> ReversibleActions {
    let mut actions = Vec::new();
    if old.is_none() {
        actions.push(Run::new(["mkdir", "--parents", "--mode=0755", file.directory()]).into());
    }

    let ConfigFile { path, text: content, ownership: files::Ownership { owner, group, mode }, .. } = file.clone();
    actions.push(Effect::PutFile { path, owner, group, mode, content, before: old.map(|old| old.text.clone()) }.into());
    ReversibleActions { actions, undo: Vec::new() }
}

/// Records that `file` did not exist. The rollback removes it.
fn record_creation(file: &ConfigFile, token: &str) -> ReversibleActions {
    let actions = vec![
        Run::new(["install", "-d", "-m", "0700", &undo_dir(token)]).into(),
        Run::new(["touch", &files::absent_marker_path(&file.path, token)]).into(),
    ];
    let mut undo = vec![Run::new(["rm", "-f", &file.path]).into()];
    if file.role == FileRole::DropIn {
        let directory = file.directory();
        let remove = Run::new(["rmdir", "--ignore-fail-on-non-empty", directory]);
        undo.push(Action::from(remove).unless(Condition::absent(directory)));
    }
    ReversibleActions { actions, undo }
}
