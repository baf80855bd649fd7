"""Reads the queries of the shipped dashboards."""

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
RULES = [ROOT / "monitoring/rules/recorded.yml", ROOT / "monitoring/rules/alerts.yml"]
PLACEHOLDER = re.compile(r"{{(\w+)}}")


@dataclass
class Query:
    dashboard: str
    panel: dict[str, Any]
    legend: str
    text: str

    def __str__(self) -> str:
        return f"{self.dashboard} / {self.panel['title']} / {self.legend}"

    @property
    def labels(self) -> list[str]:
        return PLACEHOLDER.findall(self.legend)

    def expression(self, namespace: str) -> str:
        """The PromQL for one installation, with all other variables set to "All"."""
        text = re.sub(r"\$\w+", ".*", self.text.replace("$namespace", namespace))
        return f"({text})"

    def by_legend(self, namespace: str) -> str:
        """The rounded values, with the displayed legend as their only label."""
        names = "".join(f', "{label}"' for label in self.labels)
        joined = f'label_join({self.expression(namespace)}, "legend", ";"{names})'
        pattern = ";".join(f"(?P<{label}>.*)" for label in self.labels)
        template = PLACEHOLDER.sub(r"${\1}", self.legend)
        return f'round(sum by (legend) (label_replace({joined}, "legend", "{template}", "legend", "{pattern}")), 0.001)'


def read_queries() -> list[Query]:
    return [
        Query(path.stem, panel, target["legendFormat"], target["expr"])
        for path in sorted((ROOT / "monitoring/dashboards").glob("*.json"))
        for panel in json.loads(path.read_text())["panels"]
        for target in panel.get("targets", [])
    ]


def texts(panel: dict[str, Any]) -> dict[float, dict[str, str]]:
    """The text and the colour of each value that the panel does not show as a number."""
    mappings = panel["fieldConfig"]["defaults"].get("mappings", [])
    return {float(value): shown for it in mappings if it["type"] == "value" for value, shown in it["options"].items()}


def colour(panel: dict[str, Any], value: float) -> str:
    if value in texts(panel):
        return texts(panel)[value]["color"]
    steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"]
    return [step["color"] for step in steps if step["value"] is None or value >= step["value"]][-1]
