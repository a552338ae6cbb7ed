//! State that all service areas share: the database, the clock, the configuration and live status.

use crate::clock::Clock;
use crate::config::Config;
use crate::error::CoreError;
use crate::live::ClusterMonitor;
use crate::random;
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, Timestamp};
use quorate_store::Store;
use std::sync::{Arc, OnceLock};
use tokio_util::sync::CancellationToken;

pub struct Context {
    pub(crate) store: Store,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) config: Config,
    /// Cancelled when the console stops.
    pub(crate) stop: CancellationToken,
    live: OnceLock<ClusterMonitor>,
}

impl Context {
    pub(crate) fn new(store: Store, clock: Arc<dyn Clock>, config: Config) -> Self {
        Self { store, clock, config, stop: CancellationToken::new(), live: OnceLock::new() }
    }

    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Random bytes for an ID.
    pub(crate) fn random(&self) -> [u8; 10] {
        random::bytes()
    }

    pub(crate) fn set_cluster_monitor(&self, live: ClusterMonitor) -> Result<(), CoreError> {
        init_component(&self.live, live)
    }

    pub(crate) fn live(&self) -> Result<&ClusterMonitor, CoreError> {
        require_started(&self.live)
    }

    /// Whether the console has been started. False for CLI commands, which only use the database.
    pub(crate) fn is_running(&self) -> bool {
        self.live.get().is_some()
    }

    /// Sends a message to all open pages.
    pub(crate) fn publish(&self, message: LiveMessage) {
        if let Ok(live) = self.live() {
            live.publish(message);
        }
    }
}

/// Returns a component that exists only after `Console::start`.
pub(crate) fn require_started<T>(component: &OnceLock<T>) -> Result<&T, CoreError> {
    component.get().ok_or_else(|| CoreError::internal("the console is not running"))
}

/// Initializes a component that is created by `Console::start`.
pub(crate) fn init_component<T>(component: &OnceLock<T>, value: T) -> Result<(), CoreError> {
    component.set(value).map_err(|_| CoreError::internal("the console was started twice"))
}

/// The snapshots that are open for browsing. Each has a synthetic cluster ID, which authorization and the audit log map
/// to the source cluster.
pub(crate) trait OpenedSnapshots: Send + Sync {
    /// Returns the name of an opened snapshot and the cluster that it was taken from, or `None` for any other ID.
    fn source(&self, id: &ClusterId) -> Option<(String, Option<ClusterId>)>;

    /// Resets the idle timeout of an opened snapshot.
    fn touch(&self, id: &ClusterId);
}

/// An `Arc<T>` behind a trait object, so that rustc proves `Send` for a future that holds it without visiting all of `T`.
pub(crate) type Opaque<T> = Arc<dyn std::borrow::Borrow<T> + Send + Sync>;

/// Defines a service area, such as `Auth`: a cheaply cloned handle to state that is private to the area's module.
/// `self.store` and the other fields of [`Context`] are available through `Deref`.
macro_rules! area {
    ($(#[$doc:meta])* $name:ident { $($dependency:ident: $of:ty),* $(,)? } state { $($field:ident: $type:ty),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone)]
        pub struct $name(crate::context::Opaque<State>);

        /// The dependencies and the state of this area.
        pub struct State {
            context: std::sync::Arc<crate::context::Context>,
            $($dependency: $of,)*
            $($field: $type,)*
        }

        impl $name {
            pub(crate) fn new(context: &std::sync::Arc<crate::context::Context>, ($($dependency,)*): ($(&$of,)*)) -> Self {
                let context = context.clone();
                Self(std::sync::Arc::new(State { $($field: Default::default(),)* $($dependency: $dependency.clone(),)* context }))
            }
        }

        impl std::ops::Deref for $name {
            type Target = State;

            fn deref(&self) -> &State {
                (*self.0).borrow()
            }
        }

        impl std::ops::Deref for State {
            type Target = crate::context::Context;

            fn deref(&self) -> &Self::Target {
                &self.context
            }
        }
    };
}

pub(crate) use area;
