//! A plan as a plain shell script that a person runs without the console. Invariant: the same effects in the same
//! order; it is executed in the lab by a test and must reach the same end state.

use crate::{
    effect::{Action, ClusterTarget, Condition, Effect, HostPart, KeysCall, Place, Run, SshKeyWork},
    plan::{Lane, Login, Plan, Step},
    shell::{line, word},
    steps::service,
};
use etcdctl::ctl;
use quorate_domain::{
    HostId,
    operation::{Progress, StepState},
};
use std::fmt::Write as _;

mod alarms;
mod etcdctl;
mod left;
mod members;
mod snapshots;

pub use left::left;

/// The script of a whole plan.
pub fn render(plan: &Plan) -> String {
    rest(plan, &Progress::new(plan.steps.len()))
}

/// What is left of a plan, from the step that is next. Those before it stand there as comments: done again they would stop what runs.
pub fn rest(plan: &Plan, progress: &Progress) -> String {
    let of = plan.steps.len();
    let from = progress.next_step().unwrap_or(of).min(of);
    let left = &plan.steps[from..];
    let mut out = head(plan);
    out.push_str(&so_far(progress, from));
    out.push_str(&etcdctl::preamble(plan, left));
    for (at, step) in plan.steps.iter().enumerate() {
        let title = format!("{} of {of}: {}", at + 1, step.title);
        if at < from && !snapshots::is_read_again(step, left) {
            let skipped = progress.steps.get(at) == Some(&StepState::Skipped);
            let how = if skipped { "skipped" } else { "done" };
            let _ = writeln!(out, "\n# {how}: {}", title.replace('\n', " "));
        } else {
            let _ = writeln!(out, "\nstep {}", word(&title));
            out.push_str(&step_script(plan, step));
        }
    }
    out.push_str("\nstep done\n");
    out
}

fn head(plan: &Plan) -> String {
    format!(
        "#!/bin/bash\n\
         # {}\n\
         # Written by Quorate as a runbook of plan {}. It needs ssh to every host as the login named below;\n\
         # extra options for ssh go into SSH_OPTIONS (for example SSH_OPTIONS='-i key -F config').\n\
         set -euo pipefail\n\
         on() {{ local to=$1 port=$2; shift 2; ssh ${{SSH_OPTIONS:-}} -o BatchMode=yes -p \"$port\" \"$to\" \"$@\"; }}\n\
         step() {{ printf '\\n== %s\\n' \"$*\" >&2; }}\n",
        plan.title.replace('\n', " "),
        &plan.digest()[..12],
    )
}

/// How far an operation went before its step `from`, and what became of that one; nothing of a plan that was not begun.
fn so_far(progress: &Progress, from: usize) -> String {
    let (of, next) = (progress.steps.len(), from + 1);
    let done = if from == 0 {
        String::new()
    } else {
        format!("# Done before this was written, and here as comments: {from} of {of} steps.\n")
    };
    let begun = match progress.steps.get(from) {
        None | Some(StepState::Waiting | StepState::Undone) => String::new(),
        Some(StepState::Undoing | StepState::UndoFailed) => {
            format!("# Step {next} was being taken back; here it is done again.\n")
        }
        Some(_) => format!("# Step {next} was begun; here it is done from its beginning.\n"),
    };
    done + &begun
}

fn step_script(plan: &Plan, step: &Step) -> String {
    let mut script = String::new();
    if let Some(question) = &step.waits {
        let text = format!("{} Press Enter: {}", question.sentence, question.label);
        let _ = writeln!(script, "echo {} >&2; read -r _ </dev/tty", word(&text));
    }
    let lanes: Vec<String> = step.lanes.iter().map(|lane| lane_script(plan, lane)).collect();
    script + &in_parallel(&lanes)
}

/// Lanes of a step run side by side, as they do in the console: members of a new cluster wait for each other to start.
fn in_parallel(lanes: &[String]) -> String {
    match lanes {
        [only] => only.clone(),
        _ => {
            let jobs: String = lanes.iter().map(|lane| format!("(\n{lane}) & pids+=($!)\n")).collect();
            format!("pids=()\n{jobs}for pid in \"${{pids[@]}}\"; do wait \"$pid\"; done\n")
        }
    }
}

