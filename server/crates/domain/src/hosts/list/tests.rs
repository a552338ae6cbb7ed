mod ambiguity;
mod formats;

use super::*;
use proptest::prelude::*;

/// Parses `text` and formats each host as `user@address:port name labels`.
fn hosts(text: &str) -> Vec<String> {
    hosts_with(text, &[])
}

fn hosts_with(text: &str, readings: &[Reading]) -> Vec<String> {
    let list = HostList::parse_with(text, readings);
    assert_eq!(list.errors, [], "{text}");
    let describe = |(_, host): &(usize, NewHost)| {
        let SshTarget { user, address, port } = SshTarget::parse(&host.target).expect("a valid target");
        format!("{user}@{address}:{port} {} {}", host.name, host.labels.join(" ")).trim_end().to_owned()
    };
    list.hosts.iter().map(describe).collect()
}

fn error(text: &str) -> String {
    let list = HostList::parse(text);
    assert_eq!(list.errors.len(), 1, "{text}: {list:?}");
    list.errors[0].1.clone()
}

#[test]
fn sample_host_list_lines_parse_to_ssh_targets_or_an_ambiguity_error() {
    let lines: Vec<&str> = include_str!("../../../../../tests/cases/hosts.txt").lines().collect();
    assert_eq!(hosts(lines[0]), ["ops@127.0.0.3:23823"]);
    assert_eq!(HostList::parse(lines[0]).ignored, ["ansible_become_password"]);
    assert!(error(lines[1]).contains("another host or a name?"));
    assert_eq!(hosts(lines[2]), ["root@127.0.0.2:23822", "root@127.0.0.3:23822"]);
    assert_eq!(hosts(lines[3]), ["ops@127.0.0.2:23822"]);
    assert_eq!(hosts(lines[4]), ["first.last@127.0.0.2:23822"]);
}

#[test]
fn reads_names_and_labels_in_a_plain_list() {
    assert_eq!(hosts("\u{feff}10.0.0.1 rack=4a db1 env=prod # old\r\n"), ["root@10.0.0.1:22 db1 env=prod rack=4a"]);
    assert_eq!(hosts("a , b,c, "), ["root@a:22", "root@b:22", "root@c:22"]);
    assert_eq!(hosts("a, b env=prod"), ["root@a:22  env=prod", "root@b:22  env=prod"]);
    assert_eq!(hosts("10.0.0.1\tdb1.example.net"), ["root@10.0.0.1:22 db1.example.net"]);
    assert_eq!(hosts("[fd00::1]\n[fd00::2]:2222\nb x"), ["root@fd00::1:22", "root@fd00::2:2222", "root@b:22 x"]);
}

#[test]
fn host_list_parser_reports_invalid_lines_by_number_and_keeps_valid_hosts() {
    let list = HostList::parse("# rack 1\nops@10.0.0.1 lab1\n\nx;reboot\nok a b\nc env=a env=b\nd env=a,b\na,b name");
    assert_eq!(list.hosts.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [2]);
    assert_eq!(list.errors.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [4, 5, 6, 7, 8]);
    for ambiguous in ["db1.example.net db2.example.net", "a ops@b", "10.0.0.1 10.0.0.2 10.0.0.3"] {
        assert!(error(ambiguous).contains("another host or a name?"), "{ambiguous}");
    }
}

#[test]
fn merges_groups_and_variables_as_ansible_does() {
    let inventory = r#"
; production
bastion.example.net:2200
[all]
node1 ansible_host=10.0.0.1 ip=10.1.0.1 ansible_ssh_common_args='-o A=b # c' ansible_port="2201"
node2 ansible_ssh_host=fd00::2 ansible_user=J.Doe
node3 ansible_host=10.0.0.3
[etcd]  # three members
node[1:2]
[site:children]
etcd
[etcd:vars]
ansible_user = "ops"
[site:vars]
ansible_user=site
ansible_port=2222
[all:vars]
ansible_user=admin
"#;
    assert_eq!(
        hosts(inventory)[1..],
        ["ops@10.0.0.1:2201 node1", "J.Doe@fd00::2:2222 node2", "admin@10.0.0.3:22 node3"]
    );
    assert_eq!(hosts(inventory)[0], "admin@bastion.example.net:2200");
    assert_eq!(hosts("[a]\nx\n[a:children]\nb\n[b:children]\na\n[b:vars]\nansible_port=23"), ["root@x:23"]);
    assert!(error("[a]\nx:22\nx:23").starts_with("Line 2 has this host"));
}

#[test]
fn host_name_ranges_expand_to_at_most_1000_hosts() {
    assert_eq!(hosts("db[08:12:2]:23"), ["root@db08:23", "root@db10:23", "root@db12:23"]);
    assert_eq!(hosts("[a:b]-[1:2]"), ["root@a-1:22", "root@a-2:22", "root@b-1:22", "root@b-2:22"]);
    assert!(error("db[0:4000000000]").contains("more than 1000"));
    assert!(error("db[0:99][0:99][0:99][0:99]").contains("more than 1000"));
    for invalid in ["db[3:1]", "db[1:3:0]", "db[a:3]"] {
        assert!(error(invalid).starts_with("Invalid host range"), "{invalid}");
    }
}

#[test]
fn host_list_parser_omits_passwords_from_parsed_hosts_and_errors() {
    for text in [
        "a ansible_password=hunter2",
        "a ansible_become_pass=x hunter2",
        "a ansible_ssh_pass='x hunter2",
        "a sudo_password=hunter2!",
        "ssh://ops:hunter2@a",
        "[db]\na pg_pw=hunter2\n[db:vars]\ntoken=hunter2\nhunter2",
    ] {
        assert!(!format!("{:?}", HostList::parse(text)).contains("hunter2"), "{text}");
    }
}

proptest! {
    #[test]
    fn host_list_parser_returns_only_valid_ssh_targets_for_arbitrary_input(text in r#"(\[|\]|:|,|@|=| |\n|'|a|1|é|vars|ansible_host=){0,40}"#) {
        for (_, host) in HostList::parse(&text).hosts {
            prop_assert!(SshTarget::parse(&host.target).is_ok());
        }
    }
}
