"""Prints the coverage of each package, and the functions that never ran.

    python tests/tools/coverage/report.py FILE

FILE is the output of `coverage json`. The step `coverage` of `.ci/run` measures the whole suite,
and then calls this script.
"""

import json
import sys
from collections import Counter, defaultdict
from pathlib import Path


def package_of(path):
    """Each part of the core counts as a package of its own."""
    folders = Path(path).parts[1:-1]
    depth = 2 if folders[:1] == ("core",) else 1
    return "/".join(folders[:depth]) or "(top level)"


def percentage(covered, total):
    return f"{covered / total:.1%}" if total else "-"


def print_totals(files):
    packages = defaultdict(Counter)
    for path, file in files.items():
        for name in ("covered_lines", "num_statements", "covered_branches", "num_branches"):
            packages[package_of(path)][name] += file["summary"][name]
    rows = [*sorted(packages.items()), ("TOTAL", sum(packages.values(), Counter()))]
    print(f"{'package':18}{'statements':>11}{'lines':>10}{'branches':>10}{'both':>10}")
    for package, counts in rows:
        lines = percentage(counts["covered_lines"], counts["num_statements"])
        branches = percentage(counts["covered_branches"], counts["num_branches"])
        both = percentage(
            counts["covered_lines"] + counts["covered_branches"],
            counts["num_statements"] + counts["num_branches"],
        )
        print(f"{package:18}{counts['num_statements']:>11}{lines:>10}{branches:>10}{both:>10}")


def print_unreached_functions(files):
    # The function without a name stands for the code outside all functions.
    unreached = [
        f"{path}:{function['missing_lines'][0]} {name}"
        for path, file in sorted(files.items())
        for name, function in file["functions"].items()
        if name and function["missing_lines"] and not function["executed_lines"]
    ]
    print(f"\nFunctions that never ran: {len(unreached)}", *unreached, sep="\n")


if __name__ == "__main__":
    measured = json.loads(Path(sys.argv[1]).read_text("utf-8"))["files"]
    print_totals(measured)
    print_unreached_functions(measured)
