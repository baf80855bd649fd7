"""Kills the driver's processes, a kubelet and a host while pods write."""

import installation
import ledger
import pods
import volumes
from hosts import SPARE_HOST
from pods import STEADY_WRITERS, WRITER, Pod
from programs import get, kubectl, run, until

# The kubelet binds a subPath itself, and has its own code to clean it up. The step `share` has written the file.
SUB_PATH_POD = Pod("sub-path", SPARE_HOST, claims=("dynamic",), mount_fields={"dynamic": {"subPath": "talk"}})


def remove_and_verify(*writers: Pod) -> None:
    pods.delete(*writers)
    SPARE_HOST.wait_until_unmounted()
    for writer in writers:
        ledger.verify(writer.name)
    assert "question" in run("dbfs", "cat", f"{volumes.path_of('dynamic')}/talk/text")


def kill_plugin() -> None:
    writer = STEADY_WRITERS[0]
    host = writer.host
    pods.start_writers(writer)
    mounts = host.children(host.mounter_process())
    plugin = host.driver_pod("csi-node")

    with pods.keep_file_open(writer):
        host.signal("KILL", host.main_process(plugin))
        until(
            "the plugin restarts", lambda: pods.restart_count(host.driver_pod("csi-node")) > pods.restart_count(plugin)
        )
        pods.wait_for_progress(writer)
        kubectl("-n", "dbfs", "delete", "pod", plugin["metadata"]["name"])
        # The new plugin must register itself, and find the staged volumes.
        newcomer = Pod("newcomer", host)
        pods.start(newcomer)
        assert newcomer.shell("cat /volumes/dynamic/marker") == "dynamic"
        pods.delete(newcomer)
    pods.wait_for_progress(writer)
    assert host.children(host.mounter_process()) == mounts, "a mount process was replaced"


def force_delete() -> None:
    """The restarted kubelet finds the directories of unknown pods, with live mounts in them, and cleans them up."""
    writer = Pod("orphan", SPARE_HOST, WRITER)
    pods.start(writer, SUB_PATH_POD)
    uids = {get("pod", pod.name)["metadata"]["uid"] for pod in [writer, SUB_PATH_POD]}
    assert any("volume-subpaths" in mount for mount in SPARE_HOST.mounts())

    SPARE_HOST.control("stop-kubelet")
    kubectl("delete", "pod", writer.name, SUB_PATH_POD.name, "--force", "--grace-period=0")
    pods.wait_for_progress(writer)
    SPARE_HOST.control("start-kubelet")
    until("the directories are gone", lambda: uids.isdisjoint(SPARE_HOST.run("ls", "/var/lib/kubelet/pods").split()))
    remove_and_verify(writer)


def kill_mounts() -> None:
    """A container with mount propagation recovers by itself, and any other when it restarts."""
    propagation = {volume: {"mountPropagation": "HostToContainer"} for volume in volumes.SHARED}
    propagated = Pod("propagated", SPARE_HOST, WRITER, mount_fields=propagation)
    private = Pod("private", SPARE_HOST, WRITER)
    pods.start_writers(propagated, private)

    def check_recovery() -> None:
        wait_until_disconnected(private)
        pods.wait_for_progress(propagated)
        private.kill_container()
        pods.wait_for_progress(private)

    mounter = SPARE_HOST.mounter_process()
    SPARE_HOST.signal("KILL", *SPARE_HOST.children(mounter))
    check_recovery()
    SPARE_HOST.signal("KILL", mounter)
    check_recovery()
    kubectl("-n", "dbfs", "delete", "pod", SPARE_HOST.driver_pod("csi-mounter")["metadata"]["name"])
    check_recovery()

    assert pods.restart_count(get("pod", propagated.name)) == 0
    remove_and_verify(propagated, private)


def wait_until_disconnected(pod: Pod) -> None:
    until(f"the mount of {pod.name} is dead", lambda: "not connected" in pod.attempt("stat -f /volumes/dynamic").stderr)


def remove_pod_with_dead_mount() -> None:
    """The mounter is paused, so that it cannot replace the mounts."""
    writer = Pod("stranded", SPARE_HOST, WRITER)
    pods.start(writer, SUB_PATH_POD)
    pods.wait_for_progress(writer)
    mounter = SPARE_HOST.mounter_process()

    SPARE_HOST.signal("STOP", mounter)
    try:
        SPARE_HOST.signal("KILL", *SPARE_HOST.children(mounter))
        wait_until_disconnected(writer)
        writer.kill_container()
        pods.delete(writer, SUB_PATH_POD)
        assert not any("/pods/" in mount for mount in SPARE_HOST.mounts())
    finally:
        SPARE_HOST.signal("CONT", mounter)
    remove_and_verify(writer)


def power_off() -> None:
    """The host also has a supernode and a node. It boots with the pod's directories, but without their mounts."""
    writer = Pod("rebooted", SPARE_HOST, WRITER)
    pods.start_writers(writer, *STEADY_WRITERS)
    SPARE_HOST.control("power-off")
    pods.wait_for_progress(*STEADY_WRITERS)
    SPARE_HOST.control("power-on")
    pods.wait_for_progress(writer)
    installation.wait_until_healthy()
    remove_and_verify(writer)
