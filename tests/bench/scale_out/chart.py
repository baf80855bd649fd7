"""Draws docs/scale-out.svg from the table "Many clients" of docs/performance.md. Run it after changing that table."""

import html
import re
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[3] / "docs"
LABEL_WIDTH = 230
PIXELS_PER_PERCENT = 4
BAR_HEIGHT = 16
GAP = 10
TITLE = "Share of the network's limit, with 16 servers and 16 clients"


class Bar(NamedTuple):
    system: str
    percent: int


def read_rows(page: str) -> dict[str, list[Bar]]:
    """The bars of each workload whose result is a percentage."""
    section = page.split("\n## Many clients\n")[1].split("\n## ")[0]
    lines = [line for line in section.splitlines() if line.startswith("| ")]
    head, *body = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
    rows = {}
    for cells in body:
        if own := re.fullmatch(r"(\d+) %", cells[head.index("16 servers")]):
            peers = re.findall(r"(\w+) (\d+) %", cells[head.index("Peer")])
            bars = [Bar("DBFS", int(own[1])), *(Bar(system, int(percent)) for system, percent in peers)]
            rows[cells[0].replace("`", "")] = bars
    return rows


def draw(rows: dict[str, list[Bar]]) -> str:
    shapes = [f'<text x="{GAP}" y="22" font-weight="bold">{TITLE}</text>']
    top = 36
    for workload, bars in rows.items():
        shapes.append(f'<text x="{GAP}" y="{top + 12}">{html.escape(workload)}</text>')
        for system, percent in bars:
            width = percent * PIXELS_PER_PERCENT
            color = "#1f6feb" if system == "DBFS" else "#8c959f"
            shapes.append(f'<rect x="{LABEL_WIDTH}" y="{top}" width="{width}" height="{BAR_HEIGHT}" fill="{color}"/>')
            shapes.append(f'<text x="{LABEL_WIDTH + width + 6}" y="{top + 12}">{system} {percent} %</text>')
            top += BAR_HEIGHT + 2
        top += GAP
    width = LABEL_WIDTH + 100 * PIXELS_PER_PERCENT + 70
    size = f'width="{width}" height="{top}"'
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    return "\n".join([opening, f'<rect {size} fill="white"/>', *shapes, "</svg>\n"])


if __name__ == "__main__":
    (DOCS / "scale-out.svg").write_text(draw(read_rows((DOCS / "performance.md").read_text())))
