//! `alert`: the webhooks that get the cluster's alerts, and the alerts that are open.

use anyhow::{Result, bail};
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::input::read_input;
use cli_base::listing::Listing;
use cli_base::target::Servers;
use fleet_types::alerts::{AlertChange, AlertsView, WebhookView};
use jiff::Timestamp;

const PATH: &str = "internal/compose/alerts";
const FORMS: [&str; 5] = ["json", "slack", "discord", "ntfy", "alertmanager"];

/// Sends alerts to webhooks.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Alert {
    Add(Add),
    Ls(Ls),
    Rm(Rm),
    Test(Test),
}

/// Adds a webhook.
///
/// It gets the alerts that are open, and all that follow.
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    #[command(flatten)]
    target: Servers,
    /// The form of the requests: json, slack, discord, ntfy or alertmanager. By default the URL decides.
    #[arg(long, value_name = "form", value_parser = FORMS, hide_possible_values = true)]
    form: Option<String>,
    /// The name by which commands call it. By default that of the form.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// The URL. "-" reads it from standard input and @FILE from a file, so that other users don't see it.
    #[arg(value_name = "URL")]
    args: Vec<String>,
}

/// Lists the webhooks and the open alerts.
///
/// The URLs of the webhooks are not shown.
#[derive(Debug, clap::Args)]
pub(super) struct Ls {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes a webhook.
///
/// Its undelivered messages are dropped.
#[derive(Debug, clap::Args)]
pub(super) struct Rm {
    #[command(flatten)]
    target: Servers,
    /// The webhook's name.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Sends a test alert.
///
/// The server sends it. The exit code is 1 if a webhook doesn't accept it.
#[derive(Debug, clap::Args)]
pub(super) struct Test {
    #[command(flatten)]
    target: Servers,
    /// The webhook's name. By default all get the test.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

impl Alert {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Ls(Ls { args, .. }) if !args.is_empty() => {
                console.wrong_number_of_arguments(0, args.len())
            }
            Self::Add(Add { args, .. }) | Self::Rm(Rm { args, .. }) if args.len() != 1 => {
                console.wrong_number_of_arguments(1, args.len())
            }
            Self::Test(Test { args, .. }) if args.len() > 1 => {
                console.wrong_number_of_arguments(1, args.len())
            }
            Self::Add(add) => add.run(console).await,
            Self::Ls(ls) => ls.run(console).await,
            Self::Rm(Rm { target, args }) => {
                for removed in send(target, &AlertChange::Remove(args.concat())).await? {
                    console.print(format_args!("Removed the webhook {}.", removed.name))?;
                }
                Ok(DONE)
            }
            Self::Test(Test { target, args }) => {
                let tested = send(target, &AlertChange::Test(args.first().cloned())).await?;
                for WebhookView { name, failure, .. } in &tested {
                    let result = failure.as_deref().map_or("sent".to_owned(), shown);
                    console.print(format_args!("{name}: {result}"))?;
                }
                Ok(if tested.iter().any(|it| it.failure.is_some()) { FAILED } else { DONE })
            }
        }
    }
}

impl Add {
    async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let Ok(url) = String::from_utf8(read_input(&self.args.concat())?) else {
            bail!("The URL is no text in UTF-8");
        };
        let form = serde_json::from_value(self.form.clone().into())?;
        let change = AlertChange::Add { url: url.trim().to_owned(), form, name: self.name.clone() };
        for WebhookView { name, form, .. } in send(&self.target, &change).await? {
            console.print(format_args!(
                "The webhook {name} gets alerts in the form {form}. \"portolan alert test {name}\" tries it."
            ))?;
        }
        Ok(DONE)
    }
}

impl Ls {
    async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let view = self.target.open()?.get_json::<AlertsView>(PATH, &[]).await?.merged();
        if self.listing.is_json() {
            return console.print(serde_json::to_string_pretty(&view)?).map(|()| DONE);
        } else if view.webhooks.is_empty() {
            let text =
                "There is no webhook, so nothing is watched. \"portolan alert add URL\" adds one.";
            return console.print(text).map(|()| DONE);
        }
        let mut rows = vec![row(["WEBHOOK", "FORM", "WAITING", "STATE"])];
        for WebhookView { name, form, waiting, failure } in &view.webhooks {
            let state =
                failure.as_ref().map_or("ok".to_owned(), |it| format!("FAILS: {}", shown(it)));
            rows.push(vec![name.clone(), form.to_string(), waiting.to_string(), state]);
        }
        console.print(format_args!("{}\n", table(&rows)))?;
        if view.alerts.is_empty() {
            return console.print("No alert is open.").map(|()| DONE);
        }
        let mut rows = vec![row(["SINCE", "KIND", "ALERT"])];
        for alert in &view.alerts {
            let since = i64::try_from(alert.since)
                .ok()
                .and_then(|second| Timestamp::from_second(second).ok());
            let since = since.unwrap_or_default().strftime("%Y-%m-%d %H:%M UTC").to_string();
            rows.push(vec![since, alert.subject.kind.to_string(), shown(&alert.text)]);
        }
        console.print(table(&rows)).map(|()| DONE)
    }
}

async fn send(target: &Servers, change: &AlertChange) -> Result<Vec<WebhookView>> {
    target.open()?.put(PATH, &[], serde_json::to_vec(change)?).await?.json()
}
