//! The setup checklist.

use super::wire::calls;
use quorate_domain::checklist::Checklist;

calls! {
    /// Returns the checklist, or `None` if it is complete or was dismissed.
    fn get_checklist() -> Option<Checklist>;

    /// Hides the checklist for all admins.
    fn dismiss_checklist() -> ();

    /// Records that a copy of the master key exists, and returns the updated checklist.
    fn confirm_master_key_saved() -> Option<Checklist>;
}
