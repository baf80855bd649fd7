"""The Helm release in the namespace `dbfs`."""

import base64

from programs import (
    CHECKOUT,
    PATIENCE_SECONDS,
    REGISTRY,
    WORK,
    attempt,
    get,
    kubectl,
    run,
    until,
    wait_for,
)

# An upgrade waits for six servers in turn.
HELM_SECONDS = 3 * PATIENCE_SECONDS
VALUES = {
    "image.repository": f"{REGISTRY}/dbfs",
    "csi.enabled": "true",
    "csi.provisionerImage": f"{REGISTRY}/csi-provisioner:1",
    "csi.resizerImage": f"{REGISTRY}/csi-resizer:1",
    "csi.storageClass.reclaimPolicy": "Delete",
}


def helm(*arguments: str) -> None:
    run("helm", "--namespace=dbfs", *arguments, f"--timeout={HELM_SECONDS}s", seconds=HELM_SECONDS + PATIENCE_SECONDS)


def deploy(verb: str, tag: str) -> None:
    values = [f"--set={key}={value}" for key, value in VALUES.items()]
    helm(verb, "dbfs", str(CHECKOUT / "k8s/chart"), "--create-namespace", f"--set=image.tag={tag}", *values)


def secrets() -> dict[str, dict[str, str]]:
    found = get("-n", "dbfs", "secrets", "--selector=owner!=helm")["items"]
    return {secret["metadata"]["name"]: secret["data"] for secret in found}


def read_secret(name: str, key: str) -> str:
    return base64.b64decode(secrets()[name][key]).decode()


def log_in() -> None:
    ca = WORK / "ca.pem"
    ca.write_text(read_secret("dbfs-ca", "ca.pem"))
    password = read_secret("dbfs-admin", "password")
    run("dbfs", "login", "dbfs.dbfs.svc:7001", "--user=admin", f"--ca={ca}", "--password-stdin", stdin=password)


def wait_until_healthy() -> None:
    for workload in ["daemonset/csi-node", "deployment/csi-controller"]:
        kubectl("-n", "dbfs", "rollout", "status", workload)
    until("`dbfs status --check` succeeds", lambda: attempt("dbfs", "status", "--check").returncode == 0)
    selector = "--selector=app.kubernetes.io/component in (supernode, chunkserver, csi-mounter)"
    wait_for("condition=Ready", "-n", "dbfs", "pods", selector)
