"""Unprivileged pods that use volumes, each at /volumes/NAME."""

import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import ledger
import volumes
from hosts import HOSTS, Host
from programs import (
    PATIENCE_SECONDS,
    REGISTRY,
    Object,
    apply,
    attempt,
    get,
    kubectl,
    run,
    until,
    wait_for,
)

WRITER = Path(__file__).with_name("writer.sh").read_text()
# One file of each size, after the one that was in progress.
PROGRESS_FILES = 4


@dataclass(frozen=True)
class Pod:
    name: str
    host: Host
    # Gets the claims as arguments. The container then waits for SIGTERM.
    script: str = ""
    claims: tuple[str, ...] = volumes.SHARED
    # Further fields of `volumeMounts`, by claim.
    mount_fields: dict[str, Object] = field(default_factory=dict)
    read_only_claims: tuple[str, ...] = ()

    def manifest(self) -> Object:
        pod = volumes.load_example("dynamic", self.name)["Pod"]
        sources = [
            {"name": claim, "persistentVolumeClaim": {"claimName": claim, "readOnly": claim in self.read_only_claims}}
            for claim in [*self.claims, "ledger"]
        ]
        mounts = [
            {"name": claim, "mountPath": f"/volumes/{claim}", **self.mount_fields.get(claim, {})}
            for claim in self.claims
        ]
        pod["spec"].update(nodeName=self.host.name, restartPolicy="Always", volumes=sources)
        pod["spec"]["containers"][0].update(
            image=f"{REGISTRY}/busybox:1",
            command=["sh", "-c", f"trap exit TERM\n{self.script}\nsleep inf & wait", "sh", *self.claims],
            volumeMounts=[*mounts, {"name": "ledger", "mountPath": "/ledger"}],
        )
        return pod

    def shell(self, script: str) -> str:
        return kubectl("exec", self.name, "--", "sh", "-ec", script)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return attempt("kubectl", "exec", self.name, "--", "sh", "-ec", script)

    def expect_error(self, script: str, message: str) -> None:
        ran = self.attempt(script)
        assert ran.returncode != 0 and message in ran.stderr, f"expected the error {message!r}: {ran}"

    def kill_container(self) -> None:
        """Returns once the kubelet has tried to start it again."""
        before = get("pod", self.name)
        self.host.signal("KILL", self.host.main_process(before))

        def has_tried() -> bool:
            pod = get("pod", self.name)
            waiting = pod["status"]["containerStatuses"][0]["state"].get("waiting", {})
            return restart_count(pod) > restart_count(before) or waiting.get("reason") == "CreateContainerError"

        until(f"{self.name} restarts", has_tried)


STEADY_WRITERS = [Pod(f"steady-{host.number}", host, WRITER) for host in HOSTS[:2]]


def restart_count(pod: Object) -> int:
    return int(pod["status"]["containerStatuses"][0]["restartCount"])


def start(*pods: Pod) -> None:
    """Changes nothing if the pods are running."""
    apply(*[pod.manifest() for pod in pods])
    wait_for("condition=Ready", "pods", *[pod.name for pod in pods])


def delete(*pods: Pod) -> None:
    kubectl("delete", "pods", "--ignore-not-found", *[pod.name for pod in pods])


def wait_for_progress(*writers: Pod) -> None:
    """Waits until each writer has stored further files in each of its volumes."""

    def count() -> list[int]:
        return [ledger.count_by_volume(writer.name, "stored")[claim] for writer in writers for claim in writer.claims]

    before = count()
    until(
        f"{', '.join(writer.name for writer in writers)} store files",
        lambda: all(new >= old + PROGRESS_FILES for old, new in zip(before, count(), strict=True)),
    )


def start_writers(*writers: Pod) -> None:
    start(*writers)
    wait_for_progress(*writers)


@contextmanager
def keep_file_open(pod: Pod) -> Iterator[None]:
    """Writes through one descriptor before and after the block, and checks the stored file."""
    name = f"open-{uuid.uuid4()}"
    script = f"(echo before; cat) | dd of=/volumes/dynamic/{name} bs=1k status=none"
    command = ["kubectl", "exec", "--stdin", pod.name, "--", "sh", "-c", script]
    writer = subprocess.Popen(command, stdin=subprocess.PIPE, text=True)
    try:
        until("the file is open", lambda: pod.attempt(f"test -s /volumes/dynamic/{name}").returncode == 0)
        yield
        writer.communicate("after\n", timeout=PATIENCE_SECONDS)
    finally:
        writer.kill()
    assert writer.returncode == 0, "the open descriptor stopped working"
    assert run("dbfs", "cat", f"{volumes.path_of('dynamic')}/{name}") == "before\nafter\n"
