//! `holdfast run --dev`: prepares the built-in configuration and the console for a trial.

use std::net::{Ipv4Addr, SocketAddr};

use holdfast_config::{AccountConfig, Config, DevOptions, DevSetup, Role, Secret, WebConfig};
use socket2::{Domain, Socket, Type};

use crate::cli::setup::init;
use crate::cli::{CliError, RunArgs, output, socket_selection};

pub(super) fn dev_config(args: RunArgs) -> Result<DevSetup, CliError> {
    let explicit = args.listen.map(|address| (address, Secret::new(init::random_secret())));
    let here =
        args.port.map(|port| ((Ipv4Addr::LOCALHOST, port).into(), Secret::new(holdfast_config::dev::DEMO)));
    // Resolve relative paths now, because the server's working directory may be different.
    let absolute = |path: std::path::PathBuf| {
        std::path::absolute(&path).map_err(|error| CliError::Usage(format!("{}: {error}", path.display())))
    };
    let options = DevOptions {
        listen: explicit.or(here),
        data_dir: args.data.map(absolute).transpose()?,
        socket: args.socket.map(absolute).transpose()?,
    };
    let home = if options.data_dir.is_some() { Default::default() } else { socket_selection::home()? };
    Ok(Config::dev(&home, options, holdfast_config::environment())?)
}

/// Adds the console with an account to the configuration, and prints how to log in. The password is random,
/// because any local user can reach the port. Returns the socket that reserves the port.
pub(super) fn dev_console(config: &mut Config) -> Result<Option<Socket>, CliError> {
    let mut reservation = None;
    if config.web.is_none() {
        let (socket, address) = reserve_port(holdfast_config::sections::web::PORT)
            .or_else(|_| reserve_port(0))
            .map_err(|error| CliError::Failure(format!("cannot open a TCP port for the console: {error}")))?;
        reservation = Some(socket);
        config.web = Some(WebConfig { listen: vec![address], ..WebConfig::default() });
    }
    let (password, token) = (init::random_secret(), holdfast_web::credentials::new_token());
    let password_hash = holdfast_web::credentials::hash_password(
        password.as_bytes(),
        holdfast_web::credentials::ITERATIONS_IF_RANDOM,
    );
    config.accounts.push(AccountConfig {
        name: holdfast_config::dev::DEMO.to_owned(),
        role: Role::Operate,
        password_hash: Some(Secret::new(password_hash)),
        token_hash: Some(Secret::new(holdfast_web::credentials::hash_token(&token))),
        limits: holdfast_config::AccountLimits::default(),
    });
    if let Some(url) = config.web.as_ref().and_then(|web| Some(web.url(*web.listen.first()?))) {
        output::print(format_args!(
            "\nConsole: {url}/\n  log in as {} with the password {password}\n  API: curl -H 'Authorization: Bearer {token}' {url}/api/v1/sessions",
            holdfast_config::dev::DEMO
        ))?;
    }
    Ok(reservation)
}

/// Reserves a TCP port. The port is bound exclusively, so that another node that starts at the same time
/// takes a different one. `SO_REUSEADDR` is set only afterwards, so that this node's own listener can bind
/// it.
fn reserve_port(port: u16) -> std::io::Result<(Socket, SocketAddr)> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
    socket.set_reuse_address(true)?;
    let address = socket.local_addr()?.as_socket().expect("an IPv4 socket has an IP address");
    Ok((socket, address))
}
