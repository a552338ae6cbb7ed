//! Tables, YAML inventories, `ssh_config` and `/etc/hosts`.

use super::*;

const EXPECTED_HOSTS: [&str; 2] = ["ops@10.0.0.1:22 db1", "ops@10.0.0.2:22 db2"];

fn skipped_lines(text: &str) -> Vec<usize> {
    let mut lines: Vec<usize> = HostList::parse(text).skipped.iter().map(|(line, _)| *line).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn sample_files_give_the_expected_hosts() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cases/hosts");
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let describe = |host: &NewHost| (SshTarget::parse(&host.target).unwrap(), host.name.clone());
    for name in ["etc-hosts", "hosts.csv", "inventory.yaml", "ssh-config"] {
        let expected: serde_json::Value = serde_json::from_str(&read(&format!("{name}.expected.json"))).unwrap();
        let expected: Vec<NewHost> = serde_json::from_value(expected["hosts"].clone()).unwrap();
        let expected: Vec<_> = expected.iter().map(describe).collect();
        let text = read(name);
        let (crlf, fenced) = (format!("\u{feff}{}", text.replace('\n', "\r\n")), format!("```\n{text}```"));
        for variant in [crlf, fenced, text.replace('\n', "\r"), text.replace(' ', "\u{a0}"), text] {
            let list = HostList::parse(&variant);
            assert_eq!(list.errors, [], "{variant}");
            assert_eq!(list.hosts.iter().map(|(_, host)| describe(host)).collect::<Vec<_>>(), expected, "{variant}");
        }
    }
}

#[test]
fn reads_tables_from_spreadsheets_markdown_and_command_output() {
    for text in [
        "sep=;\nUSER;IP Address;Host Name;\nops;10.0.0.1;db1;\n;;;\nops;10.0.0.2/24;db2;",
        "Host\tMgmt IP\tSSH user\tSSH port\ndb1\t10.0.0.1\tops\t22.0\ndb2\t10.0.0.2\tops\t",
        "\"name\", \"address\", \"notes\"\n\"db1\", \"ops@10.0.0.1\", \"a, \"\"b\"\"\nc\"\ndb2, ops@10.0.0.2",
        "| name | ip | user |\n|:--|---|---|\n| db1 | 10.0.0.1 | ops |\n| db2 | 10.0.0.2 | ops |",
        "NAME  INTERNAL-IP  USER\ndb1   10.0.0.1     ops\ndb2   10.0.0.2     ops",
        "Server,,Access,\n#,Name,IP,Login\n1,db1,10.0.0.1,ops\n2,db2,10.0.0.2,ops",
    ] {
        assert_eq!(hosts(text), EXPECTED_HOSTS, "{text}");
    }
    assert_eq!(hosts("Hostname\ndb1\ndb2"), ["root@db1:22", "root@db2:22"]);
    assert_eq!(hosts("ip,port,labels\nfd00::1,2223,\"b=2, a=1\""), ["root@fd00::1:2223  a=1 b=2"]);
}

#[test]
fn skipped_and_invalid_table_rows_are_reported() {
    let text = "Report,,\nname,ip,password\ndb1,10.0.0.1,hunter2\n#db2,10.0.0.2,\nspare,,\nname,ip,password";
    assert_eq!(hosts(text), ["root@10.0.0.1:22 db1"]);
    assert_eq!(skipped_lines(text), [1, 2, 4, 5, 6]);
    let list = HostList::parse(text);
    assert_eq!(list.skipped[1].1, "Header. Ignored columns: password");
    assert!(!format!("{list:?}").contains("hunter2"));
    assert!(error("name,ip\ndb1,10.0.0.1,x").starts_with("The header has 2 cells, but this row has 3"));
    assert!(error("name,ip\ndb 1,10.0.0.1").starts_with("Invalid host name"));
    assert_eq!(error("name,ip\n\"db1,10.0.0.1"), "A quote is not closed");
}

#[test]
fn a_table_without_a_header_is_refused() {
    let list = HostList::parse("db1,10.0.0.1,ops\ndb2,10.0.0.2,ops");
    assert_eq!((list.hosts.len(), list.errors.len()), (0, 2));
    assert!(list.errors[0].1.contains("Add a header"));
}

