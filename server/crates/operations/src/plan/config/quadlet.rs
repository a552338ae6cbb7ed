//! Takes etcd's settings from a Quadlet `.container` file, so that they are edited there. An override of the generated
//! unit would hide later edits of that file. The image and the mounts still come from the generated unit.

use super::command::expand_variables;
use super::container::ContainerDefinition;
use super::resolve::{Context, ResolvedConfig};
use super::{ConfigFile, text, unit};
use std::collections::BTreeMap;

pub(super) fn apply_source(
    name: &str,
    definition: &mut ContainerDefinition,
    variables: &BTreeMap<String, String>,
    files: &[ConfigFile],
    context: &Context,
    resolved: &mut ResolvedConfig,
) {
    let Some(source) = files.iter().find(|file| file.is_quadlet()) else { return };
    // A drop-in has replaced the generated command.
    if resolved.command_file != files[0].path {
        return;
    }

    definition.environment.retain(|(.., file)| *file != resolved.command_file);
    definition.command.clear();
    resolved.command_file.clone_from(&source.path);

    let mut environment = Vec::new();
    for file in files.iter().filter(|file| file.is_quadlet()) {
        for directive in unit::section_directives(&file.text, "[Container]") {
            let words = directive.words().into_iter().map(|word| unit::expand_specifiers(&word.text, name, context));
            // Quadlet leaves variables to systemd.
            let words = words.flat_map(|word| expand_variables(&word, variables));
            match directive.key.as_str() {
                "Exec" => definition.command = words.collect(),
                "Environment" if directive.value().is_empty() => environment.clear(),
                "Environment" | "PodmanArgs" => environment.extend(words.filter_map(|word| {
                    let (name, value) = text::assignment(word.trim_start_matches("--env="))?;
                    Some((name.to_owned(), value.to_owned(), file.path.clone()))
                })),
                _ => {}
            }
        }
    }
    definition.environment.extend(environment);
}
