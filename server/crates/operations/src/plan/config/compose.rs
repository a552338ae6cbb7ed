//! Derives the container of a Compose service from the project's files.

use super::container::{self, ContainerDefinition, ContainerSpec, parse_short_mount, unsupported};
use super::resolve::{Context, ResolveError, ResolvedConfig, is_setting, lookup_files, not_found};
use super::{ConfigFile, FileRole, MemberConfig, env_file, text, unit};
use quorate_domain::clusters::Container;
use serde_json::Value;
use std::collections::BTreeMap;

/// Encloses the name of a variable that has no value, so that it is an error only where it affects etcd.
const UNSET_MARKER: char = '\u{1}';

fn parse(file: &ConfigFile) -> Result<Value, ResolveError> {
    let invalid = |error: String| ResolveError::Invalid(format!("{} is not valid YAML: {error}", file.path));
    let mut yaml: yaml_serde::Value = yaml_serde::from_str(&file.text).map_err(|error| invalid(error.to_string()))?;
    yaml.apply_merge().map_err(|error| invalid(error.to_string()))?;
    serde_json::to_value(yaml).map_err(|error| invalid(error.to_string()))
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

/// Replaces `$NAME` and `${NAME}`, which can have one of the modifiers `-`, `+` and `?`, with or without a colon.
fn interpolate(text: &str, variables: &BTreeMap<String, String>) -> String {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let braced = after.strip_prefix('{').and_then(|inner| {
            let mut depth = 1;
            let end = inner.find(|c: char| {
                depth += i32::from(c == '{') - i32::from(c == '}');
                depth == 0
            })?;
            Some((&inner[..end], &inner[end + 1..]))
        });
        let (expression, after) = braced.unwrap_or_else(|| split_name(after));
        let (name, modifier) = split_name(expression);
        let value = variables.get(name).filter(|value| !value.is_empty() || !modifier.starts_with(':'));
        rest = after;
        expanded.push_str(&match (modifier.trim_start_matches(':').split_at_checked(1), value) {
            _ if name.is_empty() => {
                rest = after.strip_prefix('$').unwrap_or(after);
                "$".to_owned()
            }
            (Some(("+", word)), Some(_)) | (Some(("-", word)), None) => interpolate(word, variables),
            (Some(("+", _)), None) => String::new(),
            (_, Some(value)) => value.clone(),
            (_, None) => format!("{UNSET_MARKER}{name}{UNSET_MARKER}"),
        });
    }
    expanded + rest
}

/// The assignments in `.env` or an `env_file`. Unlike systemd, Compose allows `export`, trailing comments and variables.
fn parse_dotenv(text: &str, variables: &BTreeMap<String, String>) -> Vec<(String, String)> {
    let (mut known_variables, mut assignments) = (variables.clone(), Vec::new());
    for assignment in env_file::parse(text) {
        let raw = text[assignment.raw].trim();
        let value = match raw.chars().next() {
            Some('\'') => raw.split('\'').nth(1).unwrap_or_default().to_owned(),
            Some('"') => interpolate(raw.split('"').nth(1).unwrap_or_default(), &known_variables),
            _ => interpolate(raw.split(" #").next().unwrap_or_default().trim_end(), &known_variables),
        };
        let name = assignment.name.trim_start_matches("export ").to_owned();
        known_variables.insert(name.clone(), value.clone());
        assignments.push((name, value));
    }
    assignments
}

/// A variable without a value that etcd's container depends on.
fn first_unset_variable(definition: &ContainerDefinition) -> Option<&str> {
    let ContainerDefinition { spec, environment, command } = definition;
    let settings = environment.iter().filter(|(name, ..)| is_setting(name)).map(|(_, value, _)| value);
    let mounts = spec.mounts.iter().flat_map(|(source, target)| [source, target]);
    let mut values = settings.chain(mounts).chain(command).chain(&spec.ports).chain([&spec.image]);
    values.find_map(|value| value.split(UNSET_MARKER).nth(1))
}

