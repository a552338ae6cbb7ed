//! Resolves and edits the flags in the manifest of a static pod.

use super::resolve::{Context, ResolveError, ResolvedConfig};
use super::{ConfigFile, MemberConfig, command, inline, text};
use serde_json::Value;

fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub(super) fn defines_etcd(manifest: &str) -> bool {
    yaml_serde::from_str::<Value>(manifest).is_ok_and(|pod| pod["metadata"]["name"] == "etcd")
}

pub(super) fn resolve(files: Vec<ConfigFile>, context: Context) -> Result<MemberConfig, ResolveError> {
    let path = files[0].path.clone();
    let unsupported = |reason: &str| ResolveError::Unsupported(format!("cannot manage the pod: {path} {reason}"));
    let pod: Value = yaml_serde::from_str(&files[0].text)
        .map_err(|error| ResolveError::Invalid(format!("{path} is not valid YAML: {error}")))?;
    let (spec, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
    let words = items(&container["command"]).iter().chain(items(&container["args"])).filter_map(Value::as_str);
    let invocation = command::parse(words.map(str::to_owned).collect(), &Default::default());
    let mut settings = invocation.map_err(|reason| unsupported(&reason))?.flags;
    settings.retain(|_, value| !value.is_empty());
    let is_on_host = |mount: &Value| {
        let mut volumes = items(&spec["volumes"]).iter();
        volumes.any(|volume| volume["name"] == mount["name"] && volume["hostPath"]["path"] == mount["mountPath"])
    };
    let (mounts, has_variables) = (items(&container["volumeMounts"]), !items(&container["env"]).is_empty());
    // The service script identifies the member's process by this form of the flag.
    let is_plain_data_dir_flag =
        |dir: &String| text::is_plain(dir) && files[0].text.contains(&format!("--data-dir={dir}"));
    if has_variables
        || spec["hostNetwork"] != true
        || !settings.get("data-dir").is_some_and(is_plain_data_dir_flag)
        || !mounts.iter().all(is_on_host)
    {
        return Err(unsupported("needs hostNetwork, --data-dir=PATH, no env, and volumes at their host paths"));
    }
    let image = container["image"].as_str().unwrap_or_default().to_owned();
    let id =
        |key: &str| container["securityContext"][key].as_u64().map_or_else(|| "root".to_owned(), |id| id.to_string());
    Ok(MemberConfig {
        unit: String::new(),
        user: id("runAsUser"),
        group: id("runAsGroup"),
        binary: format!("/var/cache/quorate/images/{}/etcd", image.replace(['/', ':', '@'], "_")),
        working_directory: "/".into(),
        files,
        context,
        resolved: ResolvedConfig { settings, image: Some(image), ..ResolvedConfig::default() },
    })
}

/// Candidate texts that set or remove a flag in a list with one flag per line.
pub(super) fn edits(manifest: &str, name: &str, value: Option<&str>) -> Vec<String> {
    let existing = inline::find(manifest, name);
    let anchors = if existing.is_empty() { inline::find(manifest, "data-dir") } else { inline::find(manifest, name) };
    let edit = |anchor: &inline::Occurrence| {
        let line = text::line_at(manifest, anchor.span.start);
        let prefix = &manifest[line.start..anchor.span.start];
        let new = value.map(|value| {
            let flag = format!("--{name}={value}");
            let flag = if text::is_plain(&flag) { flag } else { text::double_quoted(&flag) };
            format!("{prefix}{flag}{}", text::newline(manifest))
        });
        let range = if existing.is_empty() { line.end..line.end } else { line };
        text::splice(manifest, range, &new.unwrap_or_default())
    };
    anchors.iter().map(edit).collect()
}
