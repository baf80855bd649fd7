//! The mount step of the demonstration: writes a file as any program would, and reads it back through the client.

use cli::output::failure::{Exit, Failure};
use client::Client;
use client::download::{DownloadOptions, Sink};
use mount_command::checks::check_fuse;

use super::environment::{DemoEnvironment, MOUNT_POINT, expect};

const NAME: &str = "mounted.txt";
const CONTENT: &str = "Written with open, write and close.\n";

pub(super) async fn round_trip(demo: &DemoEnvironment, client: &Client) -> Result<(), Failure> {
    if let Err(failure) = check_fuse(false) {
        return demo.print_result(&format!("skipped: {}", failure.message));
    }
    let (directory, copy) = (demo.scratch_path(MOUNT_POINT), demo.scratch_path(NAME));
    std::fs::create_dir(&directory).map_err(|error| Failure::local("cannot create", &directory, &error))?;
    let (shown, file) = (directory.display().to_string(), directory.join(NAME));
    demo.dbfs(&["mount", "/admin", &shown, "--detach"], Exit::Ok).await?;
    tokio::fs::write(&file, CONTENT).await.map_err(|error| Failure::local("cannot write", &file, &error))?;
    client.download(&format!("/admin/{NAME}").parse()?, Sink::file(&copy), DownloadOptions::default()).await?;
    let stored = std::fs::read(&copy).map_err(|error| Failure::local("cannot read", &copy, &error))?;
    expect(stored == CONTENT.as_bytes(), || format!("/admin/{NAME} differs from the bytes that were written"))?;
    demo.dbfs(&["unmount", &shown], Exit::Ok).await?;
    demo.print_result("a file that was written to the mount was stored as soon as it was closed")
}
