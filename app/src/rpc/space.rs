//! Data and actions of the Space page.

use super::wire::calls;
use quorate_domain::keys::space::{SpaceRequest, SpaceView};

calls! {
    /// Returns one table of a stored result, and the progress of a running analysis.
    viewer fn get_space(request: SpaceRequest) -> SpaceView;

    /// Starts an analysis, and returns without waiting for it.
    viewer fn analyze_space(request: SpaceRequest) -> SpaceView;
}
