//! Resolves and edits the settings of etcd in a container, and interprets `docker run` and `podman run`.
//!
//! Settings keep the container's paths. [`MemberConfig::path`] translates them through the mounts.

use super::resolve::{
    Context, ResolveError, ResolvedConfig, flag_to_variable, is_setting, lookup_files, not_found, variable_to_flag,
};
use super::{ConfigFile, FileRole, MemberConfig, command, inline, text, unit, yaml};
use quorate_domain::clusters::Container;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The long options of `run` that take no value.
const RUN_OPTIONS_WITHOUT_VALUE: &str = "detach disable-content-trust env-host http-proxy init interactive no-healthcheck no-hosts \
                        oom-kill-disable passwd privileged publish-all quiet read-only read-only-tmpfs replace rm rmi \
                        rootfs sig-proxy tls-verify tty unsetenv-all";

/// Bitnami's start script uses this directory, whatever the container sets.
const BITNAMI_DATA_DIR: &str = "/bitnami/etcd/data";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ContainerSpec {
    pub identity: Container,
    pub image: String,
    /// Each source, which is a host path or the name of a volume, with its target.
    pub mounts: Vec<(String, String)>,
    pub host_network: bool,
    /// The published ports as written, such as `10.0.0.1:2379:2379`.
    pub ports: Vec<String>,
}

/// A container with the variables and the command that it receives.
#[derive(Default)]
pub(super) struct ContainerDefinition {
    pub spec: ContainerSpec,
    /// Name, value and file, in order of increasing precedence.
    pub environment: Vec<(String, String, String)>,
    pub command: Vec<String>,
}

impl ContainerSpec {
    /// The source of the mount that contains `path`, and the rest of `path`.
    pub fn mount<'p>(&self, path: &'p str) -> Option<(&str, &'p Path)> {
        let mounts = self.mounts.iter().filter(|(_, target)| Path::new(path).starts_with(target));
        let (source, target) = mounts.max_by_key(|(_, target)| target.len())?;
        Some((source.as_str(), Path::new(path).strip_prefix(target).ok()?))
    }

    pub fn host_path(&self, path: &str, context: &Context) -> Option<String> {
        let (source, rest) = self.mount(path)?;
        let source = if source.starts_with('/') { source } else { context.volumes.get(source)?.as_str() };
        Path::new(source).join(rest).components().collect::<PathBuf>().to_str().map(str::to_owned)
    }

    /// The entries that publish the host's `port`.
    fn port_mappings_for(&self, port: u16) -> Vec<&String> {
        self.ports.iter().filter(|entry| entry.rsplit(':').nth(1) == Some(port.to_string().as_str())).collect()
    }
}

pub(super) fn is_container_engine(name: &str) -> bool {
    matches!(name, "docker" | "podman")
}

pub(super) fn unsupported(reason: &str) -> ResolveError {
    ResolveError::Unsupported(format!("unsupported container: {reason}"))
}

/// Returns the program of `ExecStart=` if it is a wrapper: it is not Docker or Podman, but another `Exec` directive of
/// the unit is. Kubespray installs such a unit, with a script that calls `docker run`.
pub(super) fn wrapper_path(files: &[ConfigFile]) -> Option<String> {
    let directives: Vec<unit::Directive> = files.iter().flat_map(|file| unit::service_directives(&file.text)).collect();
    let program = |directive: &unit::Directive| directive.words().into_iter().next().map(|word| word.text);
    let calls_engine = |directive: &unit::Directive| {
        directive.key.starts_with("Exec")
            && program(directive).is_some_and(|path| is_container_engine(text::file_name(&path)))
    };
    let start = directives.iter().rfind(|directive| directive.key == "ExecStart")?;
    let is_wrapped = !calls_engine(start) && directives.iter().any(calls_engine);
    program(start).filter(|_| is_wrapped)
}

/// Returns the words of an `ExecStart=` that runs the wrapper script inline with `sh -c`. `script` is the script's
/// text, and `command` is the original `ExecStart=`, whose arguments replace `"$@"`.
pub(super) fn wrapper_command(script: &str, command: &[String]) -> Vec<String> {
    let lines: Vec<&str> =
        script.lines().filter(|line| !text::is_comment(line) && !line.starts_with("set -")).collect();
    let arguments = command.get(1..).unwrap_or_default().join(" ");
    vec![":sh".into(), "-c".into(), lines.join("\n").replace("\\\n", " ").replace("\"$@\"", &arguments)]
}