/// Where a lane's commands run; none where there is no host for them.
fn login_of<'p>(plan: &'p Plan, lane: &Lane) -> Option<&'p Login> {
    let login = match &lane.place {
        Place::Host { id, .. } => plan.logins.iter().find(|(host, _)| host == id),
        // Cluster calls run as etcdctl on the first host: it is there and reaches the members.
        Place::Cluster { .. } => plan.logins.first(),
        Place::Console => None,
    };
    login.map(|(_, login)| login)
}

fn lane_script(plan: &Plan, lane: &Lane) -> String {
    let Some(login) = login_of(plan, lane) else {
        // Work on keys, and in the console, needs no host.
        let said = lane.actions.iter().filter_map(|action| match &action.effect {
            Effect::Keys { cluster, call } => Some(format!("{}\n", by_hand(cluster, call))),
            Effect::SshKey(work) => Some(format!("{}\n", by_console(*work, lane.place.name()))),
            _ => None,
        });
        return said.collect();
    };
    let mut body = String::new();
    for action in &lane.actions {
        body.push_str(&action_script(&plan.logins, login, action));
    }
    match &lane.unless {
        Some(condition) if !body.is_empty() => {
            format!("if ! {{ {}; }}; then\n{body}fi\n", condition_script(login, condition))
        }
        // A subshell must not be empty.
        _ if body.is_empty() => ":\n".to_owned(),
        _ => body,
    }
}

fn remote(login: &Login, argv: &[String]) -> String {
    let command = if login.sudo { format!("sudo -n -- {}", line(argv)) } else { line(argv) };
    format!("on {} {} {}", word(&login.destination), login.port, word(&command))
}

fn remote_words(login: &Login, words: &[&str]) -> String {
    remote(login, &words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>())
}

fn run_script(login: &Login, run: &Run) -> String {
    let command = match &run.stdin {
        Some(text) => format!("printf %s {} | {}", word(text), remote(login, &run.argv)),
        None => format!("{} </dev/null", remote(login, &run.argv)),
    };
    match run.also_ok.as_slice() {
        [] => command,
        statuses => {
            let tests: Vec<String> = statuses.iter().map(|s| format!("[ $rc = {s} ]")).collect();
            format!("{command} || {{ rc=$?; {}; }}", tests.join(" || "))
        }
    }
}

fn action_script(logins: &[(HostId, Login)], login: &Login, action: &Action) -> String {
    let command = match &action.effect {
        Effect::Run(run) => run_script(login, run),
        Effect::PutFile { path, owner, group, mode, content, .. } => {
            let mode = format!("{mode:04o}");
            let dir = path.rsplit_once('/').map_or("/", |(dir, _)| dir);
            let put = remote_words(login, &["install", "-o", owner, "-g", group, "-m", &mode, "/dev/stdin", path]);
            format!("{} </dev/null\n{put} {}", remote_words(login, &["mkdir", "-p", dir]), here_document(content))
        }
        Effect::PushArchive { version, arch, sha256, base_url, path } => {
            let archive = format!("{}.tar.gz", version.archive_stem(*arch));
            // A file of its own for each host: lanes run side by side.
            format!(
                "archive=$(mktemp)\n\
                 curl -fsSLo \"$archive\" {}\n\
                 echo {}\"  $archive\" | sha256sum --check --strict -\n\
                 {} <\"$archive\"\n\
                 rm -f \"$archive\"",
                word(&format!("{base_url}/v{version}/{archive}")),
                word(sha256),
                remote_words(login, &["install", "-D", "-m", "0600", "/dev/stdin", path]),
            )
        }
        Effect::Guard { condition, otherwise } => {
            format!("{{ {}; }} || {{ echo {} >&2; exit 1; }}", condition_script(login, condition), word(otherwise))
        }
        Effect::ForgetCluster { name } => {
            format!("# in Quorate: forget the cluster {}", name.replace('\n', " "))
        }
        Effect::Wait { condition, deadline_seconds } => format!(
            "SECONDS=0; until {{ {}; }}; do [ $SECONDS -lt {deadline_seconds} ] || {{ echo 'waited too long' >&2; exit 1; }}; sleep 1; done",
            condition_script(login, condition)
        ),
        Effect::Canary { cluster, key } => canary_script(login, cluster, key),
        Effect::ClearAlarms { cluster, quota, corrupt } => alarms::clear(logins, login, cluster, quota.0, *corrupt),
        Effect::Member { cluster, call, deadline_seconds } => members::call(login, cluster, call, *deadline_seconds),
        Effect::Keys { cluster, call } => by_hand(cluster, call),
        Effect::Snapshot(work) => snapshots::work(logins, login, work),
        Effect::SshKey(work) => by_console(*work, &login.destination),
        // A command, because a lane of nothing else must not be empty.
        Effect::UpdateCluster(_) => ": # nothing to do on the hosts; the console updates its inventory".to_owned(),
        Effect::LeaveHostTask(part) => once_it_is_back(part),
        Effect::CloseHostTask(_) => "# in Quorate: forget the task on the host's page".to_owned(),
        Effect::RegisterCluster(new) => {
            format!("# in Quorate: adopt the cluster {} once a console is there again", new.name.replace('\n', " "))
        }
    };
    match &action.unless {
        Some(condition) => format!("if ! {{ {}; }}; then\n{command}\nfi\n", condition_script(login, condition)),
        None => format!("{command}\n"),
    }
}

