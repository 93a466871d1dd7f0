//! A cluster of the database in three processes, and requests to its JSON gateway.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::Value;
use synod_cli_support::Failure;
use tokio::net::TcpSocket;

use super::network::{Network, Place};
use super::process::{PATIENCE, Process, cannot};
use crate::client::{Client, Miss};

pub const MEMBERS: usize = 3;

pub struct Cluster {
    /// The addresses for clients.
    pub addresses: Vec<SocketAddr>,
    processes: Vec<Process>,
}

impl Cluster {
    pub async fn start(directory: &Path, network: Option<&Network>) -> Result<Cluster, Failure> {
        let reserved = (0..2 * MEMBERS).map(|_| reserve_port()).collect::<Result<Vec<_>, _>>();
        let (ports, mut reservations): (Vec<_>, Vec<_>) =
            reserved.map_err(cannot("find ports"))?.into_iter().unzip();
        let (clients, peers) = ports.split_at(MEMBERS);
        let mut advertised = peers.to_vec();
        if let Some(network) = network {
            for address in &mut advertised {
                let place = Place::default();
                place.send_replace(Some(*address));
                *address = network.relay(None, place).await?;
            }
        }
        let all: Vec<_> =
            (1..).zip(&advertised).map(|(number, at)| format!("m{number}=http://{at}")).collect();
        // Other systems let no member listen on a reserved port.
        reservations.retain(|_| cfg!(target_os = "linux"));
        let mut processes = Vec::new();
        for index in 0..MEMBERS {
            let (name, client) = (format!("m{}", index + 1), clients[index]);
            let arguments = format!(
                "serve --name {name} --data-dir data/{name} --listen-client-urls http://{client} \
                 --advertise-client-urls http://{client} --listen-peer-urls http://{} \
                 --initial-advertise-peer-urls http://{} --initial-cluster {}",
                peers[index],
                advertised[index],
                all.join(",")
            );
            processes.push(Process::start(directory, &name, &arguments)?);
        }
        for process in &mut processes {
            process.wait_for_line("ready to serve client requests", PATIENCE).await?;
        }
        Ok(Cluster { addresses: clients.to_vec(), processes })
    }

    pub fn check_alive(&mut self) -> Result<(), Failure> {
        self.processes.iter_mut().try_for_each(Process::check_alive)
    }

    /// The index and the id of a member that takes itself for the leader.
    pub async fn leader(&self) -> Option<(usize, u64)> {
        for (index, address) in self.addresses.iter().enumerate() {
            let status =
                call(&mut Client::new(address), "/v3/maintenance/status", "{}".to_owned()).await.ok()?;
            if status["leader"] == status["header"]["member_id"] {
                return Some((index, status["leader"].as_str()?.parse().ok()?));
            }
        }
        None
    }
}

/// A port that the system gives to no other socket while this one exists. It does not listen, so
/// Linux still lets a member ask for the port by its number.
fn reserve_port() -> io::Result<(SocketAddr, TcpSocket)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok((socket.local_addr()?, socket))
}

/// A linearizable read.
pub async fn get(client: &mut Client, key: &str) -> Result<Option<String>, Miss> {
    let found = call(client, "/v3/kv/range", format!(r#"{{"key":"{}"}}"#, STANDARD.encode(key))).await?;
    let Some(value) = found["kvs"][0]["value"].as_str() else { return Ok(None) };
    let value = STANDARD.decode(value).map_err(|error| Miss::Unknown(error.to_string()))?;
    Ok(Some(String::from_utf8_lossy(&value).into_owned()))
}

pub async fn put(client: &mut Client, key: &str, value: &[u8]) -> Result<(), Miss> {
    let request = format!(r#"{{"key":"{}","value":"{}"}}"#, STANDARD.encode(key), STANDARD.encode(value));
    call(client, "/v3/kv/put", request).await.map(drop)
}

/// No error of the gateway promises that a request had no effect.
async fn call(client: &mut Client, path: &str, request: String) -> Result<Value, Miss> {
    let response = client.send(Method::POST, path, None, request.into()).await?;
    let answer = serde_json::from_slice(response.body()).ok().filter(|_| response.status().is_success());
    answer.ok_or_else(|| Miss::Unknown(Miss::of(&response).to_string()))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_reserved_port_is_taken_but_a_member_can_listen_on_it() {
        let (address, _reservation) = reserve_port().unwrap();
        let refusal = TcpSocket::new_v4().unwrap().bind(address).unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::AddrInUse);
        TcpListener::bind(address).unwrap();
    }
}
