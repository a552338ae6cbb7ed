//! The wizard of the kind `import_keys`: which file, what becomes of keys that are there, and what that would do. Invariant: a file is
//! read by the console to its end before anything else; nothing is written before the plan was reviewed and started.

mod options;
mod preview;

use crate::{
    components::{
        button::{Button, Look},
        field::Select,
        keyed::keyed,
        load::load,
        problem::ProblemBox,
        task::Task,
        time,
        upload::Upload,
    },
    data::{Boxed, Data, memo},
    format,
    pages::{keys::size_words, no_such, page_head, path_id},
    routes, rpc,
    wizards::{ask, asked, form_end, option, request, stages},
};
use leptos::{ev, prelude::*};
use options::OptionFields;
use preview::Preview;
use quorate_domain::{
    ClusterId, KeyFileId, Problem, ProblemKind,
    cluster::ClusterView,
    keys::{FILE_MAX, ImportKeysParams, ImportMode, KeyFile},
    operation::OperationKind,
    plan::PlanView,
};

/// The page.
#[component]
pub(crate) fn ImportKeys() -> AnyView {
    let asked = asked("file").parse::<KeyFileId>().ok();
    let data = Data::keyed(path_id(), |id| async move {
        let id: ClusterId = id.parse().map_err(|_| no_such("cluster"))?;
        let page = rpc::clusters::cluster(id.clone()).await?;
        Ok((page.view, rpc::keys::key_files(id).await?))
    });
    view! {
        {page_head("Import keys", ().into_any())}
        {load(data, move |(view, files)| {
            let importing = Importing::new(&view, files, asked.as_ref());
            stages(importing.plan, "Import", move || importing.form(&view))
        })}
    }
    .boxed()
}

/// What was chosen, and what is known of it.
#[derive(Clone, Copy)]
struct Importing {
    cluster: StoredValue<ClusterId>,
    /// The files that the console keeps.
    files: RwSignal<Vec<KeyFile>>,
    chosen: RwSignal<Option<KeyFile>>,
    mode: RwSignal<String>,
    preview: Preview,
    plan: RwSignal<Option<PlanView>>,
    upload: Upload,
    uploading: Task,
    options: OptionFields,
    /// The browser has the selected file, so it can be uploaded again with other options.
    local: RwSignal<bool>,
}

impl Importing {
    fn new(view: &ClusterView, files: Vec<KeyFile>, asked: Option<&KeyFileId>) -> Self {
        let chosen = files.iter().find(|file| Some(&file.id) == asked).cloned();
        let importing = Self {
            cluster: StoredValue::new(view.id.clone()),
            chosen: RwSignal::new(chosen),
            files: RwSignal::new(files),
            mode: RwSignal::new(ImportMode::Skip.as_str().to_owned()),
            preview: Preview::new(),
            plan: RwSignal::new(None),
            upload: Upload::new(),
            uploading: Task::new(),
            options: OptionFields::new(),
            local: RwSignal::new(false),
        };
        if asked.is_some() && importing.chosen.with_untracked(Option::is_none) {
            let problem = Problem::new(ProblemKind::NotFound, "This file is no longer available. Choose another file");
            importing.uploading.problem.set(Some(problem));
        }
        Effect::new(move |_| {
            if importing.options.get().is_some() && importing.local.get_untracked() {
                untrack(|| importing.take());
            }
        });
        Effect::new(move |_| {
            importing.mode.track();
            if importing.chosen.with(Option::is_some) {
                importing.preview.ask(importing);
            }
        });
        importing
    }

    fn mode(self) -> ImportMode {
        mode_named(&self.mode.try_get_untracked().unwrap_or_default())
    }

    /// File and mode that are chosen now; none, too, when the page is gone.
    fn wanted(self) -> Option<(KeyFileId, ImportMode)> {
        let file = self.chosen.try_with_untracked(|chosen| chosen.as_ref().map(|file| file.id.clone()))??;
        Some((file, self.mode()))
    }

    fn form(self, view: &ClusterView) -> AnyView {
        let planning = Task::new();
        let wrong = planning.field("file");
        let chosen = memo(move || self.chosen.with(Option::is_some));
        let heading = format!("File to import into {}", view.name);
        let submit = move |event: ev::SubmitEvent| {
            event.prevent_default();
            let Some((file, mode)) = self.wanted() else { return };
            let params =
                ImportKeysParams { cluster: self.cluster.get_value(), file, mode, revision: None, prefix: None };
            ask(planning, request(OperationKind::ImportKeys, &params), self.plan);
        };
        let file = move || match self.chosen.get() {
            Some(file) => self.chosen_file(&file),
            None => self.file_choice(),
        };
        let offered = memo(move || !chosen.get() && !self.files.with(Vec::is_empty));
        let kept = move || offered.get().then(|| self.kept());
        let parsable = memo(move || self.local.get() || !chosen.get());
        let options = move || parsable.get().then(|| self.options.view());
        let rest = move || {
            chosen.get().then(|| {
                view! {
                    <section class="panel" aria-label="Existing keys">
                        <h2>"Existing keys"</h2>
                        <Select label="If a key exists with a different value" name="mode" value=self.mode options=mode_options()/>
                    </section>
                    {self.preview.view(self)}
                    <p class="field-error" aria-live="polite">{move || wrong.get()}</p>
                    {form_end(planning)}
                }
                .into_any()
            })
        };
        view! {
            <form class="form wizard" on:submit=submit>
                <section class="panel" aria-label="File">
                    <h2>{heading}</h2>
                    {move || file()}
                    {move || options()}
                    {move || kept()}
                </section>
                {move || rest()}
            </form>
        }
        .boxed()
    }

