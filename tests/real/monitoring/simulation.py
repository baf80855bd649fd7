"""Simulates the scrapes of installations, and evaluates expressions on them with promtool.

Names, types and labels come from the metrics reference. Each installation has its own `namespace` in one Prometheus.
All groups use the same node names, as on machines that run several servers.
"""

import itertools
import json
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from queries import ROOT, RULES

CLUSTERS = ["alpha", "beta"]
RAFT_GROUPS = ["supernodes", *CLUSTERS]
SERVERS = [*RAFT_GROUPS, "gateways"]
NODES = ["n1", "n2", "n3"]
# The groups that export a section of the reference, by a pattern of its title. The first match counts.
EXPORTERS = {
    "^Processes": [*SERVERS, "mounts"],
    "^Connections|^Certificates": SERVERS,
    "^Requests|^Queues|^Background|^Raft|^Encryption": RAFT_GROUPS,
    "[Ss]upernode": ["supernodes"],
    "^Gateways": ["gateways"],
    "^Mounts|^Kubernetes volumes": ["mounts"],
    "": CLUSTERS,
}
PROCESS_METRICS = ["cpu_seconds_total", "resident_memory_bytes", "open_fds", "max_fds"]
# Any other label has one value.
LABEL_VALUES = {
    "call": ["Stat", "Heartbeat"],
    "cluster": CLUSTERS,
    "kind": ["read"],
    "le": ["0.1", "1.1", "+Inf"],
    "loop": ["scrub"],
    "node": NODES,
    "operation": ["GetObject"],
    "outcome": ["ok", "Busy"],
    "state": ["live", "silent"],
    "status": ["200", "503"],
}


@dataclass
class Metric:
    name: str
    labels: list[str]
    groups: list[str]
    only_on_leader: bool = False

    @property
    def is_counter(self) -> bool:
        return self.name.endswith(("_total", "_bucket"))


@dataclass
class Sample:
    """One series of one process at one time. `incarnation` is 1 after the process has moved to a new address."""

    group: str
    node: str
    incarnation: int
    labels: dict[str, str]
    minute: float


Value = float | Callable[[Sample], float]


@dataclass
class Installation:
    # Gauges, and the increase of counters per second. Other metrics are not exported.
    values: dict[str, Value]
    is_scraped: Callable[[Sample], bool] = lambda it: it.incarnation == 0
    leads: Callable[[Sample], bool] = lambda it: it.node == "n1"


@dataclass
class Check:
    name: str
    expression: str
    minute: float
    # Values by their labels.
    expected: dict[str, float] = field(default_factory=dict)


def read_metrics() -> Iterator[Metric]:
    for name in PROCESS_METRICS:
        yield Metric(f"process_{name}", [], EXPORTERS["^Processes"])
    for section in (ROOT / "docs/reference/metrics.md").read_text().split("\n## ")[1:]:
        title = section.splitlines()[0]
        groups = next(groups for pattern, groups in EXPORTERS.items() if re.search(pattern, title))
        for name, kind, cell, meaning in re.findall(r"\n\| `(\w+)` \| (\w+) \|(.*?)\| (.*)", section):
            labels = re.findall(r"`(\w+)`", cell) + re.findall(r"by the label `(\w+)`", title)
            if name.startswith("dbfs_mount_"):
                labels.append("volume")
            if kind == "histogram":
                yield Metric(f"{name}_bucket", [*labels, "le"], groups)
            else:
                yield Metric(name, labels, groups, "leader" in title or meaning.startswith("Reported by the leader"))


METRICS = list(read_metrics())


def scrape(installation: Installation, metric: Metric, samples: list[Sample], step_seconds: int) -> Iterator[str]:
    """The values of one series, in promtool's notation."""
    source = installation.leads if metric.name == "dbfs_raft_leads" else installation.values[metric.name]
    total = 0.0
    gap = "_"
    for sample in samples:
        if installation.is_scraped(sample) and (not metric.only_on_leader or installation.leads(sample)):
            value = float(source(sample) if callable(source) else source)
            total += value * step_seconds
            yield f"{total if metric.is_counter else value:.15g}"
            gap = "stale"
        else:
            yield gap
            gap = "_"


def simulate(namespace: str, installation: Installation, minutes: float, step_seconds: int) -> Iterator[dict[str, str]]:
    times = [second / 60 for second in range(0, int(minutes * 60) + 1, step_seconds)]
    for metric in (it for it in METRICS if it.name in installation.values or it.name == "dbfs_raft_leads"):
        choices = [LABEL_VALUES.get(label, ["x"]) for label in metric.labels]
        for group, node, incarnation, *chosen in itertools.product(metric.groups, NODES, [0, 1], *choices):
            address = f"{group}-{node}-{incarnation}"
            labels = {"namespace": namespace, "instance": address, "pod": address, "cluster": group, "node": node}
            labels.update(zip(metric.labels, chosen, strict=True))
            samples = [Sample(group, node, incarnation, labels, minute) for minute in times]
            values = list(scrape(installation, metric, samples, step_seconds))
            if set(values) != {"_"}:
                pairs = ",".join(f'{label}="{value}"' for label, value in labels.items())
                yield {"series": f"{metric.name}{{{pairs}}}", "values": " ".join(values)}


def verify(installations: dict[str, Installation], checks: list[Check], step_seconds: int) -> None:
    """Runs all checks in one test group, because promtool evaluates the rules anew for each group."""
    minutes = max(check.minute for check in checks)
    series = [one for name, it in installations.items() for one in simulate(name, it, minutes, step_seconds)]
    tests = [
        {
            "expr": f"# {check.name}\n{check.expression}",
            "eval_time": f"{int(check.minute * 60)}s",
            "exp_samples": [{"labels": labels, "value": value} for labels, value in check.expected.items()],
        }
        for check in checks
    ]
    document = {
        "rule_files": [str(path) for path in RULES],
        "evaluation_interval": f"{step_seconds}s",
        "group_eval_order": ["dbfs-recorded", "dbfs"],
        "tests": [{"interval": f"{step_seconds}s", "input_series": series, "promql_expr_test": tests}],
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump(document, file, indent=1)
        file.flush()
        ran = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True, check=False)
    # The name of a failed check is enough to find its expression.
    assert ran.returncode == 0, re.sub(r'\\n.*", time:', '", time:', ran.stdout + ran.stderr)
