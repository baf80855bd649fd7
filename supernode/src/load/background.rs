//! Finds the busiest users and buckets for the metrics.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::load::v1::{GetLoadRequest, Grouping, Measure};
use rusqlite::Connection;
use server::background::Step;

use super::{rows, survey};
use crate::context::Context;
use crate::context::memory::load_surveys::Busiest;
use crate::core::permission::Caller;
use crate::model::error::ApplyError;

/// The values of the label `user` or `bucket` in one metric.
const ROWS: u32 = 10;
/// A survey calls every server, so the loop rests once the metrics have not been scraped for this long.
const SCRAPE_AGE_MAX: Duration = Duration::from_secs(300);

pub(crate) async fn rank(context: Arc<Context>, _: Epoch) -> Result<Step, RpcError> {
    let scraped = *context.load_surveys.scraped.lock();
    if scraped.is_none_or(|scraped| context.clock.now().since(scraped) > SCRAPE_AGE_MAX) {
        return Ok(Step::Idle);
    }
    let survey = survey::take(&context).await?;
    let query = move |tables: &Connection| -> Result<Busiest, ApplyError> {
        let administrator = Caller { admin: true, ..Caller::anonymous() };
        let read = |by: Grouping, sort: Measure| {
            rows::read(tables, administrator, &survey, GetLoadRequest { by: by.into(), sort: sort.into(), limit: ROWS })
        };
        Ok(Busiest {
            as_of: survey.begun,
            users_by_requests: read(Grouping::User, Measure::Requests)?,
            users_by_bytes: read(Grouping::User, Measure::Bytes)?,
            buckets_by_requests: read(Grouping::Bucket, Measure::Requests)?,
            buckets_by_bytes: read(Grouping::Bucket, Measure::Bytes)?,
        })
    };
    let busiest = context.scan_local(query).await?;
    *context.load_surveys.busiest.lock() = Some(busiest);
    Ok(Step::Idle)
}
