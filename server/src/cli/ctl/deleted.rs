//! `quorate ctl deleted`.

use super::client::Client;
use super::failure::Failure;
use super::names;
use super::print::{Format, table};
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::DeletedScope;
use quorate_domain::shell::quote;

pub(super) async fn run(client: &Client, format: Format, cluster: &str) -> Result<(), Failure> {
    let view = names::cluster(client, cluster).await?;
    let deletions: Vec<DeletedScope> = client.get(&format!("/clusters/{}/kubernetes/deletions", view.id)).await?;
    if deletions.is_empty() {
        return format.show(&deletions, &format!("{} has no deleted namespace or CRD to restore.", view.name));
    }

    let rows = deletions.iter().map(|deleted| {
        [
            deleted.scope.kind.label().to_owned(),
            Key::raw(&deleted.scope.name).to_string(),
            format!("{}{}", if deleted.exact { "" } else { "before " }, deleted.at.to_rfc3339()),
            if deleted.terminating { "terminating" } else { "deleted" }.to_owned(),
            restore_command(&view.name, deleted),
        ]
    });
    format.show(&deletions, &table(["KIND", "NAME", "TIME", "STATUS", "RESTORE WITH"], rows))
}

fn restore_command(cluster: &str, deleted: &DeletedScope) -> String {
    let scope = &deleted.scope;
    let mut parameters = vec![format!("cluster={cluster}"), format!("{}={}", scope.kind.parameter(), scope.name)];
    parameters.push(format!("prefix={}", scope.prefix));
    parameters.extend(deleted.exact.then(|| format!("from_revision={}", deleted.from_revision)));
    let flags: Vec<String> = parameters.iter().map(|parameter| format!("--set {}", quote(parameter))).collect();
    format!("quorate ctl run undo_changes {}", flags.join(" "))
}
