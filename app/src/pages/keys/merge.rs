//! After a lost race: mine, theirs, and what both began with. Invariant: nobody's change is lost by itself: what is written over
//! the other one is a text that a person has looked at, in which no conflict is left, and only if nobody was faster again. The merging
//! itself is done by the console (`quorate_keys::merge`), not in the browser.

use super::{
    detail::Opened,
    editor::{Draft, Lost, anyway, save},
};
use crate::{
    components::{
        button::{Button, Look},
        diff::diff_view,
        field::TextArea,
        icon::Icon,
        problem::ProblemBox,
        task::Task,
    },
    data::{Boxed, memo},
    format, rpc,
};
use leptos::prelude::*;
use quorate_domain::keys::{DiffQuery, Encoding, MergeQuery, Merged, Syntax, ValueDiff};

/// The three texts and the one that is to be.
pub(super) fn merge(opened: Opened, draft: Draft, lost: Lost, task: Task) -> AnyView {
    let base = draft.base.get_value();
    let mine = draft.text.get_untracked();
    let revision = lost.revision;
    let gone = lost.theirs.is_none();
    let diff = RwSignal::new(None::<ValueDiff>);
    let asking = Task::new();
    if !gone {
        let (from, to) = (draft.seen.get_untracked(), Some(revision));
        let query = DiffQuery { key: opened.name(), from, to, reveal: opened.revealed() };
        asking.run(move || {
            let query = query.clone();
            async move {
                let difference = rpc::keys::value_diff(opened.browser.cluster(), query).await?;
                let _ = diff.try_set(Some(difference));
                Ok(())
            }
        });
    }
    let theirs = lost.theirs.unwrap_or_default();
    // Bytes have no lines that could be merged, and with what is gone there is nothing to merge.
    let same = lost.encoding == draft.encoding;
    let both = (!gone && same && draft.encoding == Encoding::Text)
        .then(|| both(opened, draft, MergeQuery { base: base.clone(), mine: mine.clone(), theirs: theirs.clone() }));
    // Text does not begin with bytes in base64; what both began with before still holds then.
    let next_base = StoredValue::new(same.then(|| theirs.clone()));
    let over = move |syntax: Syntax| {
        draft.seen.set(revision);
        // Whoever is faster now began with theirs.
        if let Some(theirs) = next_base.get_value() {
            draft.base.set_value(theirs);
        }
        save(opened, draft, task, syntax);
    };
    let checked = Callback::new(move |()| over(draft.checked()));
    let unchecked = Callback::new(move |()| over(Syntax::Any));
    let take = Callback::new(move |()| {
        opened.draft.set(None);
        opened.browser.changed(&opened.name());
    });
    let take = (!gone).then(|| view! { <Button label="Keep their version" on_press=take/> });
    let unfit = memo(move || draft.text.with(|text| conflicts_left(text) > 0));
    let wrong = task.field("value");
    let anyway = move || if unfit.get() { None } else { anyway(draft, wrong, unchecked) };
    let label = if gone { "Recreate key".to_owned() } else { format!("Overwrite rev {}", format::count(revision.0)) };
    view! {
        <div class="note tone-risk" role="alert">
            {Icon::Risk.view()}
            <div>
                <p class="note-title">{lost_words(gone)}</p>
                <p>"Your changes were not saved. Review the merged value below, then save it."</p>
            </div>
        </div>
        <div class="merge">
            {pane("Your version", mine)}
            {pane(if same { "Their version" } else { "Their version (base64)" }, theirs)}
            {pane("Original", base)}
        </div>
        <ProblemBox problem=asking.problem/>
        {move || diff.get().map(|diff| view! {
            <details class="merge-diff">
                <summary>"Their changes"</summary>
                {diff_view(&diff.lines)}
            </details>
        })}
        <div class="form key-form">
            {both}
            <TextArea label="Merged" name="merged" value=draft.text rows=12 error=wrong/>
            <ProblemBox problem=task.general()/>
            <div class="form-actions key-actions">
                <Button label=label look=Look::Primary busy=task.busy disabled=unfit on_press=checked/>
                {move || anyway()}
                {take}
            </div>
        </div>
    }
    .into_any()
}

