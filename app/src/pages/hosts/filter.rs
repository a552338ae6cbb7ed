//! Filtering the host list by text and failed check, and grouping it by a label.
//!
//! All state is in the URL and all controls are links, so the controls work without WebAssembly. Each link refines the
//! current filter instead of replacing it.

use super::rows::EvaluatedHost;
use crate::components::display::{Cell, RowGroups};
use crate::components::forms::{query_param_signal, search_field};
use crate::data::{BoxedView, memo};
use crate::navigate::Navigator;
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::clusters::fleet::Filter;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::bulk_hosts::{host_matches, label_key};

/// The filter and grouping of the host list.
#[derive(Clone, Copy)]
pub(super) struct HostListParams {
    pub(super) query: RwSignal<String>,
    /// The label key to group by. Empty for no grouping.
    group_by: RwSignal<String>,
}

fn page_url(query: &str, group_by: &str) -> String {
    let parts = [("q", query.trim()), ("by", group_by)];
    let parts: Vec<String> = parts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name}={}", routes::escape(value)))
        .collect();
    if parts.is_empty() { routes::HOSTS.into() } else { format!("{}?{}", routes::HOSTS, parts.join("&")) }
}

/// Removes the `check=` terms from a filter.
fn strip_check_terms(query: &str) -> String {
    query.split_whitespace().filter(|word| !word.starts_with("check=")).collect::<Vec<_>>().join(" ")
}

/// Counts the hosts that fail each check, most frequent first.
fn count_failed_checks<'a>(hosts: impl Iterator<Item = &'a EvaluatedHost>) -> Vec<(String, usize)> {
    let mut counts: Vec<(String, usize)> = Vec::new();
    for name in hosts.flat_map(|evaluated| &evaluated.failed_checks) {
        match counts.iter_mut().find(|(existing, _)| existing == name) {
            Some((_, count)) => *count += 1,
            None => counts.push((name.clone(), 1)),
        }
    }
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    counts
}

/// The link text for a failed check, such as `port 2379 in use` for `port_2379`.
fn failed_check_label(name: &str) -> String {
    match name {
        "no_way_in" => "SSH connection failed".to_owned(),
        "key_waits" => "host key not trusted".to_owned(),
        "key_changed" => "host key changed".to_owned(),
        _ if name.starts_with("port_") => format!("{} in use", format::humanize(name)),
        _ => format::check_label(name),
    }
}

/// The distinct label keys of `hosts`.
fn label_keys(hosts: &[HostSummary]) -> Vec<String> {
    let mut keys: Vec<String> =
        hosts.iter().flat_map(|host| &host.labels).filter_map(|label| label_key(label)).map(str::to_owned).collect();
    keys.sort();
    keys.dedup();
    keys
}

/// Groups hosts by the value of the label `group_by`. Hosts without the label come last.
fn groups(hosts: &[EvaluatedHost], group_by: &str) -> RowGroups {
    let mut groups: Vec<(Option<&str>, Vec<&EvaluatedHost>)> = Vec::new();
    for evaluated in hosts {
        let label = evaluated.host.labels.iter().find(|label| label_key(label) == Some(group_by)).map(String::as_str);
        match groups.iter_mut().find(|(existing, _)| *existing == label) {
            Some((_, hosts)) => hosts.push(evaluated),
            None => groups.push((label, vec![evaluated])),
        }
    }
    // Use the table's natural sort order: rack=2 before rack=10.
    let cell = |label: Option<&str>| Cell::text_or_dash(label.unwrap_or_default());
    groups.sort_by(|(a, _), (b, _)| a.is_none().cmp(&b.is_none()).then_with(|| cell(*a).compare(&cell(*b))));
    let title = |label: Option<&str>, hosts: &[&EvaluatedHost]| {
        let not_ready = hosts.iter().filter(|evaluated| !evaluated.failed_checks.is_empty()).count();
        let not_ready = if not_ready == 0 { String::new() } else { format!(", {not_ready} not ready") };
        let label = label.map_or_else(|| format!("no {group_by}"), str::to_owned);
        format!("{label} · {}{not_ready}", format::plural(hosts.len(), "host"))
    };
    let ids = |hosts: &[&EvaluatedHost]| hosts.iter().map(|evaluated| evaluated.host.id.to_string()).collect();
    groups.iter().map(|(label, hosts)| (title(*label, hosts), ids(hosts))).collect()
}

impl HostListParams {
    /// Reads the parameters from the URL.
    pub(super) fn new() -> Self {
        Self { query: query_param_signal("q"), group_by: query_param_signal("by") }
    }

    /// Groups `hosts`, or returns `None` if no grouping is selected.
    pub(super) fn groups(self, hosts: &[EvaluatedHost]) -> Option<RowGroups> {
        self.group_by.with(|group_by| (!group_by.is_empty()).then(|| groups(hosts, group_by)))
    }

