"""A stand-in for csi-provisioner and csi-resizer, which neither Debian nor conda-forge packages.

It calls the controller's socket from the sidecar's container, and edits the Kubernetes objects as an administrator. So
it tests neither the sidecars' arguments nor their rights. With the real programs, these functions do nothing.
"""

import json

from programs import WORK, Object, apply, attempt, get, kubectl, patch, until

ARE_REAL = (WORK / "images/csi-provisioner.tar").exists()
DESCRIPTION = f"{'the real' if ARE_REAL else 'a stand-in for'} csi-provisioner and csi-resizer"
RESERVED_PREFIX = "csi.storage.k8s.io/"
UNITS = {"Mi": 1 << 20, "Gi": 1 << 30}


def call(method: str, request: Object) -> Object:
    """Retries after any error of the controller, as the sidecars do."""
    container = ["kubectl", "-n", "dbfs", "exec", "deployment/csi-controller", "--container=provisioner", "--"]
    grpcurl = ["grpcurl", "-plaintext", "-import-path=/", "-proto=csi.proto", "-d", json.dumps(request)]
    errors: set[str] = set()

    def send() -> str:
        sent = attempt(*container, *grpcurl, "unix:///csi/csi.sock", f"csi.v1.Controller/{method}")
        assert sent.returncode == 0 or "Code: " in sent.stderr, f"{method} did not reach the controller: {sent.stderr}"
        if sent.returncode != 0 and sent.stderr not in errors:
            errors.add(sent.stderr)
            print(f"   {method}: {' '.join(sent.stderr.split())}")
        return sent.stdout

    reply: Object = json.loads(until(f"{method} succeeds", send))
    return reply


def capacity_range(claim: Object) -> Object:
    size = claim["spec"]["resources"]["requests"]["storage"]
    return {"requiredBytes": int(size[:-2]) * UNITS[size[-2:]]}


def quantity(byte_count: str) -> Object:
    return {"storage": f"{int(byte_count) // UNITS['Mi']}Mi"}


def provision(claim: Object) -> None:
    if ARE_REAL or "volumeName" in claim["spec"]:
        return
    storage_class = get("storageclass", claim["spec"]["storageClassName"])
    parameters = storage_class["parameters"]
    options = storage_class.get("mountOptions", [])
    request = {
        "name": f"pvc-{claim['metadata']['uid']}",
        "capacityRange": capacity_range(claim),
        "volumeCapabilities": [{"mount": {"mountFlags": options}, "accessMode": {"mode": "MULTI_NODE_MULTI_WRITER"}}],
        "parameters": {key: value for key, value in parameters.items() if not key.startswith(RESERVED_PREFIX)},
    }
    volume = call("CreateVolume", request)["volume"]
    secret = {key: parameters[f"{RESERVED_PREFIX}node-stage-secret-{key}"] for key in ["name", "namespace"]}
    spec = {
        "accessModes": claim["spec"]["accessModes"],
        "capacity": quantity(volume["capacityBytes"]),
        "claimRef": {key: claim["metadata"][key] for key in ["name", "namespace", "uid"]},
        "mountOptions": options,
        "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"],
        "storageClassName": storage_class["metadata"]["name"],
        "csi": {
            "driver": storage_class["provisioner"],
            "volumeHandle": volume["volumeId"],
            "volumeAttributes": volume["volumeContext"],
            "nodeStageSecretRef": secret,
        },
    }
    metadata = {
        "name": request["name"],
        "annotations": {"pv.kubernetes.io/provisioned-by": storage_class["provisioner"]},
    }
    apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})


def resize(claim: Object, volume: Object) -> None:
    if ARE_REAL:
        return
    request = {"volumeId": volume["spec"]["csi"]["volumeHandle"], "capacityRange": capacity_range(claim)}
    reply = call("ControllerExpandVolume", request)
    assert not reply.get("nodeExpansionRequired"), "the stand-in cannot ask a kubelet to expand a volume"
    capacity = {"capacity": quantity(reply["capacityBytes"])}
    patch(f"pv/{volume['metadata']['name']}", {"spec": capacity})
    patch(f"pvc/{claim['metadata']['name']}", {"status": capacity}, "--subresource=status")


def reclaim(volume: Object) -> None:
    if ARE_REAL:
        return
    call("DeleteVolume", {"volumeId": volume["spec"]["csi"]["volumeHandle"]})
    kubectl("delete", "pv", volume["metadata"]["name"])
