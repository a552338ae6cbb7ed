//! Finding hosts among many: a filter, what is wrong by check, and groups by a label. Invariant: all of it is in the URL and made of
//! links, so that it works without wasm; what is pressed narrows what was looked for and keeps the rest of it.

use super::rows::Judged;
use crate::{
    components::{
        search::{of_query, search_field},
        table::{Cell, Groups},
    },
    data::{Boxed, memo},
    format,
    navigate::Navigator,
    routes,
};
use leptos::prelude::*;
use quorate_domain::{
    fleet::{Filter, host_passes, label_key},
    host::HostSummary,
};

/// What the page is asked for.
#[derive(Clone, Copy)]
pub(super) struct Asked {
    /// The filter.
    pub(super) query: RwSignal<String>,
    /// The key of the label by which hosts are grouped; empty for none.
    by: RwSignal<String>,
}

/// The page that shows it.
fn place(query: &str, by: &str) -> String {
    let parts = [("q", query.trim()), ("by", by)];
    let parts: Vec<String> = parts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name}={}", routes::escape(value)))
        .collect();
    if parts.is_empty() { routes::HOSTS.into() } else { format!("{}?{}", routes::HOSTS, parts.join("&")) }
}

/// The filter without the checks that it names.
fn without_checks(query: &str) -> String {
    query.split_whitespace().filter(|word| !word.starts_with("check=")).collect::<Vec<_>>().join(" ")
}

/// What is wrong with how many of these hosts, most first.
fn counted<'a>(hosts: impl Iterator<Item = &'a Judged>) -> Vec<(String, usize)> {
    let mut all: Vec<(String, usize)> = Vec::new();
    for name in hosts.flat_map(|judged| &judged.troubles) {
        match all.iter_mut().find(|(known, _)| known == name) {
            Some((_, count)) => *count += 1,
            None => all.push((name.clone(), 1)),
        }
    }
    crate::order::sort_by_key(&mut all, |(_, count)| std::cmp::Reverse(*count));
    all
}

/// A check as its link says it: `port_2379` → `port 2379 in use`.
fn trouble_words(name: &str) -> String {
    match name {
        "no_way_in" => "SSH connection failed".to_owned(),
        "key_waits" => "host key not trusted".to_owned(),
        "key_changed" => "host key changed".to_owned(),
        _ if name.starts_with("port_") => format!("{} in use", format::words(name)),
        _ => format::check_label(name),
    }
}

/// The keys of all labels, each once.
fn keys(hosts: &[HostSummary]) -> Vec<String> {
    let mut keys: Vec<String> =
        hosts.iter().flat_map(|host| &host.labels).filter_map(|label| label_key(label)).map(str::to_owned).collect();
    crate::order::sort_by_key(&mut keys, Clone::clone);
    keys.dedup();
    keys
}

/// The groups of hosts by the value of the label `by`, each with the rows in it; those without such a label come last.
fn groups(hosts: &[Judged], by: &str) -> Groups {
    let mut groups: Vec<(Option<&str>, Vec<&Judged>)> = Vec::new();
    for judged in hosts {
        let label = judged.host.labels.iter().find(|label| label_key(label) == Some(by)).map(String::as_str);
        match groups.iter_mut().find(|(known, _)| *known == label) {
            Some((_, hosts)) => hosts.push(judged),
            None => groups.push((label, vec![judged])),
        }
    }
    // As a column of the table is sorted: rack=2 before rack=10.
    let cell = |label: Option<&str>| Cell::text_or_dash(label.unwrap_or_default());
    crate::order::sort_by(&mut groups, |(a, _), (b, _)| {
        a.is_none().cmp(&b.is_none()).then_with(|| cell(*a).compare(&cell(*b)))
    });
    let title = |label: Option<&str>, hosts: &[&Judged]| {
        let troubled = hosts.iter().filter(|judged| !judged.troubles.is_empty()).count();
        let troubled = if troubled == 0 { String::new() } else { format!(", {troubled} not ready") };
        let label = label.map_or_else(|| format!("no {by}"), str::to_owned);
        format!("{label} · {}{troubled}", format::plural(hosts.len(), "host"))
    };
    let ids = |hosts: &[&Judged]| hosts.iter().map(|judged| judged.host.id.to_string()).collect();
    groups.iter().map(|(label, hosts)| (title(*label, hosts), ids(hosts))).collect()
}

