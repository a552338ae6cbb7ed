//! The effects of a plan step. Every effect is shown, in execution order.

use crate::components::display::Icon;
use crate::components::display::diff::{diff_view, summary};
use crate::data::BoxedView;
use crate::format;
use leptos::prelude::*;
use quorate_domain::operations::plan::EffectView;

/// Counts effects by kind, for example `4 commands · 2 files`. Work on the console is not counted.
pub(crate) fn effect_summary(effects: &[EffectView]) -> String {
    let count = |predicate: fn(&EffectView) -> bool| effects.iter().filter(|e| predicate(e)).count();
    let parts = [
        (count(|e| matches!(e, EffectView::Run { .. })), "command"),
        (count(|e| matches!(e, EffectView::PutFile { .. })), "file"),
        (count(|e| matches!(e, EffectView::Etcd { .. })), "etcd call"),
        (count(|e| matches!(e, EffectView::Wait { .. })), "wait"),
    ];
    let labels: Vec<String> =
        parts.into_iter().filter(|(n, _)| *n > 0).map(|(n, noun)| format::plural(n, noun)).collect();
    if labels.is_empty() { "on the console".into() } else { labels.join(" · ") }
}

/// A collapsible list of effects, with their counts as the summary.
pub(crate) fn effect_list(label: &'static str, effects: &[EffectView]) -> AnyView {
    if effects.is_empty() {
        return ().into_any();
    }
    let lines = effects.iter().map(effect_row).collect_view();
    view! {
        <details class="effects">
            <summary>{label}<span class="muted">{effect_summary(effects)}</span></summary>
            <ol class="effect-list">{lines}</ol>
        </details>
    }
    .boxed()
}

fn effect_row(effect: &EffectView) -> AnyView {
    match effect {
        EffectView::Run { host, command, unless } => view! {
            <li class="effect">
                <span class="effect-host">{host.clone()}</span>
                <pre tabindex="0">"# "{command.clone()}</pre>
                {(!unless.is_empty()).then(|| view! { <p class="muted">"skipped if "{unless.clone()}</p> })}
            </li>
        }
        .boxed(),
        EffectView::PutFile { host, path, ownership, diff } => view! {
            <li class="effect">
                <span class="effect-host">{host.clone()}</span>
                <details>
                    <summary><code>{path.clone()}</code>" "<span class="muted">{ownership.clone()}" · "{summary(diff)}</span></summary>
                    {diff_view(diff)}
                </details>
            </li>
        }
        .boxed(),
        EffectView::Etcd { call } => {
            view! { <li class="effect"><span class="effect-host">"etcd"</span><pre tabindex="0">{call.clone()}</pre></li> }.boxed()
        }
        EffectView::Wait { condition, deadline_seconds } => view! {
            <li class="effect">
                <span class="effect-host">"wait"</span>
                <p>{condition.clone()}<span class="muted">" · timeout "{deadline_seconds.to_string()}" s"</span></p>
            </li>
        }
        .boxed(),
        EffectView::Record { description: record_text } => {
            view! { <li class="effect"><span class="effect-host">{Icon::Info.view()}"console"</span><p>{record_text.clone()}</p></li> }.boxed()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effect_summary_counts_commands_and_etcd_calls_separately() {
        let run = EffectView::Run { host: "a".into(), command: "id".into(), unless: String::new() };
        let call = EffectView::Etcd { call: "endpoint status".into() };
        assert_eq!(effect_summary(&[run.clone(), run, call]), "2 commands · 1 etcd call");
        assert_eq!(effect_summary(&[]), "on the console");
    }
}
