//! The changes of members' files that can be reverted, for the timeline and the Config tab.

use crate::components::display::time;
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::{BoxedView, refresh_signal};
use crate::live::LiveStore;
use crate::session::Session;
use crate::{kinds, rpc};
use leptos::prelude::*;
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::findings::RevertPreview;
use quorate_domain::operations::OperationKind;
use quorate_domain::plural::join_with_and;
use quorate_domain::{Action, ClusterId};
use std::convert::identity;

const KIND: OperationKind = OperationKind::RevertChange;

/// A cluster's revert previews. They are loaded in the browser, and stay empty for a role that may not read them.
#[derive(Clone, Copy)]
pub(crate) struct RevertPreviews {
    cluster: StoredValue<ClusterId>,
    pub(crate) list: RwSignal<Vec<RevertPreview>>,
    can_read: bool,
    pub(crate) can_run: bool,
}

impl RevertPreviews {
    pub(crate) fn new(id: &ClusterId) -> Self {
        let session = Session::get();
        let previews = Self {
            cluster: StoredValue::new(id.clone()),
            list: RwSignal::new(Vec::new()),
            can_read: session.can_in(Some(id), Action::CheckHosts),
            can_run: session.can_in(Some(id), KIND.permission()),
        };
        let id = id.clone();
        LiveStore::get().keep_current(
            move || previews.load(false),
            move |message| match message {
                LiveMessage::Findings => previews.load(false),
                LiveMessage::Operation { summary, .. }
                    if summary.cluster.as_ref() == Some(&id) && !summary.state.is_unfinished() =>
                {
                    previews.load(false);
                }
                _ => {}
            },
        );
        previews
    }

    /// `inspect` reads the hosts again.
    pub(crate) fn load(self, inspect: bool) {
        if let Some(id) = self.cluster.try_get_value().filter(|_| self.can_read) {
            refresh_signal(self.list, rpc::findings::revert_previews(id, inspect), identity);
        }
    }

    /// The page that reviews the revert on these members.
    pub(crate) fn review_path(self, members: &[String]) -> String {
        let id = self.cluster.get_value();
        kinds::review_path(&id, KIND, &serde_json::json!({"cluster": id, "members": members}))
    }

    /// One line for each change; nothing if there is none.
    pub(crate) fn panel(self) -> AnyView {
        let content = move || {
            let all = self.list.get();
            let line = |preview: &RevertPreview| {
                let members = preview.members_with_same_change(&all);
                (members.first() == Some(&preview.member)).then(|| self.line(preview, &members))
            };
            let lines: Vec<AnyView> = all.iter().filter_map(line).collect();
            (!lines.is_empty()).then(|| {
                view! {
                    <section class="panel" aria-label="Last change"><h2>"Last change"</h2><ul class="reversions">{lines}</ul></section>
                }
                .boxed()
            })
        };
        view! { {move || content()} }.into_any()
    }

    fn line(self, preview: &RevertPreview, members: &[String]) -> AnyView {
        let changed = if preview.settings.is_empty() { &preview.files } else { &preview.settings };
        let changed = [changed.as_slice(), preview.variables.as_slice()].concat();
        let text =
            format!("{}: {} changed. The earlier files last worked ", join_with_and(members), join_with_and(&changed));
        let note = match (preview.has_returned, preview.has_never_worked) {
            (true, _) => ". This change was undone before and has returned.",
            (false, true) => ". etcd has not worked with the present files yet.",
            (false, false) => ".",
        };
        let warning = preview.widens_access.then_some(" A revert would widen access.");
        let button = self.can_run.then(|| revert_button(self.review_path(members)));
        view! { <li><p>{text}{time::ago(preview.worked_at)}{note}{warning}</p>{button}</li> }.boxed()
    }
}

/// Plain, because a finding's banner has the page's primary button.
pub(crate) fn revert_button(href: String) -> AnyView {
    link_button(ButtonVariant::Plain, href, "Revert the change…")
}
