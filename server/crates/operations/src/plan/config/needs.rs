//! What must exist on the host before systemd can start a unit, as systemd.exec(5) and systemd.service(5) define it.

use super::{MemberConfig, unit};
use quorate_rules::monitoring::diagnosis::{NeedKind, UnitNeed};
use std::path::Path;

/// In the order in which they run. A failure of the commands that stop or reload a unit does not prevent its start.
const COMMANDS: [&str; 4] = ["ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost"];
const PATH_LISTS: [&str; 10] = [
    "ReadWritePaths",
    "ReadOnlyPaths",
    "InaccessiblePaths",
    "ExecPaths",
    "NoExecPaths",
    "ReadWriteDirectories",
    "ReadOnlyDirectories",
    "InaccessibleDirectories",
    "BindPaths",
    "BindReadOnlyPaths",
];
/// The directories that systemd creates, and their parents.
const CREATED: [(&str, &str); 5] = [
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
    ("CacheDirectory", "/var/cache"),
    ("LogsDirectory", "/var/log"),
    ("ConfigurationDirectory", "/etc"),
];

struct Assignment<'a> {
    key: String,
    words: Vec<String>,
    file: &'a str,
}

/// The assignments that no empty assignment has reset, in load order.
struct Assignments<'a>(Vec<Assignment<'a>>);

impl<'a> Assignments<'a> {
    fn all<'s>(&'s self, key: &'s str) -> impl Iterator<Item = &'s Assignment<'a>> {
        self.0.iter().filter(move |assignment| assignment.key == key)
    }

    fn words<'s>(&'s self, key: &'s str) -> impl Iterator<Item = &'s String> {
        self.all(key).flat_map(|assignment| &assignment.words)
    }

    fn last(&self, key: &str) -> Option<&Assignment<'a>> {
        self.0.iter().rfind(|assignment| assignment.key == key)
    }

    /// The paths that systemd creates or mounts for the unit.
    fn provided_paths(&self) -> Vec<String> {
        let field = |word: &String, index| word.split(':').nth(index).map(str::to_owned);
        let mut paths = vec!["/run/credentials".to_owned()];
        for (key, parent) in CREATED {
            paths.extend(self.words(key).flat_map(|word| word.split(':')).map(|name| format!("{parent}/{name}")));
        }
        paths.extend(self.words("BindPaths").chain(self.words("BindReadOnlyPaths")).filter_map(|word| field(word, 1)));
        paths.extend(self.words("TemporaryFileSystem").filter_map(|word| field(word, 0)));
        paths.extend(self.words("RequiresMountsFor").cloned());
        paths
    }
}

impl Assignment<'_> {
    fn need(&self, kind: NeedKind, name: &str) -> UnitNeed {
        let (name, directive, file) = (name.to_owned(), self.key.clone(), self.file.to_owned());
        UnitNeed { kind, name, directive, file, follows_command: false }
    }

    /// Whether this command has `path`, or a directory that only holds it, among its arguments.
    fn mentions(&self, path: &str) -> bool {
        let words = self.words.iter().skip(1).flat_map(|word| word.split([' ', '=', ';', '>', '"', '\'']));
        let mut paths = words.filter(|word| word.starts_with('/')).map(Path::new);
        paths.any(|other| other.starts_with(path) || Path::new(path).parent() == Some(other))
    }
}

impl MemberConfig {
    /// Leaves out what is optional, what only the start can resolve, and what systemd or an earlier command provides.
    pub(crate) fn unit_needs(&self) -> Vec<UnitNeed> {
        let unit = self.assignments();
        // All paths are then inside another root.
        if unit.last("RootDirectory").or(unit.last("RootImage")).is_some() {
            return Vec::new();
        }

        let commands = Vec::from_iter(COMMANDS.into_iter().flat_map(|key| unit.all(key)));
        let before_start = commands.iter().take_while(|command| command.key != "ExecStart").count();
        // systemd enters the working directory and opens the log for each command, so none can create them.
        let earlier = |need: &UnitNeed| if matches!(need.kind, NeedKind::Directory) { 0 } else { before_start };
        let mut needs = Vec::from_iter(directory_needs(&unit).into_iter().map(|need| (earlier(&need), need)));
        for (index, command) in commands.iter().enumerate() {
            let program = command.words[0].trim_start_matches(['@', ':', '+', '!']);
            // etcd's own binary has a better check.
            needs.extend((program != self.binary).then(|| (index, command.need(NeedKind::Program, program))));
        }

        let provided = unit.provided_paths();
        let needs = needs.into_iter().filter_map(|(earlier, need)| {
            let path = need.name.as_str();
            let is_literal = path.starts_with('/') && !path.contains(['%', '$', '\\']);
            let is_provided = provided.iter().any(|parent| Path::new(path).starts_with(parent))
                || commands[..earlier].iter().any(|command| command.mentions(path));
            (is_literal && !is_provided).then_some(UnitNeed { follows_command: earlier > 0, ..need })
        });
        needs.chain(group_needs(&unit)).collect()
    }

