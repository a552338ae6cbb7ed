//! The form that makes a token. Invariant: how long it is good is chosen and never forgotten: the usual time is chosen first, and
//! what has no end says so before it is made.

use crate::{
    components::{
        button::{Button, Look},
        copy::CopyBox,
        dialog::Dialog,
        field::{CheckBox, Field, Select},
        form::form,
        icon::Icon,
        task::Task,
    },
    data::Boxed,
    error::AppError,
    pages::users::role_options,
    rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    ClusterId, Problem, Role, UserId,
    tokens::{CreateToken, DEFAULT_DAYS, TokenExpiry},
};

/// The choice that asks for a day.
const ON_A_DAY: &str = "date";

/// What there is to choose from.
#[derive(Clone)]
pub(super) struct Choices {
    /// Clusters by id and name.
    pub(super) clusters: Vec<(ClusterId, String)>,
    /// Service users by id and name, for an admin.
    pub(super) service_users: Vec<(UserId, String)>,
}

/// The panel.
pub(super) fn panel(choices: Choices, again: Callback<()>) -> AnyView {
    view! {
        <section class="panel panel-narrow" aria-label="Create token">
            <h2>"Create token"</h2>
            {make_form(choices, again)}
        </section>
    }
    .boxed()
}

/// What is in the form.
#[derive(Clone, Copy)]
struct Typed {
    name: RwSignal<String>,
    owner: RwSignal<String>,
    role: RwSignal<String>,
    clusters: StoredValue<Vec<(ClusterId, RwSignal<bool>)>>,
    ends: RwSignal<String>,
    day: RwSignal<String>,
    destructive: RwSignal<bool>,
}

impl Typed {
    /// The token it asks for.
    fn wanted(self) -> Result<CreateToken, Problem> {
        let ends = self.ends.get_untracked();
        let end = if ends == ON_A_DAY { self.day.get_untracked() } else { ends };
        let missing = |_| Problem::field("expires", "Select the last day that the token is valid");
        let expires: TokenExpiry = end.parse().map_err(missing)?;
        let chosen = |(id, on): &(ClusterId, RwSignal<bool>)| on.get_untracked().then(|| id.clone());
        Ok(CreateToken {
            destructive: self.destructive.get_untracked(),
            clusters: self.clusters.with_value(|all| all.iter().filter_map(chosen).collect()),
            expires,
            owner: self.owner.get_untracked().parse().ok(),
            ..CreateToken::new(self.name.get_untracked(), self.role.get_untracked().parse().unwrap_or(Role::Viewer))
        })
    }
}

fn end_options() -> Vec<(String, String)> {
    let days = |days: u32| (format!("{days}d"), format!("after {days} days"));
    let (day, never) = ("on a date…".to_owned(), "never".to_owned());
    vec![days(30), days(DEFAULT_DAYS), days(365), (ON_A_DAY.to_owned(), day), (never.clone(), never)]
}

fn owner_options(service_users: &[(UserId, String)]) -> Vec<(String, String)> {
    let mut options = vec![(String::new(), format!("{} (you)", Session::get().name()))];
    options.extend(service_users.iter().map(|(id, name)| (id.to_string(), format!("{name} (service account)"))));
    options
}