/// The items of a list, or a single value as one item.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

pub(super) fn resolve(
    identity: Container,
    files: Vec<ConfigFile>,
    context: Context,
) -> Result<MemberConfig, ResolveError> {
    let absolute_host_path = |path: &str| text::absolute(&identity.directory, path);
    // The console runs Compose in the project's directory.
    let mut variables = BTreeMap::from([("PWD".to_owned(), identity.directory.clone())]);
    for file in lookup_files(&files, &context, FileRole::Environment, &absolute_host_path(".env"))? {
        let assignments = parse_dotenv(&file.text, &variables);
        variables.extend(assignments);
    }
    let interpolated_string = |value: &Value| match value {
        Value::String(text) => interpolate(text, &variables),
        Value::Null => String::new(),
        other => other.to_string(),
    };
    let words = |value: &Value| -> Vec<String> {
        match value {
            Value::Array(items) => items.iter().map(interpolated_string).collect(),
            line => unit::words(&interpolated_string(line), 0).into_iter().map(|word| word.text).collect(),
        }
    };
    let (mut spec, mut resolved) = (ContainerSpec::default(), ResolvedConfig::default());
    let (mut environment, mut inline_environment, mut entrypoint, mut arguments) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut volume_names: BTreeMap<String, String> = BTreeMap::new();
    for path in &identity.files {
        let file = lookup_files(&files, &context, FileRole::Compose, path)?.pop().ok_or_else(|| not_found(path))?;
        let document = parse(file)?;
        for (key, volume) in document["volumes"].as_object().into_iter().flatten() {
            let explicit = [&volume["name"], &volume["external"]["name"]].into_iter().find(|name| name.is_string());
            let external = (volume["external"] == true).then(|| key.clone());
            volume_names.extend(explicit.map(interpolated_string).or(external).map(|name| (key.clone(), name)));
        }
        for (key, value) in document["services"][identity.name.as_str()].as_object().into_iter().flatten() {
            match key.as_str() {
                "image" => spec.image = interpolated_string(value),
                "network_mode" => spec.host_network = interpolated_string(value) == "host",
                "entrypoint" => entrypoint = words(value),
                "command" => arguments = words(value),
                "ports" => {
                    spec.ports.extend(items(value).iter().filter(|port| port.is_string()).map(interpolated_string))
                }
                "volumes" => spec.mounts.extend(items(value).iter().filter_map(|mount| {
                    match mount {
                        Value::String(_) => parse_short_mount(&interpolated_string(mount)),
                        _ => mount
                            .get("source")
                            .map(|source| (interpolated_string(source), interpolated_string(&mount["target"]))),
                    }
                })),
                "environment" => {
                    let map = value.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
                    let list = value.as_array().into_iter().flatten().map(interpolated_string);
                    for entry in map.map(|(name, value)| format!("{name}={}", interpolated_string(value))).chain(list) {
                        let pair =
                            entry.split_once('=').or_else(|| Some((entry.as_str(), variables.get(&entry)?.as_str())));
                        inline_environment
                            .extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned(), file.path.clone())));
                    }
                }
                "env_file" => {
                    for entry in items(value) {
                        let path = absolute_host_path(&interpolated_string(entry.get("path").unwrap_or(entry)));
                        for file in lookup_files(&files, &context, FileRole::Environment, &path)? {
                            let assignments = parse_dotenv(&file.text, &variables).into_iter();
                            environment.extend(assignments.map(|(name, value)| (name, value, file.path.clone())));
                        }
                    }
                }
                "extends" => {
                    return Err(unsupported(&format!(
                        "{path} uses extends. Replace `extends:` with the lines that it includes"
                    )));
                }
                _ => {}
            }
            resolved.command_file.clone_from(&file.path);
        }
    }
    for (source, _) in &mut spec.mounts {
        // The console runs Compose as root, so it would mount another directory than the operator did.
        if source.starts_with('~') {
            return Err(unsupported(&format!(
                "a mount depends on the user who runs Compose. Replace {source} with its absolute path"
            )));
        }
        *source = match source.starts_with(['/', '.']) {
            true => absolute_host_path(source.as_str()),
            false => {
                volume_names.get(source.as_str()).cloned().unwrap_or_else(|| format!("{}_{source}", identity.project))
            }
        };
    }
    environment.extend(inline_environment);
    spec.identity = identity.clone();
    let definition = ContainerDefinition { spec, environment, command: [entrypoint, arguments].concat() };
    if let Some(name) = first_unset_variable(&definition) {
        // The operator's shell may set the variable, but `compose up` run by the console would give etcd an empty
        // value.
        return Err(unsupported(&format!("the variable {name} is not set. Set it in {}", absolute_host_path(".env"))));
    }
    container::resolve("", definition, files, context, resolved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::redaction::redact_file;

    #[test]
    fn compose_environment_and_command_are_edited_in_place_and_displayed_without_secrets() {
        for settings in [
            "environment:\n      - ETCD_DATA_DIR=/data",
            "environment:\n      ETCD_DATA_DIR: ${DIR:-/data}",
            "command: etcd --data-dir /data",
            "command: [\"etcd\", \"--data-dir=/data\"]",
            "command:\n      - etcd\n      - --data-dir=/data",
        ] {
            let text = format!(
                "services:\n  db:\n    environment:\n      DB_URL: hunter2\n  etcd:\n    volumes: [\"./kv:/data\"]\n    {settings}\n"
            );
            let (name, directory, files) = ("etcd".into(), "/opt".into(), vec!["/opt/c.yml".into()]);
            let identity = Container { name, directory, files, ..Container::default() };
            let matches = BTreeMap::from([("/opt/.env".to_owned(), Vec::new())]);
            let context = Context { compose: Some(Box::new(identity.clone())), matches, ..Context::default() };
            let config =
                resolve(identity, vec![ConfigFile::new(FileRole::Compose, "/opt/c.yml", &text)], context).unwrap();
            assert_eq!(config.path("data-dir").as_deref(), Some("/opt/kv"), "{settings}");
            let set =
                |config: &MemberConfig, value: &str| config.with(&[("snapshot-count", Some(value.into()))]).unwrap();
            let edited = set(&set(&config, "5"), "6");
            assert_eq!(edited.with(&[("snapshot-count", None)]).unwrap().files(), config.files(), "{settings}");
            assert!(!redact_file(&edited.main_file().text).contains("hunter2"));
        }
    }

    /// Resolves the service `etcd` in `/opt/c.yml`, with these environment files.
    fn project(text: &str, environment: &[(&str, &str)]) -> Result<MemberConfig, String> {
        let (name, directory, files) = ("etcd".into(), "/opt".into(), vec!["/opt/c.yml".into()]);
        let identity = Container { name, directory, files, ..Container::default() };
        let matches = BTreeMap::from([("/opt/.env".to_owned(), Vec::new())]);
        let context = Context { compose: Some(Box::new(identity.clone())), matches, ..Context::default() };
        let mut files = vec![ConfigFile::new(FileRole::Compose, "/opt/c.yml", text)];
        files.extend(environment.iter().map(|(path, text)| ConfigFile::new(FileRole::Environment, path, text)));
        resolve(identity, files, context).map_err(|error| error.to_string())
    }

    #[test]
    fn variables_follow_the_rules_of_compose() {
        let variables = BTreeMap::from([("A".to_owned(), "a".to_owned()), ("E".to_owned(), String::new())]);
        let text = "$A ${A:?missing} ${E:-d} ${E-d}|${U-d} ${U:-${A}x} ${A:+y}${U:+n} $$A $(id)";
        assert_eq!(interpolate(text, &variables), "a a d |d ax y $A $(id)");
        let assignments = parse_dotenv("export B=$A # note\nC=\"${B} #\"\nD='$A'\n", &variables);
        let assignments: Vec<String> = assignments.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(assignments, ["B=a", "C=a #", "D=$A"]);
    }

    #[test]
    fn unset_variable_is_refused_only_if_it_affects_etcd() {
        let text = "services:\n  etcd:\n    volumes: [\"${PWD}/kv:/data\"]\n    environment: [\"TZ=$TZ\"]\n    \
                    env_file: etcd.env\n";
        let settings = ("/opt/etcd.env", "ETCD_DATA_DIR=/data\nETCD_NAME=${NODE}\n");
        let config = project(text, &[settings, ("/opt/.env", "NODE=n1\n")]).unwrap();
        assert_eq!((config.get("name"), config.path("data-dir").as_deref()), (Some("n1"), Some("/opt/kv")));
        assert!(project(text, &[settings]).unwrap_err().ends_with("NODE is not set. Set it in /opt/.env"));
    }

    #[test]
    fn mount_in_a_home_directory_is_refused_with_its_path() {
        let text = "services:\n  etcd:\n    volumes: [\"~/kv:/data\"]\n    command: etcd --data-dir /data\n";
        assert!(project(text, &[]).unwrap_err().ends_with("Replace ~/kv with its absolute path"));
    }

    #[test]
    fn bitnami_start_script_is_refused_only_with_several_members() {
        let text = "services:\n  etcd:\n    image: bitnami/etcd:3.5\n    volumes: [\"./kv:/bitnami/etcd\"]\n    \
                    environment: [ETCD_DATA_DIR=/bitnami/etcd/data]\n";
        assert_eq!(project(text, &[]).unwrap().path("data-dir").as_deref(), Some("/opt/kv/data"));
        let several = text.replace("[ETCD_", "['ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380', ETCD_");
        assert!(project(&several, &[]).unwrap_err().contains("Bitnami's start script"));
        let direct = project(&format!("{text}    command: etcd\n"), &[]).unwrap();
        assert_eq!(direct.path("data-dir").as_deref(), Some("/opt/kv/data"));
    }

    #[test]
    fn flag_with_its_value_in_the_next_list_item_is_edited() {
        for (command, flag) in [
            ("[\"etcd\", \"--data-dir\", \"/data\"FLAG]\n", ", \"--snapshot-count\", \"5\""),
            ("\n      - etcd\n      - --data-dir\n      - /data\nFLAG", "      - --snapshot-count\n      - \"5\"\n"),
        ] {
            let service = format!("services:\n  etcd:\n    volumes: [\"./kv:/data\"]\n    command: {command}");
            let text = |flag: &str| service.replace("FLAG", flag);
            let config = project(&text(flag), &[]).unwrap();
            let set = config.with(&[("snapshot-count", Some("6".into()))]).unwrap();
            assert_eq!(set.main_file().text, text(&flag.replace('5', "6")));
            assert_eq!(config.with(&[("snapshot-count", None)]).unwrap().main_file().text, text(""));
        }
    }

    #[test]
    fn service_with_a_yaml_alias_and_a_variable_in_its_port_mapping_can_be_edited() {
        let text = "x-data: &data '--data-dir=/data'\nservices:\n  etcd:\n    volumes: [\"./kv:/data\"]\n    \
                    ports: [\"${ADDRESS}:2379:2379\"]\n    healthcheck:\n      test: etcdctl --user root:hunter2 get a\n    \
                    command:\n      - --name=n1\n      - *data\n";
        let config = project(text, &[("/opt/.env", "ADDRESS=10.0.0.1\n")]).unwrap();
        let open = config.with(&[("snapshot-count", Some("5".into()))]).unwrap();
        let shown = redact_file(&open.files()[0].text);
        assert!(shown.contains("      - --snapshot-count=5\n"), "{shown}");
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}
