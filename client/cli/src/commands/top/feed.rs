//! Fetches the status for `dbfs top`, and logs in when necessary.

use client::names::Report;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

pub(super) struct StatusFeed {
    context: Context,
    connection: Option<Connection>,
}

impl StatusFeed {
    pub(super) const fn new(context: Context) -> Self {
        Self { context, connection: None }
    }

    /// Requests the status. Logs in first if there is no connection yet. Renews an expired login if the profile allows
    /// that.
    pub(super) async fn status(&mut self) -> Result<Report, Failure> {
        if let Some(connection) = &self.connection {
            match connection.client.monitoring().report().await {
                Err(error) if error.is_denied() => self.connection = None,
                status => return Ok(status?),
            }
        }
        let connection = self.connection.insert(self.context.connection_without_quorum().await?);
        Ok(connection.client.monitoring().report().await?)
    }
}