#[test]
fn plain_lists_are_not_mistaken_for_tables() {
    assert_eq!(hosts("server, db2"), ["root@server:22", "root@db2:22"]);
    assert_eq!(hosts("# host, user\n# name address\ndb1\nserver"), ["root@db1:22", "root@server:22"]);
    assert_eq!(hosts("ip-10-0-0-1, ip-10-0-0-2").len(), 2);
    assert_eq!(hosts("[a]\nserver\n[a:vars]\nhost=x\nuser=y"), ["root@server:22"]);
}

#[test]
fn reads_yaml_inventories() {
    let inventory = "---
all:
  vars:
    ansible_user: admin
    ansible_become_password: hunter2
  hosts:
    localhost: {ansible_connection: local}
    db1: &first
      ansible_host: 10.0.0.1 # rack 1
      ansible_port: 2201
    db2:
      <<: *first
      ansible_ssh_host: 'fd00::2'
  children:
    site:
      vars: {ansible_user: site, ansible_port: 23}
      children:
        etcd:
          hosts:
            db1:
            web[01:02].example.net:
          vars:
            ansible_user: ops
";
    assert_eq!(
        hosts(inventory),
        ["ops@10.0.0.1:2201 db1", "admin@fd00::2:2201 db2", "ops@web01.example.net:23", "ops@web02.example.net:23"]
    );
    assert_eq!(skipped_lines(inventory), [7]);
    assert!(!format!("{:?}", HostList::parse(inventory)).contains("hunter2"));
    let listing = r#"{"_meta": {"hostvars": {"db1": {"ansible_host": "10.0.0.1"}}},
        "all": {"children": ["etcd"]}, "etcd": {"hosts": ["db1", "db2"]}}"#;
    assert_eq!(hosts(listing), ["root@10.0.0.1:22 db1", "root@db2:22"]);
    assert_eq!(hosts("hosts:\n  - a\n  - b"), ["root@a:22", "root@b:22"]);
}

#[test]
fn invalid_yaml_inventories_are_refused_with_the_cause() {
    assert!(error("all:\n  hosts:\n    a: [").starts_with("Invalid YAML"));
    assert!(error("all:\n  hosts:\n    a:\n      ansible_user: '{{ login }}'").contains("Jinja template"));
    let levels: String = (1..40).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
    assert!(error(&format!("---\na0: &a0 x\n{levels}")).contains("too large"));
}

#[test]
fn reads_ssh_config_as_ssh_does() {
    let config = "Include conf.d/*
Host db1 db2
  hostname=%h.example.net # comment
  IdentityFile ~/.ssh/id_ed25519
Host db? !db2
  USER \"ops\"
  Port = 23
Host v6 six
  HostName fd00::1
Match user nobody
  Port 25
Host *
  User admin
  Port 24
";
    assert_eq!(hosts(config), ["ops@db1.example.net:23 db1", "admin@db2.example.net:24 db2", "admin@fd00::1:24 v6"]);
    assert_eq!(skipped_lines(config), [1, 5, 5, 8, 10, 12]);
    assert_eq!(HostList::parse(config).ignored, ["IdentityFile"]);
    assert_eq!(hosts("User ops\nHost\tserver\n\tUser\tother"), ["ops@server:22"]);
    assert!(error("Host a\n  Port x").starts_with("The port must be"));
}

#[test]
fn reads_etc_hosts_without_its_standard_entries() {
    let text = "127.0.0.1\tlocalhost
127.0.1.1\tlaptop
::1     localhost ip6-localhost ip6-loopback
ff02::1 ip6-allnodes
fe80::1%lo0 localhost
10.0.0.1\tdb1.example.net\tdb1 # rack 1
fd00::1 db1.example.net db1
fd00::2\tdb2 etcd2";
    assert_eq!(hosts(text), ["root@10.0.0.1:22 db1.example.net", "root@fd00::2:22 db2"]);
    assert_eq!(skipped_lines(text), [1, 2, 3, 4, 5, 7]);
    assert_eq!(hosts("root@127.0.0.1 localhost\n127.0.1.1").len(), 2);
}
