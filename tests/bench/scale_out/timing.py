"""Times a transfer by all clients, or the repair after the death of a server."""

import itertools
import os
import signal
import time
from pathlib import Path
from typing import NamedTuple

from launcher.commands import CommandFailure, Failure
from launcher.machines import System
from launcher.network import Machine
from workloads import MIB, Transfer

# A row times out after this many seconds, or after SLOWDOWN_MAX times its duration at the limit if that is longer.
TRANSFER_SECONDS_MAX = 420
REPAIR_SECONDS_MAX = 300
SLOWDOWN_MAX = 10


class Result(NamedTuple):
    bytes_per_second: float
    share_of_limit: float
    # Unknown for repair, which is measured by its traffic.
    network_bytes_per_byte: float | None
    details: str


class Sample(NamedTuple):
    seconds: float
    received_bytes: int


def sample_traffic(hosts: list[Machine]) -> Sample:
    return Sample(time.monotonic(), sum(host.read_received_bytes() for host in hosts))


def read_busy_seconds() -> float:
    """The CPU time of the whole machine."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def run_clients(clients: list[Machine], transfer: Transfer, deadline: float) -> list[float]:
    """Returns the times at which the clients finished, in ascending order. Fails only when all have ended."""
    running = {
        host: host.spawn("sh", "-c", transfer.script(number), output=host.directory / "output")
        for number, host in enumerate(clients)
    }
    ends = []
    failures = []
    while running and time.monotonic() < deadline:
        time.sleep(0.01)
        for host in [host for host, process in running.items() if process.poll() is not None]:
            ends.append(time.monotonic())
            process = running.pop(host)
            if process.returncode:
                output = (host.directory / "output").read_text(errors="replace")
                failures.append(f"{host.name}: {CommandFailure(process.args, process.returncode, output)}")
    for host, process in running.items():
        os.killpg(process.pid, signal.SIGKILL)
        failures.append(f"{host.name} timed out")
    if failures:
        raise Failure(f"{len(failures)} of {len(clients)} clients failed; {failures[0]}")
    return ends


def time_transfer(system: System, transfer: Transfer, clients: int) -> Result:
    hosts = system.servers + system.clients
    total = clients * transfer.bytes_per_client
    timeout = max(TRANSFER_SECONDS_MAX, SLOWDOWN_MAX * total / transfer.limit)
    busy_before = read_busy_seconds()
    before = sample_traffic(hosts)
    ends = run_clients(system.clients[:clients], transfer, before.seconds + timeout)
    traffic = sample_traffic(hosts).received_bytes - before.received_bytes
    seconds = ends[-1] - before.seconds
    cpu_share = (read_busy_seconds() - busy_before) / seconds / (os.cpu_count() or 1)
    if transfer.verify:
        transfer.verify()
    details = f"clients took {ends[0] - before.seconds:.1f}-{seconds:.1f} s, CPU {cpu_share * 100:.0f} %"
    return Result(total / seconds, total / seconds / transfer.limit, traffic / total, details)


def time_repair(system: System) -> Result:
    """Kills the last server. The repair is complete when the others have received as many bytes as it stored."""
    *survivors, victim = system.servers
    lost = int(victim.run("sh", "-c", "du -s -B1 disk/dbfs-disk/*/chunks").split()[0])
    limit = system.links.limit_repair()
    timeout = max(REPAIR_SECONDS_MAX, SLOWDOWN_MAX * lost / limit)
    victim.power_off()
    first = sample_traffic(survivors)
    samples = [first]
    while (received := samples[-1].received_bytes - first.received_bytes) < lost:
        if samples[-1].seconds - first.seconds > timeout:
            raise Failure(f"the servers received {received / MIB:.0f} of {lost / MIB:.0f} MiB in {timeout:.0f} s")
        time.sleep(0.5)
        samples.append(sample_traffic(survivors))
    # The time to detect the death does not count: the clock starts when the traffic exceeds half of a link.
    busy_bytes = system.links.limit_one_link() / 4
    busy = [old for old, new in itertools.pairwise(samples) if new.received_bytes - old.received_bytes > busy_bytes]
    if not busy:
        raise Failure(f"saw no repair traffic for the {lost / MIB:.1f} MiB of {victim.name}")
    seconds = samples[-1].seconds - busy[0].seconds
    details = f"{lost / MIB:.0f} MiB in {seconds:.1f} s, after a delay of {busy[0].seconds - first.seconds:.0f} s"
    return Result(received / seconds, received / seconds / limit, None, details)
