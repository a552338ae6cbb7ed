//! `quorate ctl top`: the tables of the Activity tab.

use super::client::Client;
use super::failure::Failure;
use super::names;
use super::print::{Format, align};
use quorate_domain::monitoring::activity::{Activity, ActivityTable};
use std::io::{IsTerminal, Write};
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
/// The rows of each table that fit on a screen.
const LIVE_ROWS: usize = 5;

pub(super) async fn run(client: &Client, format: Format, cluster: &str, once: bool) -> Result<(), Failure> {
    let path = format!("/clusters/{}/activity", names::cluster(client, cluster).await?.id);
    loop {
        let activity: Activity = client.get(&path).await?;
        if once || format == Format::Json || !std::io::stdout().is_terminal() {
            return format.show(&activity, &render(&activity, usize::MAX));
        }

        let _ = write!(std::io::stdout(), "{CLEAR_SCREEN}");
        format.show(&activity, &render(&activity, LIVE_ROWS.max(activity.members.len())))?;
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

fn render(activity: &Activity, max_rows: usize) -> String {
    let mut parts = vec![format!("Sampled at {}", activity.taken_at.to_utc_text())];
    parts.extend(activity.problems());

    for table in ActivityTable::ALL {
        let header = table.names.iter().chain(table.figures).map(|title| title.to_uppercase()).collect();
        let rows = (table.rows)(activity).into_iter().take(max_rows).map(|(mut cells, figures)| {
            cells.extend(figures.into_iter().map(|figure| figure.unwrap_or_default().1));
            cells
        });
        parts.push(match rows.len() {
            0 => format!("{}: {}", table.title, table.empty),
            _ => align(std::iter::once(header).chain(rows)),
        });
    }
    parts.join("\n\n")
}
