//! The dialog for a cluster's key settings: masked prefixes, key hashing in the audit log, and undo retention.
//!
//! Settings that the user does not edit are saved unchanged. `domain::auth::key_rules` defines their meaning.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{CheckBox, Field, TextArea, dialog_footer, prevent_default};
use crate::components::layout::{Dialog, Toasts};
use crate::data::BoxedView;
use crate::pages::keys::browser::KeyBrowser;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::Problem;
use quorate_domain::auth::key_rules::{KeySettings, MAX_UNDO_HOURS};
use quorate_domain::edits::EditVersion;
use quorate_domain::keys::Key;
use quorate_domain::problem::FieldError;

const MASKED_PREFIXES_HINT: &str = "One prefix per line. Values are hidden until revealed, which is recorded in the audit log. Escape a backslash \
 as \\\\ and a non-text byte as \\xHH.";

pub(crate) fn dialog(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    view! { <Dialog open=open title="Key settings">{move || content(browser, open)}</Dialog> }.boxed()
}

fn content(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    let stored = RwSignal::new(None::<KeySettings>);
    let load_task = RequestTask::new();
    load_task.load(stored, move || rpc::keys::key_settings(browser.cluster()));
    view! {
        <p class="muted" role="status">{move || load_task.busy.get().then_some("Loading…")}</p>
        <ProblemBox problem=load_task.problem/>
        {move || stored.get().map(|settings| form(browser, &settings, open))}
    }
    .into_any()
}

/// The form's values before validation.
#[derive(Clone, Debug, PartialEq)]
struct SettingsInput {
    /// The masked prefixes, one per line.
    masked: String,
    /// Masks all values. This is stored as the empty prefix, which cannot be entered as a line.
    mask_all: bool,
    hash_in_audit: bool,
    hours: String,
}

impl SettingsInput {
    fn from_settings(settings: &KeySettings) -> Self {
        let masked_prefixes = settings.masked.iter().filter(|prefix| !prefix.is_empty());
        Self {
            masked: masked_prefixes.map(ToString::to_string).collect::<Vec<_>>().join("\n"),
            mask_all: settings.masked.iter().any(Key::is_empty),
            hash_in_audit: settings.hash_in_audit,
            hours: settings.undo_hours.to_string(),
        }
    }

    /// Validates the input and reports all invalid fields at once.
    fn to_settings(&self) -> Result<KeySettings, Problem> {
        match (self.masked_prefixes(), self.undo_hours()) {
            (Ok(masked), Ok(undo_hours)) => Ok(KeySettings { masked, hash_in_audit: self.hash_in_audit, undo_hours }),
            (masked, hours) => Err(Problem::invalid([masked.err(), hours.err()].into_iter().flatten().collect())),
        }
    }

    /// Parses the masked prefixes. Lines are not trimmed, because spaces can be part of a key.
    fn masked_prefixes(&self) -> Result<Vec<Key>, FieldError> {
        let mut masked_prefixes: Vec<Key> = self.mask_all.then(Key::default).into_iter().collect();
        for (index, line) in self.masked.lines().enumerate().filter(|(_, line)| !line.is_empty()) {
            masked_prefixes.push(line.parse().map_err(|error| FieldError {
                field: "masked".into(),
                message: format!("Line {} is not a valid prefix: {error}", index + 1),
            })?);
        }
        Ok(masked_prefixes)
    }

    fn undo_hours(&self) -> Result<u32, FieldError> {
        crate::format::parse_number(&self.hours).ok_or_else(|| FieldError {
            field: "undo_hours".into(),
            message: format!("Enter a whole number of hours from 1 to {MAX_UNDO_HOURS}"),
        })
    }
}

fn form(browser: KeyBrowser, settings: &KeySettings, open: RwSignal<bool>) -> AnyView {
    let (input, version) = (SettingsInput::from_settings(settings), EditVersion::of(settings));
    let (masked, hours) = (RwSignal::new(input.masked), RwSignal::new(input.hours));
    let (mask_all, hash_in_audit) = (RwSignal::new(input.mask_all), RwSignal::new(input.hash_in_audit));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = prevent_default(move || {
        let input = SettingsInput {
            masked: masked.get_untracked(),
            mask_all: mask_all.get_untracked(),
            hash_in_audit: hash_in_audit.get_untracked(),
            hours: hours.get_untracked(),
        };
        let settings = match input.to_settings() {
            Ok(settings) => settings,
            Err(problem) => return task.problem.set(Some(problem)),
        };
        task.run(move || async move {
            rpc::keys::set_key_settings(browser.cluster(), settings, version).await?;
            toasts.show("Settings saved");
            let _ = open.try_set(false);
            // Reload the selected value, because its masking may have changed.
            let _ = browser.edit_count.try_update(|n| *n += 1);
            Ok(())
        });
    });
    view! {
        <form class="form" on:submit=submit>
            <TextArea
                label="Masked prefixes"
                name="masked"
                value=masked
                rows=5
                hint=MASKED_PREFIXES_HINT
                error=task.field_error("masked")
            />
            <CheckBox label="Mask all values" name="mask_all" value=mask_all/>
            <CheckBox label="Hash keys in the audit log" name="hash_in_audit" value=hash_in_audit/>
            <Field
                label="Undo retention (hours)"
                name="undo_hours"
                value=hours
                hint="1 to 720. Applies to future changes only."
                error=task.field_error("undo_hours")
            />
            {dialog_footer("Save settings", task, open)}
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input(masked: &str, hours: &str) -> SettingsInput {
        SettingsInput { masked: masked.into(), mask_all: false, hash_in_audit: false, hours: hours.into() }
    }

    #[test]
    fn unedited_settings_round_trip() {
        let unusual_prefixes = vec![Key::default(), Key::raw(" /a b "), Key(b"\xff\n\\".to_vec())];
        let other = KeySettings { masked: unusual_prefixes, hash_in_audit: true, undo_hours: 1 };
        for settings in [KeySettings::default(), other, KeySettings { masked: Vec::new(), ..KeySettings::default() }] {
            assert_eq!(SettingsInput::from_settings(&settings).to_settings(), Ok(settings));
        }
    }

    #[test]
    fn masked_prefixes_ignore_empty_lines() {
        let settings = input("\n/a/\r\n\n/b/\n", " 72 ").to_settings().expect("settings");
        assert_eq!(settings.masked, [Key::raw("/a/"), Key::raw("/b/")]);
    }

    #[test]
    fn reports_all_invalid_fields_with_line_numbers() {
        let problem = input("/a/\n\n\\q", "three").to_settings().expect_err("invalid settings");
        assert!(problem.message_for("masked").is_some_and(|message| message.starts_with("Line 3 ")), "{problem:?}");
        assert!(problem.message_for("undo_hours").is_some_and(|message| message.contains("720")), "{problem:?}");
        assert!(input("", "-1").to_settings().is_err());
    }
}
