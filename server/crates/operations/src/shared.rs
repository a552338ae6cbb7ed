//! The checks and steps that several kinds share.

mod applications;
pub(crate) mod bulk;
pub(crate) mod capabilities;
pub mod certificates;
pub(crate) mod consistency;
pub(crate) mod firewall;
pub(crate) mod host_maintenance;
pub(crate) mod kubernetes_deletion;
pub(crate) mod kubernetes_objects;
pub mod leftovers;
pub(crate) mod managed_by;
pub(crate) mod membership;
pub(crate) mod needs;
pub(crate) mod patroni;
pub(crate) mod provision;
pub(crate) mod restoring;
pub(crate) mod shared_files;
pub(crate) mod shutdowns;
pub(crate) mod space;
pub(crate) mod upgrade_clients;
pub(crate) mod zones;
