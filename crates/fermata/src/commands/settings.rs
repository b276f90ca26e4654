//! `fermata settings`: shows and changes the replicated cluster settings.

use clap::Subcommand;
use fermata_api::decode;
use fermata_api::problem::ErrorCode;
use fermata_api::settings::Settings;
use fermata_client::Client;
use serde_json::{Value, json};

use crate::config::definitions::without_line;
use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::json_fields;
use crate::process::runtime::block_on;

/// How often an update is repeated after a concurrent one.
const CONFLICTS_MAX: u32 = 5;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
These settings apply to the whole cluster. For those of one node, see `fermata serve --help`.

Examples:
  fermata settings show
  fermata settings set retention_s=12h unfinished_max=500000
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
    /// Change some settings atomically, and keep the others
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

fn assignment(text: &str) -> Result<Assignment, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let name = name.replace('-', "_");
    let names = names();
    if !names.contains(&name) {
        return Err(format!("expected one of {}", names.join(", ")));
    }
    let value = match name.ends_with("_s") {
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
        .chain(lists)
        .map(str::to_owned)
        .collect()
}

pub(crate) fn run(args: &SettingsArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    let settings = block_on(async {
        match &args.action {
            Some(SettingsAction::Set { changes }) => update(&client, changes).await,
            Some(SettingsAction::Show) | None => Ok(client.settings().await?),
        }
    })?;
    printer.show(&settings, |printer| json_fields(printer, &settings))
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
                    problem: Box::new(without_line(problem)),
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
