//! Tests that downloads store runs of zeros as holes, regardless of the earlier content of the part file.

use std::os::unix::fs::MetadataExt;

use crate::content;
use crate::user::User;

const MIB: usize = 1 << 20;
const PART: &str = "to/.f.dbfs-download.part";

/// Uploads a file that is large enough for direct I/O and has 600 KiB of data. Returns its content.
async fn upload_sparse(user: &User) -> Vec<u8> {
    let mut bytes = vec![0; 10 * MIB + 5];
    for at in [0, 5 * MIB + 77] {
        bytes[at..at + (300 << 10)].copy_from_slice(&content(300 << 10, 1));
    }
    user.upload("/me/f", &bytes).await;
    bytes
}

#[tokio::test]
async fn zeros_become_holes_in_new_and_resumed_downloads() {
    let user = User::new().await;
    let bytes = upload_sparse(&user).await;
    let to = user.local("to/f");
    // The part file is missing, belongs to another file, is complete but has no holes, or holds only the first MiB.
    let (other, begun) = (content(bytes.len(), 2), bytes[..MIB].to_vec());
    for (part, resumed) in [(None, 0), (Some(&other), 0), (Some(&bytes), bytes.len()), (Some(&begun), 8 * MIB + 5)] {
        if let Some(part) = part {
            user.write(PART, part);
        }
        let report = user.dbfs(&["download", "--json", "/me/f", &to]).await.json_objects();
        assert_eq!(report[0]["resumed_bytes"].as_u64(), Some(resumed as u64));
        assert!(std::fs::read(&to).unwrap() == bytes);
        let allocated = std::fs::metadata(&to).unwrap().blocks() * 512;
        assert!(allocated < MIB as u64, "{allocated} bytes are allocated after resuming {resumed}");
    }
}

#[tokio::test]
async fn no_resume_deletes_the_old_part() {
    let user = User::new().await;
    user.upload("/me/f", b"new").await;
    user.write(PART, b"old");
    user.dbfs(&["download", "--no-resume", "/me/f", &user.local("to/f")]).await.succeeds();
    assert_eq!(std::fs::read(user.local("to/f")).unwrap(), b"new");
    assert_eq!(std::fs::read_dir(user.local("to")).unwrap().count(), 1);
}
