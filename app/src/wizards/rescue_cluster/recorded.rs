//! Offers the newest revision of the continuous backup as a recovery source, by building its snapshot.

use super::RecoveryWizard;
use super::sources::source_value;
use crate::components::RequestTask;
use crate::components::display::{Note, ProblemBox, Tone};
use crate::components::forms::Button;
use crate::data::refresh_signal;
use crate::rpc;
use crate::rpc::continuous_backup::ContinuousBackupPage;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::backups::continuous::{PointInTimeRequest, RestoreWindow};
use quorate_domain::backups::snapshots::RecoverySource;

fn newest_window(mut page: ContinuousBackupPage) -> Option<RestoreWindow> {
    page.status.windows.pop()
}

pub(super) fn offer(wizard: RecoveryWizard) -> AnyView {
    if !wizard.cluster.with_value(|id| Session::get().can_in(Some(id), Action::ManageSnapshots)) {
        return ().into_any();
    }
    let (newest, task) = (RwSignal::new(None::<RestoreWindow>), RequestTask::new());
    Effect::new(move |_| {
        refresh_signal(newest, rpc::continuous_backup::recording(wizard.cluster.get_value(), None), newest_window);
    });
    let build = task.callback(move || async move {
        let cluster = wizard.cluster.get_value();
        // The continuous backup may have stored more revisions since the page was loaded.
        let window = newest_window(rpc::continuous_backup::recording(cluster.clone(), None).await?);
        if let Some(window) = window {
            let (revision, timeline) = (Some(window.to_revision), Some(window.timeline));
            let point = PointInTimeRequest { revision, timeline, ..PointInTimeRequest::default() };
            let snapshot = rpc::continuous_backup::build_point_in_time(cluster, point).await?.id;
            let _ = wizard.source.try_set(source_value(&RecoverySource::Snapshot { snapshot: snapshot.clone() }));
            let _ = wizard.extra_snapshot.try_set(Some(snapshot));
            wizard.refresh();
        }
        let _ = newest.try_set(None);
        Ok(())
    });
    let note = move || {
        newest.get().map(|window| {
            let title = format!("Continuous backup has revision {}", window.to_revision);
            let text = format!(
                "The log has the writes up to {}. Build its snapshot to compare it with the other sources and to \
                 recover from it.",
                crate::format::time(window.to_time)
            );
            view! {
                <Note tone=Tone::Info title=title>
                    <p>{text}</p>
                    <p><Button label="Use the newest recorded revision" busy=task.busy on_press=build/></p>
                </Note>
                <ProblemBox problem=task.problem/>
            }
            .into_any()
        })
    };
    view! { <div class="recorded-source">{move || note()}</div> }.into_any()
}
