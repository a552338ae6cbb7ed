//! Names the other end of each connection and log line, with what the samples of all members know.

use super::member::MemberSample;
use super::sampler::keep_top;
use quorate_domain::monitoring::activity::{ClientActivity, LinkQuality, RequestGroup};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;

const CLIENT_ROWS: usize = 10;
const REQUEST_ROWS: usize = 10;

struct Directory<'a> {
    samples: &'a [MemberSample],
    host_names: &'a HashMap<String, String>,
    own_sockets: &'a HashSet<SocketAddr>,
}

/// Returns the clients and their slow requests, and adds the peer links to the members.
pub(super) fn identify(
    samples: &mut [MemberSample],
    host_names: &HashMap<String, String>,
    own_sockets: &HashSet<SocketAddr>,
) -> (Vec<ClientActivity>, Vec<RequestGroup>) {
    for index in 0..samples.len() {
        samples[index].member.symptoms.links = samples.iter().filter_map(|peer| link(&samples[index], peer)).collect();
    }

    let directory = Directory { samples, host_names, own_sockets };
    let mut clients: Vec<_> = samples.iter().flat_map(|sample| directory.clients(sample)).collect();
    clients.sort_by(|a, b| a.console.cmp(&b.console).then(traffic(b).total_cmp(&traffic(a))));
    let mut requests: Vec<_> = samples.iter().flat_map(|sample| directory.requests(sample)).collect();
    keep_top(&mut requests, REQUEST_ROWS, &[|group| group.bytes, |group| group.max_seconds]);
    (clients, requests)
}

fn traffic(client: &ClientActivity) -> f64 {
    client.sent_bytes_per_second + client.received_bytes_per_second
}

fn link(from: &MemberSample, to: &MemberSample) -> Option<LinkQuality> {
    let all = from.host.peer_connections.iter().filter(|_| from.member.name != to.member.name);
    let connections = all.filter(|connection| to.host.addresses.contains(&connection.address));
    Some(LinkQuality {
        peer: to.member.name.clone(),
        // TCP's estimate follows a change only after many packets.
        rtt_millis: connections.clone().max_by(|a, b| a.packets.total_cmp(&b.packets))?.rtt_millis,
        packets: connections.clone().map(|connection| connection.packets).sum(),
        retransmissions: connections.map(|connection| connection.retransmissions).sum(),
    })
}

impl Directory<'_> {
    fn client(&self, sample: &MemberSample, socket: SocketAddr) -> ClientActivity {
        let ip = socket.ip();
        let origin = if ip.is_loopback() {
            Some(sample)
        } else {
            self.samples.iter().find(|other| other.host.addresses.contains(&ip))
        };
        let process = origin.and_then(|origin| origin.host.owners.get(&socket));
        let is_tunnel = sample.has_tunnel
            && process.is_some_and(|name| name == "cat" || name == "bash" || name.starts_with("sshd"));

        let address = ip.to_string();
        let registered = self.host_names.get(&address).filter(|name| **name != address && !ip.is_loopback());
        ClientActivity {
            member: sample.member.name.clone(),
            host: registered.or(origin.map(|origin| &origin.member.name)).cloned(),
            process: process.cloned(),
            console: is_tunnel || self.own_sockets.contains(&socket),
            address,
            ..ClientActivity::default()
        }
    }

    fn row<'r>(
        &self,
        rows: &'r mut BTreeMap<String, ClientActivity>,
        sample: &MemberSample,
        socket: SocketAddr,
    ) -> &'r mut ClientActivity {
        let client = self.client(sample, socket);
        rows.entry(client.label()).or_insert(client)
    }

    fn clients(&self, sample: &MemberSample) -> Vec<ClientActivity> {
        let mut rows = BTreeMap::new();
        let seconds = sample.host.seconds;
        for (socket, connection) in
            sample.host.connections.iter().filter(|(socket, _)| !sample.host.gateway.contains(socket))
        {
            let row = self.row(&mut rows, sample, *socket);
            row.connections += u32::from(connection.is_open);
            row.closed_per_second += f64::from(!connection.is_open) / seconds;
            row.sent_bytes_per_second += connection.sent / seconds;
            row.received_bytes_per_second += connection.received / seconds;
            row.packets_per_second += connection.packets / seconds;
            row.unread_bytes += connection.unread;
            row.total_received_bytes += connection.total_received;
        }
        for rejection in &sample.log.rejections {
            let row = self.row(&mut rows, sample, rejection.client);
            row.rejected_handshakes += 1;
            row.is_still_rejected = rejection.is_ongoing;
            // A client that gives up adds errors without a reason.
            if rejection.error.contains("tls:") || row.rejection.is_none() {
                row.rejection = Some(rejection.error.clone());
            }
        }

        let mut clients = rows.into_values().collect();
        keep_top(
            &mut clients,
            CLIENT_ROWS,
            &[
                traffic,
                |client| client.connections.into(),
                |client| client.unread_bytes,
                |client| client.rejected_handshakes.into(),
                |client| client.total_received_bytes,
                |client| client.console.into(),
            ],
        );
        clients
    }

    fn requests(&self, sample: &MemberSample) -> Vec<RequestGroup> {
        let mut requests: Vec<&(Option<SocketAddr>, RequestGroup)> = Vec::new();
        for entry @ (socket, request) in &sample.log.requests {
            let is_first_line = |(other_socket, other): &&(Option<SocketAddr>, RequestGroup)| {
                socket.is_some() && other_socket.is_none() && other.key == request.key
            };
            match requests.iter().rposition(is_first_line) {
                Some(index) => requests[index] = entry,
                None => requests.push(entry),
            }
        }

        let mut groups = BTreeMap::new();
        for (socket, request) in requests {
            let socket = socket.filter(|socket| !sample.host.gateway.contains(socket));
            let client = socket.map(|socket| self.client(sample, socket).label());
            let group = groups.entry((client.clone(), &request.method, &request.key, request.range));
            let member = sample.member.name.clone();
            let group = group.or_insert(RequestGroup { member, client, count: 0, bytes: 0.0, ..request.clone() });
            group.count += 1;
            group.bytes += request.bytes;
            group.max_keys = group.max_keys.max(request.max_keys);
            group.max_seconds = group.max_seconds.max(request.max_seconds);
        }
        groups.into_values().collect()
    }
}