    fn assignments(&self) -> Assignments<'_> {
        let mut all: Vec<Assignment<'_>> = Vec::new();
        for file in self.files.iter().filter(|file| file.is_unit() && !file.is_quadlet()) {
            let sections = ["[Unit]", "[Service]"].into_iter();
            for directive in sections.flat_map(|section| unit::section_directives(&file.text, section)) {
                let expand = |word: unit::Word| unit::expand_specifiers(&word.text, &self.unit, &self.context);
                let words = Vec::from_iter(directive.words().into_iter().map(expand));
                match words.is_empty() {
                    true => all.retain(|earlier| earlier.key != directive.key),
                    false => all.push(Assignment { key: directive.key, words, file: &file.path }),
                }
            }
        }
        Assignments(all)
    }
}

/// An optional path keeps its `-`, and so does not count as a literal one.
fn directory_needs(unit: &Assignments<'_>) -> Vec<UnitNeed> {
    let mut needs =
        Vec::from_iter(unit.last("WorkingDirectory").map(|it| it.need(NeedKind::Directory, &it.words.join(" "))));
    for list in PATH_LISTS.into_iter().flat_map(|key| unit.all(key)) {
        for word in &list.words {
            let path =
                if list.key.starts_with("Bind") { word.split(':').next().unwrap_or_default() } else { word.as_str() };
            needs.push(list.need(NeedKind::Path, path.trim_start_matches('+')));
        }
    }

    for output in ["StandardOutput", "StandardError"].into_iter().filter_map(|key| unit.last(key)) {
        let file = output.words[0].split_once(':').and_then(|(_, path)| path.rsplit_once('/'));
        needs.extend(file.map(|(directory, _)| output.need(NeedKind::Directory, directory)));
    }
    needs
}

fn group_needs(unit: &Assignments<'_>) -> Vec<UnitNeed> {
    // systemd allocates the group of a dynamic user.
    let own = unit.last("Group").filter(|_| unit.last("DynamicUser").is_none());
    let lists = own.into_iter().chain(unit.all("SupplementaryGroups"));
    let needs = lists.flat_map(|list| list.words.iter().map(move |name| list.need(NeedKind::Group, name)));
    needs.filter(|need| need.name.parse::<u32>().is_err() && !need.name.contains('%')).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{ConfigFile, FileRole};
    use super::*;

    fn needs(lines: &str) -> Vec<String> {
        let mut config = MemberConfig::from_yaml("name: m1\n");
        let text = format!("[Service]\nExecStart={}\n{lines}\n", config.binary);
        config.files = vec![ConfigFile::new(FileRole::Unit, "/etc/systemd/system/etcd.service", &text)];
        config.unit_needs().into_iter().map(|need| need.name).collect()
    }

    #[test]
    fn programs_directories_and_groups_of_a_start_are_needed() {
        for (lines, expected) in [
            ("ExecStartPre=/opt/check a\nExecStartPre=+/opt/next", &["/opt/check", "/opt/next"][..]),
            ("ExecCondition=/opt/%p\nExecStartPost=\"/opt/a b\" c", &["/opt/etcd", "/opt/a b"]),
            ("WorkingDirectory=/old\nWorkingDirectory=/srv/a", &["/srv/a"]),
            ("ReadWritePaths=/a -/b +/c\nBindPaths=/d:/e", &["/a", "/c", "/d"]),
            ("StandardOutput=append:/var/log/a/out", &["/var/log/a"]),
            ("Group=kv\nSupplementaryGroups=certs 12", &["kv", "certs"]),
            ("ExecStartPre=+/bin/mkdir /a\nWorkingDirectory=/a", &["/a", "/bin/mkdir"]),
        ] {
            assert_eq!(needs(lines), expected, "{lines}");
        }
    }

    #[test]
    fn ordinary_unit_needs_nothing() {
        for lines in [
            "ExecStartPre=-/opt/a\nExecStartPre=+-/opt/b\nWorkingDirectory=-/c",
            "ExecStartPre=mkdir /a\nExecStartPre=${TOOL}\nExecStartPre=/opt/%b/x\nWorkingDirectory=~",
            "ExecStartPre=/opt/old\nExecStartPre=",
            "ExecReload=/bin/kill -HUP $MAINPID\nExecStop=/opt/stop\nExecStopPost=/opt/clean",
            "RuntimeDirectory=etcd\nStateDirectory=kv\nWorkingDirectory=%S/kv\nReadWritePaths=/run/etcd/a",
            "ExecStartPre=+sh -c 'mkdir -p /srv/a/b; cp x /opt/run'\nExecStartPre=/opt/run\nReadWritePaths=/srv/a",
            "WorkingDirectory=/mnt/a/b\n[Unit]\nRequiresMountsFor=/mnt/a",
            "RootDirectory=/jail\nExecStartPre=/a",
            "DynamicUser=yes\nGroup=kv\nStandardOutput=journal\nStandardError=fd:a",
        ] {
            assert_eq!(needs(lines), [""; 0], "{lines}");
        }
    }
}
