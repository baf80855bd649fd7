//! Measures a raw disk with temporary files.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use common::disk::sync_file;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::units::ByteCount;

use crate::error::Error;
use crate::load::{Load, Watch};
use crate::processes::Processes;

const WRITE_BYTES: usize = 1 << 20;
const ALIGNMENT: usize = 4096;

/// How bytes get to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Bypassing the page cache.
    Direct,
    /// Through the page cache.
    Buffered,
}

/// Writes `bytes` in parts of 1 MiB to a file in `directory`, then calls fsync once. Returns bytes per second.
pub async fn writes(clock: &Clock, directory: &Path, bytes: ByteCount, mode: Mode) -> Result<f64, Error> {
    blocking(clock, directory, move |clock, directory| {
        let file = create_temp_file(directory)?;
        let mut out = open_file(file.path(), mode)?;
        let began = clock.now();
        let written = write(&mut out, bytes)?;
        Ok(written as f64 / clock.now().since(began).as_secs_f64().max(1e-9))
    })
    .await
}

/// Reads a file of `bytes` in `directory` with direct I/O; returns bytes per second.
pub async fn reads(clock: &Clock, directory: &Path, bytes: ByteCount) -> Result<f64, Error> {
    blocking(clock, directory, move |clock, directory| {
        let file = create_temp_file(directory)?;
        write(&mut open_file(file.path(), Mode::Direct)?, bytes)?;
        let mut input = open_file(file.path(), Mode::Direct)?;
        let mut buffer = AlignedBuffer::new();
        let (began, mut read) = (clock.now(), 0);
        loop {
            match input.read(buffer.part())? {
                0 => return Ok(read as f64 / clock.now().since(began).as_secs_f64().max(1e-9)),
                more => read += more,
            }
        }
    })
    .await
}

/// Runs `at_once` threads that each repeatedly overwrite and fsync 4 KiB of a file; returns fsyncs per second.
pub async fn syncs(clock: &Clock, directory: &Path, at_once: usize, lasting: Duration) -> Result<f64, Error> {
    blocking(clock, directory, move |clock, directory| {
        let files = (0..at_once).map(|_| create_temp_file(directory)).collect::<io::Result<Vec<_>>>()?;
        let watch = Watch { clock, processes: &Processes::default() };
        let load = Load { operations: u64::MAX, at_once, lasting: Some(lasting) };
        let sample = watch.run_blocking(&Shutdown::new(), load, |number| {
            // Operations use the files in rotation, so a fast thread may briefly share a file with a slow thread.
            let file = files.get(usize::try_from(number).unwrap_or(0) % at_once).expect("each thread has a file");
            file.as_file().write_all_at(&number.to_le_bytes().repeat(512), 0)?;
            sync_file(file.as_file()).map(|()| 1)
        })?;
        Ok(sample.results as f64 / sample.elapsed.as_secs_f64().max(1e-9))
    })
    .await
}

async fn blocking(
    clock: &Clock,
    directory: &Path,
    work: impl FnOnce(&Clock, &Path) -> io::Result<f64> + Send + 'static,
) -> Result<f64, Error> {
    let (clock, place) = (clock.clone(), directory.to_owned());
    let outcome = tokio::task::spawn_blocking(move || work(&clock, &place)).await;
    outcome.map_err(io::Error::other).flatten().map_err(|source| Error::Disk { path: directory.to_owned(), source })
}

fn create_temp_file(directory: &Path) -> io::Result<tempfile::NamedTempFile> {
    tempfile::Builder::new().prefix("bench-").suffix(".tmp").tempfile_in(directory)
}

/// Uses the page cache if the file system does not support direct I/O (tmpfs).
fn open_file(path: &Path, mode: Mode) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true);
    let direct = || options.clone().custom_flags(libc::O_DIRECT).open(path);
    if mode == Mode::Direct { direct().or_else(|_| options.open(path)) } else { options.open(path) }
}

fn write(file: &mut File, bytes: ByteCount) -> io::Result<u64> {
    let mut buffer = AlignedBuffer::new();
    blake3::Hasher::new().finalize_xof().fill(buffer.part());
    let count = bytes.get().div_ceil(WRITE_BYTES as u64);
    for _ in 0..count {
        file.write_all(buffer.part())?;
    }
    sync_file(file)?;
    Ok(count * WRITE_BYTES as u64)
}

/// An aligned buffer for direct I/O.
struct AlignedBuffer {
    bytes: Vec<u8>,
    start: usize,
}

impl AlignedBuffer {
    fn new() -> Self {
        let bytes = vec![0; WRITE_BYTES + ALIGNMENT];
        let start = bytes.as_ptr().align_offset(ALIGNMENT);
        Self { bytes, start }
    }

    fn part(&mut self) -> &mut [u8] {
        self.bytes.get_mut(self.start..self.start + WRITE_BYTES).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn disk_benchmark_reports_rates_and_removes_its_files() {
        let (clock, directory) = (Clock::real(), tempfile::tempdir().unwrap());
        let (place, little) = (directory.path(), ByteCount::mib(2));
        for mode in [Mode::Direct, Mode::Buffered] {
            assert!(writes(&clock, place, little, mode).await.unwrap() > 0.0);
        }
        assert!(reads(&clock, place, little).await.unwrap() > 0.0);
        assert!(syncs(&clock, place, 2, Duration::from_millis(1)).await.unwrap() > 0.0);
        assert_eq!(std::fs::read_dir(place).unwrap().count(), 0);
        let missing = writes(&clock, &place.join("missing"), little, Mode::Direct).await.unwrap_err();
        assert!(missing.to_string().ends_with("missing"), "{missing}");
    }
}
