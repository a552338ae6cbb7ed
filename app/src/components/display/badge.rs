//! A status label with an icon and a colour. The text must be understandable without the icon and the colour.

use super::icon::Icon;
use crate::data::BoxedView;
use leptos::prelude::*;
use quorate_domain::clusters::HealthLevel;
use quorate_domain::operations::plan::Verdict;
use quorate_domain::operations::{OperationState, OperationSummary};

/// The severity that determines a status's colour and icon. Each variant has a `tone-*` CSS class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Ok,
    Quiet,
    Info,
    Busy,
    Risk,
    Bad,
}

impl Tone {
    pub(crate) fn icon(self) -> Icon {
        match self {
            Self::Ok => Icon::Ok,
            Self::Quiet => Icon::Quiet,
            Self::Info => Icon::Info,
            Self::Busy => Icon::Busy,
            Self::Risk => Icon::Risk,
            Self::Bad => Icon::Bad,
        }
    }

    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Ok => "tone-ok",
            Self::Quiet => "tone-quiet",
            Self::Info => "tone-info",
            Self::Busy => "tone-busy",
            Self::Risk => "tone-risk",
            Self::Bad => "tone-bad",
        }
    }
}

impl From<HealthLevel> for Tone {
    fn from(level: HealthLevel) -> Self {
        match level {
            HealthLevel::Healthy => Self::Ok,
            HealthLevel::Unknown => Self::Quiet,
            HealthLevel::AtRisk => Self::Risk,
            HealthLevel::NoQuorum => Self::Bad,
        }
    }
}

impl From<Verdict> for Tone {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Pass => Self::Ok,
            Verdict::Warn => Self::Risk,
            Verdict::Fail => Self::Bad,
        }
    }
}

impl From<OperationState> for Tone {
    fn from(state: OperationState) -> Self {
        match state {
            OperationState::Running | OperationState::Cancelling | OperationState::Undoing => Self::Busy,
            OperationState::Waiting => Self::Risk,
            OperationState::Stuck => Self::Bad,
            OperationState::Done => Self::Ok,
            OperationState::RolledBack | OperationState::FinishedManually => Self::Quiet,
        }
    }
}

impl From<&OperationSummary> for Tone {
    fn from(operation: &OperationSummary) -> Self {
        if operation.has_problem() { Self::Bad } else { operation.state.into() }
    }
}

pub(crate) fn badge(tone: Tone, text: String) -> AnyView {
    view! { <span class=format!("badge {}", tone.class())>{tone.icon().view()}<span>{text}</span></span> }.boxed()
}
