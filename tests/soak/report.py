"""The Markdown tables of a run."""

from collections.abc import Iterable, Sequence

from soak.judge import DISK, MEMORY, MIB, Level, Verdict
from support.ledger import Account, Ledger


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (head, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(head), *lines[1:]])


def cell(level: Level) -> str:
    unit = MIB if level.resource in (MEMORY, DISK) else 1
    text = f"{level.middle / unit:.0f} → {level.last / unit:.0f}"
    return f"**{text}**" if level.grows else text if level.is_judged else f"({text})"


def levels_table(verdict: Verdict) -> str:
    head = ("Node", "Role", "Memory, MiB", "Descriptors", "Threads", "Disk, MiB")
    rows = ([*key, *map(cell, levels)] for key, levels in verdict.levels.items())
    legend = "Medians of the middle and the last third. Bold: above the tolerance. In parentheses: reset by restarts."
    return f"{table(head, rows)}\n\n{legend}"


def ledger_table(ledger: Ledger) -> str:
    """One row for each protocol, which is the first part of a workload's name."""
    groups: dict[str, list[Account]] = {}
    for name, account in ledger.accounts.items():
        groups.setdefault(name.split("-")[0], []).append(account)
    head = ("Clients", "Steps", "Confirmed", "Lost", "Received again", "Retries", "Longest pause, s")
    rows = (
        [
            protocol,
            f"{sum(one.steps for one in accounts):,}",
            f"{sum(len(one.confirmed) for one in accounts):,}",
            f"{sum(len(one.missing) for one in accounts):,}",
            f"{sum(one.repeated for one in accounts):,}",
            f"{sum(one.retries for one in accounts):,}",
            f"{max(one.longest_pause for one in accounts):.0f}",
        ]
        for protocol, accounts in groups.items()
    )
    return table(head, rows)
