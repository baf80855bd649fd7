"""Checks the values and colours of all panels of the overview in known states."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from queries import colour, read_queries, texts
from simulation import CLUSTERS, RAFT_GROUPS, Check, Installation, Sample, Value, verify

QUERIES = [query for query in read_queries() if query.dashboard == "overview"]
DAY = 86400
# Minutes. Most failures begin at EVENT.
EVENT = 60
END = 70

LOST = "Lost or unreadable data"
SHORT = "Under-replicated chunks"
BACKUP = "Age of the latest backup"
GROUPS = "Raft groups"
SILENT = "Unresponsive servers"
ALERTS = "Firing alerts"
EXPIRY = "Certificate expiry"
LATENCY = "Metadata latency (p99)"
GATEWAY = "Gateway read latency (p99)"
FAILED = "Failed requests"
USED = "Space used"
GROWTH = "Growth per day"
DAYS = "Days until full"


class Red(float):
    """A number that must be shown in red. No other number may be."""


# By panel and legend.
Shown = dict[str, dict[str, float | str]]


def both(value: float | str) -> dict[str, float | str]:
    return dict.fromkeys(CLUSTERS, value)


def growing(per_minute: float) -> dict[str, Value]:
    """Three disks per cluster, so 1 byte per minute is 4,320 per day."""
    return {"dbfs_disk_used_bytes": lambda it: 100_000 + per_minute * it.minute}


def in_beta(value: float, otherwise: float = 0, since: float = EVENT) -> Value:
    return lambda it: value if it.labels["cluster"] == "beta" and it.minute >= since else otherwise


def is_heartbeat(it: Sample) -> bool:
    return it.labels.get("call") == "Heartbeat"


def is_success(it: Sample) -> bool:
    return it.labels.get("outcome") == "ok" or it.labels.get("status") == "200"


def is_stopped_node(it: Sample) -> bool:
    return it.group == "beta" and it.labels["node"] == "n3" and it.minute >= EVENT


def requests(counts: Value, buckets: Value) -> dict[str, Value]:
    prefixes = ["dbfs", "dbfs_gateway", "dbfs_gateway_s3"]
    counters = {f"{prefix}_requests_total": counts for prefix in prefixes}
    return counters | {f"{prefix}_request_seconds_bucket": buckets for prefix in prefixes}


def served(latency: float, failed: float) -> Shown:
    return {
        LATENCY: dict.fromkeys(RAFT_GROUPS, latency),
        GATEWAY: {"HTTP": latency, "S3": latency},
        FAILED: dict.fromkeys([*RAFT_GROUPS, "HTTP", "S3"], failed),
    }


NORMAL = growing(1) | {
    "dbfs_backup_age_seconds": 300,
    "dbfs_backup_exists": 1,
    "dbfs_backup_overdue": 0,
    "dbfs_certificate_expiry_timestamp_seconds": lambda it: it.minute * 60 + 90 * DAY,
    "dbfs_chunks_at_risk": 0,
    "dbfs_chunks_short": 0,
    "dbfs_chunks_unreadable": 0,
    "dbfs_cluster_capacity_bytes": 1_000_000,
    "dbfs_cluster_free_bytes": 532_000,
    "dbfs_cluster_report_age_seconds": 1,
    "dbfs_cluster_reserve_bytes": 100_000,
    "dbfs_cluster_silent": 0,
    "dbfs_gateways": lambda it: it.labels["state"] == "live",
    "dbfs_loss_checks": 0,
    "dbfs_lost_versions": 0,
    "dbfs_raft_member_silent_seconds": 0,
}
TRAFFIC = requests(is_success, 1)

USUAL: Shown = {
    LOST: {"lost versions": 0},
    SHORT: both(0),
    BACKUP: {"backup": 300},
    GROUPS: dict.fromkeys(RAFT_GROUPS, "Up"),
    SILENT: dict.fromkeys(RAFT_GROUPS, 0),
    ALERTS: {"alerts": 0},
    EXPIRY: {"earliest": 90},
    LATENCY: {},
    GATEWAY: {},
    FAILED: {},
    USED: both(0.468),
    GROWTH: both(4320),
    DAYS: both(100),
}
BETA_WITHOUT_LEADER: Shown = {
    LOST: {"lost versions": "Unknown"},
    SHORT: {"alpha": 0, "beta": "Unknown"},
    GROUPS: USUAL[GROUPS] | {"beta": "No leader"},
    SILENT: USUAL[SILENT] | {"beta": "Unknown"},
    ALERTS: {"DbfsNoLeader": Red(1)},
    USED: {"alpha": 0.468, "beta": "Unknown"},
    DAYS: {"alpha": 100, "beta": "Unknown"},
}


@dataclass
class State:
    installation: Installation
    # The panels that differ from USUAL.
    shown: Shown = field(default_factory=dict)


STATES = {
    "steady-growth": State(Installation(NORMAL)),
    "healthy": State(Installation(NORMAL | TRAFFIC), served(0.099, 0)),
    "fresh": State(
        Installation(NORMAL | {"dbfs_backup_exists": 0}, lambda it: it.incarnation == 0 and it.minute >= EVENT),
        {BACKUP: {"backup": "Never"}, GROWTH: {}, DAYS: both("Unknown")},
    ),
    "no-backup": State(Installation(NORMAL | {"dbfs_backup_exists": 0}), {BACKUP: {"backup": "Never"}}),
    "stale-backup": State(
        Installation(NORMAL | {"dbfs_backup_age_seconds": 2 * DAY, "dbfs_backup_overdue": 1}),
        {BACKUP: {"backup": Red(2 * DAY), "schedule": "Overdue"}, ALERTS: {"DbfsBackupOverdue": Red(1)}},
    ),
    "node-down": State(
        Installation(
            NORMAL
            | growing(0)
            | {
                "dbfs_chunks_at_risk": in_beta(5),
                "dbfs_chunks_short": in_beta(7),
                "dbfs_raft_member_silent_seconds": lambda it: 60 * is_stopped_node(it),
            },
            lambda it: it.incarnation == 0 and not (it.node == "n3" and is_stopped_node(it)),
        ),
        {
            SHORT: {"alpha": 0, "beta": Red(7), "beta at most one copy": Red(5)},
            SILENT: USUAL[SILENT] | {"beta": Red(1)},
            ALERTS: dict.fromkeys(["DbfsCopiesMissing", "DbfsMemberDown", "DbfsSingleCopies"], Red(1)),
            GROWTH: both(0),
            DAYS: both("Over a year"),
        },
    ),
    "node-down-at-an-election": State(
        Installation(NORMAL | {"dbfs_raft_voter_reached": lambda it: it.minute < END or not is_stopped_node(it)}),
        {SILENT: USUAL[SILENT] | {"beta": Red(1)}},
    ),
    "gateway-down": State(
        Installation(NORMAL | {"dbfs_gateways": 1}),
        {SILENT: USUAL[SILENT] | {"gateways": Red(1)}, ALERTS: {"DbfsGatewaySilent": Red(1)}},
    ),
    "lost-data": State(
        Installation(
            NORMAL | {"dbfs_lost_versions": 2, "dbfs_chunks_unreadable": in_beta(4), "dbfs_kv_shards_lost": in_beta(1)}
        ),
        {
            LOST: {"lost versions": Red(2), "beta unreadable chunks": Red(4), "beta lost shards": Red(1)},
            ALERTS: {"DbfsContentLost": Red(1), "DbfsKvShardLost": Red(1)},
        },
    ),
    "checking-for-loss": State(Installation(NORMAL | {"dbfs_loss_checks": 1}), {LOST: {"lost versions": "Unknown"}}),
    "no-leader": State(
        Installation(
            NORMAL | TRAFFIC | {"dbfs_cluster_report_age_seconds": in_beta(600), "dbfs_cluster_silent": in_beta(1)},
            leads=lambda it: it.node == "n1" and (it.group != "beta" or it.minute < EVENT),
        ),
        BETA_WITHOUT_LEADER | served(0.099, 0) | {FAILED: dict.fromkeys(["supernodes", "alpha", "HTTP", "S3"], 0)},
    ),
    "cluster-down-for-hours": State(
        Installation(
            NORMAL | {"dbfs_cluster_report_age_seconds": in_beta(DAY), "dbfs_cluster_silent": in_beta(1)},
            lambda it: it.incarnation == 0 and it.group != "beta",
        ),
        BETA_WITHOUT_LEADER | {GROWTH: {"alpha": 4320}},
    ),
    "election": State(Installation(NORMAL, leads=lambda it: it.node == ("n1" if it.minute < END else "n2"))),
    "leader-without-disk-reports": State(
        Installation(
            NORMAL
            | {
                "dbfs_cluster_capacity_bytes": in_beta(0, 1_000_000, since=END),
                "dbfs_cluster_free_bytes": in_beta(0, 532_000, since=END),
            }
        ),
        {USED: BETA_WITHOUT_LEADER[USED], DAYS: BETA_WITHOUT_LEADER[DAYS]},
    ),
    "restart": State(Installation(NORMAL | TRAFFIC, lambda it: it.incarnation == (it.minute >= END)), served(0.099, 0)),
    "idle": State(
        Installation(NORMAL | growing(0) | requests(lambda it: is_heartbeat(it) and is_success(it), is_heartbeat)),
        {GROWTH: both(0), DAYS: both("Over a year")},
    ),
    "slow-and-failing-among-heartbeats": State(
        Installation(
            NORMAL
            | requests(
                lambda it: 1000 * is_success(it) if is_heartbeat(it) else 1,
                lambda it: 1000 if is_heartbeat(it) else it.labels["le"] != "0.1",
            )
        ),
        served(1.09, 0.5),
    ),
    "shrinking": State(Installation(NORMAL | growing(-1)), {GROWTH: both(-4320), DAYS: both("Over a year")}),
    "fast-growth": State(Installation(NORMAL | growing(10)), {GROWTH: both(43200), DAYS: both(Red(10))}),
    "full": State(
        Installation(NORMAL | growing(0) | {"dbfs_cluster_free_bytes": 90_000}),
        {USED: both(Red(0.91)), GROWTH: both(0), DAYS: both("Full")},
    ),
    "expiring": State(
        Installation(NORMAL | {"dbfs_certificate_expiry_timestamp_seconds": in_beta(END * 60 + DAY, 90 * DAY)}),
        {EXPIRY: {"earliest": Red(1)}},
    ),
    "only-mounts-up": State(
        Installation(
            NORMAL | TRAFFIC | {"dbfs_build_info": 1},
            lambda it: it.incarnation == 0 and (it.minute < EVENT or it.group == "mounts"),
        ),
        {
            LOST: {"lost versions": "Unknown"},
            SHORT: both("Unknown"),
            BACKUP: {},
            GROUPS: dict.fromkeys(RAFT_GROUPS, "No leader"),
            SILENT: dict.fromkeys(RAFT_GROUPS, "Unknown"),
            ALERTS: {"DbfsNoLeader": Red(3)},
            EXPIRY: {},
            USED: both("Unknown"),
            GROWTH: {},
            DAYS: both("Unknown"),
        },
    ),
    "all-down-for-hours": State(
        Installation(NORMAL, lambda it: it.incarnation == 0 and it.minute < 5), {title: {} for title in USUAL}
    ),
}


def check_state(name: str, state: State) -> Iterator[Check]:
    for title, shown in (USUAL | state.shown).items():
        queries = [query for query in QUERIES if query.panel["title"] == title]
        panel = queries[0].panel
        numbers = {it["text"]: number for number, it in texts(panel).items()}
        expected = {}
        for legend, value in shown.items():
            number = numbers[value] if isinstance(value, str) else value
            expected[f'{{legend="{legend}"}}'] = number
            if panel["type"] == "stat":
                is_bad = isinstance(value, Red) or value in ["Full", "Never", "No leader", "Overdue"]
                allowed = ["red"] if is_bad else ["orange"] if value == "Unknown" else ["green", "text"]
                assert colour(panel, number) in allowed, f"{name}: {title}: {value} is {colour(panel, number)}"
        yield Check(f"{name}: {title}", " or ".join(query.by_legend(name) for query in queries), END, expected)


if __name__ == "__main__":
    assert {query.panel["title"] for query in QUERIES} == set(USUAL), "each panel needs its expected values"
    checks = [check for name, state in STATES.items() for check in check_state(name, state)]
    verify({name: state.installation for name, state in STATES.items()}, checks, step_seconds=150)
