//! The addresses that a process can bind, and the ports that are taken.

use super::HostInventory;
use quorate_domain::monitoring::diagnosis::Listener;
use std::net::IpAddr;

impl HostInventory {
    /// Empty if a process can bind any address.
    pub fn bindable_addresses(&self) -> Vec<IpAddr> {
        let address = |line: &str| line.split_whitespace().nth(3)?.split('/').next()?.parse().ok();
        self.get("bindable").lines().filter_map(address).collect()
    }

    /// The listeners of the process `pid`, and all others.
    pub fn listeners(&self, pid: u32) -> [Vec<Listener>; 2] {
        let (lines, owner) = (self.get("listeners").lines(), format!("pid={pid},"));
        [true, false].map(|is_own| {
            lines.clone().filter(|line| line.contains(&owner) == is_own).filter_map(Listener::parse).collect()
        })
    }

    /// The listeners on the ports that the process `pid` does not listen on itself.
    pub fn foreign_listeners(&self, pid: u32) -> Vec<Listener> {
        let [own, mut others] = self.listeners(pid);
        // A socket without a known owner could belong to that process.
        others.retain(|other| (pid == 0 || other.pid.is_some()) && own.iter().all(|own| own.port != other.port));
        others
    }
}

#[test]
fn listener_is_foreign_only_if_it_cannot_be_the_members() {
    let output = r#"listeners=LISTEN 0 1 10.0.0.1:2379 *:* users:(("etcd",pid=7,fd=3),("systemd",pid=1,fd=9))
LISTEN 0 1 127.0.0.1:2379 *:* users:(("proxy",pid=8,fd=3))
LISTEN 0 1 [::]:2380 *:* users:(("old",pid=77,fd=3))
LISTEN 0 1 *:2381 *:*"#;
    let inventory = HostInventory::parse(super::Scope::default(), output);
    let names = |pid| Vec::from_iter(inventory.foreign_listeners(pid).into_iter().map(|listener| listener.process));
    assert_eq!(names(7), ["old"]);
    assert_eq!(names(0), ["etcd", "proxy", "old", "another process"]);
}
