//! Data that has key names, and that needs its reader's rules to become text.

use crate::keys::Key;
use crate::{Action, ClusterId, Rights};

/// The response header that says what a list or a file lacks.
pub const NOTICE_HEADER: &str = "quorate-notice";
pub const KEY_RULES_NOTICE: &str = "Your key rules apply in this cluster. Lists omit the keys that you cannot see.";

pub trait NamesKeys {
    /// Removes or replaces each name for which `is_visible` is false.
    fn hide_names(&mut self, is_visible: &dyn Fn(&Key) -> bool);
}

/// A value with key names of one cluster. It cannot be serialized or formatted.
#[derive(Clone)]
pub struct Private<T> {
    cluster: Option<ClusterId>,
    value: T,
}

impl<T: NamesKeys> Private<T> {
    /// Without a cluster, no rule can permit a name.
    pub fn new(cluster: Option<ClusterId>, value: T) -> Self {
        Self { cluster, value }
    }

    pub fn cluster(&self) -> Option<&ClusterId> {
        self.cluster.as_ref()
    }

    pub fn shown_to(self, reader: &Rights) -> T {
        let Self { cluster, mut value } = self;
        let allows = |id: &ClusterId, key: &Key| reader.allows_key(Action::ViewKeys, id, key.as_bytes());
        value.hide_names(&|key| cluster.as_ref().is_some_and(|id| allows(id, key)));
        value
    }

    /// The value with all names, for a rule whose result has none of them.
    pub fn for_console(self) -> T {
        self.value
    }
}
