"""Creates and deletes volumes, as variants of those in k8s/examples. A volume is known by the name of its claim."""

import sidecars
import yaml
from programs import CHECKOUT, Object, apply, get, kubectl, patch, wait_for

# The volumes of the writers. writer.sh knows the last name.
SHARED = ("static", "dynamic", "write-back")


def load_example(example: str, name: str) -> dict[str, Object]:
    """Returns the objects by kind, all renamed to `name`."""
    text = (CHECKOUT / f"k8s/examples/{example}-volume.yaml").read_text()
    return {document["kind"]: document for document in yaml.safe_load_all(text.replace(f"{example}-example", name))}


def store_key(name: str, key: str) -> None:
    """`key` is the output of `dbfs key create`."""
    kubectl("delete", "secret", name, "--ignore-not-found")
    kubectl("create", "secret", "generic", name, "--from-env-file=/dev/stdin", stdin=key)


def create_static(name: str, path: str, key: str, options: list[str]) -> None:
    store_key(name, key)
    example = load_example("static", name)
    volume = example["PersistentVolume"]
    volume["spec"]["csi"]["volumeAttributes"]["path"] = path
    volume["spec"]["mountOptions"] = options
    apply(volume, example["PersistentVolumeClaim"])
    wait_until_bound(name)


def create_dynamic(name: str, size: str) -> None:
    claim = load_example("dynamic", name)["PersistentVolumeClaim"]
    claim["spec"]["resources"]["requests"]["storage"] = size
    apply(claim)
    sidecars.provision(get("pvc", name))
    wait_until_bound(name)


def wait_until_bound(name: str) -> None:
    wait_for("jsonpath={.status.phase}=Bound", f"pvc/{name}")


def persistent_volume(name: str) -> Object:
    return get("pv", get("pvc", name)["spec"]["volumeName"])


def path_of(name: str) -> str:
    return str(persistent_volume(name)["spec"]["csi"]["volumeAttributes"]["path"])


def expand(name: str, size: str) -> None:
    patch(f"pvc/{name}", {"spec": {"resources": {"requests": {"storage": size}}}})
    sidecars.resize(get("pvc", name), persistent_volume(name))
    wait_for(f"jsonpath={{.status.capacity.storage}}={size}", f"pvc/{name}")


def delete(name: str) -> None:
    volume = persistent_volume(name)
    kubectl("delete", "pvc", name)
    if volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
        sidecars.reclaim(volume)
        wait_for("delete", "pv", volume["metadata"]["name"])
    else:
        kubectl("delete", "pv", volume["metadata"]["name"])
