//! Volumes in ordinary use, and wrong requests.

use csi::v1::NodeStageVolumeRequest;
use tonic::Code;

use super::kubelet::{Kubelet, path_of, publish, stage, statistics, to_pod, unpublish, unstage};

const UNPRIVILEGED: &str = "setpriv --reuid 1000 --regid 1000 --clear-groups sh -ec";

#[test]
fn unprivileged_pods_share_a_volume_and_every_call_can_be_repeated() {
    let Some(kubelet) = Kubelet::start() else { return };
    let volume = kubelet.create_volume("data", &["cache_size=1MiB"]);
    kubelet.run("echo first | dbfs upload - /data/in/log");
    for pod in ["one", "one", "two words", "reader"] {
        stage(&volume).unwrap();
        publish(to_pod(&volume, pod)).unwrap();
    }
    assert_eq!(kubelet.run("grep -c kubelet/ /proc/self/mounts"), "4\n");
    kubelet.run(&format!("{UNPRIVILEGED} 'umask 077; echo second >> one/in/log; echo mine > one/private'"));
    assert_eq!(kubelet.run("cat reader/in/log; stat -c '%a %u' 'two words/private'"), "first\nsecond\n600 1000\n");
    assert!(kubelet.error_of("touch reader/new").unwrap().contains("Read-only file system"));
    assert!(kubelet.run("dbfs status").contains("worker-7"));
    kubelet.wait_for_metric("dbfs_mount_written_bytes_total{volume=\"data\"", 12);
    let reply = statistics(&volume, "one");
    assert_eq!((reply.usage[0].total, reply.volume_condition.unwrap().abnormal), (64 << 20, false));

    assert_eq!(unstage(&volume).unwrap_err().code(), Code::FailedPrecondition);
    for pod in ["one", "one", "two words", "reader"] {
        assert_eq!(kubelet.run("cat reader/private"), "mine\n");
        unpublish(&volume, pod).unwrap();
        assert!(!path_of(pod).exists());
    }
    unstage(&volume).unwrap();
    unstage(&volume).unwrap();
    kubelet.wait_until_clean();
    assert_eq!(kubelet.run("dbfs cat /data/in/log"), "first\nsecond\n");

    kubelet.start_pod("owned", &["uid=70,gid=71", "umask=027"], "owner");
    assert_eq!(kubelet.run("stat -c '%a %u %g' owner"), "750 70 71\n");
}

#[test]
fn wrong_volume_is_refused_with_its_reason_and_gets_no_directory() {
    let Some(kubelet) = Kubelet::start() else { return };
    let volume = kubelet.create_volume("data", &[]);
    let with_attribute = |name: &str, value: &str| {
        let mut changed = volume.clone();
        changed.volume_context.insert(name.to_owned(), value.to_owned());
        changed
    };
    let mut wrong_secret = volume.clone();
    wrong_secret.secrets.insert("DBFS_SECRET_ACCESS_KEY".to_owned(), "not-the-secret".to_owned());
    let cases = [
        (wrong_secret, Code::PermissionDenied, "access key"),
        (NodeStageVolumeRequest { secrets: [].into(), ..volume.clone() }, Code::InvalidArgument, "nodeStageSecretRef"),
        (with_attribute("path", "other:/data"), Code::InvalidArgument, "must begin with /"),
        (with_attribute("readOnly", "true"), Code::InvalidArgument, "mountOptions"),
        (with_attribute("path", "/data/later"), Code::NotFound, "/data/later"),
    ];
    for (wrong, code, reason) in cases {
        let status = stage(&wrong).unwrap_err();
        assert!(status.code() == code && status.message().contains(reason), "{status:?}");
        assert!(!status.message().contains("not-the-secret"));
        publish(to_pod(&wrong, "pod")).unwrap_err();
        assert!(!path_of("pod").exists());
    }
    kubelet.wait_until_clean();

    kubelet.run("dbfs mkdir /data/later");
    let later = with_attribute("path", "/data/later");
    stage(&later).unwrap();
    publish(to_pod(&later, "pod")).unwrap();
    // A second PersistentVolume with the same handle must not get the files of the first.
    assert_eq!(stage(&volume).unwrap_err().code(), Code::AlreadyExists);
    assert!(publish(to_pod(&volume, "second")).unwrap_err().message().contains("volumeHandle"));

    // Someone has removed the staged mount, whose process lives on for the first pod.
    kubelet.run("umount stage-data");
    assert!(publish(to_pod(&later, "second")).unwrap_err().message().contains("is not mounted"));
    assert!(!path_of("second").exists());

    kubelet.run("echo kept > pod/file; mkdir -p outer/inner; mount --bind pod outer/inner");
    unpublish(&later, "outer").unwrap_err();
    assert_eq!(kubelet.run("dbfs cat /data/later/file"), "kept\n");
}