    fn chosen_file(self, file: &KeyFile) -> AnyView {
        let other = Callback::new(move |()| {
            self.local.set(false);
            self.options.reset();
            self.chosen.set(None);
        });
        view! {
            <p><bdi><strong>{file.name.clone()}</strong></bdi></p>
            <p class="muted">{size_words(file)}" · expires "{file.until.to_utc_text()}</p>
            {file.parsed.as_ref().map(options::report)}
            <div class="form-actions"><Button label="Choose another file" on_press=other/></div>
        }
        .into_any()
    }

    fn file_choice(self) -> AnyView {
        let error = self.uploading.field("file");
        let taken = Callback::new(move |()| self.take());
        let stays = move || error.get().map(|_| "Nothing was imported, and the file was not saved.");
        view! {
            <p class="muted">
                "JSON, YAML, CSV, TSV, .env, Java properties, etcdctl output or a Consul export, optionally compressed with gzip. Up to 512 MiB. Keys keep the names in the file. Nothing is written until you start the import."
            </p>
            {self.upload.view(taken, "validating the file")}
            <p class="field-error" role="alert">{move || error.get()}</p>
            <p class="muted">{move || stays()}</p>
            <ProblemBox problem=self.uploading.general()/>
        }
        .into_any()
    }

    /// Uploads the selected file, and again whenever the options have changed meanwhile.
    fn take(self) {
        self.local.set(true);
        self.uploading.run(move || async move {
            let Some((name, size)) = self.upload.chosen() else { return Ok(()) };
            if size > FILE_MAX {
                // Told before a byte is sent.
                return Err(Problem::field("file", format!("The file is larger than {} MiB", FILE_MAX >> 20)).into());
            }
            let cluster = self.cluster.get_value();
            let selected = move || untrack(|| self.options.get());
            while let Some(options) = selected() {
                if let Some(misread) = self.chosen.try_update(Option::take).flatten() {
                    let _ = self.files.try_update(|files| files.retain(|file| file.id != misread.id));
                    // If this fails, the copy expires like any other upload.
                    let _ = rpc::keys::drop_key_file(cluster.clone(), misread.id).await;
                }
                let answer = self.upload.send::<KeyFile>(&routes::upload_key_file(&cluster, &name, options)).await;
                if let Ok(Some(kept)) = &answer {
                    let _ = self.files.try_update(|files| files.insert(0, kept.clone()));
                    let _ = self.chosen.try_set(Some(kept.clone()));
                }
                if selected() == Some(options) || matches!(answer, Ok(None)) {
                    return answer.map(drop);
                }
            }
            Ok(())
        });
    }

    fn kept(self) -> AnyView {
        view! {
            <h3>"Saved files"</h3>
            <ul class="kept-files">
                {keyed(
                    move || self.files.get(),
                    |file: &KeyFile| file.id.to_string(),
                    move |file| self.kept_line(file),
                )}
            </ul>
        }
        .into_any()
    }

    fn kept_line(self, file: &KeyFile) -> AnyView {
        let taken = file.clone();
        let take = Callback::new(move |()| {
            self.upload.cancel();
            self.uploading.problem.set(None);
            self.local.set(false);
            self.chosen.set(Some(taken.clone()));
        });
        view! {
            <li class="kept-file kept-choice">
                <div>
                    <p><bdi>{file.name.clone()}</bdi></p>
                    <p class="muted">{size_words(file)}", "{format::key_file_origin(&file.why)}" "{time::ago(file.at)}</p>
                </div>
                <Button label="Select" look=Look::Bare on_press=take/>
            </li>
        }
        .boxed()
    }
}

fn mode_named(name: &str) -> ImportMode {
    ImportMode::ALL.into_iter().find(|mode| mode.as_str() == name).unwrap_or_default()
}

/// What becomes of a key that is there, in a sentence each.
fn mode_options() -> Vec<(String, String)> {
    let words = |mode| match mode {
        ImportMode::Skip => "Skip: keep the existing value",
        ImportMode::Overwrite => "Overwrite: replace the value and save the old one for recovery",
        ImportMode::OnlyIfUnchanged => {
            "Only if unchanged: replace the value if the key is still at the revision in the file; do not \
             recreate deleted keys"
        }
    };
    ImportMode::ALL.map(|mode| option(mode.as_str(), words(mode))).to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mode_is_offered_and_read_back() {
        let offered: Vec<ImportMode> = mode_options().iter().map(|(value, _)| mode_named(value)).collect();
        assert_eq!(offered, ImportMode::ALL);
        assert_eq!(mode_named("other"), ImportMode::Skip, "what nobody knows does the least");
    }
}
