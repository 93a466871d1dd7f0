//! Looks up SRV records at this machine's name servers. The standard library cannot do that.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6, TcpStream, UdpSocket};
use std::time::{Duration, SystemTime};

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer};

/// How long to wait for an answer, and how often each server is queried, as in resolv.conf(5).
const PATIENCE: Duration = Duration::from_secs(5);
const ATTEMPTS: u32 = 2;
const PORT: u16 = 53;

/// A host and port that offer a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// The name in the record; it is not resolved.
    pub host: String,
    /// The TCP port of the service on that host.
    pub port: u16,
}

/// The name servers, and the domains that complete a name, as in resolv.conf(5).
#[derive(Clone, Debug)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with this many dots is tried as it is before it is completed.
    ndots: usize,
}

impl Resolver {
    /// The resolver of this machine.
    pub fn system() -> Resolver {
        Resolver::parse(&String::from_utf8_lossy(&std::fs::read("/etc/resolv.conf").unwrap_or_default()))
    }

    /// One name server, without a search list.
    pub fn at(server: SocketAddr) -> Resolver {
        Resolver { servers: vec![server], ..Resolver::parse("") }
    }

    fn parse(resolv_conf: &str) -> Resolver {
        let mut servers = Vec::new();
        let mut search = Vec::new();
        let mut ndots = 1;
        for line in resolv_conf.lines() {
            let mut words = line.split(['#', ';']).next().unwrap_or_default().split_whitespace();
            match words.next() {
                Some("nameserver") => servers.extend(words.next().and_then(server_address)),
                Some("search" | "domain") => {
                    let domains = words.map(|domain| domain.trim_matches('.').to_owned());
                    search = domains.filter(|domain| !domain.is_empty()).collect();
                }
                Some("options") => {
                    let given = words.rev().find_map(|word| word.strip_prefix("ndots:")?.parse().ok());
                    ndots = given.unwrap_or(ndots);
                }
                _ => {}
            }
        }
        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        Resolver { servers, search, ndots }
    }

    /// The targets of the SRV records of the first completion of `name` that has any, sorted. The
    /// list is empty if there is no such name. A name that ends with a dot is not completed.
    ///
    /// # Errors
    /// If no records were found, and no server gave a valid response for one of the completions.
    pub fn service(&self, name: &str) -> Result<Vec<Target>, String> {
        let mut problem = None;
        for name in self.completions(name) {
            match ask_any(&self.servers, &name) {
                Ok(targets) if targets.is_empty() => {}
                Ok(targets) => return Ok(targets),
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        problem.map_or(Ok(Vec::new()), Err)
    }

    /// The names to try: `name` with each domain of the search list, and before or after these
    /// `name` itself.
    fn completions(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.trim_end_matches('.').to_owned()];
        }
        let mut names: Vec<String> = self.search.iter().map(|domain| format!("{name}.{domain}")).collect();
        if name.matches('.').count() >= self.ndots {
            names.insert(0, name.to_owned());
        } else {
            names.push(name.to_owned());
        }
        names
    }
}

/// An IP address, which may have the name or number of an interface as its zone: `fe80::1%eth0`.
fn server_address(text: &str) -> Option<SocketAddr> {
    let Some((address, zone)) = text.split_once('%') else {
        let address: IpAddr = text.parse().ok()?;
        return Some(SocketAddr::new(address, PORT));
    };
    let address = address.parse().ok()?;
    let interface = zone.parse().ok().or_else(|| interface_number(zone))?;
    Some(SocketAddrV6::new(address, PORT, 0, interface).into())
}

fn interface_number(name: &str) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/sys/class/net/{name}/ifindex")).ok()?;
    text.trim().parse().ok()
}

fn ask_any(servers: &[SocketAddr], name: &str) -> Result<Vec<Target>, String> {
    let mut problems = Vec::new();
    for _ in 0..ATTEMPTS {
        for server in servers {
            match ask(*server, name) {
                Ok(targets) => return Ok(targets),
                Err(error) => problems.push(format!("{server}: {error}")),
            }
        }
    }
    problems.dedup();
    Err(format!("{name}: no name server answers: {}", problems.join(", ")))
}

fn ask(server: SocketAddr, name: &str) -> io::Result<Vec<Target>> {
    // An id from the clock is enough to reject a late answer to another query.
    let id =
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().subsec_nanos() as u16;
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(invalid)?;
    let unicast_response = false;
    packet.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), unicast_response));
    let question = packet.build_bytes_vec().map_err(invalid)?;

    let local = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(local)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.connect(server)?;
    socket.send(&question)?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    let bytes = socket.recv(&mut answer)?;
    answer.truncate(bytes);
    // Only the header is read: a truncated answer may end inside a record.
    if header_buffer::has_flags(&answer, PacketFlag::TRUNCATION).unwrap_or(false) {
        answer = ask_by_tcp(server, &question)?;
    }
    targets(&answer, id)
}

