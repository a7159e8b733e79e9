//! `holdfast account`: prints an `[[account]]` section with the hash of a new password or token.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use holdfast_api::frontend::human;
use holdfast_config::sections::web::{Expiry, parse_realm};
use holdfast_config::{AccountLimits, Role};
use holdfast_telemetry::names;
use holdfast_web::credentials;
use time::OffsetDateTime;

use super::init;
use crate::cli::{CliError, output, password_input};

const PASSWORD_VARIABLE: &str = "HOLDFAST_ACCOUNT_PASSWORD";
const PASSWORD_CHARACTERS_MIN: usize = 12;
/// The length limit of `[[account]] name`.
const NAME_BYTES_MAX: usize = 64;

#[derive(Debug, Subcommand)]
pub(crate) enum AccountCommand {
    /// Print an [[account]] section with a password for the console
    ///
    /// The password comes from --password-file, from HOLDFAST_ACCOUNT_PASSWORD or from the terminal. Without
    /// any of these, or if you enter nothing, a random password is printed to standard error. Add the section
    /// to the configuration of each node, and reload.
    Password {
        #[command(flatten)]
        account: AccountArgs,
        /// Read the password from this file
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
    },
    /// Print an [[account]] section with a new token for the HTTP API
    ///
    /// The token is printed to standard error, and is stored nowhere. Add the section to the configuration of
    /// each node, and reload.
    Token {
        #[command(flatten)]
        account: AccountArgs,
        /// Let the token do nothing but create graph links
        #[arg(long)]
        links_only: bool,
        /// Let the token see only the subscribers of this realm; may be repeated
        #[arg(long = "realm", value_name = "REALM", value_parser = parse_realm)]
        realms: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct AccountArgs {
    /// Name of the person or program, for the audit log
    #[arg(value_parser = parse_name)]
    name: String,
    /// What the account may do
    #[arg(long, value_parser = PossibleValuesParser::new(Role::ALL.map(Role::name)).try_map(|name| Role::named(&name).ok_or("unknown role")))]
    role: Role,
    /// End the account after a period such as 90d, or at a time such as 2030-06-30 (UTC by default)
    #[arg(long, value_name = "WHEN", value_parser = parse_expiry)]
    expires: Option<OffsetDateTime>,
}

pub(crate) fn run(command: AccountCommand) -> Result<(), CliError> {
    let (account, keys) = match command {
        AccountCommand::Password { account, password_file } => {
            let hash = credentials::hash_password(&choose_password(password_file)?, credentials::ITERATIONS);
            (account, format!("password_hash = \"{hash}\""))
        }
        AccountCommand::Token { account, links_only, realms } => {
            let limits = AccountLimits {
                expires: account.expires.map(|time| Expiry { unix_s: time.unix_timestamp().unsigned_abs() }),
                links_only,
                realms: (!realms.is_empty()).then_some(realms),
            };
            let token = credentials::new_token();
            output::print_stderr(format_args!("Token (shown only once): {token}"));
            (account, token_keys(&token, &limits))
        }
    };
    let expires = account.expires.map_or_else(String::new, |time| {
        let (date, (hour, minute, second)) = (time.date(), time.to_hms());
        format!("\nexpires = \"{date}T{hour:02}:{minute:02}:{second:02}Z\"")
    });
    let (name, role) = (toml_edit::Value::from(account.name), account.role.name());
    output::print(format_args!("\n[[account]]\nname = {name}\nrole = \"{role}\"\n{keys}{expires}"))
}

fn token_keys(token: &str, limits: &AccountLimits) -> String {
    let mut keys = vec![format!("token_hash = \"{}\"", credentials::hash_token_with(token, limits))];
    keys.extend(limits.links_only.then(|| "links_only = true".to_owned()));
    keys.extend(
        limits.realms.iter().map(|realms| format!("realms = {}", toml_edit::Array::from_iter(realms))),
    );
    keys.join("\n")
}

fn parse_expiry(text: &str) -> Result<OffsetDateTime, &'static str> {
    let now_s = holdfast_io::clock::unix().as_secs();
    let after_period = human::parse_period(text).map(|seconds| now_s.saturating_add(seconds));
    let unix_s = after_period.or_else(|_| text.parse().map(|expiry: Expiry| expiry.unix_s));
    let future = unix_s.ok().filter(|unix_s| *unix_s > now_s);
    future
        .and_then(|unix_s| OffsetDateTime::from_unix_timestamp(unix_s.try_into().ok()?).ok())
        .ok_or("must be a period such as 90d, or a future time such as 2030-06-30 or 2030-06-30T18:00+02:00")
}

fn choose_password(file: Option<PathBuf>) -> Result<Vec<u8>, CliError> {
    let chosen = match password_input::from_file_or_env(file.as_deref(), PASSWORD_VARIABLE)? {
        Some(given) => Some(given),
        None => prompt_password_twice()?,
    };
    let Some(chosen) = chosen else {
        let random = init::random_secret();
        output::print_stderr(format_args!("Password (shown only once): {random}"));
        return Ok(random.into_bytes());
    };
    // A browser sends UTF-8, and can send no line break. Some editors begin a file with a byte order mark.
    match str::from_utf8(&chosen).map(|text| text.trim_start_matches('\u{feff}')) {
        Ok(text) if text.chars().count() >= PASSWORD_CHARACTERS_MIN && !text.contains(char::is_control) => {
            Ok(text.into())
        }
        _ => Err(CliError::Usage(format!(
            "the password must be one line of UTF-8 text with at least {PASSWORD_CHARACTERS_MIN} characters"
        ))),
    }
}

fn prompt_password_twice() -> Result<Option<Vec<u8>>, CliError> {
    let typed = password_input::read_from_terminal("Password (nothing for a random one): ")?
        .filter(|typed| !typed.is_empty());
    if typed.is_some() && password_input::read_from_terminal("Repeat the password: ")? != typed {
        return Err(CliError::Usage("the two passwords differ".to_owned()));
    }
    Ok(typed)
}

fn parse_name(text: &str) -> Result<String, String> {
    match (1..=NAME_BYTES_MAX).contains(&text.len())
        && text == text.trim()
        && !text.contains(names::is_unprintable)
    {
        true => Ok(text.to_owned()),
        false => {
            Err(format!("must be 1 to {NAME_BYTES_MAX} bytes of printable text without spaces around it"))
        }
    }
}
