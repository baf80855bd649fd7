"""Uses volumes, from their creation to their deletion."""

import re
import uuid

import ledger
import pods
import volumes
from hosts import HOSTS, SPARE_HOST
from pods import STEADY_WRITERS, Pod
from programs import REGISTRY, WORK, apply, get, kubectl, run, until, wait_for

PENDING_FILES = 200


def share() -> None:
    kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    create_volumes()
    run_example("static", expected="marker")
    run_example("dynamic", expected="UTC")
    pods.start_writers(*STEADY_WRITERS)
    first, second = STEADY_WRITERS
    for volume in volumes.SHARED:
        directory = f"/volumes/{volume}/talk"
        first.shell(f"mkdir -p {directory}; echo question > {directory}/text")
        second.shell(f"echo answer >> {directory}/text")
        assert first.shell(f"cat {directory}/text") == "question\nanswer\n", volume
    check_limited_access()


def create_volumes() -> None:
    ledger.create_claim()
    for name, options in {"static": [], "write-back": ["write_back"]}.items():
        path = f"/admin/{name}"
        run("dbfs", "mkdir", path)
        volumes.create_static(name, path, run("dbfs", "key", "create", f"--path={path}"), options)
    volumes.create_dynamic("dynamic", "10Gi")
    # With this file, writer.sh tells a volume from an empty directory.
    for name in volumes.SHARED:
        run("dbfs", "upload", "-", f"{volumes.path_of(name)}/marker", stdin=name)


def run_example(name: str, expected: str) -> None:
    pod = volumes.load_example(name, name)["Pod"]
    pod["spec"]["containers"][0]["image"] = f"{REGISTRY}/busybox:1"
    apply(pod)
    wait_for("jsonpath={.status.phase}=Succeeded", "pod", name)
    assert expected in kubectl("logs", name)
    kubectl("delete", "pod", name)


def check_limited_access() -> None:
    """The pod shares its mounts with a writer, which must keep its full access."""
    writer = STEADY_WRITERS[0]
    pod = Pod("limited", writer.host, mount_fields={"dynamic": {"subPath": "talk"}}, read_only_claims=("static",))
    pods.start(pod)
    assert pod.shell("cat /volumes/static/marker") == "static"
    pod.expect_error("touch /volumes/static/refused", "Read-only file system")
    assert pod.shell("ls /volumes/dynamic") == "text\n"
    pod.shell("echo thanks >> /volumes/dynamic/text")
    pods.delete(pod)
    assert writer.shell("cat /volumes/dynamic/talk/text") == "question\nanswer\nthanks\n"


def fill_and_expand() -> None:
    volumes.create_dynamic("small", "4Mi")
    pod = Pod("filler", SPARE_HOST, claims=("small",))
    pods.start(pod)

    def size_in_mib() -> int:
        return int(pod.shell("df -Pm /volumes/small").splitlines()[1].split()[1])

    assert size_in_mib() == 4
    write = "dd if=/dev/urandom of=/volumes/small/large bs=1M count=6"
    pod.expect_error(write, "quota exceeded")
    volumes.expand("small", "32Mi")
    until("the pod sees the new size", lambda: size_in_mib() == 32)
    pod.shell(write)
    pods.delete(pod)
    volumes.delete("small")


def use_wrong_key() -> None:
    key = run("dbfs", "key", "create")
    [secret] = re.findall(r"DBFS_SECRET_ACCESS_KEY=(\S+)", key)
    wrong_secret = secret[::-1]
    volumes.create_static("locked", volumes.path_of("static"), key.replace(secret, wrong_secret), options=[])
    pod = Pod("locked-out", SPARE_HOST, claims=("locked",))
    apply(pod.manifest())

    selector = f"--field-selector=reason=FailedMount,involvedObject.uid={get('pod', pod.name)['metadata']['uid']}"
    message = until("the pod has an event", lambda: get("events", selector)["items"])[0]["message"]
    print(f"   {message}")
    assert "access key" in message
    assert get("pod", pod.name)["status"]["phase"] == "Pending"

    volumes.store_key("locked", key)
    pods.start(pod)
    assert pod.shell("cat /volumes/locked/marker") == "static"
    for log in [*WORK.glob("log/kubelet?"), *WORK.glob("host?/log/pods/dbfs_*/*/*.log")]:
        text = log.read_text(errors="replace")
        assert secret not in text and wrong_secret not in text, f"{log} has a secret"
    pods.delete(pod)
    volumes.delete("locked")


def leave_pending_writes() -> None:
    """The pod writes files as its last action, and never calls `fsync`."""
    directory = f"pending-{uuid.uuid4()}"
    script = f"""
        mkdir /volumes/write-back/{directory}
        cd /volumes/write-back/{directory}
        trap 'for n in $(seq {PENDING_FILES}); do echo $n > $n; done; exit' TERM
        touch /tmp/ready
    """
    pod = Pod("hasty", SPARE_HOST, script, claims=("write-back",))
    pods.start(pod)
    until("the pod awaits its end", lambda: pod.attempt("test -e /tmp/ready").returncode == 0)
    pods.delete(pod)
    # While the mount runs, a read would make it send the files.
    SPARE_HOST.wait_until_unmounted()
    copy = WORK / "tmp" / directory
    run("dbfs", "download", "--recursive", "--no-fsync", f"{volumes.path_of('write-back')}/{directory}", str(copy))
    expected = {str(number): f"{number}\n" for number in range(1, PENDING_FILES + 1)}
    assert {file.name: file.read_text() for file in copy.iterdir()} == expected


def verify() -> None:
    pods.delete(*STEADY_WRITERS)
    ledger.verify()
    print(f"   in total, {ledger.summarize(ledger.read())}")


def delete_volumes() -> None:
    pods.delete(*STEADY_WRITERS)
    for host in HOSTS:
        host.wait_until_unmounted()
    static = volumes.path_of("static")
    dynamic = volumes.path_of("dynamic")

    def find_dynamic_volume() -> list[str]:
        return [kind for kind in ["bucket", "user"] if dynamic.lstrip("/") in run("dbfs", kind, "list")]

    assert find_dynamic_volume() == ["bucket", "user"]
    for name in volumes.SHARED:
        volumes.delete(name)
    assert find_dynamic_volume() == []
    assert run("dbfs", "cat", f"{static}/marker") == "static"