/// Queries over TCP, for answers that do not fit into a datagram.
fn ask_by_tcp(server: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let length = u16::try_from(question.len()).map_err(invalid)?;
    stream.write_all(&[&length.to_be_bytes(), question].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

fn targets(answer: &[u8], id: u16) -> io::Result<Vec<Target>> {
    let packet = Packet::parse(answer).map_err(invalid)?;
    if packet.id() != id {
        return Err(invalid("the response belongs to another query"));
    }
    match packet.rcode() {
        RCODE::NoError => {}
        RCODE::NameError => return Ok(Vec::new()),
        other => return Err(invalid(format!("the response is {other:?}"))),
    }

    let target = |record: &simple_dns::ResourceRecord<'_>| match &record.rdata {
        RData::SRV(found) => Some(Target {
            host: found.target.to_string().trim_end_matches('.').to_ascii_lowercase(),
            port: found.port,
        }),
        _ => None,
    };
    let mut targets: Vec<Target> = packet.answers.iter().filter_map(target).collect();
    // The target `.` says that there is no such service (RFC 2782).
    targets.retain(|target| !target.host.is_empty());
    targets.sort();
    targets.dedup();
    Ok(targets)
}

fn invalid(problem: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.to_string())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    use super::*;

    fn reply(question: &[u8], port: Option<u16>) -> Vec<u8> {
        let asked = Packet::parse(question).expect("a packet");
        let mut answer = Packet::new_reply(asked.id());
        if port.is_none() {
            answer.set_flags(PacketFlag::TRUNCATION);
        }
        for target in [".", "n1.example.com"] {
            let (port, target) = (port.unwrap_or(1), Name::new(target).expect("a name"));
            let found = RData::SRV(SRV { priority: 0, weight: 0, port, target });
            answer.answers.push(ResourceRecord::new(asked.questions[0].qname.clone(), CLASS::IN, 60, found));
        }
        answer.build_bytes_vec().expect("it fits")
    }

    #[test]
    fn name_servers_may_have_comments_and_zones() {
        let text = "# nameserver 10.0.0.9\nnameserver 10.0.0.1 # ours\nnameserver\tfe80::1%2\nnameserver x\n";
        let found: Vec<String> = Resolver::parse(text).servers.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.0.1:53", "[fe80::1%2]:53"]);
    }

    #[test]
    fn a_name_is_completed_by_the_search_list() {
        let records = vec![("_s._tcp.etcd.b.test", "completed.test", 1), ("_s._tcp.etcd", "plain.test", 1)];
        for (resolv_conf, name, expected) in [
            ("search a.test . b.test.\r\noptions rotate ndots:5", "_s._tcp.etcd", Some("completed.test")),
            ("search b.test\noptions ndots:5", "_s._tcp.etcd.", Some("plain.test")),
            ("search b.test\ndomain a.test\noptions ndots:5", "_s._tcp.etcd", Some("plain.test")),
            ("search b.test", "_s._tcp.etcd", Some("plain.test")),
            ("search test", "_s._tcp.etcd.b", Some("completed.test")),
            ("search b.test", "_s._tcp.other", None),
        ] {
            let servers = vec![synod_test_servers::name_server(records.clone())];
            let resolver = Resolver { servers, ..Resolver::parse(resolv_conf) };
            let found = resolver.service(name).expect("the server answers");
            assert_eq!(found.first().map(|target| &*target.host), expected, "{resolv_conf}");
        }
    }

    #[test]
    fn what_does_not_fit_into_a_datagram_is_asked_for_by_tcp() {
        // An odd port is not used to claim a block, so it is free for UDP too.
        let port = synod_test_support::free_ports(2).expect("ports")[1];
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
        let address = listener.local_addr().expect("an address");
        let socket = UdpSocket::bind(address).expect("the same port");
        thread::spawn(move || {
            let mut question = [0; 512];
            let (bytes, from) = socket.recv_from(&mut question).expect("a question");
            let whole = reply(&question[..bytes], None);
            socket.send_to(&whole[..whole.len() - 5], from).expect("sent");
            let (mut stream, _) = listener.accept().expect("it asks again");
            let mut length = [0; 2];
            stream.read_exact(&mut length).expect("a length");
            let mut question = vec![0; usize::from(u16::from_be_bytes(length))];
            stream.read_exact(&mut question).expect("the question");
            let answer = reply(&question, Some(7));
            let length = u16::try_from(answer.len()).expect("it is short").to_be_bytes();
            stream.write_all(&[&length, &answer[..]].concat()).expect("sent");
        });
        let expected = vec![Target { host: "n1.example.com".into(), port: 7 }];
        assert_eq!(Resolver::at(address).service("_etcd-server._tcp.example.com"), Ok(expected));
    }
}
