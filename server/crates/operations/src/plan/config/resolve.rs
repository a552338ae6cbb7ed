//! Derives a member's effective settings from its files, by the precedence rules of systemd and etcd.

mod launch;
mod sandbox;

use super::{
    ConfigFile, FileRole, MemberConfig, command, compose, container, env_file, inline, manifest, quadlet, secrets,
    text, unit, yaml,
};
use quorate_domain::clusters::Container;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Context {
    pub hostname: String,
    pub machine_id: String,
    pub group: String,
    pub home: String,
    pub etcd: String,
    /// Whether a comment in an environment file can continue on the next line, as it does before systemd 254.
    pub allows_comment_continuation: bool,
    /// Each path or wildcard pattern that was looked up, with the files that it matched.
    pub matches: BTreeMap<String, Vec<String>>,
    /// The Compose service that the files define.
    pub compose: Option<Box<Container>>,
    /// The text of the script with which the unit starts a container; empty if there is none. It is never edited.
    pub wrapper_script: String,
    /// The host directory of each named volume.
    pub volumes: BTreeMap<String, String>,
    /// The user and group IDs that own a container's data, unless root owns it.
    pub data_owner: Option<(String, String)>,
    /// The defaults that a container's image or its start script supplies.
    pub image_settings: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ResolvedConfig {
    pub settings: BTreeMap<String, String>,
    /// The source of each setting; empty if etcd uses a YAML file.
    pub sources: BTreeMap<String, SettingSource>,
    pub ignored: Vec<String>,
    /// The variables that name etcdctl's TLS files.
    pub etcdctl_files: BTreeMap<String, String>,
    pub conflicts: Vec<String>,
    /// The flags and variables that the command line sets, even if they are empty.
    pub inline: Vec<String>,
    /// For each variable, the file of the assignment that takes effect.
    pub assigned_in: BTreeMap<String, String>,
    /// Optional environment files that do not exist.
    pub absent_env_files: Vec<String>,
    /// The effective `ExecStart=` as written.
    pub command: String,
    pub command_file: String,
    /// The image of a static pod.
    pub image: Option<String>,
    pub container: Option<Box<container::ContainerSpec>>,
    pub image_settings: BTreeMap<String, String>,
    pub sandbox: sandbox::Sandbox,
    /// etcd's arguments, and the variables that affect it.
    pub arguments: Vec<String>,
    pub variables: BTreeMap<String, String>,
    /// The path of the YAML file in the unit's sandbox.
    pub yaml_path: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SettingSource {
    pub file: String,
    pub is_flag: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ResolveError {
    /// The path or pattern has not been looked up on the host.
    #[error("{1} not found")]
    NeedsLookup(FileRole, String),
    #[error("{0}")]
    Invalid(String),
    /// The start command cannot be interpreted.
    #[error("{0}")]
    Unsupported(String),
}

pub(super) fn flag_to_variable(name: &str) -> String {
    format!("ETCD_{}", name.to_uppercase().replace('-', "_"))
}

pub(super) fn variable_to_flag(variable: &str) -> String {
    variable.trim_start_matches("ETCD_").to_lowercase().replace('_', "-")
}

pub(super) fn is_setting(variable: &str) -> bool {
    variable.starts_with("ETCD_") && !secrets::is_private(variable, "")
}

/// The `[Service]` section after all drop-ins.
#[derive(Default)]
struct ServiceSection {
    /// The last value of each single-valued directive.
    values: BTreeMap<String, String>,
    /// The words of each directive in [`sandbox::LIST_DIRECTIVES`].
    lists: BTreeMap<String, Vec<String>>,
    /// Name, value and file, in order of increasing precedence.
    environment: Vec<(String, String, String)>,
    environment_files: Vec<String>,
    unset_variables: Vec<String>,
    command: Vec<String>,
}

pub(super) fn resolve(name: &str, mut files: Vec<ConfigFile>, context: Context) -> Result<MemberConfig, ResolveError> {
    if files.first().is_some_and(|file| file.role == FileRole::Manifest) {
        return manifest::resolve(files, context);
    }
    if let Some(service) = context.compose.as_deref().cloned() {
        return compose::resolve(service, files, context);
    }
    files.sort_by_key(|file| {
        (file.role, (file.role == FileRole::DropIn && file.name().ends_with(".conf")).then(|| file.name().to_owned()))
    });
    if files.first().is_none_or(|file| file.role != FileRole::Unit) {
        return Err(ResolveError::Invalid(format!("unit file {name} not found")));
    }
    let mut resolved = ResolvedConfig::default();
    let mut service = service(name, &files, &context, &mut resolved);
    if !context.wrapper_script.is_empty() {
        service.command = container::wrapper_command(&context.wrapper_script, &service.command);
    }
    let value = |key: &str| service.values.get(key).map(String::as_str).filter(|value| !value.is_empty());
    let user = value("User").unwrap_or("root").to_owned();
    let group = value("Group").or(Some(context.group.as_str()).filter(|g| !g.is_empty())).unwrap_or(&user).to_owned();
    let working_directory = match value("WorkingDirectory").unwrap_or("/").trim_start_matches('-') {
        "~" => context.home.clone(),
        directory => directory.to_owned(),
    };

    let mut variables = BTreeMap::from([("USER".to_owned(), user.clone()), ("HOME".to_owned(), context.home.clone())]);
    variables.insert("CREDENTIALS_DIRECTORY".into(), format!("/run/credentials/{name}"));
    for (variable, key, base) in [
        ("RUNTIME_DIRECTORY", "RuntimeDirectory", "/run"),
        ("LOGS_DIRECTORY", "LogsDirectory", "/var/log"),
        ("STATE_DIRECTORY", "StateDirectory", "/var/lib"),
        ("CONFIGURATION_DIRECTORY", "ConfigurationDirectory", "/etc"),
    ] {
        variables.extend(value(key).map(|directory| (variable.to_owned(), format!("{base}/{directory}"))));
    }
    for (variable, value, file) in environment(&service, &files, &context, &mut resolved.absent_env_files)? {
        resolved.assigned_in.insert(variable.clone(), file);
        variables.insert(variable, value);
    }
    variables.retain(|name, value| {
        !service.unset_variables.contains(name) && !service.unset_variables.contains(&format!("{name}={value}"))
    });

    if let Ok((engine, _, arguments)) =
        command::find_program(service.command.clone(), &variables, container::is_container_engine)
    {
        let mut definition =
            container::parse_run_command((engine.as_str(), arguments), &variables, &files, &context, &resolved)?;
        quadlet::apply_source(name, &mut definition, &variables, &files, &context, &mut resolved);
        return container::resolve(name, definition, files, context, resolved);
    }
    let invocation = command::parse(service.command.clone(), &variables).map_err(|reason| {
        ResolveError::Unsupported(format!("cannot determine etcd's settings: ExecStart of {name} {reason}"))
    })?;
    let as_written = command::find_program(service.command.clone(), &variables, |name| name.starts_with("etcd"));
    resolved.sandbox = sandbox::Sandbox::of(&service);
    resolved.inline = invocation.flags.keys().chain(invocation.assignments.keys()).cloned().collect();
    variables.extend(invocation.assignments);
    for variable in ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"] {
        resolved.etcdctl_files.extend(variables.remove_entry(variable).filter(|(_, path)| !path.is_empty()));
    }
    variables.retain(|variable, _| launch::affects_etcd(variable));
    let environment = variables.clone();
    variables.retain(|variable, _| is_setting(variable));
    let mut flags = invocation.flags;
    let config_paths = [flags.remove("config-file"), variables.remove("ETCD_CONFIG_FILE")];
    match config_paths.into_iter().flatten().find(|path| !path.is_empty()) {
        Some(path) => {
            let path = text::absolute(&working_directory, &path);
            let path = resolved.sandbox.host_path(resolved.yaml_path.insert(path));
            let file = lookup_files(&files, &context, FileRole::Yaml, &path)?.pop().ok_or_else(|| not_found(&path))?;
            resolved.settings = yaml::parse(&file.text)
                .map_err(|reason| ResolveError::Invalid(format!("{path} is not valid YAML: {reason}")))?;
            resolved.ignored.extend(variables.iter().map(|(variable, value)| format!("{variable}={value}")));
            resolved.ignored.extend(flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        }
        None => resolved.merge_variables_and_flags(variables, flags, &files),
    }
    resolved.settings.retain(|_, value| !value.is_empty());
    resolved.arguments = as_written.map(|(.., arguments)| arguments).unwrap_or_default();
    resolved.variables = environment;

    let binary = match invocation.program.as_str() {
        "etcd" if !context.etcd.is_empty() => context.etcd.clone(),
        program if program.contains('/') => text::absolute(&working_directory, program),
        program => {
            return Err(ResolveError::Invalid(format!(
                "{program} not found. Use an absolute path in ExecStart of {name}"
            )));
        }
    };
    Ok(MemberConfig { unit: name.into(), user, group, binary, working_directory, files, context, resolved })
}

fn service(name: &str, files: &[ConfigFile], context: &Context, resolved: &mut ResolvedConfig) -> ServiceSection {
    let mut service = ServiceSection::default();
    for file in files.iter().filter(|file| file.is_unit() && !file.is_quadlet()) {
        for directive in unit::service_directives(&file.text) {
            let value = unit::expand_specifiers(&directive.value(), name, context);
            let words = directive.words().into_iter().map(|word| unit::expand_specifiers(&word.text, name, context));
            match directive.key.as_str() {
                "Environment" if value.is_empty() => service.environment.clear(),
                "Environment" => service.environment.extend(words.filter_map(|word| {
                    text::assignment(&word).map(|(name, value)| (name.to_owned(), value.to_owned(), file.path.clone()))
                })),
                "EnvironmentFile" if value.is_empty() => service.environment_files.clear(),
                "EnvironmentFile" => service.environment_files.push(value),
                "UnsetEnvironment" if value.is_empty() => service.unset_variables.clear(),
                "UnsetEnvironment" => service.unset_variables.extend(words),
                // The last `ExecStart=` wins. A service has only one command, so an empty `ExecStart=` must have reset
                // any earlier one.
                "ExecStart" => {
                    service.command = words.collect();
                    resolved.command = file.text[directive.lines].trim().to_owned();
                    resolved.command_file.clone_from(&file.path);
                }
                key if sandbox::LIST_DIRECTIVES.contains(&key) => {
                    let list = service.lists.entry(key.to_owned()).or_default();
                    if value.is_empty() { list.clear() } else { list.extend(words) }
                }
                _ => {
                    service.values.insert(directive.key, value);
                }
            }
        }
    }
    service
}

/// Returns all variable assignments in order of increasing precedence. Environment files override `Environment=`,
/// regardless of the order of the directives.
fn environment(
    service: &ServiceSection,
    files: &[ConfigFile],
    context: &Context,
    absent_env_files: &mut Vec<String>,
) -> Result<Vec<(String, String, String)>, ResolveError> {
    let mut assignments = service.environment.clone();
    for entry in &service.environment_files {
        let pattern = entry.strip_prefix('-').unwrap_or(entry);
        let matched = lookup_files(files, context, FileRole::Environment, pattern)?;
        if matched.is_empty() && !entry.starts_with('-') {
            return Err(not_found(pattern));
        }
        if matched.is_empty() && !pattern.contains(['*', '?', '[']) {
            absent_env_files.push(pattern.to_owned());
        }
        for file in matched {
            let valid = env_file::parse(&file.text).into_iter().filter(|assignment| text::is_variable(assignment.name));
            let valid = valid.filter(|assignment| {
                !(context.allows_comment_continuation
                    && env_file::follows_continued_comment(&file.text, assignment.lines.start))
            });
            assignments
                .extend(valid.map(|assignment| (assignment.name.to_owned(), assignment.value, file.path.clone())));
        }
    }
    Ok(assignments)
}

pub(super) fn lookup_files<'f>(
    files: &'f [ConfigFile],
    context: &Context,
    role: FileRole,
    pattern: &str,
) -> Result<Vec<&'f ConfigFile>, ResolveError> {
    let file = |path: &str| files.iter().find(|file| file.role == role && file.loaded_as == path);
    match (file(pattern), context.matches.get(pattern)) {
        (Some(file), _) => Ok(vec![file]),
        (None, Some(paths)) => Ok(paths.iter().filter_map(|path| file(path)).collect()),
        (None, None) => Err(ResolveError::NeedsLookup(role, pattern.into())),
    }
}

pub(super) fn not_found(path: &str) -> ResolveError {
    ResolveError::Invalid(format!("{path} not found"))
}

impl ResolvedConfig {
    /// Without a YAML file, etcd takes its settings from both variables and flags.
    pub(super) fn merge_variables_and_flags(
        &mut self,
        variables: BTreeMap<String, String>,
        flags: BTreeMap<String, String>,
        files: &[ConfigFile],
    ) {
        self.arguments = launch::as_arguments(&flags);
        self.variables.clone_from(&variables);
        self.conflicts = flags.keys().filter(|flag| variables.contains_key(&flag_to_variable(flag))).cloned().collect();
        for (variable, value) in variables {
            let name = variable_to_flag(&variable);
            let file = self.assigned_in.get(&variable).unwrap_or(&self.command_file).clone();
            self.sources.insert(name.clone(), SettingSource { file, is_flag: false });
            self.settings.insert(name, value);
        }
        for (name, value) in flags {
            let file_with_flag = files.iter().rfind(|file| !inline::find(&file.text, &name).is_empty());
            let file = file_with_flag.map_or(&self.command_file, |file| &file.path).clone();
            self.sources.insert(name.clone(), SettingSource { file, is_flag: true });
            self.settings.insert(name, value);
        }
    }
}
