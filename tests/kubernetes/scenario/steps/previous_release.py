"""Upgrades an installation of the previous release's chart and binary under load, and removes it again."""

import installation
import ledger
import pods
from hosts import HOSTS, SPARE_HOST
from installation import SIGNERS
from pods import STEADY_WRITERS, Pod
from programs import WORK, kubectl, until

from steps import chart, usage

CHART = WORK / "previous/k8s/chart"


def upgrade() -> None:
    install()
    secrets = installation.secrets()
    mounters = chart.list_pods("csi-mounter")

    with pods.keep_file_open(STEADY_WRITERS[0]):
        output = installation.deploy("upgrade", "first")
        installation.wait_until_healthy()
    pods.wait_for_progress(*STEADY_WRITERS)
    assert chart.image_tags("supernode, chunkserver, gateway, csi-node, csi-controller") == {"first"}
    assert chart.list_pods("csi-mounter").keys() == mounters.keys(), "the upgrade replaced a mounter"
    assert installation.secrets() == secrets, "the upgrade changed a secret"

    others = installation.components_naming("dbfs-ca") - SIGNERS
    assert others <= {"csi-mounter"}, f"{others} refer to the CA's key"
    assert not others or "their hosts can read the whole secret dbfs-ca" in output, output
    assert all(mounter["metadata"]["name"] in output for mounter in mounters.values()), output

    # An old mounter must serve the new csi-node.
    newcomer = Pod("newcomer", SPARE_HOST)
    pods.start(newcomer)
    assert newcomer.shell("cat /volumes/dynamic/marker") == "dynamic"
    pods.delete(newcomer)

    replace_mounters()
    assert installation.components_naming("dbfs-ca") == SIGNERS
    usage.verify()
    ledger.check_outcomes(ledger.read(), must_succeed=[writer.name for writer in STEADY_WRITERS])
    remove()


def install() -> None:
    assert CHART.exists(), "set DBFS_PREVIOUS before you start the cluster"
    kubectl("create", "namespace", "dbfs")
    installation.deploy("install", "previous", CHART)
    installation.log_in()
    installation.wait_until_healthy()
    usage.create_volumes()
    pods.start_writers(*STEADY_WRITERS)


def replace_mounters() -> None:
    """The operator's part of the upgrade. Deleting the writers stands for draining their hosts."""
    pods.delete(*STEADY_WRITERS)
    for host in HOSTS:
        host.wait_until_unmounted()
    kubectl("-n", "dbfs", "delete", "pods", "--selector=app.kubernetes.io/component=csi-mounter")
    until("each host has a new mounter", lambda: len(chart.list_pods("csi-mounter")) == len(HOSTS))
    installation.wait_until_healthy()
    assert chart.image_tags("csi-mounter") == {"first"}
    pods.start_writers(*STEADY_WRITERS)


def remove() -> None:
    usage.delete_volumes()
    installation.helm("uninstall", "dbfs")
    kubectl("delete", "namespace", "dbfs")
    ledger.clear()