/// Asks for both changes in one text, fills it in where nothing was typed meanwhile, and says what is left to do.
fn both(opened: Opened, draft: Draft, query: MergeQuery) -> AnyView {
    let mine = StoredValue::new(query.mine.clone());
    let merged = RwSignal::new(None::<Merged>);
    let filled = RwSignal::new(false);
    let asking = Task::new();
    asking.run(move || {
        let query = query.clone();
        async move {
            let answer = rpc::keys::merge_values(opened.browser.cluster(), query).await?;
            let text = answer.text.clone();
            if merged.try_set(Some(answer)).is_some() {
                // The race was lost once more meanwhile: another merge is on the page.
                return Ok(());
            }
            let untouched = draft.text.try_with_untracked(|text| mine.with_value(|mine| text == mine));
            if untouched == Some(true) {
                draft.text.set(text);
                filled.set(true);
            }
            Ok(())
        }
    });
    let left = memo(move || draft.text.with(|text| conflicts_left(text)));
    let words = memo(move || {
        let conflicts = merged.with(|merged| merged.as_ref().map(|merged| merged.conflicts))?;
        Some(merged_words(filled.get().then_some((conflicts, left.get()))))
    });
    let fill = move |with_both: bool| {
        let text = match with_both {
            true => merged.with_untracked(|merged| merged.as_ref().map(|merged| merged.text.clone())),
            false => mine.try_get_value(),
        };
        if let Some(text) = text {
            draft.text.set(text);
            filled.set(with_both);
        }
    };
    let (with_both, with_mine) = (Callback::new(move |()| fill(true)), Callback::new(move |()| fill(false)));
    let asked = memo(move || merged.with(Option::is_some));
    let buttons = move || {
        asked.get().then(|| {
            view! {
                <div class="form-actions">
                    <Button label="Use both changes" look=Look::Bare on_press=with_both/>
                    <Button label="Use only my changes" look=Look::Bare on_press=with_mine/>
                </div>
            }
            .boxed()
        })
    };
    view! {
        <ProblemBox problem=asking.problem/>
        <p role="status">{move || words.get()}</p>
        {move || buttons()}
    }
    .into_any()
}

/// Places of a text where it still says both, by the markers that are left in it.
fn conflicts_left(text: &str) -> usize {
    let (begins, ends) = text.lines().fold((0, 0), |(begins, ends), line| {
        (begins + usize::from(line == Merged::BEGIN), ends + usize::from(line == Merged::END))
    });
    begins.max(ends)
}

/// What was filled in: both changes, with the conflicts that there were and those that are left, or mine only.
fn merged_words(both: Option<(u32, usize)>) -> String {
    match both {
        None => "The text below is your version, without their changes.".to_owned(),
        Some((0, _)) => "Both changes were merged without conflicts. Review the result before you save.".to_owned(),
        Some((_, 0)) => "Both changes were merged. All conflicts are resolved.".to_owned(),
        Some((_, left)) => {
            let count = if left == 1 { "1 conflict remains".to_owned() } else { format!("{left} conflicts remain") };
            let (begin, end) = (Merged::BEGIN, Merged::END);
            format!(
                "Both changes were merged; {count}. Edit the text between “{begin}” and “{end}”, then delete \
                 the markers."
            )
        }
    }
}

fn lost_words(gone: bool) -> &'static str {
    if gone {
        "This key was deleted while you were editing it"
    } else {
        "This key was modified while you were editing it"
    }
}

fn pane(title: &'static str, text: String) -> AnyView {
    let text = if text.is_empty() { "(empty)".to_owned() } else { text };
    view! {
        <section aria-label=title>
            <h3>{title}</h3>
            <pre class="value" tabindex="0">{text}</pre>
        </section>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_gone_is_not_called_changed() {
        assert!(lost_words(true).contains("deleted"));
        assert!(lost_words(false).contains("modified"));
    }

    #[test]
    fn conflicts_are_left_until_their_last_marker_is_gone() {
        let place = "<<<<<<< mine\n2\n=======\n3\n>>>>>>> theirs\n";
        assert_eq!(conflicts_left(&format!("a\n{place}b\n{place}")), 2);
        assert_eq!(conflicts_left("2\n=======\n3\n>>>>>>> theirs\n"), 1, "half a place is one");
        assert_eq!(conflicts_left("2\nsaid <<<<<<< mine\n=======\n"), 0);
    }

    #[test]
    fn what_still_says_both_is_not_saved() {
        let merged = "{\n<<<<<<< mine\n\"a\": 1\n=======\n\"a\": 2\n>>>>>>> theirs\n}";
        assert_eq!(conflicts_left(merged), 1);
        assert_eq!(conflicts_left("{\n\"a\": 2\n}"), 0);
    }

    #[test]
    fn what_was_filled_in_is_said_with_what_is_left_to_do() {
        assert!(merged_words(None).contains("without their changes"));
        assert!(merged_words(Some((0, 0))).contains("without conflicts"));
        assert!(merged_words(Some((2, 1))).contains("1 conflict remains"));
        assert!(merged_words(Some((2, 2))).contains("2 conflicts remain."));
        assert!(merged_words(Some((2, 0))).contains("All conflicts are resolved"));
    }
}
