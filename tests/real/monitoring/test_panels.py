"""Checks every query of every dashboard, the recording rules and the alerts during restarts, elections and outages."""

import re
from collections.abc import Iterator

from queries import RULES, Query, colour, read_queries, texts
from simulation import METRICS, Check, Installation, Sample, Value, verify

QUERIES = read_queries()
# Minutes. By the end, the event has left all ranges of five minutes.
EVENT = 1.5
END = 7.5
# These need more history, or the absence of alerts. test_overview.py covers them.
EMPTY = ["overview / Growth per day / {{cluster}}", "overview / Firing alerts / alerts"]

SOURCES = [query.text for query in QUERIES] + [path.read_text() for path in RULES]
USED = set(re.findall(r"\w+", " ".join(SOURCES)))
# Nearly nothing is 0, so that counting twice shows, and most alerts are active.
VALUES: dict[str, Value] = {metric.name: 20 for metric in METRICS if metric.name in USED} | {
    "dbfs_backup_exists": 1,
    "dbfs_gateway_registered": 0,
    "dbfs_raft_apply_lag_entries": 20000,
    "dbfs_raft_member_lag_entries": 20000,
    "dbfs_raft_voter_reached": lambda it: it.labels["node"] != "n3",
    "dbfs_repair_copying": 0,
    "dbfs_replication_lag_seconds": 1000,
    "dbfs_tier_waiting_bytes": 1e9,
    "dbfs_webhook_lag_seconds": 10000,
}
# The two instances of a process share its work.
HALVED = {metric.name: 10 for metric in METRICS if metric.is_counter and metric.name in USED}


def is_first(it: Sample) -> bool:
    """Whether the sample is from before any restart. Two nodes per group suffice here."""
    return it.incarnation == 0 and it.node != "n3"


def leads_around_election(it: Sample) -> bool:
    return it.minute != EVENT and it.node == ("n1" if it.minute < EVENT else "n2")


INSTALLATIONS = {
    "steady": Installation(VALUES, is_first),
    "election": Installation(VALUES, is_first, leads_around_election),
    "restart": Installation(
        VALUES, lambda it: it.node != "n3" and it.incarnation == (it.minute >= EVENT), leads_around_election
    ),
    "overlap": Installation(VALUES | HALVED, lambda it: it.node != "n3", lambda _: True),
    "no-mounts": Installation(VALUES, lambda it: is_first(it) and it.group != "mounts"),
    "outage": Installation(VALUES, lambda it: is_first(it) and it.minute < EVENT),
}


def difference(left: str, right: str) -> str:
    """An expression that is empty if both have the same series and values."""
    return f"abs({left} - {right}) > 1e-6 or ({left} unless {right}) or ({right} unless {left})"


def check_selectors(query: Query) -> None:
    for name, matchers in re.findall(r"([\w:]*(?:dbfs_|process_|ALERTS)[\w:]*)({.*?})?", query.text):
        assert 'namespace="$namespace"' in matchers, f"{query}: {name} mixes installations"
    if "$cluster" in query.text and "node" in query.labels:
        assert "cluster" in query.labels, f"{query}: merges nodes of different clusters"


def check_query(query: Query) -> Iterator[Check]:
    steady = query.expression("steady")
    if str(query) not in EMPTY:
        yield Check(f"{query}: has data", f"absent({steady} < Inf)", END)

    history = f"last_over_time({query.expression('restart')}[7m:1m])"
    yield Check(f"{query}: has unique legends", f"count by ({', '.join(query.labels)}) ({history}) > 1", END)

    warnings = [value for value in texts(query.panel) if colour(query.panel, value) != "green"]
    others = "".join(f" != {value}" for value in warnings)
    yield Check(f"{query}: has no value without scrapes", query.expression("never-scraped"), END)
    if "count by (alertname)" in query.text:
        return
    yield Check(f"{query}: has no value in an outage", query.expression("outage") + others, END)

    same = [] if query.panel["title"] == "Leader" else ["restart", "overlap"]
    if query.dashboard != "mounts":
        same.append("no-mounts")
    for name in same:
        yield Check(f"{query}: is unchanged by {name}", difference(steady, query.expression(name)), END)


def check_rules() -> Iterator[Check]:
    def alerts(namespace: str, matcher: str) -> str:
        return f'count by (alertname, alertstate, cluster) (ALERTS{{namespace="{namespace}", {matcher}}})'

    # An alert with `instance` is about one process, and follows its address.
    for name, matcher, minute in [
        ("election", 'alertname!="DbfsNoLeader"', EVENT),
        ("overlap", 'instance=""', END),
        ("no-mounts", 'alertname!~"Dbfs(Mount|Volume).*"', END),
    ]:
        yield Check(f"alerts: unchanged by {name}", difference(alerts("steady", matcher), alerts(name, matcher)), minute)

    for rule in re.findall(r"- record: (\S+)", RULES[0].read_text()):
        steady = f'sum without (namespace) ({rule}{{namespace="steady"}})'
        for name in ["restart", "overlap", "no-mounts"]:
            yield Check(f"{rule}: is unchanged by {name}", difference(steady, steady.replace("steady", name)), END)


if __name__ == "__main__":
    checks = list(check_rules())
    for each in QUERIES:
        check_selectors(each)
        checks.extend(check_query(each))
    verify(INSTALLATIONS, checks, step_seconds=30)