/// Interprets the arguments of `docker run` or `podman run` in a unit. `variables` is the unit's environment.
pub(super) fn parse_run_command(
    (engine, arguments): (&str, Vec<String>),
    variables: &BTreeMap<String, String>,
    files: &[ConfigFile],
    context: &Context,
    resolved: &ResolvedConfig,
) -> Result<ContainerDefinition, ResolveError> {
    let mut words = arguments.into_iter().skip_while(|word| word == "container");
    if words.next().as_deref() != Some("run") {
        return Err(unsupported(&format!("ExecStart is not `{engine} run`")));
    }
    let (mut spec, mut environment, mut inline_environment) = (ContainerSpec::default(), Vec::new(), Vec::new());
    spec.identity.engine = engine.to_owned();
    while let Some(word) = words.next() {
        let (option, value) = match word.strip_prefix("--") {
            Some(long) if RUN_OPTIONS_WITHOUT_VALUE.split(' ').any(|switch| switch == long) => continue,
            Some(long) => long.split_once('=').map_or((long, None), |(option, value)| (option, Some(value))),
            None if word.starts_with('-') => {
                let short = word[1..].trim_start_matches(['d', 'i', 't', 'P', 'q']);
                let Some((option, value)) = short.split_at_checked(1) else { continue };
                (option, Some(value.trim_start_matches('=')).filter(|value| !value.is_empty()))
            }
            None => {
                spec.image = word;
                break;
            }
        };
        let value = value.map(str::to_owned).or_else(|| words.next().filter(|next| !next.starts_with("--")));
        let value = value.ok_or_else(|| unsupported(&format!("{word} has no value")))?;
        match option {
            "name" => spec.identity.name = value,
            "net" | "network" => spec.host_network = value == "host",
            "p" | "publish" => spec.ports.push(value),
            "v" | "volume" => spec.mounts.extend(parse_short_mount(&value)),
            "mount" => {
                let field = |keys: &[&str]| {
                    let mut fields = value.split(',').filter_map(|field| field.split_once('='));
                    fields.find(|(key, _)| keys.contains(key)).map(|(_, path)| path.to_owned())
                };
                spec.mounts.extend(field(&["source", "src"]).zip(field(&["target", "destination", "dst"])));
            }
            "e" | "env" => match value.split_once('=') {
                Some((name, value)) => {
                    inline_environment.push((name.to_owned(), value.to_owned(), resolved.command_file.clone()))
                }
                None => {
                    let inherited = variables.get(&value).zip(resolved.assigned_in.get(&value));
                    inline_environment
                        .extend(inherited.map(|(text, file)| (value.clone(), text.clone(), file.clone())));
                }
            },
            "env-file" => {
                let file = lookup_files(files, context, FileRole::Environment, &value)?
                    .pop()
                    .ok_or_else(|| not_found(&value))?;
                // Unlike systemd, Docker and Podman keep quotes as part of the value.
                let lines = file.text.lines().filter_map(|line| text::assignment(line.trim_start()));
                environment.extend(lines.map(|(name, value)| (name.to_owned(), value.to_owned(), file.path.clone())));
            }
            _ => {}
        }
    }
    if spec.identity.name.is_empty() {
        return Err(unsupported(&format!("`{engine} run` needs --name")));
    }
    environment.extend(inline_environment);
    Ok(ContainerDefinition { spec, environment, command: words.collect() })
}

/// Parses `SOURCE:TARGET[:OPTIONS]`.
pub(super) fn parse_short_mount(entry: &str) -> Option<(String, String)> {
    let mut parts = entry.split(':').map(str::to_owned);
    parts.next().zip(parts.next())
}

