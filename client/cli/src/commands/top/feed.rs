//! Fetches the status and the load for `dbfs top`, and logs in when necessary.

use client::Client;
use client::activity::{Activity, ActivityQuery};
use client::names::Report;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

/// The state of the installation at one time.
pub(super) struct Sample {
    pub(super) report: Report,
    /// The load, or why it is unknown. A supernode of release 0.4.0 reports only the status.
    pub(super) activity: Result<Activity, String>,
}

pub(super) struct StatusFeed {
    context: Context,
    connection: Option<Connection>,
}

impl StatusFeed {
    pub(super) const fn new(context: Context) -> Self {
        Self { context, connection: None }
    }

    /// Requests a sample. Logs in first if there is no connection yet. Renews an expired login if the profile allows
    /// that.
    pub(super) async fn sample(&mut self, query: ActivityQuery) -> Result<Sample, Failure> {
        if let Some(connection) = &self.connection {
            match fetch(&connection.client, query).await {
                Err(error) if error.is_denied() => self.connection = None,
                sample => return Ok(sample?),
            }
        }
        let connection = self.connection.insert(self.context.connection_without_quorum().await?);
        Ok(fetch(&connection.client, query).await?)
    }
}

async fn fetch(client: &Client, query: ActivityQuery) -> Result<Sample, client::Error> {
    let monitoring = client.monitoring();
    let activity = async { Ok(monitoring.activity(query).await.map_err(|error| Failure::from(error).message)) };
    let (report, activity) = tokio::try_join!(Box::pin(monitoring.report()), Box::pin(activity))?;
    Ok(Sample { report, activity })
}
