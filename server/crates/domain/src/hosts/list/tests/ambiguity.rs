//! Lists that can be read in more than one way, and similar lists that cannot.

use super::*;

/// The hosts of each reading that `text` offers.
fn readings(text: &str) -> Vec<String> {
    let list = HostList::parse(text);
    assert!(list.hosts.is_empty() && !list.errors.is_empty(), "{list:?}");
    let (_, readings) = list.question.expect("a question");
    readings.into_iter().map(|reading| hosts_with(text, &[reading]).join(", ")).collect()
}

#[test]
fn the_address_of_another_device_is_never_registered() {
    for titles in
        ["gateway ip,host ip", "GatewayIP,PrivateIpAddress", "BMC IP,Mgmt IP", "peer ip,ip", "ip,ansible_host"]
    {
        assert_eq!(hosts(&format!("name,{titles}\ndb1,10.0.0.254,10.0.0.1")), ["root@10.0.0.1:22 db1"], "{titles}");
    }
    assert_eq!(hosts("hostname,gateway ip,user\ndb1,10.0.0.254,ops"), ["ops@db1:22"]);
    assert_eq!(hosts("NAME EXTERNAL-IP INTERNAL-IP\ndb1 <none> 10.0.0.1"), ["root@10.0.0.1:22 db1"]);
}

#[test]
fn ambiguous_columns_raise_a_question() {
    let both = ["root@192.0.2.1:22 db1", "root@10.0.0.1:22 db1"];
    assert_eq!(readings("name,public ip,private ip\ndb1,192.0.2.1,10.0.0.1"), both);
    assert_eq!(readings("hostname,backup ip\ndb1,10.0.0.9"), ["root@10.0.0.9:22 db1", "root@db1:22"]);
}

#[test]
fn port_that_may_belong_to_another_service_raises_a_question() {
    for text in ["ip,port\n10.0.0.1,2379", "10.0.0.1:2379"] {
        assert_eq!(readings(text), ["root@10.0.0.1:22", "root@10.0.0.1:2379"]);
    }
    assert_eq!(readings("ip,service,port\n10.0.0.1,pg,5432"), ["root@10.0.0.1:22", "root@10.0.0.1:5432"]);
    assert_eq!(hosts("ip,Login Name,ssh port\n10.0.0.1,ops,5432"), ["ops@10.0.0.1:5432"]);
}

#[test]
fn address_range_and_repeated_name_are_errors() {
    for (text, cause) in [("10.0.0.1-4", "ranges"), ("10.0.0.1 ops\n10.0.0.2 ops", "Line 1 has the same name")] {
        assert!(HostList::parse(text).errors[0].1.contains(cause), "{text}");
    }
}

#[test]
fn a_pipe_in_a_markdown_cell_does_not_shift_the_address() {
    assert_eq!(hosts("| role | ip |\n|-|-|\n| etcd \\| db | 10.0.0.1 |"), ["root@10.0.0.1:22"]);
    assert!(error("| role | ip |\n|-|-|\n| etcd | db | 10.0.0.1 |").starts_with("The header has"));
}

#[test]
fn ambiguous_lines_raise_a_question() {
    assert_eq!(readings("db1 db2"), ["root@db1:22, root@db2:22", "root@db2:22 db1", "root@db1:22 db2"]);
    assert_eq!(readings("db1 ops@10.0.0.1"), ["root@db1:22, ops@10.0.0.1:22", "ops@10.0.0.1:22 db1"]);
    assert_eq!(readings("10.0.0.1 2222"), ["root@10.0.0.1:2222", "root@10.0.0.1:22 2222"]);
    assert_eq!(readings("db1 port=2222 a=b"), ["root@db1:2222  a=b", "root@db1:22  a=b port=2222"]);
    assert_eq!(readings("db1,10.0.0.1"), ["root@db1:22, root@10.0.0.1:22"]);
}

#[test]
fn reads_ssh_commands() {
    for line in [
        "ssh -p 2222 ops@db1",
        "$ ssh ops@db1 -p2222 # rack 1",
        "ssh -Atp 2222 -i ~/.ssh/key -l ops db1 sudo -u etcd ls -l /",
        "ssh -o Port=2222 -o 'User ops' -o Ciphers=a,b db1",
        "ssh -J jump ssh://ops@db1:2222",
    ] {
        assert_eq!(hosts(line), ["ops@db1:2222"], "{line}");
    }
    assert_eq!(hosts("ssh db1\ndb2"), ["root@db1:22", "root@db2:22"]);
    assert_eq!(HostList::parse("ssh -J jump db1").ignored, ["-J"]);
    assert_eq!(error("ssh db1 -p"), "The ssh option -p has no value");
}
