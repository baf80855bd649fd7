"""The hosts of ../cluster, with their mounts and processes."""

from dataclasses import dataclass

from programs import Object, attempt, get, run, until


@dataclass(frozen=True)
class Host:
    number: int

    @property
    def name(self) -> str:
        return f"host{self.number}"

    def control(self, verb: str) -> None:
        run("cluster", verb, str(self.number))

    def run(self, *command: str) -> str:
        return run("cluster", "on", str(self.number), *command)

    def driver_pod(self, component: str) -> Object:
        selectors = [
            f"--selector=app.kubernetes.io/component={component}",
            f"--field-selector=spec.nodeName={self.name}",
        ]
        pods: list[Object] = until(
            f"{self.name} has a {component}", lambda: get("-n", "dbfs", "pods", *selectors)["items"]
        )
        return pods[0]

    def main_process(self, pod: Object) -> str:
        """Returns the process id of the pod's only container."""
        container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        tasks = self.run("ctr", "--namespace=k8s.io", "tasks", "list").splitlines()
        [process] = [task.split()[1] for task in tasks if task.startswith(container)]
        return process

    def mounter_process(self) -> str:
        return self.main_process(self.driver_pod("csi-mounter"))

    def children(self, process: str) -> list[str]:
        found = attempt("cluster", "on", str(self.number), "pgrep", "--parent", process)
        assert not found.stderr, found.stderr
        return found.stdout.split()

    def signal(self, name: str, *processes: str) -> None:
        self.run("kill", f"-{name}", *processes)

    def mounts(self) -> list[str]:
        return [line for line in self.run("cat", "/proc/mounts").splitlines() if line.split()[2].startswith("fuse")]

    def wait_until_unmounted(self) -> None:
        until(f"{self.name} has no mount", lambda: not self.mounts())
        mounter = self.mounter_process()
        until(f"{self.name} has no mount process", lambda: not self.children(mounter))


HOSTS = [Host(1), Host(2), Host(3)]
# Has no steady writer, so its mounts may be harmed.
SPARE_HOST = HOSTS[2]
