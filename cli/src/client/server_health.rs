//! Finds out which of several servers are sick. A process that hangs still accepts connections, and
//! a slow response may be that of a long call. So the client asks `/readyz`, as the servers ping
//! each other, and follows the rules of [`oprc_mesh::cluster_client::Attempts`].

use std::time::Duration;

use reqwest::Url;
use tokio::time::sleep;

/// The time for the answer to a probe, and the pause between two of them.
const PROBE_TIME: Duration = Duration::from_secs(2);

/// Probes the servers of one cluster, which are named by their index.
pub(super) struct ServerHealth<'a> {
    http: &'a reqwest::Client,
    /// The `/readyz` of each server.
    urls: Vec<Url>,
}

impl<'a> ServerHealth<'a> {
    pub(super) fn new(http: &'a reqwest::Client, urls: Vec<Url>) -> Self {
        Self { http, urls }
    }

    /// The first server that is ready, or else the first one. A single server is not probed.
    pub(super) async fn first_ready(&self) -> usize {
        if self.urls.len() == 1 {
            return 0;
        }
        self.find_ready(None).await.unwrap_or(0)
    }

    /// Returns the error of a probe, once `server` is sick while another one is ready. A refused
    /// connection does not count, because a server that stops still finishes its requests.
    pub(super) async fn wait_until_sick(&self, server: usize) -> reqwest::Error {
        loop {
            sleep(PROBE_TIME).await;
            if let Err(error) = self.probe(server).await
                && !error.is_connect()
                && self.find_ready(Some(server)).await.is_some()
            {
                return error;
            }
        }
    }

    async fn find_ready(&self, except: Option<usize>) -> Option<usize> {
        for server in 0..self.urls.len() {
            if Some(server) != except && self.probe(server).await.is_ok() {
                return Some(server);
            }
        }
        None
    }

    async fn probe(&self, server: usize) -> reqwest::Result<()> {
        let request = self.http.get(self.urls[server].clone());
        let response = request.timeout(PROBE_TIME).send().await?;
        response.error_for_status().map(drop)
    }
}
