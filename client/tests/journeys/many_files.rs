//! Tests that memory use stays flat (P10) for any number of files. Each file list in these tests is larger than the
//! allowed memory growth.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::memory::{resident_peak, run_in_subprocess};
use crate::user::User;

/// The number of remote files. Each takes about 700 bytes in the servers' replies.
const REMOTE_FILES: u64 = 100_000;
/// The number of local files. Each name is about 200 bytes long.
const LOCAL_FILES: usize = 100_000;
/// The allowed memory growth for any number of files.
const GROWTH_BYTES_MAX: u64 = 56 << 20;

#[derive(Clone, Default)]
struct LineCounter(Arc<AtomicUsize>);

impl Write for LineCounter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        // Unlike a loop in this crate, the search of the standard library is optimised.
        let lines = String::from_utf8_lossy(bytes).matches('\n').count();
        self.0.fetch_add(lines, Ordering::Relaxed);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Runs a command and returns how many lines it printed.
async fn count_output_lines(user: &User, arguments: &[&str]) -> usize {
    let out = LineCounter::default();
    let to: [Box<dyn Write + Send>; 2] = [Box::new(out.clone()), Box::new(std::io::sink())];
    user.dbfs_to(to, user.environment(), arguments).await.unwrap();
    out.0.load(Ordering::Relaxed)
}

#[test]
fn any_number_of_files_in_little_memory() {
    run_in_subprocess("many_files::any_number_of_files");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in a process of its own"]
async fn any_number_of_files() {
    let user = User::new().await;
    user.fake.world.state().directories.push("/me/many".to_owned());
    let (to, from) = (user.local("to/"), user.local("from"));
    std::fs::create_dir(&from).unwrap();
    let remote: [&[&str]; 7] = [
        &["list", "-r", "/me/many"],
        &["list", "--sort", "size", "/me/many"],
        &["list", "--json", "/me/many/*"],
        &["download", "-r", "-n", "/me/many", &to],
        &["download", "-n", "/me/many/*", &to],
        &["mv", "-n", "/me/many/*", "/me/new/"],
        &["delete", "-n", "/me/many/**"],
    ];
    let upload = ["upload", "-r", "-n", from.as_str(), "/me/new"];
    // Runs each command once with few files, so that its fixed allocations do not count as growth.
    user.fake.world.state().many = 2000;
    std::fs::write(user.local("from/first"), "").unwrap();
    for arguments in remote {
        assert_eq!(count_output_lines(&user, arguments).await, 2000, "{arguments:?}");
    }
    assert_eq!(count_output_lines(&user, &upload).await, 1);
    let before = resident_peak();
    user.fake.world.state().many = REMOTE_FILES;
    let check = |arguments: &[&str]| {
        // The kernel's counter may lag slightly.
        let growth = resident_peak().saturating_sub(before);
        eprintln!("{arguments:?}: peak memory grew by {} MiB", growth >> 20);
        assert!(growth < GROWTH_BYTES_MAX, "{arguments:?}: {growth} bytes more");
    };
    for arguments in remote {
        assert_eq!(count_output_lines(&user, arguments).await as u64, REMOTE_FILES, "{arguments:?}");
        check(arguments);
    }
    for number in 1..LOCAL_FILES {
        let name = format!("from/{number:09}-{}", "n".repeat(200));
        std::fs::File::create(user.local(&name)).unwrap();
    }
    assert_eq!(count_output_lines(&user, &upload).await, LOCAL_FILES);
    check(&upload);
}