pub(super) fn resolve(
    unit: &str,
    definition: ContainerDefinition,
    files: Vec<ConfigFile>,
    context: Context,
    mut resolved: ResolvedConfig,
) -> Result<MemberConfig, ResolveError> {
    let ContainerDefinition { spec, environment, command: mut words } = definition;
    let mut variables = BTreeMap::new();
    for (name, value, file) in environment {
        resolved.assigned_in.insert(name.clone(), file);
        variables.insert(name, value);
    }
    let file = resolved.command_file.clone();
    let mut image_settings = context.image_settings.clone();
    if words.is_empty() && spec.image.contains("bitnami") {
        if variables.get("ETCD_INITIAL_CLUSTER").is_some_and(|peers| peers.contains([',', ';'])) {
            return Err(unsupported(&format!(
                "with several members, Bitnami's start script changes the membership and can delete the data. In \
                 {file}, set `entrypoint: etcd` and `ETCD_DATA_DIR={BITNAMI_DATA_DIR}`"
            )));
        }
        variables.remove("ETCD_DATA_DIR");
        image_settings.entry("data-dir".into()).or_insert(BITNAMI_DATA_DIR.into());
    }

    // Without a program, the image's entrypoint or default command runs etcd.
    if words.first().is_none_or(|word| word.starts_with('-')) {
        words.insert(0, "etcd".to_owned());
    }
    words[0].insert(0, ':');
    let invocation = command::parse(words, &variables).map_err(|reason| {
        unsupported(&format!("its command {reason}. In {file}, make the command `etcd` with its flags"))
    })?;
    let mut flags = invocation.flags;
    resolved.inline = flags.keys().chain(invocation.assignments.keys()).cloned().collect();
    variables.extend(invocation.assignments);
    variables.retain(|variable, _| is_setting(variable));
    let config_paths = [flags.remove("config-file"), variables.remove("ETCD_CONFIG_FILE")];
    match config_paths.into_iter().flatten().find(|path| !path.is_empty()) {
        Some(path) => {
            // The file is edited on the host. An edit replaces the file, and the container sees the new file after its
            // next start.
            let path = spec
                .host_path(&path, &context)
                .ok_or_else(|| unsupported(&format!("{path} is not on a bind mount")))?;
            let file = lookup_files(&files, &context, FileRole::Yaml, &path)?.pop().ok_or_else(|| not_found(&path))?;
            resolved.settings = yaml::parse(&file.text)
                .map_err(|reason| ResolveError::Invalid(format!("{path} is not valid YAML: {reason}")))?;
        }
        None => {
            variables.retain(|variable, value| {
                !value.is_empty() || !image_settings.contains_key(&variable_to_flag(variable))
            });
            image_settings
                .retain(|name, _| !flags.contains_key(name) && !variables.contains_key(&flag_to_variable(name)));
            variables.extend(image_settings.iter().map(|(name, value)| (flag_to_variable(name), value.clone())));
            resolved.image_settings = image_settings;
            resolved.merge_variables_and_flags(variables, flags, &files);
        }
    }
    resolved.settings.retain(|_, value| !value.is_empty());
    let is_mounted = |name: &str| resolved.settings.get(name).map(|path| spec.mount(path).is_some());
    if is_mounted("data-dir") != Some(true) || is_mounted("wal-dir") == Some(false) {
        let name = if is_mounted("data-dir") == Some(true) { "wal-dir" } else { "data-dir" };
        let change = match resolved.settings.get(name) {
            Some(path) => format!("add the volume `NAME:{path}`, with a copy of the data"),
            None => "set data-dir to a directory on a volume".into(),
        };
        return Err(unsupported(&format!("the data must be on a bind mount or a named volume. In {file}, {change}")));
    }
    let binary = format!("/var/cache/quorate/images/{}/etcd", spec.image.replace(['/', ':', '@'], "_"));
    let (user, group) = context.data_owner.clone().unwrap_or_else(|| ("root".into(), "root".into()));
    resolved.container = Some(Box::new(spec));
    Ok(MemberConfig { unit: unit.into(), user, group, binary, working_directory: "/".into(), files, context, resolved })
}

/// The lines that have `key` as a YAML key, each with the start of that key.
fn map_entries(text: &str, key: &str) -> Vec<(Range<usize>, usize)> {
    let key = format!("{key}:");
    let lines = text::lines(text).filter(|(_, line)| line.trim_start().starts_with(&key));
    lines.map(|(at, line)| (at..at + line.len(), at + line.len() - line.trim_start().len())).collect()
}

/// The list item after the flag at `flag`, which is its value in `["--name", "n1"]`.
fn next_list_item(text: &str, flag: &Range<usize>) -> Option<Range<usize>> {
    let rest = text[flag.end..].trim_start();
    let item = rest.strip_prefix(',').or(rest.strip_prefix("- "))?.trim_start();
    let length = match item.chars().next()? {
        quote @ ('"' | '\'') => item[1..].find(quote)? + 2,
        _ => item.find(char::is_whitespace).unwrap_or(item.len()),
    };
    let start = text.len() - item.len();
    (!text[flag.clone()].contains('=')).then_some(start..start + length)
}