/// Tells whoever runs the script what is to be done with many keys: etcdctl has no command that guards a batch by what was
/// seen, and what the console keeps is sealed.
fn by_hand(cluster: &ClusterTarget, call: &KeysCall) -> String {
    let text = format!("By hand, with etcdctl --endpoints={}: {}", cluster.endpoints(), call.words());
    format!("echo {} >&2", word(&text))
}

/// Tells whoever runs the script what only the console can do: it alone has its key.
fn by_console(work: SshKeyWork, host: &str) -> String {
    format!("echo {} >&2", word(&format!("Only in Quorate: {}", work.words(host))))
}

/// Tells whoever runs the script what is left to be done on a host that is not reached.
fn once_it_is_back(part: &HostPart) -> String {
    let actions = service::lay_to_rest(&part.layout.unit, &part.data_dir, &part.token).actions;
    let commands: Vec<String> = actions
        .iter()
        .filter_map(|action| match &action.effect {
            Effect::Run(run) => Some(line(&run.argv)),
            _ => None,
        })
        .collect();
    let text = format!("Should {} be away, run there as root once it is back: {}", part.host_name, commands.join("; "));
    format!("echo {} >&2", word(&text))
}

/// `content` as a here-document, which people can read. It may be a file of somebody else's host: no line of it ends the document, or
/// what follows would run where the script does.
fn here_document(content: &str) -> String {
    let mut end = "QUORATE_FILE".to_owned();
    while content.lines().any(|line| line == end) {
        end.push('_');
    }
    let newline = if content.is_empty() || content.ends_with('\n') { "" } else { "\n" };
    format!("<<'{end}'\n{content}{newline}{end}")
}

fn condition_script(login: &Login, condition: &Condition) -> String {
    match condition {
        Condition::Succeeds { argv } => format!("{} </dev/null >/dev/null 2>&1", remote(login, argv)),
        Condition::Prints { argv, text } => {
            format!("{} </dev/null 2>/dev/null | grep -xF {} >/dev/null", remote(login, argv), word(text.trim()))
        }
        Condition::MembersAgree { cluster, down } => members::healthy(login, cluster, |m| !down.contains(&m.name)),
        Condition::ContentIs { cluster, member, content, revision } => {
            members::content(login, cluster, member, content, *revision)
        }
        Condition::NoQuorum { cluster, .. } => etcdctl::no_quorum(login, cluster),
        Condition::Leads { member, .. } => members::leads(login, member),
        Condition::CanStop { cluster, member } => members::healthy(login, cluster, |m| m.name != member.name),
        Condition::CaughtUp { cluster, member, entries } => members::caught_up(login, cluster, member, *entries),
    }
}

fn canary_script(login: &Login, cluster: &ClusterTarget, key: &str) -> String {
    let endpoints = members::endpoints(cluster);
    let mut lines = vec![ctl(login, &["--endpoints", &endpoints, "put", key, "canary"])];
    for member in cluster.members.iter().filter(|member| !member.loopback) {
        let get = ctl(login, &["--endpoints", &member.client_url, "get", "--print-value-only", key]);
        lines.push(format!("{get} | grep -qx canary"));
    }
    lines.push(ctl(login, &["--endpoints", &endpoints, "del", key]));
    lines.join("\n")
}

#[cfg(test)]
mod tests;
