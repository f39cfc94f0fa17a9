//! The simulated Kubernetes API. Like the real one, it keeps connections open, and pages and compresses large lists.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use super::recording::Recording;
use super::workers::Workers;
use host::api::kubeconfig::API_SERVER_NAME;
use host::kube::Kube;
use host::server::tls;
use model::pki::{Leaf, issue};
use model::ports;
use model::role::types::RoleName;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;

/// An estimate of the time that an API server needs to encode one object of a list.
const ITEM_DELAY: Duration = Duration::from_micros(100);

pub struct Api {
    pub recording: Recording<Response>,
    real: Kube,
    workers: Arc<Workers>,
}

pub struct Response {
    status: u16,
    real: String,
    /// The compressed pages of a list that the copies enlarge, each with its number of items.
    pages: Vec<(Vec<u8>, u32)>,
}

impl Api {
    /// Serves the endpoint and each control plane node's address.
    pub fn start(
        cluster: &Cluster,
        secrets: &Secrets,
        real: Kube,
        workers: Arc<Workers>,
    ) -> super::Result<Arc<Self>> {
        let endpoint = (cluster.endpoint.vip.ok_or("the cluster has no VIP")?, cluster.endpoint.port);
        let planes =
            cluster.with_role(RoleName::ControlPlane).map(|node| (node.address.ip(), ports::API_SERVER));
        let addresses = Vec::from_iter(planes.chain([endpoint]));
        let mut names = vec![cluster.endpoint.host.to_string(), API_SERVER_NAME.into()];
        names.extend(addresses.iter().map(|(ip, _)| ip.to_string()));
        let life = time::Duration::days(365);
        let leaf =
            Leaf { common_name: "kube-apiserver", organization: None, names: &names, server: true, life };
        let config = Arc::new(tls::config_for(&issue(&secrets.ca, &leaf, OffsetDateTime::now_utc())?, None)?);

        let api = Arc::new(Self { recording: Recording::new(), real, workers });
        for address in addresses {
            let (listener, api, config) =
                (TcpListener::bind(address)?, Arc::clone(&api), Arc::clone(&config));
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let (api, config) = (Arc::clone(&api), Arc::clone(&config));
                    std::thread::spawn(move || api.serve(stream, config));
                }
            });
        }
        Ok(api)
    }

    fn serve(&self, stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let tls = ServerConnection::new(config).map_err(io::Error::other)?;
        let mut stream = BufReader::new(StreamOwned::new(tls, stream));
        loop {
            let head = (&mut stream).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
            let head = head.collect::<io::Result<Vec<_>>>()?;
            let Some(path) = head.first().and_then(|line| line.strip_prefix("GET ")?.split(' ').next())
            else {
                return Ok(());
            };
            let (status, encoding, body) = self.respond(path);
            let date = OffsetDateTime::now_utc().format(&Rfc2822).map_err(io::Error::other)?;
            let head = format!(
                "HTTP/1.1 {status} \r\nDate: {date}\r\nContent-Encoding: {encoding}\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            stream.get_mut().write_all(&[head.into_bytes(), body].concat())?;
            stream.get_mut().flush()?;
        }
    }

    fn respond(&self, path: &str) -> (u16, &'static str, Vec<u8>) {
        let (path, page) = path.split_once("&continue=").unwrap_or((path, "0"));
        let original = self.workers.with_original(path);
        let response = self.recording.replay(
            &original,
            || self.real.get(&original),
            |result| match result {
                Ok(real) => {
                    Response { status: 200, pages: self.pages(&original, &real).unwrap_or_default(), real }
                }
                Err(error) => {
                    let real = json!({ "message": error.to_string() }).to_string();
                    Response { status: error.status().unwrap_or(502), real, pages: Vec::new() }
                }
            },
        );
        match page.parse().ok().and_then(|page: usize| response.pages.get(page)) {
            Some((body, items)) if self.workers.are_present() => {
                std::thread::sleep(ITEM_DELAY * *items);
                (200, "gzip", body.clone())
            }
            _ => (response.status, "identity", self.workers.adapt(&response.real, path).into_bytes()),
        }
    }

    /// Returns `None` unless `real` is a list that grows with the number of workers.
    fn pages(&self, path: &str, real: &str) -> Option<Vec<(Vec<u8>, u32)>> {
        // A request about one node has the same response in a cluster of any size.
        if path.contains(&self.workers.original) {
            return None;
        }
        let list: Value = serde_json::from_str(real).ok()?;
        let real = list["items"].as_array()?;
        let copies = real.iter().flat_map(|item| self.workers.copies(item));
        let items = Vec::from_iter(real.iter().map(Value::to_string).chain(copies));
        let limit = path
            .split(['?', '&'])
            .find_map(|it| it.strip_prefix("limit=")?.parse().ok())
            .unwrap_or(usize::MAX);
        let page = |(index, page): (usize, &[String])| {
            let next =
                if index + 1 < items.len().div_ceil(limit) { (index + 1).to_string() } else { String::new() };
            let text = format!(r#"{{"metadata":{{"continue":"{next}"}},"items":[{}]}}"#, page.join(","));
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(text.as_bytes()).ok()?;
            Some((encoder.finish().ok()?, page.len() as u32))
        };
        (items.len() > real.len()).then(|| items.chunks(limit).enumerate().map(page).collect())?
    }
}
