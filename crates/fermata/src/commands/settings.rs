//! `fermata settings`: shows and changes the replicated cluster settings.

use clap::Subcommand;
use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::decode;
use fermata_api::problem::ErrorCode;
use fermata_api::settings::{Retention, Settings};
use fermata_client::Client;
use fermata_server::normalize::FAILED_RETENTION_S_DEFAULT;
use serde::Serialize;
use serde_json::{Value, json};

use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};
use crate::output::table::json_fields;
use crate::process::runtime::block_on;

/// How often an update is repeated after a concurrent one.
const CONFLICTS_MAX: u32 = 5;
/// The setting that has its own route.
const FAILED_RETENTION: &str = "failed_retention_s";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
These settings apply to the whole cluster. For those of one node, see `fermata serve --help`.

Examples:
  fermata settings show
  fermata settings set retention_s=12h unfinished_max=500000
  fermata settings set failed_retention_s=3d
  fermata settings set 'universal_limits.default=[{\"type\": \"queue\", \"amount\": 100}]'")]
pub(crate) struct SettingsArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: Option<SettingsAction>,
}

#[derive(Debug, Subcommand)]
enum SettingsAction {
    /// Show all settings (the default)
    #[command(visible_alias = "get")]
    Show,
    /// Change some settings and keep the others; atomic, except for failed_retention_s
    Set {
        /// A name from `settings show`, and a number, a duration or a JSON list of limits
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = assignment)]
        changes: Vec<Assignment>,
    },
}

#[derive(Clone, Debug)]
struct Assignment {
    name: String,
    value: Value,
}

#[derive(Serialize)]
struct AllSettings {
    #[serde(flatten)]
    settings: Settings,
    #[serde(flatten)]
    retention: Option<Retention>,
}

fn assignment(text: &str) -> Result<Assignment, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let name = name.replace('-', "_");
    let names = names();
    if !names.contains(&name) {
        return Err(format!("expected one of {}", names.join(", ")));
    }
    let value = match name.ends_with("_s") {
        true if name == FAILED_RETENTION => seconds(0..=DURATION_S_MAX)(value)?.into(),
        true => seconds(0..=u64::MAX)(value)?.into(),
        false => serde_json::from_str(value).map_err(|_| "expected a number or a JSON list")?,
    };
    Ok(Assignment { name, value })
}

fn names() -> Vec<String> {
    let defaults = json!(Settings::default());
    let fields = defaults.as_object().into_iter().flatten();
    let numbers = fields.filter(|(_, value)| value.is_number());
    let lists = ["universal_limits.default", "universal_limits.workflow"];
    numbers
        .map(|(name, _)| name.as_str())
        .chain([FAILED_RETENTION])
        .chain(lists)
        .map(str::to_owned)
        .collect()
}

pub(crate) fn run(args: &SettingsArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    let mut settings = block_on(async {
        let changes = match &args.action {
            Some(SettingsAction::Set { changes }) => &changes[..],
            Some(SettingsAction::Show) | None => &[],
        };
        change(&client, changes).await
    })?;
    let Settings {
        start_timeout_s,
        server_timeout_s,
        ..
    } = settings.settings;
    if matches!(args.action, Some(SettingsAction::Set { .. }))
        && start_timeout_s <= server_timeout_s / 3
    {
        warn(
            printer.format,
            "start_timeout_s is at most a third of server_timeout_s, so starts can time \
             out before their workers notice a frozen leader",
        );
    }
    // Scripts send this JSON back to `PUT /v1/settings`, which does not take the field.
    if printer.format == Format::Json {
        let is_default = |it: &mut Retention| it.failed_retention_s == FAILED_RETENTION_S_DEFAULT;
        settings.retention.take_if(is_default);
    }
    printer.show(&settings, |printer| json_fields(printer, &settings))
}

/// Applies the changes, if there are any, and returns all settings.
async fn change(client: &Client, changes: &[Assignment]) -> Result<AllSettings, CommandError> {
    let (own, others): (Vec<_>, Vec<_>) = changes
        .iter()
        .cloned()
        .partition(|it| it.name == FAILED_RETENTION);
    let wanted = own.last().and_then(|it| it.value.as_u64());
    let settings = match others.is_empty() {
        true => client.settings().await?,
        false => update(client, &others).await?,
    };
    let retention = match wanted {
        Some(seconds) => client.put_retention(&Retention::new(seconds)).await?,
        None => client.retention().await?,
    };
    Ok(AllSettings {
        settings,
        retention: Some(retention),
    })
}

async fn update(client: &Client, changes: &[Assignment]) -> Result<Settings, CommandError> {
    let mut conflicts = 0;
    loop {
        let mut settings = json!(client.settings().await?);
        for Assignment { name, value } in changes {
            *name
                .split('.')
                .fold(&mut settings, |json, key| &mut json[key]) = value.clone();
        }
        let settings: Settings =
            decode::parse(settings.to_string().as_bytes()).map_err(|problem| {
                CommandError::InvalidInput {
                    place: "the arguments".to_owned(),
                    problem: Box::new(problem),
                }
            })?;
        match client.put_settings(&settings).await {
            Err(error)
                if error.code() == Some(ErrorCode::RevisionConflict)
                    && conflicts < CONFLICTS_MAX =>
            {
                conflicts += 1;
            }
            stored => return Ok(stored?),
        }
    }
}