impl Asked {
    /// What the URL says.
    pub(super) fn new() -> Self {
        Self { query: of_query("q"), by: of_query("by") }
    }

    /// The groups of `hosts`; none unless they are asked for.
    pub(super) fn groups(self, hosts: &[Judged]) -> Option<Groups> {
        self.by.with(|by| (!by.is_empty()).then(|| groups(hosts, by)))
    }

    /// Those that the filter lets through.
    pub(super) fn passing(self, hosts: &[Judged]) -> Vec<Judged> {
        let filter = self.query.with(|query| Filter::parse(query));
        hosts.iter().filter(|judged| host_passes(&filter, &judged.host, &judged.troubles)).cloned().collect()
    }

    /// The field, the keys to group by, and what is wrong with how many.
    pub(super) fn bar(self, all: RwSignal<Vec<HostSummary>>, judged: Memo<Vec<Judged>>) -> AnyView {
        let navigator = Navigator::get();
        let settle =
            Callback::new(move |()| navigator.replace(place(&self.query.get_untracked(), &self.by.get_untracked())));
        let keys = memo(move || all.with(|hosts| keys(hosts)));
        let troubles = memo(move || {
            let filter = self.query.with(|query| Filter::parse(&without_checks(query)));
            judged.with(|hosts| {
                counted(hosts.iter().filter(|judged| host_passes(&filter, &judged.host, &judged.troubles)))
            })
        });
        view! {
            <div class="fleet-bar">
                {search_field(self.query, routes::HOSTS, "Filter hosts", "Filter: name, rack=4a, ready", settle)}
                {move || self.group_links(&keys.get())}
            </div>
            {move || self.trouble_links(&troubles.get())}
        }
        .boxed()
    }

    fn group_links(self, keys: &[String]) -> Option<AnyView> {
        let by = self.by.get();
        let query = self.query.get();
        let link = |key: &String| {
            let here = *key == by;
            link(place(&query, if here { "" } else { key }), here, key.clone())
        };
        (!keys.is_empty()).then(|| links("Group by", keys.iter().map(link).collect_view().into_any()))
    }

    fn trouble_links(self, troubles: &[(String, usize)]) -> Option<AnyView> {
        let (by, query) = (self.by.get(), self.query.get());
        let base = without_checks(&query);
        let link = |(name, count): &(String, usize)| {
            let check = format!("check={name}");
            let here = query.split_whitespace().any(|word| word == check);
            let to = if here { base.clone() } else { format!("{base} {check}") };
            link(place(&to, &by), here, format!("{} {count}", trouble_words(name)))
        };
        (!troubles.is_empty()).then(|| links("Not ready", troubles.iter().map(link).collect_view().into_any()))
    }
}

fn link(href: String, here: bool, text: String) -> AnyView {
    view! { <li><a class="label" href=href aria-current=here.then_some("true")>{text}</a></li> }.boxed()
}

fn links(title: &'static str, items: AnyView) -> AnyView {
    view! { <div class="narrow"><span class="muted">{title}</span><ul class="labels" aria-label=title>{items}</ul></div> }
        .boxed()
}

#[cfg(test)]
mod tests {
    use super::{super::rows::judge, *};
    use crate::sample;
    use quorate_domain::{Timestamp, host::Contact};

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
    fn what_is_looked_for_is_a_link() {
        assert_eq!(place(" ", ""), "/hosts");
        assert_eq!(place("env=prod free", "rack"), "/hosts?q=env%3Dprod%20free&by=rack");
        assert_eq!(without_checks("rack=4a check=clock  x"), "rack=4a x");
    }

    #[test]
    fn hosts_are_grouped_by_the_value_of_a_label() {
        let judged = judge(&hosts());
        let titles: Vec<String> = groups(&judged, "rack").into_iter().map(|(title, _)| title).collect();
        assert_eq!(titles, ["rack=4a · 1 host, 1 not ready", "rack=4b · 1 host", "no rack · 1 host"]);
        assert_eq!(keys(&hosts()), ["env", "rack"]);
    }

    #[test]
    fn what_is_wrong_is_counted_most_first() {
        let mut hosts = hosts();
        hosts[0].contact = hosts[1].contact.clone();
        assert_eq!(counted(judge(&hosts).iter()), [("no_way_in".to_owned(), 2)]);
        assert_eq!([trouble_words("port_2379"), trouble_words("disk_latency")], ["port 2379 in use", "disk latency"]);
        assert_eq!(trouble_words("no_way_in"), "SSH connection failed");
    }
}
