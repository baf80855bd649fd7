//! The flags that name an S3 bucket, and the file with its credentials.

use std::io::Read;
use std::path::{Path, PathBuf};

use client::tier::{Location, S3Bucket, virtual_host_endpoint};
use common::private::check_private;

use crate::assignments;
use crate::output::failure::Failure;

const FILE_BYTES_MAX: u64 = 32 << 10;

/// The location of a tier, without a replica bucket.
#[derive(Clone, Debug, clap::Args)]
pub struct LocationArgs {
    /// The URL of the S3 server, for example https://s3.eu-west-1.amazonaws.com
    #[arg(long, value_name = "URL")]
    endpoint: String,
    /// The S3 bucket, which must exist
    #[arg(long, value_name = "BUCKET")]
    bucket: String,
    /// A private file with the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...
    #[arg(long, value_name = "FILE")]
    credentials_file: PathBuf,
    /// The region of the S3 bucket
    #[arg(long, value_name = "REGION", default_value = "us-east-1")]
    region: String,
    /// The directory in the S3 bucket that holds all objects
    #[arg(long, value_name = "PREFIX", default_value = "dbfs")]
    prefix: String,
    /// Address the S3 bucket as BUCKET.HOST instead of HOST/BUCKET, as some providers require
    #[arg(long)]
    virtual_host: bool,
    /// Trust the certificates in this PEM file instead of the system's
    #[arg(long, value_name = "FILE")]
    s3_ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct ReplicaArgs {
    /// A copy of the S3 bucket that the provider maintains. It is read when the first bucket fails
    #[arg(long, value_name = "BUCKET")]
    replica_bucket: Option<String>,
    /// Default: --endpoint
    #[arg(long, value_name = "URL", requires = "replica_bucket")]
    replica_endpoint: Option<String>,
    /// Like --virtual-host, for --replica-endpoint
    #[arg(long, requires = "replica_endpoint")]
    replica_virtual_host: bool,
    /// Default: --credentials-file
    #[arg(long, value_name = "FILE", requires = "replica_bucket")]
    replica_credentials_file: Option<PathBuf>,
    /// Default: --region
    #[arg(long, value_name = "REGION", requires = "replica_bucket")]
    replica_region: Option<String>,
}

impl LocationArgs {
    /// Reads the files that the flags name.
    pub fn load(self) -> Result<Location, Failure> {
        let (access_key_id, secret_access_key) = credentials(&self.credentials_file)?;
        let Self { endpoint, bucket: name, region, prefix, s3_ca_file, virtual_host, .. } = self;
        let endpoint = addressed(endpoint, virtual_host);
        Ok(Location {
            primary: Some(S3Bucket { endpoint, name, region, access_key_id, secret_access_key }),
            replica: None,
            prefix: prefix.trim_matches('/').to_owned(),
            ca_pem: s3_ca_file.as_deref().map(read_small_file).transpose()?.unwrap_or_default(),
        })
    }
}

impl ReplicaArgs {
    pub(super) fn add_to(self, location: Location) -> Result<Location, Failure> {
        let Some((name, primary)) = self.replica_bucket.zip(location.primary.clone()) else { return Ok(location) };
        let own = self.replica_credentials_file.as_deref().map(credentials).transpose()?;
        let (access_key_id, secret_access_key) = own.unwrap_or((primary.access_key_id, primary.secret_access_key));
        let endpoint = self.replica_endpoint.map_or(primary.endpoint, |own| addressed(own, self.replica_virtual_host));
        let region = self.replica_region.unwrap_or(primary.region);
        Ok(Location {
            replica: Some(S3Bucket { endpoint, name, region, access_key_id, secret_access_key }),
            ..location
        })
    }
}

fn addressed(endpoint: String, virtual_host: bool) -> String {
    if virtual_host { virtual_host_endpoint(&endpoint) } else { endpoint }
}

pub(crate) fn read_small_file(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(file).and_then(|input| input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Failure::usage(format!("{} is longer than 32 KiB", file.display())));
    }
    read.and_then(|_| common::text::decode(&bytes)).map_err(|error| Failure::local("cannot read", file, &error))
}

/// Reads an access key id and its secret.
pub fn credentials(file: &Path) -> Result<(String, String), Failure> {
    let text = read_small_file(file)?;
    check_private(file)?;
    parse_credentials(&text).map_err(|reason| {
        Failure::usage(format!("{} {reason}", file.display()))
            .hint("write one line AWS_ACCESS_KEY_ID=... and one line AWS_SECRET_ACCESS_KEY=...")
    })
}

/// Accepts shell assignments, and AWS credentials files with one profile. The errors never quote the text.
fn parse_credentials(text: &str) -> Result<(String, String), String> {
    let variables = assignments::parse(text, "AWS_")?.variables;
    let values = |wanted: &str| -> Vec<&str> {
        let matching = variables.iter().filter(|(name, value)| name == wanted && !value.is_empty());
        matching.map(|(_, value)| value.as_str()).collect()
    };
    let only = |name: &str| match values(name)[..] {
        [value] => Ok(value.to_owned()),
        [] => Err(format!("does not set {name}")),
        _ => Err(format!("sets {name} more than once")),
    };
    if !values("AWS_SESSION_TOKEN").is_empty() {
        return Err("has temporary credentials, which would expire".to_owned());
    }
    Ok((only("AWS_ACCESS_KEY_ID")?, only("AWS_SECRET_ACCESS_KEY")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_from_assignments_or_a_single_profile() {
        let profile = "[default]\r\naws_access_key_id = id\r\naws_secret_access_key = a=b\r\n";
        for text in [profile, "# note\nexport AWS_SECRET_ACCESS_KEY='a=b' # note\nAWS_ACCESS_KEY_ID=\"id\""] {
            assert_eq!(parse_credentials(text), Ok(("id".to_owned(), "a=b".to_owned())));
        }
        for text in ["", "AWS_ACCESS_KEY_ID=id", &profile.repeat(2), &format!("{profile}aws_session_token=t")] {
            assert!(parse_credentials(text).is_err_and(|reason| !reason.contains("a=b")), "{text}");
        }
    }
}
