//! Opens the control socket and the HTTP endpoints early, so that a node reports its status while it is still starting.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use holdfast_api::Listener;
use holdfast_config::Config;
use holdfast_daemon::NodeHealth;
use holdfast_daemon::cluster::frozen_queries;
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_monitoring::http::{self, MonitoringSource};
use holdfast_telemetry::metrics::{Limit, Metrics};

use super::start::StartError;
use super::startup_status::{self, StartupStatus};

/// The control socket and the HTTP endpoints, with the status that they report during startup.
#[derive(Debug)]
pub(crate) struct ManagementEndpoints {
    pub waits: Arc<StartupStatus>,
    pub listener: Listener,
    /// The HTTP API and the console, if they are configured.
    pub web: Option<holdfast_web::Server>,
    pages: Arc<HealthPages>,
    slots: Arc<http::ConnectionSlots>,
    metrics: Arc<Metrics>,
}

/// Serves the health and metrics pages: first from the startup status, then from the running node.
#[derive(Debug)]
struct HealthPages {
    waits: Arc<StartupStatus>,
    watched: OnceLock<Arc<NodeHealth>>,
}

impl ManagementEndpoints {
    /// Opens the control socket and the HTTP endpoints. Call it only after this process has locked the data
    /// directory.
    pub(super) async fn open(config: &Config, metrics: &Arc<Metrics>) -> Result<Self, StartError> {
        let waits = Arc::new(StartupStatus::new(config.node.id));
        let listener = Listener::bind(&config.api.socket, config.api.mode)?;
        if let Some(group) = &config.api.group {
            listener.give_to(group)?;
        }
        let pages = Arc::new(HealthPages { waits: waits.clone(), watched: OnceLock::new() });
        let starting = waits.clone();
        let web = config
            .web
            .as_ref()
            .map(|web| holdfast_web::Server::start(web, metrics.clone(), move || starting.text()));
        let front = Self {
            web: web.transpose()?,
            waits,
            listener,
            pages,
            slots: http::ConnectionSlots::new(metrics.clone(), Limit::HttpConnections),
            metrics: metrics.clone(),
        };
        front.serve_http(config, false).await?;
        Ok(front)
    }

    /// Starts serving HTTP on the addresses of the TUN interface. Call it after that interface has been
    /// created.
    pub(crate) async fn open_on_tun(&self, config: &Config) -> Result<(), StartError> {
        self.serve_http(config, true).await
    }

    async fn serve_http(&self, config: &Config, on_tun: bool) -> Result<(), StartError> {
        let gateways = config.default_space().pools().map(|pool| IpAddr::V4(pool.gateway));
        let anycast = config.anycast.iter().flat_map(|anycast| anycast.addresses.clone());
        let of_tun: Vec<IpAddr> = gateways.chain(anycast).collect();
        let is_due = |address: &SocketAddr| {
            (!address.ip().is_unspecified() && of_tun.contains(&address.ip())) == on_tun
        };
        if let Some((server, web)) = self.web.as_ref().zip(config.web.as_ref()) {
            web.listen.iter().copied().filter(is_due).try_for_each(|address| server.listen(address))?;
        }
        let mut http = config.http.clone();
        if let Some(http) = &mut http {
            http.listen.retain(is_due);
        }
        let http = http::Sockets::open(http.as_ref()).await?;
        for task in http.serve(&self.pages, &self.slots) {
            // The task runs until the process exits, so that monitoring can see that the node is stopping.
            tokio::spawn(task);
        }
        Ok(())
    }

    /// Awaits a startup step, and meanwhile answers requests on the control socket with the startup status.
    pub(crate) async fn serve_during<T>(&self, step: impl Future<Output = T>) -> T {
        tokio::select! {
            done = step => done,
            never = startup_status::serve_control_socket(&self.listener, self.waits.clone(), self.metrics.clone()) => never,
        }
    }

    /// Switches the health and metrics pages from the startup status to the running node.
    pub(crate) fn hand_over(&self, watched: Arc<NodeHealth>) {
        let _ = self.pages.watched.set(watched);
    }
}

impl MonitoringSource for HealthPages {
    async fn unwell(&self) -> Vec<String> {
        match self.watched.get() {
            Some(watched) => watched.unwell().await,
            None => Vec::new(),
        }
    }

    async fn unready(&self) -> Vec<String> {
        match self.watched.get() {
            Some(watched) => watched.unready().await,
            None => vec![self.waits.text()],
        }
    }

    fn awaits_next_restart(&self) -> bool {
        self.watched.get().is_none() && self.waits.is_waiting_for_frozen_member()
    }

    async fn metrics(&self) -> String {
        if let Some(watched) = self.watched.get() {
            return watched.metrics().await;
        }
        let mut out = MetricsPageBuilder::default();
        out.gauge("ready", "1 if this node is ready to accept calls.", &[], 0);
        frozen_queries::metrics(&mut out, self.waits.failure());
        out.text()
    }
}
