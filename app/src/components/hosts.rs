//! Components for host selection, pending host tasks, host key verification and SSH keys.

pub(crate) mod host_choice;
pub(crate) mod host_tasks;
pub(crate) mod known_hosts;
pub(crate) mod previous_ssh_keys;
pub(crate) mod trust;