    /// Returns the hosts that match the filter.
    pub(super) fn matching_hosts(self, hosts: &[EvaluatedHost]) -> Vec<EvaluatedHost> {
        let filter = self.query.with(|query| Filter::parse(query));
        hosts
            .iter()
            .filter(|evaluated| host_matches(&filter, &evaluated.host, &evaluated.failed_checks))
            .cloned()
            .collect()
    }

    /// Renders the search field, the grouping links and the counts of failed checks.
    pub(super) fn filter_bar(
        self,
        all_hosts: RwSignal<Vec<HostSummary>>,
        evaluated: Memo<Vec<EvaluatedHost>>,
    ) -> AnyView {
        let navigator = Navigator::get();
        let update_url = Callback::new(move |()| {
            navigator.replace(page_url(&self.query.get_untracked(), &self.group_by.get_untracked()))
        });
        let keys = memo(move || all_hosts.with(|hosts| label_keys(hosts)));
        let failed_checks = memo(move || {
            let filter = self.query.with(|query| Filter::parse(&strip_check_terms(query)));
            evaluated.with(|hosts| {
                count_failed_checks(
                    hosts.iter().filter(|evaluated| host_matches(&filter, &evaluated.host, &evaluated.failed_checks)),
                )
            })
        });
        view! {
            <div class="fleet-bar">
                {search_field(self.query, routes::HOSTS, "Filter hosts", "Filter: name, rack=4a, ready", update_url)}
                {move || self.group_links(&keys.get())}
            </div>
            {move || self.failed_check_links(&failed_checks.get())}
        }
        .boxed()
    }

    fn group_links(self, keys: &[String]) -> Option<AnyView> {
        let group_by = self.group_by.get();
        let query = self.query.get();
        let link = |key: &String| {
            let is_active = *key == group_by;
            link(page_url(&query, if is_active { "" } else { key }), is_active, key.clone())
        };
        (!keys.is_empty()).then(|| link_group("Group by", keys.iter().map(link).collect_view().into_any()))
    }

    fn failed_check_links(self, failed_checks: &[(String, usize)]) -> Option<AnyView> {
        let (group_by, query) = (self.group_by.get(), self.query.get());
        let query_without_checks = strip_check_terms(&query);
        let link = |(name, count): &(String, usize)| {
            let check = format!("check={name}");
            let is_active = query.split_whitespace().any(|word| word == check);
            let new_query =
                if is_active { query_without_checks.clone() } else { format!("{query_without_checks} {check}") };
            link(page_url(&new_query, &group_by), is_active, format!("{} {count}", failed_check_label(name)))
        };
        (!failed_checks.is_empty())
            .then(|| link_group("Not ready", failed_checks.iter().map(link).collect_view().into_any()))
    }
}

fn link(href: String, is_active: bool, text: String) -> AnyView {
    view! { <li><a class="label" href=href aria-current=is_active.then_some("true")>{text}</a></li> }.boxed()
}

fn link_group(title: &'static str, items: AnyView) -> AnyView {
    view! { <div class="narrow"><span class="muted">{title}</span><ul class="labels" aria-label=title>{items}</ul></div> }
        .boxed()
}

#[cfg(test)]
mod tests {
    use super::super::rows::evaluate_hosts;
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::hosts::Contact;

    fn hosts() -> Vec<HostSummary> {
        let labelled = |n, labels: &[&str]| HostSummary {
            labels: labels.iter().map(|&label| label.to_owned()).collect(),
            ..sample::host(n)
        };
        let mut hosts =
            vec![labelled(1, &["env=prod", "rack=4b"]), labelled(2, &["rack=4a"]), labelled(3, &["env=test"])];
        hosts[1].contact = Contact::Failed { at: Timestamp(0), reason: "no route".into() };
        hosts
    }

    #[test]
    fn page_url_encodes_the_filter_and_grouping() {
        assert_eq!(page_url(" ", ""), "/hosts");
        assert_eq!(page_url("env=prod free", "rack"), "/hosts?q=env%3Dprod%20free&by=rack");
        assert_eq!(strip_check_terms("rack=4a check=clock  x"), "rack=4a x");
    }

    #[test]
    fn hosts_are_grouped_by_the_value_of_a_label() {
        let evaluated = evaluate_hosts(&hosts());
        let titles: Vec<String> = groups(&evaluated, "rack").into_iter().map(|(title, _)| title).collect();
        assert_eq!(titles, ["rack=4a · 1 host, 1 not ready", "rack=4b · 1 host", "no rack · 1 host"]);
        assert_eq!(label_keys(&hosts()), ["env", "rack"]);
    }

    #[test]
    fn counts_failed_checks_most_frequent_first() {
        let mut hosts = hosts();
        hosts[0].contact = hosts[1].contact.clone();
        assert_eq!(count_failed_checks(evaluate_hosts(&hosts).iter()), [("no_way_in".to_owned(), 2)]);
        assert_eq!(
            [failed_check_label("port_2379"), failed_check_label("disk_latency")],
            ["port 2379 in use", "disk latency"]
        );
        assert_eq!(failed_check_label("no_way_in"), "SSH connection failed");
    }
}
