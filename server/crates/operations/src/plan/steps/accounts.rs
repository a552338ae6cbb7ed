//! Creates the user that etcd runs as. An existing user is not changed. A rollback removes a newly created user only if
//! the data directory no longer exists.

use super::ReversibleActions;
use super::files::Ownership;
use crate::plan::effect::{Action, Condition, Run};

pub const USER: &str = "etcd";

pub fn etcd_ownership(mode: u32) -> Ownership {
    Ownership::new(USER, USER, mode)
}

/// Creates the user and the group unless they exist. The rollback removes a user that did not exist at planning.
pub fn ensure_service_user(user: &str, group: &str, home: &str, existed: bool, data_dir: &str) -> ReversibleActions {
    let (groupadd, primary_group_arg) = if group == user {
        (ReversibleActions::default(), "--user-group".to_owned())
    } else {
        (ReversibleActions::run(Run::new(["groupadd", "--system", "--force", group])), format!("--gid={group}"))
    };
    let mut useradd =
        Run::new(["useradd", "--system", &primary_group_arg, "--no-create-home", "--shell", "/usr/sbin/nologin"]);
    if !home.is_empty() {
        useradd.argv.push(format!("--home-dir={home}"));
    }
    useradd.argv.push(user.to_owned());
    let user_exists = Condition::succeeds(["id", "-u", user]);
    let remove = Action::from(Run::new(["userdel", user]).allow_status(6)).unless(Condition::exists(data_dir));
    let undo = if existed { Vec::new() } else { vec![remove] };
    groupadd.then(ReversibleActions { actions: vec![Action::from(useradd).unless(user_exists)], undo })
}
