//! The dialog that ends a lease. Invariant: what goes with it is shown before it is done, and is typed when it is much.

use super::{Leased, key_words, links};
use crate::{
    components::{dialog::open_while, field::Field, sure::Sure, task::Task, toast::Toasts},
    data::memo,
    format, rpc,
};
use leptos::prelude::*;
use quorate_domain::keys::Lease;

/// More keys than this, and their number has to be typed before they go.
const FEW: u64 = 10;

/// Where what went can be had again.
const WAY_BACK: &str = "The keys are saved for 7 days on the Keys tab, under “Import / export”, “Saved files…”. Import that file to \
 restore them without a lease.";

/// The dialog; it is open while a lease is to be revoked.
pub(super) fn revoke(leased: Leased) -> AnyView {
    let open = open_while(leased.revoking);
    let (task, toasts) = (Task::new(), Toasts::get());
    let typed = RwSignal::new(String::new());
    Effect::new(move |_| {
        leased.revoking.track();
        typed.set(String::new());
    });
    let count = memo(move || leased.revoking.with(|lease| lease.as_ref().map_or(0, count_of)));
    let wrong = Signal::derive(move || typed.with(|typed| !confirmed(count.get(), typed)));
    let go = Callback::new(move |()| {
        let Some((id, count)) = leased.revoking.with_untracked(|l| l.as_ref().map(|l| (l.id, count_of(l)))) else {
            return;
        };
        task.run(move || async move {
            rpc::keys::revoke_lease(leased.cluster.get_value(), id).await?;
            toasts.say(format!("Lease {id} revoked, {} deleted", key_words(count)));
            leased.drop_one(id);
            let _ = open.try_set(false);
            Ok(())
        });
    });
    let content = move || leased.revoking.get().map(|lease| preview(leased, &lease, typed));
    view! {
        <Sure open=open title="Revoke this lease?" yes="Revoke" task=task disabled=wrong on_yes=go>
            {move || content()}
        </Sure>
    }
    .into_any()
}

/// How many keys go with it. That is known of whichever was asked for by itself, as before this dialog.
fn count_of(lease: &Lease) -> u64 {
    lease.key_count.unwrap_or_default()
}

/// Whether enough was typed to end a lease of so many keys.
fn confirmed(count: u64, typed: &str) -> bool {
    count <= FEW || typed.trim().parse() == Ok(count)
}

fn going_words(count: u64) -> String {
    if count == 0 { "No keys attached.".to_owned() } else { format!("{} will be deleted.", key_words(count)) }
}

/// What goes with a lease, and a field where much does.
fn preview(leased: Leased, lease: &Lease, typed: RwSignal<String>) -> AnyView {
    let (id, count) = (lease.id, count_of(lease));
    let words = going_words(count);
    let rest = count.saturating_sub(lease.keys.len() as u64);
    let rest = (rest > 0).then(|| format!("and {} more", format::count(rest)));
    let field = (count > FEW).then(|| {
        view! { <Field label="Type the number of keys to confirm" name="key_count" value=typed/> }
    });
    view! {
        <p>{format!("Lease {id}. {words}")}</p>
        <ul class="lease-keys lease-preview" tabindex="0" aria-label="Keys to delete">{links(leased, &lease.keys)}</ul>
        <p class="muted">{rest}</p>
        {(count > 0).then(|| view! { <p>{WAY_BACK}</p> })}
        {field}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_keys_go_only_when_their_number_was_typed() {
        assert!(confirmed(10, ""));
        assert!(!confirmed(11, "") && !confirmed(11, "10"));
        assert!(confirmed(11, " 11 "));
    }

    #[test]
    fn what_goes_is_said_and_never_that_it_is_gone_for_good() {
        assert_eq!(going_words(0), "No keys attached.");
        assert_eq!(going_words(12), "12 keys will be deleted.");
        assert!(WAY_BACK.contains("Saved files…"), "where the menu has it");
    }
}
