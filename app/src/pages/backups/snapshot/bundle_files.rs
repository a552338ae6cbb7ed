//! The files stored with a snapshot: the manifest and the members' configuration files.
//!
//! The files may contain secrets, so they are loaded only on request, and each access is recorded in the audit log.
//! They are rendered as plain text only.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::Button;
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::SnapshotId;
use quorate_domain::backups::snapshots::{MemberFiles, SnapshotBundle};

pub(super) fn panel(id: SnapshotId) -> AnyView {
    let (task, bundle) = (RequestTask::new(), RwSignal::new(None::<SnapshotBundle>));
    let id = StoredValue::new(id);
    let show = Callback::new(move |()| task.load(bundle, move || rpc::snapshots::snapshot_bundle(id.get_value())));
    let content = move || match bundle.get() {
        Some(bundle) => bundle_view(bundle),
        None => view! { <Button label="Show files" busy=task.busy on_press=show/> }.into_any(),
    };
    view! {
        <section class="panel" aria-label="Manifest and configuration files">
            <h2>"Manifest and configuration files"</h2>
            <p class="muted">"The manifest, and each member’s etcd.conf and unit file at the time of the snapshot. These files \
             may contain secrets, so viewing them is recorded in the audit log."</p>
            <ProblemBox problem=task.problem/>
            {move || content()}
        </section>
    }
    .boxed()
}

/// Summarizes the manifest in one sentence.
fn manifest_summary(bundle: &SnapshotBundle) -> String {
    match &bundle.manifest {
        None => "The manifest is missing. Without this console, the snapshot file cannot be identified.".to_owned(),
        Some(manifest) => {
            let snapshot = &manifest.snapshot;
            let files = match &manifest.configurations {
                Some(name) => format!("member configuration files are in {name}"),
                None => "no member configuration files".to_owned(),
            };
            format!(
                "Snapshot according to the manifest: {} bytes, SHA-256 {}; {files}.",
                snapshot.bytes, snapshot.sha256
            )
        }
    }
}

fn bundle_view(bundle: SnapshotBundle) -> AnyView {
    let summary = manifest_summary(&bundle);
    let problem = (!bundle.problem.is_empty()).then(|| view! { <p class="field-error">{bundle.problem.clone()}</p> });
    let members = bundle.members.into_iter().map(member_files).collect_view();
    view! {
        <p class="snapshot-manifest">{summary}</p>
        {problem}
        {members}
    }
    .into_any()
}

fn member_files(member: MemberFiles) -> AnyView {
    let files = member.files.into_iter().map(|(path, text)| {
        let label = format!("{path} of {}", member.member);
        view! {
            <details class="snapshot-file">
                <summary><code>{path}</code></summary>
                <pre class="value" tabindex="0" aria-label=label>{text}</pre>
            </details>
        }
        .boxed()
    });
    let files = files.collect_view();
    view! {
        <h3>{member.member.clone()}</h3>
        {files}
        {(!member.problem.is_empty()).then(|| view! { <p class="muted">{member.problem.clone()}</p> })}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::backups::snapshots::Manifest;

    #[test]
    fn manifest_summary_describes_the_snapshot_or_reports_a_missing_manifest() {
        let no_manifest = SnapshotBundle { manifest: None, members: Vec::new(), problem: String::new() };
        assert!(manifest_summary(&no_manifest).starts_with("The manifest is missing"));
        let manifest = Manifest { snapshot: sample::snapshot(), configurations: Some("x.configurations.json".into()) };
        let summary = manifest_summary(&SnapshotBundle { manifest: Some(manifest), ..no_manifest });
        assert!(summary.contains("8224 bytes") && summary.ends_with("in x.configurations.json."), "{summary}");
    }
}
