//! Settings: the own account and how the console is served; users, tokens, SSH keys and copies of the database are beside it.

mod second_factor;
pub(super) mod sessions;

use crate::{
    clock::Clock,
    components::{
        badge::{Tone, badge},
        button::{Button, Look},
        copy::CopyBox,
        enrolment::CODE_HINT,
        field::Field,
        form::form,
        load::load,
        task::Task,
        time,
        toast::Toasts,
    },
    data::{Boxed, Data, memo},
    pages::{leave_to, page_head},
    routes, rpc,
    session::{SecretInput, Session},
};
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::{
    serving::{ServedCertificate, Serving},
    users::LoginStep,
};

/// The tabs of the settings.
pub(crate) fn tabs() -> AnyView {
    let (path, session) = (use_location().pathname, Session::get());
    let tab = move |href: &'static str, label: &'static str| {
        let here = move || path.with(|path| path == href).then_some("page");
        view! { <li><a class="tab" href=href aria-current=here>{label}</a></li> }.boxed()
    };
    let mine =
        routes::SETTINGS_PAGES.into_iter().filter(|(.., action)| action.is_none_or(|action| session.may(action)));
    let tabs = mine.map(|(href, label, _)| tab(href, label)).collect_view();
    view! {
        <nav aria-label="Settings"><ul class="tabs">
            {tabs}
        </ul></nav>
    }
    .boxed()
}

/// The own account: password, second factor, sessions.
#[component]
pub(crate) fn Account() -> AnyView {
    let sessions = Data::new(rpc::account::own_sessions);
    let again = Callback::new(move |()| sessions.refetch());
    view! {
        {page_head("Settings", ().into_any())}
        {tabs()}
        {own_password(again)}
        {second_factor::panel()}
        <section class="panel" aria-label="Your sessions">
            <div class="panel-head"><h2>"Your sessions"</h2></div>
            {load(sessions, move |all| sessions::own(all, again))}
        </section>
        <p class="muted">"For scripts, use "<a href=routes::TOKENS>"API tokens"</a>". They do not require a two-factor code and stop working if your account is disabled or deleted."</p>
    }
    .boxed()
}

fn own_password(changed: Callback<()>) -> AnyView {
    let session = Session::get();
    let serving = Data::new(rpc::serving::how_served);
    let [current, new, code] = std::array::from_fn(|_| RwSignal::new(String::new()));
    let task = Task::new();
    let toasts = Toasts::get();
    let save = Callback::new(move |()| {
        let [old, next] = [current, new].map(|given| SecretInput::new(given.get_untracked()));
        let asked = session.second_factor().then(|| SecretInput::new(code.get_untracked()));
        task.run(move || {
            let (old, next, asked) = (old.clone(), next.clone(), asked.clone());
            async move {
                let step = rpc::access::change_password(old, next, asked).await?;
                for given in [current, new, code] {
                    given.set(String::new());
                }
                if step != LoginStep::Done {
                    leave_to(&routes::after_login(step, routes::SETTINGS));
                    return Ok(());
                }
                changed.try_run(());
                toasts.say("Password changed. Your other sessions were logged out.");
                Ok(())
            }
        });
    });
    let own = if session.password() {
        let fields = view! {
            <input type="hidden" name="username" autocomplete="username" value=session.name()/>
            <Field label="Current password" name="current" kind="password" autocomplete="current-password" value=current error=task.field("current")/>
            {move || session.second_factor().then(|| view! {
                <Field label="Code" name="code" autocomplete="one-time-code" mono=true value=code error=task.field("code") hint=CODE_HINT/>
            })}
            <Field label="New password" name="new" kind="password" autocomplete="new-password" value=new error=task.field("password") hint="At least 12 characters."/>
        };
        let button = view! { <Button label="Change password" look=Look::Primary submit=true busy=task.busy/> };
        form(task, save, fields.into_any(), button.into_any())
    } else {
        view! { <p>"You log in with single sign-on. Your identity provider manages your password."</p> }.boxed()
    };
    view! {
        <section class="panel panel-narrow" aria-label="Your password">
            <h2>"Your password"</h2>
            <p class="muted">"Logged in as "{session.name()}", "{session.role().map(|r| r.to_string())}"."</p>
            {own}
        </section>
        <section class="panel panel-narrow" aria-label="This console">
            <h2>"This console"</h2>
            {load(serving, served)}
        </section>
    }
    .boxed()
}

/// How people come to the console, and what they can compare.
fn served(serving: Serving) -> AnyView {
    let certificate = match serving.certificate {
        Some(certificate) => certificate_facts(certificate),
        None => view! {
            <p class="muted">"The console serves plain HTTP, either on localhost only or behind a TLS proxy."</p>
        }
        .boxed(),
    };
    view! {
        <p>"The console URL is "<code>{serving.url}</code>"."</p>
        {certificate}
    }
    .boxed()
}

fn certificate_facts(certificate: ServedCertificate) -> AnyView {
    let (clock, until) = (Clock::get(), certificate.not_after);
    let ended = memo(move || until <= clock.now());
    let of = if certificate.self_signed {
        "The console serves TLS with a self-signed certificate"
    } else {
        "The console serves TLS with a certificate"
    };
    let names = certificate.names.join(", ");
    let end = move || {
        if ended.get() {
            view! { {badge(Tone::Bad, "The certificate has expired".to_owned())}" "{time::ago(until)} }.into_any()
        } else {
            view! { "The certificate expires "{time::until(until)}"." }.into_any()
        }
    };
    let problem = (!certificate.problem.is_empty()).then(|| {
        let text = format!("Cannot load the new certificate: {}", certificate.problem);
        view! { <p>{badge(Tone::Bad, text)}</p> }.into_any()
    });
    view! {
        <p>{of}" for "{names}". "{move || end()}</p>
        {problem}
        <p>"Compare this SHA-256 fingerprint with the one in your browser:"</p>
        <CopyBox text=certificate.fingerprint what="Fingerprint"/>
    }
    .boxed()
}
