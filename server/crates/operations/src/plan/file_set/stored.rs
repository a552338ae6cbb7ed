//! The stored shape of configuration files.

use crate::plan::config::{ConfigFile, FileRole};
use crate::plan::steps::files::Ownership;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(remote = "FileRole", rename_all = "snake_case")]
enum Role {
    Unit,
    DropIn,
    Environment,
    Yaml,
    Manifest,
    Compose,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "ConfigFile")]
struct Fields {
    path: String,
    loaded_as: String,
    text: String,
    ownership: Ownership,
    #[serde(with = "Role")]
    role: FileRole,
    packaged: bool,
}

#[derive(Serialize, Deserialize)]
struct File(#[serde(with = "Fields")] ConfigFile);

pub(super) fn serialize<S: Serializer>(files: &[ConfigFile], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(files.iter().cloned().map(File))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<ConfigFile>, D::Error> {
    Ok(Vec::<File>::deserialize(deserializer)?.into_iter().map(|file| file.0).collect())
}