/// Candidate texts that set or remove a setting. A new setting copies the form of `data-dir` or `name`.
pub(super) fn edits(file: &ConfigFile, name: &str, value: Option<&str>) -> Vec<String> {
    let (text, variable, mut edits) = (file.text.as_str(), flag_to_variable(name), Vec::new());
    let value = value.map(|value| if file.is_unit() { value.replace('%', "%%") } else { value.to_owned() });
    let map_entry = |value: &str| format!("{variable}: {}", text::double_quoted(value));
    for (line, key) in map_entries(text, &variable) {
        edits.push(match &value {
            Some(value) => text::splice(text, key..line.end, &(map_entry(value) + text::newline(text))),
            None => text::splice(text, line, ""),
        });
    }
    for found in inline::find(text, name).into_iter().chain(inline::find(text, &variable)) {
        let (before, line) = (text[..found.span.start].trim_end(), text::line_at(text, found.span.start));
        let option = ["--env=", "--env", "-e", ","].into_iter().find_map(|option| before.strip_suffix(option));
        let next_item_edit = next_list_item(text, &found.span).map(|item| match (&value, option) {
            (Some(value), _) => text::splice(text, item, &text::double_quoted(value)),
            (None, Some(rest)) => text::splice(text, rest.len()..item.end, ""),
            (None, None) => text::splice(text, line.start..text::line_at(text, item.end).end, ""),
        });
        edits.push(match (&value, option) {
            (Some(value), _) => found.set(text, value),
            (None, Some(rest)) => text::remove_word(text, rest.len()..found.span.end),
            (None, None) if text[line.start..found.span.start].trim() == "-" => text::splice(text, line, ""),
            (None, None) => text::remove_word(text, found.span),
        });
        edits.extend(next_item_edit);
    }
    let Some(value) = value else { return edits };
    for (line, key) in map_entries(text, "ETCD_DATA_DIR") {
        edits.push(text::insert_line(text, line.end, &format!("{}{}", &text[line.start..key], map_entry(&value))));
    }
    if file.role == FileRole::Environment && text.contains("ETCD_") {
        edits.push(text::insert_line(text, text.len(), &format!("{variable}={value}")));
    }
    let (flag, assignment) = (format!("--{name}={value}"), format!("{variable}={value}"));
    for (anchor, word, option) in [
        ("data-dir", flag.clone(), ""),
        ("ETCD_DATA_DIR", assignment.clone(), "-e "),
        ("name", flag, ""),
        ("ETCD_ADVERTISE_CLIENT_URLS", assignment, "-e "),
    ] {
        let plain = if text::is_plain(&word) { word.clone() } else { text::double_quoted(&word) };
        for found in inline::find(text, anchor) {
            let (start, line) = (found.span.start, text::line_at(text, found.span.start));
            let (prefix, end) = (&text[line.start..start], found.span.end..found.span.end);
            if prefix.trim() == "-" {
                edits.push(text::insert_line(text, line.start, &format!("{prefix}{plain}")));
            } else if file.role == FileRole::Compose && text[start..].starts_with(['"', '\'']) {
                edits.push(text::splice(text, start..start, &format!("{}, ", text::double_quoted(&word))));
            } else if file.role != FileRole::Environment {
                edits.push(text::splice(text, end, &format!(" {option}{plain}")));
            }
        }
    }
    if file.role == FileRole::Compose {
        edits.extend(environment_edits(text, &format!("{variable}={value}"), &map_entry(&value)));
    }
    edits
}

/// Candidate texts that add a variable to the `environment` of each Compose service, in the form that it has.
fn environment_edits(text: &str, assignment: &str, map_entry: &str) -> Vec<String> {
    let mut edits = Vec::new();
    for (line, _) in map_entries(text, "environment") {
        let rest = text[line.end..].lines().find(|line| !line.trim().is_empty() && !text::is_comment(line));
        let next = rest.unwrap_or_default();
        let (indent, first) = next.split_at(next.len() - next.trim_start().len());
        let entry = if first.starts_with('-') { &format!("- {}", text::double_quoted(assignment)) } else { map_entry };
        edits.push(text::insert_line(text, line.end, &format!("{indent}{entry}")));
    }

    for (line, key) in map_entries(text, "image") {
        let indent = &text[line.start..key];
        let section = format!("{indent}environment:{}{indent}  {map_entry}", text::newline(text));
        edits.push(text::insert_line(text, line.end, &section));
    }
    edits
}

impl MemberConfig {
    /// The container that runs etcd, except for a static pod.
    pub fn container(&self) -> Option<&Container> {
        self.resolved.container.as_ref().map(|spec| &spec.identity)
    }

