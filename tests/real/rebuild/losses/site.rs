//! An installation with every kind of content, and the comparison of its reports with what can be read.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;

use dbfs_tests::{Installation, Ran, S3Server, Shape, digest_of, reserve, until, write_generated};
use serde_json::Value;

use crate::interfaces::s3::{S3, elements};
use crate::mount::Mode;
use crate::mount::driver::{Driver, UPDATE, block_on};
use crate::old_reader::OldReader;

const CHUNKED: u64 = 100_000;
const PART: usize = 5 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stored {
    Inline,
    OnDisks,
    InTier,
}

/// A version, or an unfinished multipart upload.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) path: String,
    pub(super) version: u64,
    /// `None` for an upload, which cannot be read.
    digest: Option<String>,
    pub(super) stored: Stored,
}

pub(super) type Names = BTreeSet<(String, u64)>;

pub(super) struct Site {
    pub(super) installation: Installation,
    pub(super) items: Vec<Item>,
    pub(super) key: Value,
    _tier: S3Server,
}

/// The paths and versions in JSON objects.
pub(super) fn names<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Names {
    let name = |it: &Value| (it["path"].as_str().unwrap().to_owned(), it["version"].as_u64().unwrap());
    objects.into_iter().map(name).collect()
}

impl Site {
    /// Returns `None` if the test is skipped.
    pub(super) fn start(shape: Shape, overrides: &[(&str, &str)]) -> Option<Self> {
        let _admitted = reserve(shape.processes() + 2);
        let tier = S3Server::start()?;
        let own = [
            ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms"),
            // A fold changes where the content of a file is.
            ("DBFS__SUPERNODE__TIMINGS__FOLD_AFTER", "1h"),
            ("DBFS__CHUNKSERVER__TIER__PERIOD", "200ms"),
            ("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "0"),
        ];
        let installation = Installation::start_with_gateways(shape, 1, &[&own, overrides].concat());
        let key = until("a key", || installation.try_run(["--json", "key", "create", "--path", "/"])).json();
        let add = format!("tier add cold {}", tier.flags().join(" "));
        let site = Self { installation, items: Vec::new(), key, _tier: tier };
        site.run(&add).ok();
        site.run("bucket create vault --object-lock").ok();
        site.run("bucket create archive").ok();
        site.run("bucket set archive --tier cold --tier-mode move").ok();
        site.run("kv create keys --shards 1 --replicas 1 --cluster alpha").ok();
        site.run("kv put keys name value").ok();
        Some(site)
    }

    pub(super) fn run(&self, line: &str) -> Ran {
        self.installation.run(line.split_whitespace())
    }

    pub(super) fn s3(&self, bucket: &str) -> S3 {
        S3::new(&self.installation.s3_url(0), bucket, &self.key)
    }

    /// The local file from which `path` was last uploaded.
    pub(super) fn source(&self, path: &str) -> String {
        let source = self.installation.scratch().join(format!("sources{path}"));
        std::fs::create_dir_all(source.parent().unwrap()).unwrap();
        source.display().to_string()
    }

    fn generate(&self, path: &str, length: u64) -> String {
        write_generated(self.source(path).as_ref(), length, self.items.len() as u64);
        self.source(path)
    }

    /// Records the current version at `path`, whose content is that of the local file `source`.
    fn record(&mut self, path: &str, source: &str, stored: Stored) {
        let version = self.run(&format!("stat --json {path}")).ok().json()["version"].as_u64().unwrap();
        self.items.push(Item { path: path.to_owned(), version, digest: Some(digest_of(source.as_ref())), stored });
    }

    pub(super) fn upload(&mut self, path: &str, length: u64, stored: Stored) -> String {
        let source = self.generate(path, length);
        self.run(&format!("upload --preserve {source} {path}")).ok();
        self.record(path, &source, stored);
        source
    }

    /// Adds every kind of content to the directory `top` of each bucket.
    pub(super) fn fill(&mut self, top: &str) {
        let at = |name: &str| format!("/admin/{top}/{name}");
        self.upload(&format!("/archive/{top}/tiered"), CHUNKED, Stored::InTier);
        self.upload(&at("inline"), 100, Stored::Inline);
        let plain = self.upload(&at("plain"), CHUNKED, Stored::OnDisks);
        for name in ["copy", "deleted", "deleted-directory/below/inside"] {
            self.run(&format!("cp {} {}", at("plain"), at(name))).ok();
            self.record(&at(name), &plain, Stored::OnDisks);
        }
        self.run(&format!("delete -r --yes {} {}", at("deleted"), at("deleted-directory"))).ok();

        let updated = self.upload(&at("updated"), 3 << 20, Stored::OnDisks);
        std::fs::write(&updated, [std::fs::read(&updated).unwrap(), b"appended".to_vec()].concat()).unwrap();
        self.run(&format!("update {updated} {}", at("updated"))).ok();
        self.record(&at("updated"), &updated, Stored::OnDisks);

        let versioned = format!("/vault/{top}/versioned");
        let first = self.upload(&versioned, CHUNKED, Stored::OnDisks);
        std::fs::copy(&first, self.source("/first")).unwrap();
        self.upload(&versioned, CHUNKED, Stored::OnDisks);
        self.run(&format!("versions restore {versioned}")).ok();
        self.record(&versioned, &self.source("/first"), Stored::OnDisks);

        self.fill_in_place(top);
        self.fill_through_s3(top);
        self.run("tier status cold --wait").ok();
    }

    /// Changes copies of the files `plain` and `inline` through a mount.
    fn fill_in_place(&mut self, top: &str) {
        let at = |name: &str| format!("/admin/{top}/{name}");
        let client = block_on(crate::clients::connect(&self.installation));
        let mount = Driver::attach(&client, format!("/admin/{top}").parse().unwrap(), Mode::Shared, |_| {}).unwrap();
        for (name, original, offset, stored) in [
            ("patched", "plain", 5000, Stored::OnDisks),
            ("appended", "plain", CHUNKED, Stored::OnDisks),
            ("sparse", "plain", 10 * CHUNKED, Stored::OnDisks),
            ("folded", "plain", 0, Stored::OnDisks),
            ("patched-inline", "inline", 100, Stored::Inline),
        ] {
            let source = self.source(&at(name));
            std::fs::copy(self.source(&at(original)), &source).unwrap();
            self.run(&format!("cp {} {}", at(original), at(name))).ok();
            self.record(&at(name), &source, stored);
            let bytes = name.repeat(20).into_bytes();
            let file = mount.open(name, UPDATE).unwrap();
            file.write_at(offset as usize, &bytes).unwrap();
            file.close().unwrap();
            std::fs::File::options().write(true).open(&source).unwrap().write_all_at(&bytes, offset).unwrap();
            self.record(&at(name), &source, stored);
        }
        mount.link("patched", "link").unwrap();
        std::fs::copy(self.source(&at("patched")), self.source(&at("link"))).unwrap();
        self.record(&at("link"), &self.source(&at("link")), Stored::OnDisks);
        mount.unmount();
        let folded = OldReader::new(&self.installation).fold(&at("folded"));
        assert!(!folded.patch_digest.is_empty(), "the mount has written no patch");
    }

    fn fill_through_s3(&mut self, top: &str) {
        let locked = self.generate(&format!("/vault/{top}/locked"), CHUNKED);
        let lock =
            [("x-amz-object-lock-mode", "COMPLIANCE"), ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z")];
        let lock = lock.map(|(name, value)| (name, value.to_owned()));
        self.s3("vault").send("PUT", &format!("{top}/locked"), &lock, &std::fs::read(&locked).unwrap()).expect(200);
        self.record(&format!("/vault/{top}/locked"), &locked, Stored::OnDisks);

        let (s3, path) = (self.s3("admin"), format!("/admin/{top}/multipart"));
        let source = self.generate(&path, PART as u64 + CHUNKED);
        let content = std::fs::read(&source).unwrap();
        let send_parts = |key: &str, content: &[u8]| {
            let id = elements(&s3.send("POST", &format!("{key}?uploads"), &[], b"").expect(200).text(), "UploadId")
                .remove(0);
            let send = |(part, number): (&[u8], u32)| {
                let sent = s3.send("PUT", &format!("{key}?partNumber={number}&uploadId={id}"), &[], part).expect(200);
                format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", sent.header("etag"))
            };
            let parts: String = content.chunks(PART).zip(1..).map(send).collect();
            (id, format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"))
        };
        let (id, parts) = send_parts(&format!("{top}/multipart"), &content);
        s3.send("POST", &format!("{top}/multipart?uploadId={id}"), &[], parts.as_bytes()).expect(200);
        self.record(&path, &source, Stored::OnDisks);
        let version = send_parts(&format!("{top}/unfinished"), &content[PART - 50_000..][..50_000]).0.parse().unwrap();
        self.items.push(Item {
            path: format!("/admin/{top}/unfinished"),
            version,
            digest: None,
            stored: Stored::OnDisks,
        });
    }

    pub(super) fn select(&self, is_selected: impl Fn(&Item) -> bool) -> Names {
        self.items.iter().filter(|item| is_selected(item)).map(|item| (item.path.clone(), item.version)).collect()
    }

    /// The lost files that `heal status --files` names; `None` if the report is incomplete.
    pub(super) fn reported(&self) -> Option<Names> {
        let ran = self.installation.try_run(["heal", "status", "--files", "--json"])?;
        (!ran.err.contains("not known yet")).then(|| names(ran.rows().iter().filter(|it| it["lost"] == true)))
    }

    /// Waits until exactly `expected` is reported. Then checks that these items fail permanently, even if the download
    /// accepts gaps, and that all others are intact.
    pub(super) fn assert_lost(&self, expected: &Names) {
        until("the report of the lost files", || match self.reported() {
            Some(reported) if reported == *expected => Ok(()),
            other => Err(format!("{other:?} instead of {expected:?}")),
        });
        let back = self.installation.scratch().join("back");
        for Item { path, version, digest, .. } in self.items.iter().filter(|item| item.digest.is_some()) {
            // A deleted file can be read only after its restore.
            let deleted = path.contains("/deleted").then(|| path.trim_end_matches("/below/inside"));
            deleted.inspect(|top| drop(self.run(&format!("trash restore {top}")).ok()));
            let read =
                |flags: &str| self.run(&format!("download {flags} --version {version} {path} {}", back.display()));
            if expected.contains(&(path.clone(), *version)) {
                let failed = read("");
                assert!(failed.code == 8 && failed.err.contains("E_CONTENT_LOST"), "{path}: {failed:?}");
                assert_eq!(read("--skip-damaged").code, 8, "{path}");
            } else {
                until(path, || Some(read("")).filter(|ran| ran.code != 5)).ok();
                assert_eq!(Some(digest_of(&back)), *digest, "{path}");
                std::fs::remove_file(&back).unwrap();
            }
            deleted.inspect(|top| drop(self.run(&format!("delete -r --yes {top}")).ok()));
        }
    }

    /// Checks that the key-value store is reported as lost if and only if its key cannot be read.
    pub(super) fn assert_keys(&self, are_lost: bool) {
        until("the state of the store", || {
            let state = self.installation.try_run(["kv", "info", "keys", "--json"])?.json()["state"].take();
            (if are_lost { state == "lost" } else { state == "healthy" }).then_some(())
        });
        let read = self.run("kv get keys name");
        assert!(if are_lost { ![0, 5].contains(&read.code) } else { read.out.trim() == "value" }, "{read:?}");
    }

    /// Writes off all lost content, and waits until none is reported.
    pub(super) fn write_off(&mut self, expected: &Names) {
        let planned = self.run("heal write-off -n --json").ok().rows();
        assert_eq!(names(&planned[..planned.len() - 1]), *expected);
        assert_eq!(self.run("heal write-off").code, 2, "it must ask");
        assert_eq!(self.run("heal write-off --yes --json").ok().json()["written_off"], expected.len());
        self.installation.wait_for_status("the status to show no loss", |it| it["losses"]["versions"] == 0);
        self.items.retain(|item| !expected.contains(&(item.path.clone(), item.version)));
    }
}
