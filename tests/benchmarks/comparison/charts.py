"""Draws the SVG charts of the generated region. Equal results give equal files."""

from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import-not-found, unused-ignore]
from benchmarks.comparison.plan import JMS, LEAN
from benchmarks.comparison.report import CLIENTS, COMPARISONS, NAMES, Row, rows_of, size_label, size_rows
from benchmarks.comparison.results import PERCENTILES, Results
from matplotlib.figure import Figure  # type: ignore[import-not-found, unused-ignore]

# From Okabe and Ito's palette, which readers with colour blindness can tell apart.
COLOURS = {"cluster": "#0072b2", "single": "#56b4e9", "activemq": "#d55e00", "rabbitmq": "#e69f00"}
MARKERS = {"cluster": "o", "single": "s", "activemq": "^", "rabbitmq": "v"}
STYLE: Any = {
    "svg.fonttype": "none",
    "svg.hashsalt": "replicamq",
    "font.size": 9,
    "font.sans-serif": ["DejaVu Sans"],
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.titlesize": 10,
    "legend.frameon": False,
    "xtick.minor.size": 0,
}


def targets(figure: Any, rows: list[Row]) -> None:
    for axes, comparison in zip(figure.subplots(1, len(COMPARISONS), sharey=True), COMPARISONS, strict=True):
        lowest, widest = 0.4, 1.0
        for position, (_, measured) in enumerate(rows):
            if comparison.theirs.key in measured.runs:
                ratio = measured.ratio(comparison.ours.key, comparison.theirs.key)
                axes.plot([ratio.low, ratio.high], [position] * 2, color="black", linewidth=1)
                axes.plot(ratio.median, position, "o", color=COLOURS[comparison.ours.broker])
                label = axes.annotate(
                    f"{ratio.median:.2f}", (ratio.high, position), (4, -3), textcoords="offset points"
                )
                label.set_bbox({"facecolor": "white", "linewidth": 0, "pad": 1})
                lowest, widest = min(lowest, ratio.low), max(widest, ratio.high)
        axes.axvline(1, color=COLOURS["activemq"], linestyle="--", linewidth=1)
        # On a linear axis, one large ratio would hide which side of 1 the others are on.
        axes.set_xscale("log")
        axes.set_xticks((0.5, 1, 2, 5, 10, 20, 50), ("0.5", "1", "2", "5", "10", "20", "50"))
        axes.set(title=comparison.title, xlim=(lowest, 3 * widest), ylim=(len(rows) - 0.5, -0.5))
        axes.set_xlabel("Dashed: equal")
        axes.set_yticks(range(len(rows)), [series.label for series, _ in rows])


def lines(figure: Any, ticks: list[str], values: dict[str, dict[int, float]], unit: str) -> None:
    """A panel for each client, with a line for each broker. `values` are by side and index of the tick."""
    panels = figure.subplots(1, 2, sharey=True)
    for axes, sides in zip(panels, (JMS, LEAN), strict=True):
        for side in sides:
            style = {"color": COLOURS[side.broker], "marker": MARKERS[side.broker], "markersize": 4}
            axes.plot(list(values[side.key]), list(values[side.key].values()), label=NAMES[side.broker], **style)
        axes.set_xticks(range(len(ticks)), ticks)
        axes.set(title=f"{CLIENTS[sides[0].client]} client", yscale="log")
        axes.legend()
    panels[0].set_ylabel(unit)
    panels[0].yaxis.set_major_locator(matplotlib.ticker.LogLocator(subs=(1, 2, 5)))
    panels[0].yaxis.set_major_formatter("{x:,g}")
    panels[0].minorticks_off()


def latency(figure: Any, rows: list[Row]) -> None:
    values = {
        key: dict(enumerate(one[name] / 1000 for name in PERCENTILES)) for key, one in rows[0][1].latency_us.items()
    }
    lines(figure, list(PERCENTILES), values, "Milliseconds (lower is better)")


def sizes(figure: Any, rows: list[Row]) -> None:
    values = {
        side.key: {index: it.median(side.key) for index, (_, it) in enumerate(rows) if side.key in it.runs}
        for side in JMS + LEAN
    }
    lines(figure, [size_label(series.load.size) for series, _ in rows], values, "Messages a second")


def draw(results: Results, folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    charts = {targets: rows_of(results, "targets"), latency: rows_of(results, "latency"), sizes: size_rows(results)}
    for chart, rows in charts.items():
        path = folder / f"{chart.__name__}.svg"
        path.unlink(missing_ok=True)
        if rows:
            with matplotlib.rc_context(STYLE):
                figure = Figure(figsize=(9, 3), layout="constrained")
                chart(figure, rows)
                figure.savefig(path, metadata={"Date": None, "Creator": None})