    /// Whether the host's `port` is published on loopback only. `None` if etcd is on the host's network.
    pub(crate) fn publishes_on_loopback_only(&self, port: u16) -> Option<bool> {
        let entries = self.resolved.container.as_ref().filter(|spec| !spec.host_network)?.port_mappings_for(port);
        Some(!entries.is_empty() && entries.iter().all(|entry| entry.starts_with("127.0.0.1:")))
    }

    pub(crate) fn has_own_network(&self) -> bool {
        self.resolved.container.as_ref().is_some_and(|spec| !spec.host_network)
    }

    pub(crate) fn has_flags(&self) -> bool {
        !self.resolved.inline.is_empty()
    }

    /// The settings of the image that the container's definition does not override.
    pub(crate) fn image_settings(&self) -> &BTreeMap<String, String> {
        &self.resolved.image_settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::config::tests::member;

    #[test]
    fn units_that_run_a_container_are_resolved_and_edited() {
        for options in ["-e ETCD_DATA_DIR=/data/db image", "image etcd --data-dir /data/db", "--env-file /etc/e image"]
        {
            let unit = format!(
                "[Service]\nExecStart=/usr/bin/docker run -d --rm --name kv -p 2379:2379 -v /srv:/data:Z {options}\n"
            );
            let config = member(&[("/etc/systemd/system/etcd.service", &unit), ("/etc/e", "ETCD_DATA_DIR=/data/db\n")]);
            assert_eq!(config.path("data-dir").as_deref(), Some("/srv/db"));
            let edited = config.with(&[("snapshot-count", Some("5".into()))]).unwrap();
            assert_eq!(edited.with(&[("snapshot-count", None)]).unwrap().files(), config.files());
            assert_eq!(config.publishes_on_loopback_only(2379), Some(false));
            assert!(config.with(&[("data-dir", Some("/unmounted".into()))]).is_err());
        }
    }

    #[test]
    fn generated_podman_unit_is_edited_through_a_drop_in() {
        let unit = "[Service]\nExecStart=/usr/bin/podman run --name=systemd-%N --cidfile=%t/%N.cid --replace --rm -d \
                    -v /srv:/data --publish 2379:2379 --env ETCD_DATA_DIR=/data --env ETCD_NAME=n1 image\n";
        let generated = |unit: &str| member(&[("/usr/lib/systemd/system/etcd.service", unit)]);
        let config = generated(unit);
        let edited = config.with(&[("name", Some("n2".into())), ("snapshot-count", Some("5".into()))]).unwrap();
        assert_eq!(edited.files()[0], config.files()[0]);
        assert!(edited.files()[1].text.contains("-e ETCD_SNAPSHOT_COUNT=5 --env ETCD_NAME=n2 image"));
        let with_password = generated(&unit.replace("--rm", "--env ROOT_PASSWORD=x"));
        let edited = with_password.with(&[("name", Some("n2".into()))]).unwrap();
        assert!(edited.files()[1].text.contains("ROOT_PASSWORD=x"));
    }

    #[test]
    fn unit_that_starts_a_container_with_a_script_is_resolved_and_edited() {
        let unit = "[Service]\nExecStart=/opt/bin/etcd --name n1\nExecStop=/usr/bin/docker stop kv\n";
        let wrapper_script = "#!/bin/sh\n/usr/bin/docker run \\\n  --name=kv --net=host \\\n  --env-file=/etc/e \\\n  \
                       -v /srv:/data:rw \\\n  image /usr/local/bin/etcd \\\n  \"$@\"\n";
        let files = vec![
            ConfigFile::new(FileRole::Unit, "/etc/systemd/system/etcd.service", unit),
            ConfigFile::new(FileRole::Environment, "/etc/e", "ETCD_DATA_DIR=/data\n"),
        ];
        assert_eq!(wrapper_path(&files).as_deref(), Some("/opt/bin/etcd"));
        assert_eq!(wrapper_path(MemberConfig::from_yaml("").files()), None);
        let context = Context { wrapper_script: wrapper_script.into(), ..Context::default() };
        let config = crate::plan::config::resolve::resolve("etcd.service", files, context).unwrap();
        assert_eq!((config.container().unwrap().name.as_str(), config.get("name")), ("kv", Some("n1")));
        assert_eq!(config.path("data-dir").as_deref(), Some("/srv"));
        let edited = config.with(&[("name", Some("n2".into()))]).unwrap();
        assert_eq!(edited.files()[0].text, unit.replace("n1", "n2"));
    }
}
