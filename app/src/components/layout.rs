//! The page frame, menus, dialogs and keyboard navigation.

pub(crate) mod dialog;
pub(crate) mod menu;
pub(crate) mod palette;
pub(crate) mod print;
pub(crate) mod shell;
pub(crate) mod shortcuts;
pub(crate) mod toast;