fn make_form(choices: Choices, again: Callback<()>) -> AnyView {
    let most = Session::get().rights().map_or(Role::Viewer, |rights| rights.most());
    let Choices { clusters, service_users } = choices;
    let boxes = clusters.iter().map(|(id, _)| (id.clone(), RwSignal::new(false))).collect();
    let typed = Typed {
        name: RwSignal::new(String::new()),
        owner: RwSignal::new(String::new()),
        role: RwSignal::new(Role::Viewer.to_string()),
        clusters: StoredValue::new(boxes),
        ends: RwSignal::new(format!("{DEFAULT_DAYS}d")),
        day: RwSignal::new(String::new()),
        destructive: RwSignal::new(false),
    };
    let task = Task::new();
    let (made, open) = (RwSignal::new(None::<String>), RwSignal::new(false));
    let make = Callback::new(move |()| {
        task.run(move || async move {
            let new = rpc::tokens::create_token(typed.wanted().map_err(AppError)?).await?;
            made.set(Some(new.token));
            open.set(true);
            Ok(())
        });
    });
    // Only then is the list read again, which makes the form anew: the dialog must not go before the token was copied.
    let done = Callback::new(move |()| {
        open.set(false);
        made.set(None);
        again.try_run(());
    });
    Effect::new(move |was: Option<bool>| {
        let now = open.get();
        if was == Some(true) && !now && made.with_untracked(Option::is_some) {
            done.try_run(());
        }
        now
    });
    let owners = (!service_users.is_empty()).then(|| {
        view! { <Select label="Owner" name="token_owner" value=typed.owner options=owner_options(&service_users) error=task.field("owner")/> }
            .into_any()
    });
    let fields = view! {
        <Field label="Name" name="token_name" value=typed.name error=task.field("name") hint="The client that uses the token, such as ci"/>
        {owners}
        <Select label="Role" name="token_role" value=typed.role options=role_options(most) error=task.field("role")/>
        {cluster_choice(&clusters, typed, task)}
        <Select label="Expires" name="token_ends" value=typed.ends options=end_options() error=task.field("expires")/>
        {move || end_more(typed)}
        <CheckBox label="Allow destructive operations" name="destructive" value=typed.destructive/>
    };
    let button = view! { <Button label="Create token" look=Look::Primary submit=true busy=task.busy/> };
    view! {
        {form(task, make, fields.into_any(), button.into_any())}
        <Dialog open=open title="New API token">
            <p>"Copy the token now. It will not be shown again."</p>
            {move || made.get().map(|token| view! { <CopyBox text=token what="Token"/> })}
            <div class="form-actions"><Button label="Done" look=Look::Primary on_press=done/></div>
        </Dialog>
    }
    .boxed()
}

/// The day, or the warning, that the choice of an end brings along.
fn end_more(typed: Typed) -> Option<AnyView> {
    match typed.ends.get().as_str() {
        ON_A_DAY => {
            Some(view! { <Field label="Valid through (UTC)" name="token_day" value=typed.day kind="date"/> }.into_any())
        }
        "never" => Some(
            view! {
                <div class="note tone-risk" role="status">
                    {Icon::Risk.view()}
                    <p>"This token, and any copy of it, stays valid until it is revoked."</p>
                </div>
            }
            .into_any(),
        ),
        _ => None,
    }
}

fn cluster_choice(clusters: &[(ClusterId, String)], typed: Typed, task: Task) -> Option<AnyView> {
    if clusters.is_empty() {
        return None;
    }
    let boxes = typed.clusters.with_value(|boxes| {
        let line = |((id, name), (_, on)): (&(ClusterId, String), &(ClusterId, RwSignal<bool>))| {
            view! { <CheckBox label=name.clone() name=format!("cluster-{id}") value=*on/> }.into_any()
        };
        clusters.iter().zip(boxes).map(line).collect_view()
    });
    let wrong = move || {
        task.problem.with(|problem| {
            let mut fields = problem.as_ref()?.fields.iter();
            fields.find(|field| field.field.starts_with("clusters")).map(|field| field.message.clone())
        })
    };
    Some(
        view! {
            <fieldset class="field token-clusters">
                <legend>"Clusters"</legend>
                <div class="token-clusters-list">{boxes}</div>
                <p class="field-hint">"Select none to allow all clusters that the owner can access. Otherwise, the token can access \
                 only the selected clusters and read console-wide lists."</p>
                <p class="field-error" aria-live="polite">{move || wrong()}</p>
            </fieldset>
        }
        .into_any(),
    )
}
